//! Measures the memory of the process for the budget of its clients.

use std::time::Duration;

use raftery_replica::handle::Handle;
use raftery_replica::memory::container_limit_bytes;

use crate::process;

/// The interval while less than a third of the limit is in use.
const RELAXED_INTERVAL: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(100);

/// Keeps the memory for clients in step with what the rest of the member uses.
pub async fn monitor_memory(handle: Handle) {
    while handle.client_memory().is_limited() {
        let bytes = process::anonymous_bytes().unwrap_or(0);
        handle.balance_memory(bytes);
        let is_relaxed = container_limit_bytes().is_none_or(|limit| bytes < limit / 3);
        tokio::time::sleep(if is_relaxed {
            RELAXED_INTERVAL
        } else {
            INTERVAL
        })
        .await;
    }
}
