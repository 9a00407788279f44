//! Pauses an import that has run out of memory.

use std::time::{Duration, Instant};

use raftery_replica::handle::Handle;
use tonic::Status;

const TITLE: &str = "the import has failed";
/// Another member may learn of a higher limit later than this one, and so refuse the attempt that follows the rise.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The log and the status show a warning for as long as this value exists.
pub(super) struct MemoryShortage<'a> {
    handle: &'a Handle,
    limit_bytes: u64,
    began: Instant,
}

impl<'a> MemoryShortage<'a> {
    pub(super) fn begin(handle: &'a Handle, refusal: &Status) -> Self {
        let text = format!(
            "Cause: {}. This member tries again by itself when the limit has risen.",
            refusal.message()
        );
        handle.view().raise_notice(TITLE, text);
        Self {
            handle,
            limit_bytes: handle.view().stored_memory().limit_bytes,
            began: Instant::now(),
        }
    }

    pub(super) fn may_be_over(&self) -> bool {
        self.handle.view().stored_memory().limit_bytes != self.limit_bytes
            || self.began.elapsed() >= RETRY_AFTER
    }
}

impl Drop for MemoryShortage<'_> {
    fn drop(&mut self) {
        self.handle.view().withdraw_notice(TITLE);
    }
}
