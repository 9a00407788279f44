//! Passes the cluster's revisions to the queue.

use std::time::Duration;

use anyhow::Result;
use tokio::time::{sleep, timeout};

use super::monitor::Task;
use super::recording::Recording;
use crate::client::{FollowError, Follower};

/// The watch stays open so long while the queue is full, since a new one begins by repeating a revision.
const UNREAD_TIME_MAX: Duration = Duration::from_secs(3);

/// Fills the queue. Returns why the cluster can't continue the history.
pub(super) async fn follow(recording: &Recording<'_>) -> Result<String> {
    let job = recording.job;
    let mut follower = Follower::new(
        job.cluster.separate(),
        recording.id.cluster_id,
        recording.stored(),
    );
    let has_room = || !recording.queue.borrow().is_full();
    loop {
        if timeout(UNREAD_TIME_MAX, recording.until(has_room))
            .await
            .is_err()
        {
            // The cluster keeps the revisions until it compacts them.
            follower.pause();
            recording.until(has_room).await;
        }
        let received = follower.next().await;
        recording.is_confirmed.set(follower.is_confirmed());
        match received {
            Ok(revisions) => {
                if follower.has_progressed() {
                    job.outcome(Task::Watch, Ok(()))?;
                }
                recording.enqueue(&revisions, follower.last());
            }
            Err(FollowError::Broken(cause)) => {
                recording.is_broken.set(true);
                return Ok(cause);
            }
            Err(error @ FollowError::Interrupted(_)) => {
                job.outcome::<()>(Task::Watch, Err(error.into()))?;
                sleep(follower.retry_after()).await;
            }
        }
    }
}
