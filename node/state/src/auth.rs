//! Users, roles and their rights, with the rules of etcd.
//!
//! [`Auth::check`] decides every request, and [`Auth::apply`] makes every change. This module neither hashes
//! passwords nor signs tokens: it only keeps the hashes and the key.

mod change;
mod check;
mod declaration;
mod error;
mod login;
mod merged_roles;
mod readable;
mod records;
mod rights;
mod role;
mod secret;
mod table;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use self::change::AuthChange;
pub use self::check::{LeaseCheck, Need};
pub use self::declaration::{Declaration, DeclaredUser};
pub use self::error::AuthError;
pub use self::login::{BACKUP_NAME, Login, MONITORING_NAME, Proof};
use self::merged_roles::MergedRoles;
use self::records::{Record, Records};
pub use self::role::{Access, Permission, Role};
pub use self::secret::{PasswordHash, TokenKey};
pub use self::table::{TableUser, UserTable};

/// The name of the role that may do everything, and of the user who must have it when a client turns
/// authentication on.
pub const ROOT: &str = "root";
/// The most that users and roles may take together. An import brings all of them in one entry.
pub const AUTH_BYTES_MAX: usize = 4 << 20;
/// The size that a permission, or a role of a user, counts for besides its texts.
const ITEM_BYTES: usize = 32;
/// Users and roles take up to so many times their size in memory.
const MEMORY_FACTOR: u64 = 8;

/// All users and roles.
///
/// Invariants:
/// - `token_key` exists exactly while authentication is on
/// - no `tokens_from` is above `revision`
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Auth {
    /// Counts the changes as etcd does, since tokens that others sign name it.
    revision: u64,
    token_key: Option<TokenKey>,
    /// Tokens of earlier revisions are from before authentication was last turned off.
    tokens_from: u64,
    users: Records<User>,
    roles: Records<Role>,
    /// The digest of the last [`Declaration`], as long as that holds.
    declared_digest: String,
    #[serde(skip)]
    merged_roles: MergedRoles,
}

/// A user.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct User {
    /// `None` if the user can only present a certificate.
    pub password: Option<PasswordHash>,
    /// The names of the user's roles. [`ROOT`] need not exist as a role.
    pub roles: BTreeSet<String>,
    /// Tokens of earlier revisions belong to another password, or to an earlier user of this name.
    tokens_from: u64,
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            revision: 1,
            token_key: None,
            tokens_from: 0,
            users: Records::new(),
            roles: Records::new(),
            declared_digest: String::new(),
            merged_roles: MergedRoles::default(),
        }
    }
}

impl Auth {
    /// Returns true if clients must be users.
    #[must_use]
    pub fn is_enabled(&self) -> bool {
        self.token_key.is_some()
    }

    /// Returns the auth revision. It begins at 1.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the key that signs tokens; `None` while authentication is off.
    #[must_use]
    pub fn token_key(&self) -> Option<&TokenKey> {
        self.token_key.as_ref()
    }

    /// Returns the user with this name.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// Returns the role with this name.
    #[must_use]
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name)
    }

    /// Returns the names of all users, sorted.
    pub fn user_names(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(|name| &**name)
    }

    /// Returns the names of all roles, sorted.
    pub fn role_names(&self) -> impl Iterator<Item = &str> {
        self.roles.keys().map(|name| &**name)
    }

    /// Estimates the memory of users and roles.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.bytes() as u64 * MEMORY_FACTOR
    }

    /// Returns the size that [`AUTH_BYTES_MAX`] limits.
    fn bytes(&self) -> usize {
        self.declared_digest.len() + self.users.bytes() + self.roles.bytes()
    }

    fn count_change(&mut self) {
        self.revision = self.revision.saturating_add(1);
    }
}

impl User {
    fn is_root(&self) -> bool {
        self.roles.contains(ROOT)
    }
}

impl Record for User {
    fn bytes(&self) -> usize {
        let roles = self.roles.iter().map(|role| ITEM_BYTES + role.len());
        self.password.as_ref().map_or(0, |hash| hash.0.len()) + roles.sum::<usize>()
    }
}

#[cfg(test)]
mod auth_test;
