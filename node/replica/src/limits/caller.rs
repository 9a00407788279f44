//! The client for which a task works. Pools are shared out by user, and then by connection.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};

use raftery_driver::CALLER_CONNECTION_BITS;
use raftery_state::auth::{BACKUP_NAME, Login, MONITORING_NAME};

const CONNECTION_MASK: u64 = (1 << CALLER_CONNECTION_BITS) - 1;
/// These users have a reserve of their own, and the numbers from 1 on.
const PRIVILEGED: [&str; 3] = ["root", BACKUP_NAME, MONITORING_NAME];

tokio::task_local! {
    static CURRENT: Caller;
}

/// One connection of a client, with the user of a request. The default is the member itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Caller(u64);

impl Caller {
    /// Returns a caller that differs from all others.
    #[must_use]
    pub fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self(NEXT.fetch_add(1, Ordering::Relaxed) & CONNECTION_MASK)
    }

    /// Returns the same connection with the user of `login`.
    #[must_use]
    pub fn with_login(self, login: &Login) -> Self {
        self.of(match login {
            Login::Anonymous | Login::InvalidToken | Login::Member => User::NONE,
            Login::Monitoring => User::named(MONITORING_NAME),
            Login::Backup => User::named(BACKUP_NAME),
            Login::User { name, .. } => User::named(name),
        })
    }

    pub(crate) fn of(self, user: User) -> Self {
        Self(user.0 << CALLER_CONNECTION_BITS | self.0 & CONNECTION_MASK)
    }

    pub(crate) fn user(self) -> User {
        User(self.0 >> CALLER_CONNECTION_BITS)
    }

    /// Returns the caller of the enclosing [`Caller::scope`]. Spawned tasks and the bodies of responses run
    /// outside of it, so they must remember their caller.
    #[must_use]
    pub fn current() -> Self {
        CURRENT.try_with(|caller| *caller).unwrap_or_default()
    }

    pub(crate) fn number(self) -> u64 {
        self.0
    }

    /// Runs `work` on behalf of this caller.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }
}

/// A hash of a user's name. The rare users with the same hash only share their turns.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub(crate) struct User(u64);

impl User {
    pub(crate) const NONE: Self = Self(0);

    pub(crate) fn named(name: &str) -> Self {
        if let Some(at) = PRIVILEGED.iter().position(|it| *it == name) {
            return Self(at as u64 + 1);
        }
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(name);
        Self((hash >> CALLER_CONNECTION_BITS).max(PRIVILEGED.len() as u64 + 1))
    }

    pub(crate) fn is_privileged(self) -> bool {
        (1..=PRIVILEGED.len() as u64).contains(&self.0)
    }
}
