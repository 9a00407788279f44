//! A simple model of users and roles. It uses none of the product's decisions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raftery_state::auth::{Access, Auth, AuthChange, ROOT};

use crate::clients::{Operation, Write};
use crate::key::Key;

/// The access to each range of keys.
type Grants = BTreeMap<(Bytes, Bytes), Access>;

/// All users and roles.
#[derive(Clone, Debug, Default)]
pub(super) struct Rights {
    visible: Visible,
    /// The number of changes after which the tokens of each user were last ended.
    tokens_ended: BTreeMap<String, u64>,
}

/// The part that can be read from a member's state.
#[derive(Clone, PartialEq, Debug, Default)]
struct Visible {
    is_on: bool,
    /// One less than the auth revision.
    changes: u64,
    /// The roles of each user.
    users: BTreeMap<String, BTreeSet<String>>,
    roles: BTreeMap<String, Grants>,
}

impl Rights {
    /// Returns true if the write's user may make it. `leased` returns the registers of a lease.
    pub(super) fn allow(&self, write: Write, leased: impl Fn(i64) -> Vec<Key>) -> bool {
        // Members renew leases for many clients at once, and check the rights before.
        if !self.visible.is_on || matches!(write.operation, Operation::Renew(_)) {
            return true;
        }
        let Some(user) = write.user else {
            return false;
        };
        let Some(roles) = self.visible.users.get(user.name) else {
            return false;
        };
        if (user.token).is_some_and(|revision| revision <= self.tokens_ended[user.name]) {
            return false;
        }
        let has = |wanted, key: Key| {
            let roles = roles.iter().filter_map(|role| self.visible.roles.get(role));
            roles.flatten().any(|((first, end), access)| {
                (first..end).contains(&&key.name()) && [wanted, Access::ReadWrite].contains(access)
            })
        };
        let sets = |key| has(Access::Write, key) && (!write.prev_kv() || has(Access::Read, key));
        let owns = |lease| leased(lease).into_iter().all(|key| has(Access::Write, key));
        roles.contains(ROOT)
            || match write.operation {
                Operation::Put(key) | Operation::Delete(key) => sets(key),
                Operation::Swap(key, _) => sets(key) && has(Access::Read, key),
                Operation::Attach(key, lease) => sets(key) && owns(lease),
                Operation::Revoke(lease) => owns(lease),
                Operation::Grant { .. } | Operation::Renew(_) => true,
                Operation::Compact(_) | Operation::ChangeUsers(_) => false,
            }
    }

    /// Returns the users and roles after a change; `None` if the change fails.
    pub(super) fn after(&self, change: &AuthChange) -> Option<Self> {
        let mut next = self.clone();
        let Visible {
            is_on,
            changes,
            users,
            roles,
        } = &mut next.visible;
        let require = |holds: bool| holds.then_some(());
        let mut logged_out = Vec::new();
        let mut is_counted = true;
        match change.clone() {
            AuthChange::Enable(_) => {
                require(users.get(ROOT)?.contains(ROOT))?;
                (*is_on, is_counted) = (true, false);
            }
            AuthChange::Disable => {
                is_counted = std::mem::take(is_on);
                logged_out.extend(users.keys().filter(|_| is_counted).cloned());
            }
            AuthChange::AddUser { name, .. } => {
                require(users.insert(name.clone(), BTreeSet::new()).is_none())?;
                logged_out.push(name);
            }
            AuthChange::DeleteUser { name } => drop(users.remove(&name)?),
            AuthChange::ChangePassword { name, .. } => {
                require(users.contains_key(&name))?;
                logged_out.push(name);
            }
            AuthChange::GrantRole { name, role } => {
                require(role == ROOT || roles.contains_key(&role))?;
                is_counted = users.get_mut(&name)?.insert(role);
            }
            AuthChange::RevokeRole { name, role } => require(users.get_mut(&name)?.remove(&role))?,
            AuthChange::AddRole { role } => require(roles.insert(role, Grants::new()).is_none())?,
            AuthChange::DeleteRole { role } => {
                roles.remove(&role)?;
                for granted in users.values_mut() {
                    granted.remove(&role);
                }
            }
            AuthChange::GrantPermission { role, permission } => {
                let range = (permission.key, permission.range_end);
                roles.get_mut(&role)?.insert(range, permission.access);
            }
            AuthChange::RevokePermission {
                role,
                key,
                range_end,
            } => require(roles.get_mut(&role)?.remove(&(key, range_end)).is_some())?,
            AuthChange::Declare(_) => unreachable!("no simulated client declares users"),
        }
        *changes += u64::from(is_counted);
        let ended = logged_out.into_iter().map(|name| (name, *changes));
        next.tokens_ended.extend(ended);
        Some(next)
    }

    /// Compares a member's users and roles.
    pub(super) fn check(&self, auth: &Auth) -> Result<(), String> {
        let table = auth.export();
        let users = table.users.into_iter();
        let roles = table.roles.into_iter().map(|(name, role)| {
            let granted = role.permissions().iter().cloned();
            let grants = granted.map(|it| ((it.key, it.range_end), it.access));
            (name, grants.collect())
        });
        let found = Visible {
            is_on: table.is_enabled,
            changes: table.revision - 1,
            users: users.map(|(name, user)| (name, user.roles)).collect(),
            roles: roles.collect(),
        };
        match found == self.visible {
            true => Ok(()),
            false => Err(format!(
                "the users are {found:?}, expected {:?}",
                self.visible
            )),
        }
    }
}
