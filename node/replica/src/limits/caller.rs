//! The client for which a task works. Pools are shared out by client.

use std::sync::atomic::{AtomicU64, Ordering};

tokio::task_local! {
    static CURRENT: Caller;
}

/// One connection of a client. The default is the member itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct Caller(u64);

impl Caller {
    /// Returns a caller that differs from all others.
    #[must_use]
    pub fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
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
