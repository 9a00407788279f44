//! Changes of users and roles.

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::declaration::Declaration;
use super::error::AuthError;
use super::role::{Permission, Role};
use super::secret::{PasswordHash, TokenKey};
use super::{AUTH_BYTES_MAX, Auth, ROOT, User};

/// A token contains its user's name, and must fit into the metadata of a request. etcd's files allow 32 KiB.
const NAME_BYTES_MAX: usize = 4 << 10;

/// A change of users or roles. Log entries contain it, so new variants go at the end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "all but the last are etcd's calls")]
pub enum AuthChange {
    Enable(TokenKey),
    Disable,
    /// A user without a password never gets one.
    AddUser {
        name: String,
        password: Option<PasswordHash>,
    },
    DeleteUser {
        name: String,
    },
    ChangePassword {
        name: String,
        password: PasswordHash,
    },
    GrantRole {
        name: String,
        role: String,
    },
    RevokeRole {
        name: String,
        role: String,
    },
    AddRole {
        role: String,
    },
    DeleteRole {
        role: String,
    },
    GrantPermission {
        role: String,
        permission: Permission,
    },
    RevokePermission {
        role: String,
        key: Bytes,
        range_end: Bytes,
    },
    /// Sets the operator's users.
    Declare(Declaration),
}

impl Auth {
    /// Returns the users and roles after a change.
    ///
    /// # Errors
    /// With the error that etcd has for this case, or if the result would be too large.
    pub fn apply(&self, change: AuthChange) -> Result<Self, AuthError> {
        let mut next = self.clone();
        if self.is_declared(&change) {
            next.declared_digest.clear();
        }
        if next.change(change)? {
            next.count_change();
        }
        match next.bytes() <= AUTH_BYTES_MAX {
            true => Ok(next),
            false => Err(AuthError::TooLarge),
        }
    }

    /// Returns true if etcd counts the change in the auth revision.
    fn change(&mut self, change: AuthChange) -> Result<bool, AuthError> {
        let (is_enabled, next_revision) = (self.is_enabled(), self.revision.saturating_add(1));
        match change {
            AuthChange::Enable(_) if is_enabled => return Ok(false),
            AuthChange::Enable(key) => {
                let root = self.user(ROOT).ok_or(AuthError::NoRootUser)?;
                require(root.is_root(), AuthError::NoRootRole)?;
                self.token_key = Some(key);
                return Ok(false);
            }
            AuthChange::Disable if !is_enabled => return Ok(false),
            AuthChange::Disable => (self.token_key, self.tokens_from) = (None, next_revision),
            AuthChange::AddUser { name, password } => {
                require(!name.is_empty(), AuthError::UserEmpty)?;
                require(name.len() <= NAME_BYTES_MAX, AuthError::NameTooLong)?;
                require(self.user(&name).is_none(), AuthError::UserExists)?;
                let user = User {
                    password,
                    roles: BTreeSet::new(),
                    tokens_from: next_revision,
                };
                self.users.set(&name, user);
            }
            AuthChange::DeleteUser { name } => {
                require(!is_enabled || name != ROOT, AuthError::InvalidChange)?;
                require(self.users.delete(&name), AuthError::UserNotFound)?;
            }
            AuthChange::ChangePassword { name, password } => {
                self.edit_user(&name, |user| {
                    user.password = user.password.take().and(Some(password));
                    user.tokens_from = next_revision;
                })?;
            }
            AuthChange::GrantRole { name, role } => {
                let exists = role == ROOT || self.role(&role).is_some();
                let is_new = self.edit_user(&name, |user| user.roles.insert(role))?;
                require(exists, AuthError::RoleNotFound)?;
                return Ok(is_new);
            }
            AuthChange::RevokeRole { name, role } => {
                let locks_out = is_enabled && name == ROOT && role == ROOT;
                require(!locks_out, AuthError::InvalidChange)?;
                let was_granted = self.edit_user(&name, |user| user.roles.remove(&role))?;
                require(was_granted, AuthError::RoleNotGranted)?;
            }
            AuthChange::AddRole { role } => {
                require(!role.is_empty(), AuthError::RoleEmpty)?;
                require(role.len() <= NAME_BYTES_MAX, AuthError::NameTooLong)?;
                require(self.role(&role).is_none(), AuthError::RoleExists)?;
                self.roles.set(&role, Role::default());
            }
            AuthChange::DeleteRole { role } => {
                require(!is_enabled || role != ROOT, AuthError::InvalidChange)?;
                require(self.role(&role).is_some(), AuthError::RoleNotFound)?;
                self.delete_role(&role);
            }
            AuthChange::GrantPermission { role, permission } => {
                require(permission.is_valid(), AuthError::InvalidChange)?;
                self.edit_role(&role, |all| {
                    let (key, range_end) = (&permission.key, &permission.range_end);
                    match all.iter_mut().find(|it| it.has_range(key, range_end)) {
                        Some(granted) => granted.access = permission.access,
                        None => all.push(permission),
                    }
                    Ok(())
                })?;
            }
            AuthChange::RevokePermission {
                role,
                key,
                range_end,
            } => self.edit_role(&role, |all| {
                let before = all.len();
                all.retain(|it| !it.has_range(&key, &range_end));
                require(all.len() < before, AuthError::PermissionNotGranted)
            })?,
            AuthChange::Declare(declaration) => return self.declare(declaration),
        }
        Ok(true)
    }

    pub(super) fn delete_role(&mut self, role: &str) {
        self.roles.delete(role);
        for (name, user) in self.users.clone().iter() {
            if user.roles.contains(role) {
                let mut user = user.clone();
                user.roles.remove(role);
                self.users.set(name, user);
            }
        }
    }

    fn edit_user<T>(
        &mut self,
        name: &str,
        edit: impl FnOnce(&mut User) -> T,
    ) -> Result<T, AuthError> {
        let mut user = self.user(name).ok_or(AuthError::UserNotFound)?.clone();
        let result = edit(&mut user);
        self.users.set(name, user);
        Ok(result)
    }

    fn edit_role(
        &mut self,
        name: &str,
        edit: impl FnOnce(&mut Vec<Permission>) -> Result<(), AuthError>,
    ) -> Result<(), AuthError> {
        let role = self.role(name).ok_or(AuthError::RoleNotFound)?;
        let mut permissions = role.permissions().to_vec();
        edit(&mut permissions)?;
        self.roles.set(name, Role::from(permissions));
        Ok(())
    }

    /// Returns true if a change concerns something that the operator has declared.
    fn is_declared(&self, change: &AuthChange) -> bool {
        match change {
            AuthChange::Disable => true,
            AuthChange::DeleteUser { name }
            | AuthChange::ChangePassword { name, .. }
            | AuthChange::GrantRole { name, .. }
            | AuthChange::RevokeRole { name, .. } => self.is_declared_user(name),
            AuthChange::DeleteRole { role }
            | AuthChange::GrantPermission { role, .. }
            | AuthChange::RevokePermission { role, .. } => Declaration::owns_role(role),
            AuthChange::Enable(_)
            | AuthChange::AddUser { .. }
            | AuthChange::AddRole { .. }
            | AuthChange::Declare(_) => false,
        }
    }
}

fn require(holds: bool, error: AuthError) -> Result<(), AuthError> {
    holds.then_some(()).ok_or(error)
}
