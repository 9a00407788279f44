//! How long a login waits until its member has the latest users.

use std::pin::pin;
use std::time::Duration;

use raftery_replica::error::RequestError;
use tokio::time::timeout;

use crate::worker::WAIT_MAX;

/// How long a login waits for a leader. etcdctl gives up after 2 s.
const ELECTION_WAIT: Duration = Duration::from_secs(1);

/// Waits for a linearizable barrier, but only briefly as long as no leader is known.
pub(crate) async fn for_password(
    barrier: impl Future<Output = Result<(), RequestError>>,
    has_leader: impl Fn() -> bool,
) -> Result<(), RequestError> {
    let mut barrier = pin!(barrier);
    if !has_leader() {
        match within(ELECTION_WAIT, &mut barrier, &has_leader).await {
            // A leader was elected meanwhile, perhaps only a moment ago.
            Err(RequestError::TimedOut) => {}
            result => return result,
        }
    }
    within(WAIT_MAX, barrier, has_leader).await
}

/// Waits for a linearizable barrier for at most `limit`.
pub(crate) async fn within(
    limit: Duration,
    barrier: impl Future<Output = Result<(), RequestError>>,
    has_leader: impl Fn() -> bool,
) -> Result<(), RequestError> {
    match timeout(limit, barrier).await {
        Ok(result) => result,
        Err(_) if has_leader() => Err(RequestError::TimedOut),
        Err(_) => Err(RequestError::NoLeader),
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, poll_fn};
    use std::task::Poll;

    use super::*;

    #[tokio::test]
    async fn a_login_waits_for_a_leader_that_is_elected_at_the_last_moment() {
        // The leader is known from the second question on, and responds only after that.
        let questions = Cell::new(0);
        let has_leader = || questions.replace(questions.get() + 1) > 0;
        let barrier = poll_fn(|_| match questions.get() {
            0 | 1 => Poll::Pending,
            _ => Poll::Ready(Ok(())),
        });
        let (elected, leaderless) = tokio::join!(
            for_password(barrier, has_leader),
            for_password(pending(), || false)
        );
        assert!(elected.is_ok(), "{elected:?}");
        assert!(matches!(leaderless, Err(RequestError::NoLeader)));
    }
}
