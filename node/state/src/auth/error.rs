//! The errors of users and roles.

/// Why a request or a change was refused. Clients recognise these texts, which are etcd's, except the last
/// three.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the texts say it")]
pub enum AuthError {
    #[error("user name is empty")]
    UserEmpty,
    #[error("invalid auth token")]
    InvalidToken,
    #[error("revision of auth store is old")]
    OldRevision,
    #[error("permission denied")]
    PermissionDenied,
    #[error("authentication is not enabled")]
    NotEnabled,
    #[error("authentication failed, invalid user ID or password")]
    LoginFailed,
    #[error("root user does not exist")]
    NoRootUser,
    #[error("root user does not have root role")]
    NoRootRole,
    #[error("user name already exists")]
    UserExists,
    #[error("user name not found")]
    UserNotFound,
    #[error("role name is empty")]
    RoleEmpty,
    #[error("role name already exists")]
    RoleExists,
    #[error("role name not found")]
    RoleNotFound,
    #[error("role is not granted to the user")]
    RoleNotGranted,
    #[error("permission not given")]
    PermissionNotGiven,
    #[error("permission is not granted to the role")]
    PermissionNotGranted,
    #[error("invalid auth management")]
    InvalidChange,
    #[error("the name is longer than 4 KiB")]
    NameTooLong,
    #[error("users and roles would take more than 4 MiB; delete some, or grant fewer ranges")]
    TooLarge,
}
