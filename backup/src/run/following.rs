//! Passes the cluster's revisions to the queue.

use std::time::Duration;

use anyhow::Result;
use raftery_import::{Obstacle, RECORD_BYTES_MAX};
use tokio::time::{sleep, timeout};

use super::monitor::Task;
use super::recording::Recording;
use crate::client::{FollowError, Follower};
use crate::format::{PieceReader, Revision};
use crate::verify::warning_of;
use crate::workplace::Workplace;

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
                warn_of_large_writes(job.place, &revisions)?;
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

fn warn_of_large_writes(place: &Workplace, revisions: &[Revision]) -> Result<()> {
    for revision in revisions
        .iter()
        .filter(|it| it.frame.len() > RECORD_BYTES_MAX)
    {
        let mut pieces = PieceReader::new(&revision.frame[..]);
        while let Some(piece) = pieces.read()? {
            for obstacle in piece
                .into_records()
                .filter_map(|it| Obstacle::of_record(&it))
            {
                place.note(&format!("Warning: {}", warning_of(&obstacle)));
            }
        }
    }
    Ok(())
}
