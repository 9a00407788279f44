//! Lets the copy go on after an outage of either cluster. Behind the fence, its own time limit ends these waits.

use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, sleep};

use crate::workplace::Workplace;

/// The move ends when a cluster hasn't answered for so long.
pub(super) const OUTAGE_MAX: Duration = Duration::from_secs(600);
/// Work that fails so often, although the cluster answers in between, has another cause.
const ATTEMPTS_MAX: usize = 4;
const PROBE_PERIOD: Duration = Duration::from_millis(200);

/// Repeats failed `work` as soon as `probe` succeeds.
pub(super) async fn outlast<T, P>(
    place: &Workplace,
    probe: impl AsyncFn() -> Result<P>,
    work: impl AsyncFn() -> Result<T>,
) -> Result<T> {
    for _ in 1..ATTEMPTS_MAX {
        let error = match work().await {
            Ok(done) => return Ok(done),
            Err(error) => error,
        };
        place.note(&format!("Warning: {error:#}. Trying again"));
        let failed_at = Instant::now();
        while probe().await.is_err() {
            if failed_at.elapsed() > OUTAGE_MAX {
                return Err(error);
            }
            sleep(PROBE_PERIOD).await;
        }
    }
    work().await
}
