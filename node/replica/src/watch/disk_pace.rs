//! Decides whether events are read on the thread that also sends heartbeats.
//!
//! A few events in the page cache take less time than waking another thread. But previous values can be old,
//! and then each needs the disk. So reads begin on this thread, and leave it at the first value that isn't in memory.
//! Some file systems can't tell that, so they also leave it when they take long.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::request_threads;

/// How long events may be read before the rest is left to another thread.
const QUICK_TIME_MAX: Duration = Duration::from_millis(2);
/// Reads that take this long on average don't come from the page cache.
const SLOW_READ_MIN: Duration = Duration::from_micros(250);
/// For this time after slow reads, all events are read on other threads.
const CAUTION_TIME: Duration = Duration::from_secs(5);

/// Remembers when reads were slow.
#[derive(Debug, Default)]
pub(super) struct DiskPace {
    slow_until: Mutex<Option<Instant>>,
}

impl DiskPace {
    /// Reads all `items`. Returns `None` if the runtime is shutting down.
    pub(super) async fn read_all<I: Send + 'static, T: Send + 'static, E: Send + 'static>(
        self: &Arc<Self>,
        items: Vec<I>,
        is_in_memory: impl Fn(&I) -> bool,
        read_ahead: impl FnOnce(&[I]) + Send + 'static,
        read: impl Fn(&I) -> Result<T, E> + Send + 'static,
    ) -> Option<Result<Vec<T>, E>> {
        let mut values = match self.read_quickly(&items, is_in_memory, &read) {
            Ok(values) if values.len() < items.len() => values,
            complete_or_failed => return Some(complete_or_failed),
        };
        let pace = Arc::clone(self);
        let rest = request_threads::spawn(move || {
            let (began, rest) = (Instant::now(), &items[values.len()..]);
            read_ahead(rest);
            for item in rest {
                values.push(read(item)?);
            }
            pace.observe(began, rest.len());
            Ok(values)
        });
        rest.await.ok()
    }

    /// Reads as many of the first `items` as this thread has time for.
    pub(super) fn read_quickly<I, T, E>(
        &self,
        items: &[I],
        is_in_memory: impl Fn(&I) -> bool,
        read: impl Fn(&I) -> Result<T, E>,
    ) -> Result<Vec<T>, E> {
        let mut values = Vec::with_capacity(items.len());
        let began = Instant::now();
        if self.slow_until.lock().is_some_and(|until| began < until) {
            return Ok(values);
        }
        for item in items.iter().take_while(|item| is_in_memory(item)) {
            values.push(read(item)?);
            if began.elapsed() > QUICK_TIME_MAX {
                self.observe(began, values.len());
                break;
            }
        }
        Ok(values)
    }

    fn observe(&self, began: Instant, reads: usize) {
        let took = began.elapsed();
        if took > QUICK_TIME_MAX && took > SLOW_READ_MIN.mul_f64(reads as f64) {
            *self.slow_until.lock() = Some(Instant::now() + CAUTION_TIME);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::thread;

    use super::*;

    #[tokio::test]
    async fn no_value_from_the_disk_is_read_on_this_thread() {
        let (pace, here) = (Arc::new(DiskPace::default()), thread::current().id());
        let read = move |_: &bool| Ok::<_, Infallible>(thread::current().id() == here);
        let ahead = |rest: &[bool]| assert_eq!(rest, [false, true]);
        let all = pace.read_all(vec![true, false, true], |it| *it, ahead, read);
        assert_eq!(all.await, Some(Ok(vec![true, false, false])));
    }

    #[tokio::test]
    async fn only_the_first_slow_read_blocks_this_thread() {
        let pace = Arc::new(DiskPace::default());
        let here = thread::current().id();
        let read = move |item: &usize| {
            thread::sleep(2 * QUICK_TIME_MAX);
            Ok::<_, Infallible>((*item, thread::current().id() == here))
        };
        let Ok(first) = pace
            .read_all(vec![1, 2, 3], |_| true, |_| {}, read)
            .await
            .unwrap();
        assert_eq!(first, [(1, true), (2, false), (3, false)]);
        let Ok(next) = pace
            .read_all(vec![4], |_| true, |_| {}, read)
            .await
            .unwrap();
        assert_eq!(next, [(4, false)]);
    }
}
