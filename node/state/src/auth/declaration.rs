//! The users that the operator declares.
//!
//! Each has a role of its own, `raftery:user:NAME`. That role also marks the user as declared, so the mark
//! survives a way through etcd's snapshot files.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::error::AuthError;
use super::role::{Access, Permission, Role};
use super::secret::{PasswordHash, TokenKey};
use super::table::UserTable;
use super::{Auth, ROOT, User};

const ROLE_PREFIX: &str = "raftery:user:";

/// All users of the operator.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Declaration {
    /// Declared users that are missing here are deleted. Existing users with these names are taken over.
    pub users: Vec<DeclaredUser>,
    /// With a key, authentication is turned on if it is off. Without one, it stays as it is.
    pub enable: Option<TokenKey>,
    /// The text by which the operator recognises this declaration.
    pub digest: String,
}

/// A user of the operator.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DeclaredUser {
    /// The name of the user.
    pub name: String,
    /// The user's tokens end if this differs from the present hash.
    pub password: Option<PasswordHash>,
    /// The prefixes of the keys that the user may read.
    pub read: Vec<Bytes>,
    /// The prefixes of the keys that the user may write.
    pub write: Vec<Bytes>,
    /// Whether the user has the role root.
    pub is_root: bool,
}

impl Declaration {
    pub(super) fn owns_role(role: &str) -> bool {
        role.starts_with(ROLE_PREFIX)
    }
}

impl Auth {
    /// Returns the digest of the last declaration. It is empty once others have changed what was declared.
    #[must_use]
    pub fn declared_digest(&self) -> &str {
        &self.declared_digest
    }

    /// Returns the names of the declared users, sorted.
    pub fn declared_users(&self) -> impl Iterator<Item = &str> {
        let roles = self.role_names();
        roles.filter_map(|role| role.strip_prefix(ROLE_PREFIX))
    }

    /// Returns the declaration that leaves a declared user as it is.
    #[must_use]
    pub fn declared_user(&self, name: &str) -> Option<DeclaredUser> {
        let (user, role) = (self.user(name)?, self.role(&role_of(name))?);
        let prefixes = |other: Access| {
            let granted = role.permissions().iter().filter(|it| it.access != other);
            granted.map(|it| it.key.clone()).collect()
        };
        Some(DeclaredUser {
            name: name.to_owned(),
            password: user.password.clone(),
            read: prefixes(Access::Write),
            write: prefixes(Access::Read),
            is_root: false,
        })
    }

    /// Removes the users that another cluster's operator has declared from a table that is about to be
    /// imported, if a declaration holds here. Otherwise they could log in until the next declaration.
    pub fn drop_undeclared(&self, table: &mut UserTable) {
        if self.declared_digest.is_empty() {
            return;
        }
        let stays = |role: &String| !Declaration::owns_role(role) || self.role(role).is_some();
        let UserTable { users, roles, .. } = table;
        users.retain(|name, user| {
            user.roles.retain(stays);
            !roles.contains_key(&role_of(name))
        });
        roles.retain(|role, _| stays(role));
    }

    pub(super) fn is_declared_user(&self, name: &str) -> bool {
        self.role(&role_of(name)).is_some()
    }

    /// Returns true if a user or a role has changed.
    pub(super) fn declare(&mut self, declaration: Declaration) -> Result<bool, AuthError> {
        let before = (self.users.clone(), self.roles.clone());
        let mut gone: BTreeSet<String> = self.declared_users().map(str::to_owned).collect();
        for declared in declaration.users {
            if declared.name.is_empty() {
                return Err(AuthError::UserEmpty);
            }
            gone.remove(&declared.name);
            self.declare_user(declared);
        }
        for name in gone {
            self.users.delete(&name);
            self.delete_role(&role_of(&name));
        }
        self.token_key = self.token_key.take().or(declaration.enable);
        self.declared_digest = declaration.digest;
        Ok(before.0 != self.users || before.1 != self.roles)
    }

    fn declare_user(&mut self, declared: DeclaredUser) {
        let role = role_of(&declared.name);
        self.roles.set(&role, declared.role());
        let is_root = declared.is_root || declared.name == ROOT;
        let same = (self.user(&declared.name)).filter(|user| user.password == declared.password);
        let user = User {
            tokens_from: same.map_or(self.revision.saturating_add(1), |user| user.tokens_from),
            password: declared.password,
            roles: (is_root.then(|| ROOT.to_owned()).into_iter())
                .chain([role])
                .collect(),
        };
        self.users.set(&declared.name, user);
    }
}

impl DeclaredUser {
    fn role(&self) -> Role {
        let read = self.read.iter().map(|prefix| (prefix, Access::Read));
        let mut granted: BTreeMap<&Bytes, Access> = read.collect();
        for prefix in &self.write {
            let access = granted.entry(prefix).or_insert(Access::Write);
            if *access == Access::Read {
                *access = Access::ReadWrite;
            }
        }
        let permission = |(prefix, access): (&Bytes, _)| Permission::of_prefix(access, prefix);
        Role::from(granted.into_iter().map(permission).collect::<Vec<_>>())
    }
}

fn role_of(user: &str) -> String {
    format!("{ROLE_PREFIX}{user}")
}
