//! Logs requests that take longer than `--warning-unary-request-duration`.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raftery_proto::insight::SlowRequest;
use tokio::time::{Instant, sleep_until};
use tracing::warn;

/// Shortest time between two warnings. Under load, all requests may be slow.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Logs a slow request at once if no warning is recent. Otherwise it logs the slowest one when the interval ends.
pub(super) struct SlowLog {
    logs_keys: bool,
    backlog: Mutex<Backlog>,
}

/// The slow requests since the last warning.
#[derive(Default)]
struct Backlog {
    next_warning: Option<Instant>,
    count: u64,
    slowest: Option<SlowRequest>,
}

impl SlowLog {
    pub(super) fn new(logs_keys: bool) -> Self {
        let backlog = Mutex::default();
        Self { logs_keys, backlog }
    }

    pub(super) fn add(self: &Arc<Self>, request: SlowRequest) {
        let now = Instant::now();
        let waits_until = self.backlog.lock().add(request);
        if let Some(due) = waits_until.filter(|due| *due > now)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let log = Arc::clone(self);
            runtime.spawn(async move {
                sleep_until(due).await;
                log.warn_if_due(Instant::now());
            });
        }
        self.warn_if_due(now);
    }

    fn warn_if_due(&self, now: Instant) {
        let Some((request, slow)) = self.backlog.lock().take_if_due(now) else {
            return;
        };
        let client = request.client.unwrap_or_default();
        let key = |key: &[u8]| {
            (self.logs_keys && !key.is_empty()).then(|| key.escape_ascii().to_string())
        };
        warn!(
            method = request.method,
            took = ?Duration::from_micros(request.took_micros),
            slow,
            remote = client.address,
            user = client.user,
            code = request.code,
            keys = request.keys,
            request_bytes = request.request_bytes,
            response_bytes = request.response_bytes,
            key = key(&request.key),
            range_end = key(&request.range_end),
            // The users of etcd search their logs for these words.
            reason = "request took too long",
            "a request took longer than --warning-unary-request-duration"
        );
    }
}

impl Backlog {
    /// Returns the time of the next warning if this is the first request that waits for it.
    fn add(&mut self, request: SlowRequest) -> Option<Instant> {
        self.count += 1;
        if (self.slowest.as_ref()).is_none_or(|it| it.took_micros < request.took_micros) {
            self.slowest = Some(request);
        }
        self.next_warning.filter(|_| self.count == 1)
    }

    /// Returns the slowest request and the number of slow ones, if a warning may be logged now.
    fn take_if_due(&mut self, now: Instant) -> Option<(SlowRequest, u64)> {
        let is_due = self.next_warning.is_none_or(|next| now >= next);
        let slowest = self.slowest.take_if(|_| is_due)?;
        self.next_warning = Some(now + WARNING_INTERVAL);
        Some((slowest, std::mem::take(&mut self.count)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_second_has_one_warning_about_its_slowest_request() {
        let (mut backlog, start) = (Backlog::default(), Instant::now());
        let after = |ms| start + Duration::from_millis(ms);
        for (ms, took_micros, timer, warning) in [
            (10, 5, None, Some((5, 1))),
            (20, 6, Some(after(1_010)), None),
            (30, 9, None, None),
            (1_009, 7, None, None),
            (1_010, 8, None, Some((9, 4))),
        ] {
            let request = SlowRequest {
                took_micros,
                ..SlowRequest::default()
            };
            assert_eq!(backlog.add(request), timer);
            let due = backlog.take_if_due(after(ms));
            assert_eq!(due.map(|(it, count)| (it.took_micros, count)), warning);
        }
        assert_eq!(backlog.take_if_due(after(9_000)), None);
    }
}
