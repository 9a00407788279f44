//! Stores the retention. Lists the bucket when the retention is due, and when somebody else may have changed it.

use std::convert::Infallible;
use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, sleep};

use super::monitor::Task;
use super::recording::Recording;
use super::tidy::tidy;
use crate::catalog::{Catalog, History};

/// Stores charge for listings, so other histories are looked for only in every sixth interval.
const INTERVALS_PER_LOOK: u32 = 6;
const LOOK_PERIOD_MAX: Duration = Duration::from_secs(60);
/// The whole bucket is listed and the retention is applied at least so often.
const TIDY_PERIOD_MAX: Duration = Duration::from_secs(3_600);

pub(super) async fn run(recording: &Recording<'_>) -> Infallible {
    let job = recording.job;
    let tidy_period = (recording.retention / 4).min(TIDY_PERIOD_MAX);
    let period = (job.settings.interval * INTERVALS_PER_LOOK)
        .min(LOOK_PERIOD_MAX)
        .min(tidy_period);
    let (mut directories, mut listed_at) = (None, Instant::now());
    let retention = humantime::format_duration(recording.retention);
    (job.place).note(&format!("The retention period is {retention}"));
    let mut unstored =
        (recording.history()).settings_label(recording.retention, job.settings.interval);
    loop {
        // The uploader reports a destination that takes no writes. The retention below must still make room there.
        if let Some(label) = &unstored
            && job.bucket.put_label(recording.id, label).await.is_ok()
        {
            unstored = None;
        }
        sleep(period).await;
        let look = async {
            let present = job.bucket.directories().await?;
            if Some(&present) != directories.as_ref()
                || listed_at.elapsed() >= tidy_period
                || job.monitor.awaits_listing()
            {
                let catalog = list_and_tidy(recording).await?;
                listed_at = Instant::now();
                // A new history only becomes a rival with its first base.
                let is_coming = |it: &History| {
                    it.id != recording.id && it.id.number >= recording.id.number && !it.has_begun()
                };
                directories = (!catalog.directories().any(is_coming)).then_some(present);
            }
            anyhow::Ok(())
        };
        job.monitor
            .set_error(job.place, Task::List, look.await.as_ref().err());
    }
}

async fn list_and_tidy(recording: &Recording<'_>) -> Result<Catalog> {
    let _turn = recording.old_objects.lock().await;
    let catalog = recording.refresh().await?;
    let care = recording.care().clone();
    if tidy(recording.job, &catalog, recording.id, &care).await {
        return recording.refresh().await;
    }
    Ok(catalog)
}
