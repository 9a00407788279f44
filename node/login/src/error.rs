//! The errors of logins and passwords.

use raftery_replica::error::RequestError;
use raftery_state::auth::AuthError;
use tonic::Status;

/// Why a login or a new password was refused. The texts are etcd's.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// An error that other requests can have, too.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The user can only present a certificate.
    #[error("auth: authentication failed, password was given for no password user")]
    NoPassword,
    /// bcrypt would ignore the end of a new password.
    #[error("bcrypt: password length exceeds 72 bytes")]
    PasswordTooLong,
    /// `--auth-token` names no private key.
    #[error("auth: token signing attempted with verify-only key")]
    VerifyOnly,
    /// The operating system gave no random bytes for a salt or a signature.
    #[error("cannot get random bytes from the operating system")]
    NoRandomness,
}

impl From<AuthError> for LoginError {
    fn from(error: AuthError) -> Self {
        Self::Request(error.into())
    }
}

impl From<LoginError> for Status {
    fn from(error: LoginError) -> Self {
        match error {
            LoginError::Request(error) => error.into(),
            // etcd has no codes for these.
            LoginError::NoPassword | LoginError::PasswordTooLong | LoginError::VerifyOnly => {
                Self::unknown(error.to_string())
            }
            LoginError::NoRandomness => Self::internal(error.to_string()),
        }
    }
}
