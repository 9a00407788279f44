//! Logs requests that take longer than `--warning-unary-request-duration`.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use axum::http::Request;
use axum::http::uri::PathAndQuery;
use tracing::warn;

/// Shortest time between two warnings. Under load, all requests may be slow.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Counts the slow requests of a port.
#[derive(Clone)]
pub(crate) struct SlowRequests {
    limit: Duration,
    started: Instant,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    /// When the next warning may be logged, in milliseconds after the start.
    next_warning_ms: AtomicU64,
    /// Slow requests since the last warning.
    unreported: AtomicU64,
}

impl SlowRequests {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            started: Instant::now(),
            shared: Arc::default(),
        }
    }

    /// Starts to measure a request.
    pub(crate) fn start<B>(&self, request: &Request<B>) -> Timer {
        Timer {
            started: Instant::now(),
            path: request.uri().path_and_query().cloned(),
            requests: self.clone(),
        }
    }

    /// Returns how many requests were slow since the last warning, if the next one may be logged now.
    fn count(&self, now: Instant) -> Option<u64> {
        let slow = self.shared.unreported.fetch_add(1, Ordering::Relaxed) + 1;
        let now_ms = u64::try_from((now - self.started).as_millis()).unwrap_or(u64::MAX);
        let next_ms = self.shared.next_warning_ms.load(Ordering::Relaxed);
        if now_ms < next_ms {
            return None;
        }
        let interval_ms = WARNING_INTERVAL.as_millis() as u64;
        self.shared
            .next_warning_ms
            .store(now_ms + interval_ms, Ordering::Relaxed);
        self.shared.unreported.store(0, Ordering::Relaxed);
        Some(slow)
    }
}

/// Measures one request.
pub(crate) struct Timer {
    started: Instant,
    path: Option<PathAndQuery>,
    requests: SlowRequests,
}

impl Timer {
    fn finish(&self) {
        let now = Instant::now();
        let took = now - self.started;
        if took > self.requests.limit
            && let Some(slow) = self.requests.count(now)
        {
            let method = self.path.as_ref().map_or("", PathAndQuery::path);
            warn!(
                method,
                ?took,
                slow,
                "a request took longer than --warning-unary-request-duration"
            );
        }
    }
}

/// A request's answer, with its timer until it is ready.
pub(crate) struct Timed<F> {
    answer: F,
    timer: Option<Timer>,
}

impl<F> Timed<F> {
    pub(crate) fn new(answer: F, timer: Timer) -> Self {
        Self {
            answer,
            timer: Some(timer),
        }
    }
}

impl<F: Future + Unpin> Future for Timed<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let answer = ready!(Pin::new(&mut self.answer).poll(cx));
        if let Some(timer) = self.timer.take() {
            timer.finish();
        }
        Poll::Ready(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_warning_is_logged_each_second() {
        let requests = SlowRequests::new(Duration::ZERO);
        let after = |ms| requests.started + Duration::from_millis(ms);
        assert_eq!(requests.count(after(10)), Some(1));
        assert_eq!(requests.count(after(20)), None);
        assert_eq!(requests.count(after(1_009)), None);
        assert_eq!(requests.count(after(1_010)), Some(3));
    }
}
