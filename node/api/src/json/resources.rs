//! The memory and the threads with which one call is converted.

use std::sync::Arc;

use raftery_replica::caller::Caller;
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use raftery_replica::pool::Pool;
use raftery_replica::request_threads;

/// How many threads may convert large messages. Further messages wait.
pub(super) const THREADS_MAX: u64 = 2;
/// Larger messages are not converted at once on the thread that sends heartbeats.
const QUICK_BYTES_MAX: usize = 16 << 10;

#[derive(Clone)]
pub(super) struct Resources {
    pub(super) handle: Handle,
    pub(super) caller: Caller,
    /// The pool that gRPC requests use, too.
    pub(super) requests: Arc<Pool>,
    pub(super) threads: Arc<Pool>,
}

impl Resources {
    /// Runs the conversion of a message of this size. A large one gets a blocking thread.
    pub(super) async fn convert<T: Send + 'static>(
        &self,
        bytes: usize,
        conversion: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        if bytes <= QUICK_BYTES_MAX {
            return Ok(conversion());
        }
        let thread = self.threads.take(self.caller, 1).await;
        let converted = request_threads::spawn(move || (conversion(), thread)).await;
        converted
            .map(|(result, _thread)| result)
            .map_err(|_| RequestError::Stopped)
    }
}
