//! Decides whether a login may make a request.

use raftery_fs::Fs;
use raftery_store::{KeyRange, Store, TxnOp, WriteOp};

use super::error::AuthError;
use super::login::{Login, Proof};
use super::rights::{READ, Rights, Use, WRITE};
use super::{Auth, User};

/// The right that a request needs.
#[derive(Clone, Copy, Debug)]
pub enum Need<'a> {
    /// No right, but a token must be valid if there is one.
    Anyone,
    /// Any proved name.
    AnyName,
    /// Any existing user.
    AnyUser,
    /// The role root.
    Root,
    /// The role root, or a certificate for backups.
    Backup,
    /// To be this user, or root.
    ReadUser(&'a str),
    /// To have this role, or to be root.
    ReadRole(&'a str),
    /// To read these keys.
    Read(&'a KeyRange),
    /// To read all keys that a transaction names.
    ReadTxn(&'a TxnOp),
    /// All that a write uses, including the keys of its leases.
    Write(&'a WriteOp),
    /// To read all keys of a lease.
    ReadLease(i64),
    /// To read all keys of all leases.
    ReadAllLeases,
    /// To write all keys of these leases.
    UseLeases(&'a [i64]),
}

/// The rest of a check, which needs the store: the keys of some leases.
#[derive(Debug)]
#[must_use = "the request is allowed only if this check passes"]
pub struct LeaseCheck<'a> {
    rights: Rights<'a>,
    used: Use,
    /// `None` stands for all leases.
    leases: Option<Vec<i64>>,
}

impl Auth {
    /// Checks a request. If a [`LeaseCheck`] is returned, the request is allowed only if that passes, too.
    ///
    /// # Errors
    /// With the error that etcd has for this case.
    pub fn check(
        &self,
        login: &Login,
        need: Need<'_>,
    ) -> Result<Option<LeaseCheck<'_>>, AuthError> {
        match (login, need) {
            (Login::Member, _) => Ok(None),
            (Login::Monitoring, _) => allow_if(matches!(need, Need::Anyone)),
            (Login::Backup, _) => allow_if(need.is_for_backups()),
            _ if !self.is_enabled() => allow_if(!login.is_of_team()),
            // Whoever knows the ID of a lease without keys can revoke it.
            (_, Need::ReadAllLeases) if login.is_of_team() => Err(AuthError::PermissionDenied),
            (Login::InvalidToken, _) => Err(AuthError::InvalidToken),
            (Login::Anonymous, Need::Anyone) => Ok(None),
            (Login::Anonymous, _) => Err(AuthError::UserEmpty),
            (Login::User { name, proof }, _) => {
                let user = self.user(name);
                self.check_proof(user, *proof, need)?;
                match (user, need) {
                    (Some(user), _) if user.is_root() => Ok(None),
                    (Some(user), _) => Rights::new(self, name, user).check(name, need),
                    (None, Need::Anyone | Need::AnyName) => Ok(None),
                    (None, Need::Root | Need::Backup | Need::ReadUser(_) | Need::ReadRole(_)) => {
                        Err(AuthError::UserNotFound)
                    }
                    (None, _) => Err(AuthError::PermissionDenied),
                }
            }
        }
    }

    /// Like [`Auth::check`], with the keys of leases. Returns `None` if it would have to visit more than
    /// `visits_max` keys.
    pub fn check_in<F: Fs>(
        &self,
        store: &Store<F>,
        login: &Login,
        need: Need<'_>,
        visits_max: usize,
    ) -> Option<Result<(), AuthError>> {
        match self.check(login, need) {
            Ok(Some(rest)) => rest.run(store, visits_max),
            other => Some(other.map(drop)),
        }
    }

    fn check_proof(
        &self,
        user: Option<&User>,
        proof: Proof,
        need: Need<'_>,
    ) -> Result<(), AuthError> {
        let is_current =
            |revision| user.is_some_and(|user| revision >= user.tokens_from.max(self.tokens_from));
        match proof {
            Proof::Token { revision } if !is_current(revision) => Err(AuthError::InvalidToken),
            Proof::Jwt { revision }
                if revision < self.revision && (need.uses_keys() || !is_current(revision)) =>
            {
                Err(AuthError::OldRevision)
            }
            Proof::Certificate | Proof::Token { .. } | Proof::Jwt { .. } => Ok(()),
        }
    }
}

fn allow_if<'a>(is_allowed: bool) -> Result<Option<LeaseCheck<'a>>, AuthError> {
    is_allowed
        .then_some(None)
        .ok_or(AuthError::PermissionDenied)
}

impl Need<'_> {
    fn uses_keys(self) -> bool {
        match self {
            Self::Read(_) | Self::ReadTxn(_) => true,
            Self::Write(op) => !matches!(op, WriteOp::Compact { .. }),
            Self::Anyone
            | Self::AnyName
            | Self::AnyUser
            | Self::Root
            | Self::Backup
            | Self::ReadUser(_)
            | Self::ReadRole(_)
            | Self::ReadLease(_)
            | Self::ReadAllLeases
            | Self::UseLeases(_) => false,
        }
    }

    fn is_for_backups(self) -> bool {
        match self {
            Self::Anyone
            | Self::AnyName
            | Self::Backup
            | Self::ReadUser(_)
            | Self::ReadRole(_)
            | Self::Read(_)
            | Self::ReadTxn(_)
            | Self::ReadLease(_)
            | Self::ReadAllLeases => true,
            Self::AnyUser | Self::Root | Self::Write(_) | Self::UseLeases(_) => false,
        }
    }
}

impl<'a> Rights<'a> {
    fn check(self, name: &str, need: Need<'_>) -> Result<Option<LeaseCheck<'a>>, AuthError> {
        let rest = |used, leases| LeaseCheck {
            rights: self,
            used,
            leases,
        };
        let mut leases = Vec::new();
        allow_if(match need {
            Need::Anyone | Need::AnyName | Need::AnyUser => true,
            Need::Root | Need::Backup | Need::Write(WriteOp::Compact { .. }) => false,
            Need::ReadUser(user) => user == name,
            Need::ReadRole(role) => self.user.roles.contains(role),
            Need::Read(range) => self.has_range(READ, range),
            Need::Write(WriteOp::Put(put)) => self.allow_put(put, &mut leases),
            Need::Write(WriteOp::DeleteRange(delete)) => self.allow_delete(delete),
            Need::Write(WriteOp::Txn(txn)) | Need::ReadTxn(txn) => self.allow_txn(txn, &mut leases),
            Need::ReadLease(lease) => return Ok(Some(rest(READ, Some(vec![lease])))),
            Need::ReadAllLeases => return Ok(Some(rest(READ, None))),
            Need::UseLeases(used) => {
                leases.extend(used);
                true
            }
        })?;
        leases.sort_unstable();
        leases.dedup();
        Ok((!leases.is_empty()).then(|| rest(WRITE, Some(leases))))
    }
}

impl LeaseCheck<'_> {
    fn run<F: Fs>(&self, store: &Store<F>, visits_max: usize) -> Option<Result<(), AuthError>> {
        let (rights, used) = (self.rights, self.used);
        let all = self.leases.is_none().then(|| store.leases());
        let named = self.leases.iter().flatten().copied();
        let mut visits_left = visits_max;
        for lease in named.chain(all.into_iter().flatten()) {
            visits_left = visits_left.checked_sub(rights.visits_per_key())?;
            let mut keys = store.lease_keys(lease);
            // The keys are sorted, and usually lie in one granted range.
            if let (Some(first), Some(last)) = (keys.next(), keys.next_back())
                && rights.has_span(used, first, Some(last))
                && rights.has_key(used, last)
            {
                continue;
            }
            for key in store.lease_keys(lease) {
                visits_left = visits_left.checked_sub(rights.visits_per_key())?;
                if !rights.has_key(used, key) {
                    return Some(Err(AuthError::PermissionDenied));
                }
            }
        }
        Some(Ok(()))
    }
}
