//! The keys that a user may read and write: the union of its roles.

use raftery_store::{DeleteRangeOp, KeyRange, PutOp, TxnOp, TxnRequestOp};

use super::merged_roles::MERGED_ROLES_MIN;
use super::role::{End, Role, Spans};
use super::{Auth, User};

/// Selects the readable or the writable keys of a role.
pub(super) type Use = fn(&Role) -> &Spans;
pub(super) const READ: Use = |role| &role.readable;
pub(super) const WRITE: Use = |role| &role.writable;

/// The rights of a user without the role root.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rights<'a> {
    auth: &'a Auth,
    pub(super) user: &'a User,
    /// The union of the user's roles, if it is known.
    merged: Option<&'a Role>,
}

impl<'a> Rights<'a> {
    pub(super) fn new(auth: &'a Auth, name: &str, user: &'a User) -> Self {
        let has_many = |user: &User| user.roles.len() >= MERGED_ROLES_MIN;
        let mut rights = Self {
            auth,
            user,
            merged: None,
        };
        if has_many(user) {
            let names = (auth.users.iter()).filter_map(|(name, it)| has_many(it).then_some(name));
            rights.merged = auth.merged_roles.of(name, names, rights.roles());
        }
        rights
    }

    /// Returns what the check of one key counts for in a limit of visits. Members may differ in this.
    pub(super) fn visits_per_key(self) -> usize {
        self.merged
            .map_or(1 + self.user.roles.len() / MERGED_ROLES_MIN, |_| 1)
    }

    pub(super) fn has_key(self, used: Use, key: &[u8]) -> bool {
        self.end_around(used, key).is_some()
    }

    /// Returns true if every key from `start` up to `end` is granted, maybe by several roles. An empty range
    /// needs the right to its start.
    pub(super) fn has_span(self, used: Use, start: &[u8], end: Option<&[u8]>) -> bool {
        let mut reached = self.end_around(used, start);
        loop {
            reached = match reached {
                None => return false,
                Some(End::Open) => return true,
                Some(End::Before(key)) if end.is_some_and(|end| end <= key) => return true,
                Some(End::Before(key)) => self.end_around(used, key),
            };
        }
    }

    pub(super) fn has_range(self, used: Use, range: &KeyRange) -> bool {
        match range {
            KeyRange::Key(key) => self.has_key(used, key),
            KeyRange::From(start) => self.has_span(used, start, None),
            KeyRange::Span { start, end } => self.has_span(used, start, Some(end)),
        }
    }

    /// Adds the lease of the put to `leases`, whose keys the caller must check.
    pub(super) fn allow_put(self, put: &PutOp, leases: &mut Vec<i64>) -> bool {
        leases.extend((put.lease != 0).then_some(put.lease));
        self.has_key(WRITE, &put.key) && (!put.prev_kv || self.has_key(READ, &put.key))
    }

    pub(super) fn allow_delete(self, delete: &DeleteRangeOp) -> bool {
        self.has_range(WRITE, &delete.range)
            && (!delete.prev_kv || self.has_range(READ, &delete.range))
    }

    /// Both branches count, at every depth.
    pub(super) fn allow_txn(self, txn: &TxnOp, leases: &mut Vec<i64>) -> bool {
        let allows = |op: &TxnRequestOp| match op {
            TxnRequestOp::Range(read) => self.has_range(READ, &read.range),
            TxnRequestOp::Put(put) => self.allow_put(put, leases),
            TxnRequestOp::DeleteRange(delete) => self.allow_delete(delete),
            TxnRequestOp::Txn(nested) => self.allow_txn(nested, leases),
        };
        (txn.compare.iter()).all(|compare| self.has_range(READ, &compare.range))
            && txn.success.iter().chain(&txn.failure).all(allows)
    }

    /// Returns the furthest end of the granted ranges that contain `key`.
    fn end_around(&self, used: Use, key: &[u8]) -> Option<&End> {
        match self.merged {
            Some(merged) => used(merged).end_around(key),
            None => self
                .roles()
                .filter_map(|role| used(role).end_around(key))
                .max(),
        }
    }

    fn roles(self) -> impl Iterator<Item = &'a Role> + Clone {
        (self.user.roles.iter()).filter_map(move |name| self.auth.role(name))
    }
}
