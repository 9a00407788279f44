//! Hashes and checks passwords with bcrypt, as Go's library does.

use std::sync::Arc;

use bcrypt::{HashParts, Version};
use bytes::Bytes;
use parking_lot::Mutex;
use raftery_replica::caller::Caller;
use raftery_replica::error::RequestError;
use raftery_replica::metrics::Metrics;
use raftery_replica::pool::Pool;
use raftery_state::auth::PasswordHash;
use tracing::warn;

use crate::error::LoginError;
use crate::recent::Recent;
use crate::worker::Worker;

/// bcrypt reads no more of a password.
const PASSWORD_BYTES_MAX: usize = 72;
/// The length of a hash. Go ignores what follows.
const HASH_BYTES: usize = 60;
/// The highest cost of a hash that is checked, unless `--bcrypt-cost` is higher. Each step doubles the time:
/// this one takes seconds, and the highest of bcrypt more than a day.
const COST_MAX: u32 = 16;
/// Number of connections that are remembered at least for their wrong passwords.
const SUSPECTS_KEPT: usize = 16_384;

/// Hashes and checks one password at a time. Connections take turns, and all those that have sent a wrong
/// password share one turn.
pub struct Passwords {
    cost: u32,
    worker: Arc<Worker>,
    /// The connections that have sent a wrong password.
    suspects: Arc<Mutex<Recent<Caller, ()>>>,
    all_suspects: Caller,
}

impl Passwords {
    pub(crate) fn for_clients(cost: u32, queue: Arc<Pool>, metrics: &Metrics) -> Self {
        Self::new(cost, Worker::new("passwords", Some(queue), metrics))
    }

    /// Creates the instance for the operator's users, which no client can keep busy.
    #[must_use]
    pub fn for_operator(cost: u32, metrics: &Metrics) -> Self {
        Self::new(cost, Worker::new("declared_passwords", None, metrics))
    }

    fn new(cost: u32, worker: Arc<Worker>) -> Self {
        Self {
            cost,
            worker,
            suspects: Arc::new(Mutex::new(Recent::new(SUSPECTS_KEPT))),
            all_suspects: Caller::unique(),
        }
    }

    /// Returns a hash of the password of user `name`: `present` if that matches, or else a new one. A call that
    /// is repeated after a timeout finds the earlier work done.
    ///
    /// # Errors
    /// If the password is too long, or the queue is full.
    pub async fn hash(
        &self,
        name: &str,
        password: &[u8],
        present: Option<&PasswordHash>,
    ) -> Result<PasswordHash, LoginError> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(LoginError::PasswordTooLong);
        }
        let present = present.map_or(&[][..], |hash| &hash.0);
        let (cost, secret, old) = (
            self.cost,
            password.to_vec(),
            Bytes::copy_from_slice(present),
        );
        let work = move || {
            if compare(&secret, &old, cost) == Ok(true) {
                return Some(old);
            }
            let hash = bcrypt::hash_with_result(secret, cost).ok()?;
            Some(hash.format_for_version(Version::TwoA).into())
        };
        let subject = [b"hash", name.as_bytes(), present];
        let hash = self
            .worker
            .run(Caller::current(), &subject, password, work)
            .await?;
        let hash = hash.ok_or(LoginError::NoRandomness)?;
        let subject = [b"hash", name.as_bytes(), &hash[..]];
        self.worker.remember(&subject, password, hash.clone());
        Ok(PasswordHash(hash.into()))
    }

    /// Returns true if a password matches a hash. Without a usable hash the answer takes as long, so its time
    /// doesn't show which users exist.
    pub(crate) async fn matches(
        &self,
        name: &str,
        password: &[u8],
        hash: Option<&PasswordHash>,
    ) -> Result<bool, RequestError> {
        let password = first(PASSWORD_BYTES_MAX, password);
        let hash = hash.map_or(&[][..], |hash| first(HASH_BYTES, &hash.0));
        let (cost, secret, stored) = (self.cost, password.to_vec(), hash.to_vec());
        // Only the names of existing users are copied, and may reach the log.
        let user = (!hash.is_empty()).then(|| name.to_owned());
        let check = move || match compare(&secret, &stored, cost) {
            Ok(matches) => matches.then(Bytes::new),
            Err(unusable) => {
                if let Unusable::TooCostly(cost) = unusable {
                    warn!(
                        user = ?user.unwrap_or_default(),
                        cost,
                        "a login failed, since the user's password hash has too high a cost; set the \
                         password again, or raise --bcrypt-cost"
                    );
                }
                let _ = std::hint::black_box(bcrypt::hash_with_salt(secret, cost, [0; 16]));
                None
            }
        };
        let (caller, suspects) = (Caller::current(), Arc::clone(&self.suspects));
        let turn = suspects.lock().visit(&caller, |()| self.all_suspects);
        // A wrong password counts even if its client no longer waits for the answer.
        let work = move || {
            let matched = check();
            if matched.is_none() {
                suspects.lock().insert(caller, (), 1);
            }
            matched
        };
        let subject = [b"check", name.as_bytes(), hash];
        let matched = self
            .worker
            .run(turn.unwrap_or(caller), &subject, password, work)
            .await?;
        Ok(matched.is_some())
    }
}

/// Why no password matches a hash.
#[derive(PartialEq, Eq, Debug)]
enum Unusable {
    Malformed,
    TooCostly(u32),
}

fn compare(password: &[u8], hash: &[u8], own_cost: u32) -> Result<bool, Unusable> {
    let hash = str::from_utf8(first(HASH_BYTES, hash)).map_err(|_| Unusable::Malformed)?;
    let parts: HashParts = hash.parse().map_err(|_| Unusable::Malformed)?;
    if parts.get_cost() > own_cost.max(COST_MAX) {
        return Err(Unusable::TooCostly(parts.get_cost()));
    }
    bcrypt::verify(password, hash).map_err(|_| Unusable::Malformed)
}

fn first(count: usize, bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(count)]
}
