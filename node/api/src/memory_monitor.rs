//! Measures the memory of the process for the budget of its clients.

use std::time::Duration;

use raftery_replica::handle::Handle;
use raftery_replica::memory::{container_kernel_bytes, container_limit_bytes};

use crate::process;

/// The next measurement comes before this growth can fill the free memory.
const BYTES_PER_MILLISECOND: u64 = 1 << 20;
const INTERVAL_MILLIS_MIN: u64 = 20;
const INTERVAL_MILLIS_MAX: u64 = 1_000;

/// Keeps the memory for clients in step with what the rest of the member uses.
pub async fn monitor_memory(handle: Handle) {
    let (mut anonymous, mut kernel) = (0, 0);
    while handle.client_memory().is_limited() {
        // Without a free file descriptor, the previous measurement stands.
        anonymous = process::anonymous_bytes().unwrap_or(anonymous);
        kernel = container_kernel_bytes().unwrap_or(kernel);
        let bytes = anonymous + kernel;
        handle.balance_memory(bytes);
        let free = container_limit_bytes()
            .unwrap_or(u64::MAX)
            .saturating_sub(bytes);
        let millis = (free / BYTES_PER_MILLISECOND).clamp(INTERVAL_MILLIS_MIN, INTERVAL_MILLIS_MAX);
        tokio::time::sleep(Duration::from_millis(millis)).await;
    }
}
