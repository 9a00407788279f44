//! Limits how long an HTTP/1 connection waits for the head of a request.
//!
//! The HTTP library has one limit for the pause between two requests and for the head that ends it. It starts a timer
//! when it begins to wait, and drops it when the head is complete. This timer tells the two phases apart.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::FutureExt;
use hyper::rt::{Sleep, Timer};

use crate::server::places::{IdlePlace, Place};

/// The longest pause between two requests. A request that meets the close is lost, and clients don't repeat a POST.
/// So this is longer than clients and proxies usually keep a connection.
pub(super) const IDLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// Time from the first byte of a head to its end.
const HEAD_TIME_MAX: Duration = if cfg!(test) {
    Duration::from_millis(100)
} else {
    Duration::from_secs(10)
};

#[derive(Clone)]
pub(super) struct HeadTimer {
    place: Arc<Place>,
    /// Whether the library has read bytes since it last wrote some. It may read before it starts the timer.
    has_read: Arc<AtomicBool>,
}

impl HeadTimer {
    pub(super) fn new(place: Arc<Place>) -> Self {
        let has_read = Arc::default();
        Self { place, has_read }
    }

    /// Notes that the library gets bytes. It polls the timer afterwards if it needs more.
    pub(super) fn note_read(&self) {
        self.has_read.store(true, Ordering::Relaxed);
    }

    /// Notes that the library sends an answer, so that what it has read belongs to an earlier request.
    pub(super) fn note_write(&self) {
        self.has_read.store(false, Ordering::Relaxed);
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, duration: Duration) -> Pin<Box<dyn Sleep>> {
        self.sleep_until(Instant::now() + duration)
    }

    fn sleep_until(&self, deadline: Instant) -> Pin<Box<dyn Sleep>> {
        Box::pin(HeadWait {
            timer: self.clone(),
            phase: Phase::New,
            deadline: Box::pin(tokio::time::sleep_until(deadline.into())),
        })
    }
}

/// Completes when the connection must close.
struct HeadWait {
    timer: HeadTimer,
    phase: Phase,
    deadline: Pin<Box<tokio::time::Sleep>>,
}

enum Phase {
    New,
    Idle(IdlePlace),
    Head,
}

impl Sleep for HeadWait {}

impl Future for HeadWait {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let wait = self.get_mut();
        match (&wait.phase, wait.timer.has_read.load(Ordering::Relaxed)) {
            (Phase::New | Phase::Idle(_), true) => {
                wait.phase = Phase::Head;
                let deadline = tokio::time::Instant::now() + HEAD_TIME_MAX;
                wait.deadline.as_mut().reset(deadline);
            }
            (Phase::New, false) => wait.phase = Phase::Idle(wait.timer.place.begin_idle()),
            (Phase::Idle(_), false) | (Phase::Head, _) => {}
        }
        if let Phase::Idle(idle) = &mut wait.phase
            && idle.displaced.poll_unpin(cx).is_ready()
        {
            return Poll::Ready(());
        }
        wait.deadline.as_mut().poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use raftery_replica::metrics::Metrics;
    use tokio::time::timeout;

    use super::*;
    use crate::server::caller_address::CallerAddress;
    use crate::server::places::Places;
    use crate::server::port_metrics::PortMetrics;

    #[tokio::test]
    async fn the_short_limit_begins_with_the_head() {
        let places = Places::new(PortMetrics::new("client", &Metrics::new()), 8, u64::MAX);
        let timer = HeadTimer::new(Arc::new(places.take(CallerAddress::User(1)).unwrap()));
        // The previous request doesn't count.
        timer.note_read();
        timer.note_write();
        let mut wait = timer.sleep(IDLE_TIME_MAX);
        assert!(timeout(3 * HEAD_TIME_MAX, &mut wait).await.is_err());
        timer.note_read();
        assert!(timeout(Duration::from_secs(60), &mut wait).await.is_ok());
    }
}
