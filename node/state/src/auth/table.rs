//! Users and roles as they travel in etcd's snapshot files.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::error::AuthError;
use super::role::Role;
use super::secret::{PasswordHash, TokenKey};
use super::{AUTH_BYTES_MAX, Auth, User};

/// All users and roles, without the key of the tokens.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UserTable {
    /// Whether authentication is on.
    pub is_enabled: bool,
    /// The auth revision.
    pub revision: u64,
    /// The users by their names.
    pub users: BTreeMap<String, TableUser>,
    /// The roles by their names.
    pub roles: BTreeMap<String, Role>,
}

/// A user in a [`UserTable`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TableUser {
    /// `None` if the user can only present a certificate.
    pub password: Option<PasswordHash>,
    /// The names of the user's roles.
    pub roles: BTreeSet<String>,
}

impl Auth {
    /// Returns all users and roles.
    #[must_use]
    pub fn export(&self) -> UserTable {
        let user = |user: &User| TableUser {
            password: user.password.clone(),
            roles: user.roles.clone(),
        };
        let (users, roles) = (self.users.iter(), self.roles.iter());
        UserTable {
            is_enabled: self.is_enabled(),
            revision: self.revision,
            users: users
                .map(|(name, it)| (name.to_string(), user(it)))
                .collect(),
            roles: (roles.map(|(name, it)| (name.to_string(), Role::clone(it)))).collect(),
        }
    }

    /// Returns the users and roles after an import. Those that the operator has declared before stay as they
    /// are. `key` is used if the import turns authentication on.
    ///
    /// # Errors
    /// If the result would be too large.
    pub fn import(&self, table: UserTable, key: TokenKey) -> Result<Self, AuthError> {
        let mut next = self.clone();
        next.revision = self.revision.max(table.revision);
        if !self.users.is_empty() {
            next.count_change();
        }
        for (name, TableUser { password, roles }) in table.users {
            let user = User {
                password,
                roles,
                tokens_from: next.revision,
            };
            if self.user(&name).is_none() {
                next.users.set(&name, user);
            }
        }
        for (name, role) in table.roles {
            if self.role(&name).is_none() {
                next.roles.set(&name, role);
            }
        }
        next.token_key = next.token_key.or(table.is_enabled.then_some(key));
        // The table may have users that the operator once declared.
        next.declared_digest.clear();
        match next.bytes() <= AUTH_BYTES_MAX {
            true => Ok(next),
            false => Err(AuthError::TooLarge),
        }
    }
}
