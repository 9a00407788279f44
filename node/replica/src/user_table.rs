//! Converts between the state's users and roles and those of etcd's files.

use bytes::Bytes;
use raftery_proto::authpb::permission::Type;
use raftery_proto::authpb::{self as pb, UserAddOptions};
use raftery_proto::imports::Users;
use raftery_state::ImportError;
use raftery_state::auth::{Access, PasswordHash, Permission, Role, TableUser, UserTable};

/// Converts the users and roles of an import.
///
/// # Errors
/// If a name is not UTF-8.
pub fn from_etcd(all: Users) -> Result<UserTable, ImportError> {
    let text = |name: Bytes| {
        String::from_utf8(name.into()).map_err(|_| ImportError::Invalid("a name is not UTF-8"))
    };
    let user = |user: pb::User| {
        let has_password = !user.options.is_some_and(|options| options.no_password);
        let converted = TableUser {
            password: has_password.then(|| PasswordHash(user.password.into())),
            roles: user.roles.into_iter().collect(),
        };
        Ok((text(user.name)?, converted))
    };
    let role = |role: pb::Role| {
        let permissions = role.key_permission.into_iter().filter_map(permission);
        Ok((
            text(role.name)?,
            Role::from(permissions.collect::<Vec<_>>()),
        ))
    };
    Ok(UserTable {
        is_enabled: all.is_enabled,
        revision: all.revision,
        users: (all.users.into_iter().map(user)).collect::<Result<_, ImportError>>()?,
        roles: (all.roles.into_iter().map(role)).collect::<Result<_, ImportError>>()?,
    })
}

/// etcd stores permissions of unknown types, which grant nothing.
pub fn permission(permission: pb::Permission) -> Option<Permission> {
    Some(Permission {
        access: match Type::try_from(permission.perm_type).ok()? {
            Type::Read => Access::Read,
            Type::Write => Access::Write,
            Type::Readwrite => Access::ReadWrite,
        },
        key: permission.key,
        range_end: permission.range_end,
    })
}

/// Converts the users and roles of a snapshot. All lists are sorted, since etcd searches them.
pub(crate) fn to_etcd(table: UserTable) -> Users {
    let user = |(name, user): (String, TableUser)| pb::User {
        name: name.into(),
        options: Some(UserAddOptions {
            no_password: user.password.is_none(),
        }),
        password: user.password.map_or_else(Bytes::new, |hash| hash.0.into()),
        roles: user.roles.into_iter().collect(),
    };

    let role = |(name, role): (String, Role)| pb::Role {
        name: name.into(),
        key_permission: role.permissions().iter().map(permission_to_etcd).collect(),
    };
    Users {
        is_enabled: table.is_enabled,
        revision: table.revision,
        users: table.users.into_iter().map(user).collect(),
        roles: table.roles.into_iter().map(role).collect(),
    }
}

/// Converts a permission to etcd's message.
#[must_use]
pub fn permission_to_etcd(permission: &Permission) -> pb::Permission {
    let kind = match permission.access {
        Access::Read => Type::Read,
        Access::Write => Type::Write,
        Access::ReadWrite => Type::Readwrite,
    };
    pb::Permission {
        perm_type: kind.into(),
        key: permission.key.clone(),
        range_end: permission.range_end.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_only_etcd_stores_keeps_its_meaning() {
        let permission = |perm_type| pb::Permission {
            perm_type,
            key: "a".into(),
            range_end: Bytes::new(),
        };
        let users = |options, key_permission| Users {
            is_enabled: true,
            revision: 7,
            users: vec![pb::User {
                name: "u".into(),
                password: "hash".into(),
                roles: vec!["r".to_owned()],
                options,
            }],
            roles: vec![pb::Role {
                name: "r".into(),
                key_permission,
            }],
        };
        // etcd 3.3 wrote no options, and each etcd stores any type.
        let old = users(None, vec![permission(9), permission(1)]);
        let expected = users(Some(UserAddOptions::default()), vec![permission(1)]);
        assert_eq!(to_etcd(from_etcd(old).unwrap()), expected);
    }
}
