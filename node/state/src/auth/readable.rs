//! Finds the keys below a prefix that a login may read.

use raftery_store::KeyRange;

use super::Auth;
use super::check::Need;
use super::error::AuthError;
use super::login::Login;
use super::role::{Access, Permission, Spans};

impl Auth {
    /// Returns the readable keys that begin with `prefix`, as sorted ranges that don't overlap.
    ///
    /// # Errors
    /// As for a read of all these keys, if the login may read none of them.
    pub fn readable_below(&self, login: &Login, prefix: &[u8]) -> Result<Vec<KeyRange>, AuthError> {
        let below = Permission::of_prefix(Access::Read, prefix);
        let all = KeyRange::from_etcd(below.key.clone(), below.range_end.clone());
        let name = match (self.check(login, Need::Read(&all)).map(drop), login) {
            (Ok(()), _) => return Ok(vec![all]),
            (Err(AuthError::PermissionDenied), Login::User { name, .. }) => name,
            (Err(error), _) => return Err(error),
        };
        let names = self.user(name).into_iter().flat_map(|user| &user.roles);
        let roles = names.filter_map(|name| self.role(name));
        let mut granted = Vec::from_iter(roles.flat_map(|role| role.permissions()));
        granted.retain(|permission| permission.access != Access::Write);
        granted.sort_by_key(|permission| &permission.key);
        let ranges = Spans::of(granted.into_iter()).within(&below);
        match ranges.is_empty() {
            true => Err(AuthError::PermissionDenied),
            false => Ok(ranges),
        }
    }
}
