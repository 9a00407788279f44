//! Merges the roles of a user who has many, so that checking a key takes one search.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use super::records::Record;
use super::role::Role;

/// Fewer roles are searched one by one.
pub(super) const MERGED_ROLES_MIN: usize = 4;
/// The most bytes of permissions that are merged for all users together, about 10,000 permissions. Many users
/// can share a large role, and each would get a copy.
pub(super) const MERGED_BYTES_MAX: usize = 512 << 10;

/// A cache that is filled by each user's first request. It never changes a decision.
///
/// Every change of users or roles is made on a clone, and a clone is empty.
#[derive(Debug, Default)]
pub(super) struct MergedRoles {
    users: OnceLock<BTreeMap<Arc<str>, OnceLock<Option<Role>>>>,
    bytes: AtomicUsize,
}

impl MergedRoles {
    /// Returns the union of the `roles` of a user, unless the cache is full. `names` are all users with many roles.
    pub(super) fn of<'a>(
        &self,
        name: &str,
        names: impl Iterator<Item = &'a Arc<str>>,
        roles: impl Iterator<Item = &'a Role> + Clone,
    ) -> Option<&Role> {
        let unmerged = names.map(|name| (Arc::clone(name), OnceLock::new()));
        let merge = || {
            let bytes: usize = roles.clone().map(Role::bytes).sum();
            if self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > MERGED_BYTES_MAX {
                self.bytes.fetch_sub(bytes, Ordering::Relaxed);
                return None;
            }
            Some(Role::from(Vec::from_iter(
                roles.flat_map(Role::permissions).cloned(),
            )))
        };
        let users = self.users.get_or_init(|| unmerged.collect());
        users.get(name)?.get_or_init(merge).as_ref()
    }
}

impl Clone for MergedRoles {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl PartialEq for MergedRoles {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for MergedRoles {}
