//! The state of one direction between two nodes, and the times at which its bytes arrive.

use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::Result;
use fastrand::Rng;
use tokio::sync::watch;
use tokio::time::Instant;

/// Delay of a stalled chunk: the shortest time after which Linux retransmits an unacknowledged
/// packet.
pub const STALL_DELAY: Duration = Duration::from_millis(200);
/// Interval in which a link's jitter stays constant, on all its connections. If the jitter were
/// random for each chunk, a busy link would always be as slow as its slowest chunks, because chunks
/// arrive in order.
pub const JITTER_INTERVAL: Duration = Duration::from_millis(100);

/// How bytes pass in one direction between two nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Link {
    /// Bytes pass.
    Passes,
    /// Bytes pass with delays or limits.
    Shaped(Shape),
    /// Bytes are held without closing connections. They arrive when the link passes again.
    Holds,
    /// Existing and new connections from the sender to the receiver are reset.
    Cut,
}

impl Link {
    /// Returns a link that delays all bytes.
    #[must_use]
    pub fn delayed(delay: Duration) -> Self {
        Self::Shaped(Shape {
            delay,
            ..Shape::default()
        })
    }
}

/// Properties of a bad link. Bytes still arrive in order.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Shape {
    /// Delay of all bytes.
    pub delay: Duration,
    /// Maximum additional delay. A new random part of it applies in each [`JITTER_INTERVAL`].
    pub jitter: Duration,
    /// Number of chunks in a thousand that arrive [`STALL_DELAY`] late, together with everything behind
    /// them. A chunk is what was written at once, up to 64 KiB.
    pub stalled_permille: u16,
    /// Bandwidth in bytes per second, if limited.
    pub bytes_per_second: Option<NonZeroU64>,
    /// Whether a thread waits for each chunk. Otherwise delays are rounded up to whole milliseconds.
    pub is_precise: bool,
}

/// One direction between two nodes.
#[derive(Clone)]
pub(super) struct Direction {
    pub(super) link: watch::Receiver<Link>,
    pub(super) jitter: Jitter,
}

/// The random jitter of one direction, which is the same for all its connections.
#[derive(Clone, Copy)]
pub(super) struct Jitter {
    seed: u64,
    since: Instant,
}

impl Jitter {
    pub(super) fn new() -> Self {
        Self {
            seed: fastrand::u64(..),
            since: Instant::now(),
        }
    }

    /// Returns the share of the maximum jitter that applies at this time, from 0 to 1.
    fn at(self, time: Instant) -> f64 {
        let age = time.saturating_duration_since(self.since);
        let slot = (age.as_millis() / JITTER_INTERVAL.as_millis()) as u64;
        Rng::with_seed(self.seed.wrapping_add(slot)).f64()
    }
}

async fn sleep_until(time: Instant, is_precise: bool) {
    if !is_precise {
        tokio::time::sleep_until(time).await;
    } else if time > Instant::now() {
        // An error means that the runtime is shutting down.
        let _ =
            tokio::task::spawn_blocking(move || std::thread::sleep(time - Instant::now())).await;
    }
}

/// The chunks in transit in one direction of a connection.
pub(super) struct ChunksInTransit {
    random: Rng,
    jitter: Jitter,
    /// Time at which the last chunk left the link.
    free_at: Instant,
}

impl ChunksInTransit {
    pub(super) fn new(jitter: Jitter) -> Self {
        Self {
            random: Rng::new(),
            jitter,
            free_at: Instant::now(),
        }
    }

    /// Waits until a chunk that was received at `since` may be forwarded.
    pub(super) async fn wait_for_departure(
        &mut self,
        since: Instant,
        bytes: usize,
        link: &mut watch::Receiver<Link>,
    ) -> Result<()> {
        // Draw one random number for each chunk, even if the link changes while the chunk waits.
        let draw = self.random.u16(..1000);
        loop {
            let now = *link.borrow_and_update();
            let changed = link.changed();
            match now {
                // A cut link only affects connections that its sender opened, and `forward_connection` resets
                // those.
                Link::Passes | Link::Cut => return Ok(()),
                Link::Holds => changed.await?,
                Link::Shaped(shape) => {
                    let departure = self.departure_time(&shape, since, bytes, draw);
                    tokio::select! {
                        () = sleep_until(departure, shape.is_precise) => {
                            self.free_at = departure;
                            return Ok(());
                        }
                        changed = changed => changed?,
                    }
                }
            }
        }
    }

    /// Returns the time at which a chunk leaves the link. The chunk was received at `since`. It is
    /// stalled if its random number `draw`, from 0 to 999, is below `stalled_permille`.
    fn departure_time(&self, shape: &Shape, since: Instant, bytes: usize, draw: u16) -> Instant {
        let jitter = shape.jitter.mul_f64(self.jitter.at(since));
        let mut departs = since + shape.delay + jitter;
        if draw < shape.stalled_permille {
            departs += STALL_DELAY;
        }
        let Some(rate) = shape.bytes_per_second else {
            return departs;
        };
        let duration = Duration::from_secs_f64(bytes as f64 / rate.get() as f64);
        departs.max(self.free_at.max(since) + duration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns a direction that has been idle since its time began.
    fn transit() -> ChunksInTransit {
        let mut transit = ChunksInTransit::new(Jitter::new());
        transit.free_at = transit.jitter.since;
        transit
    }

    fn departure_time(
        transit: &mut ChunksInTransit,
        shape: Shape,
        at_ms: u32,
        bytes: usize,
        draw: u16,
    ) -> Duration {
        let since = transit.jitter.since + MS * at_ms;
        let departure = transit.departure_time(&shape, since, bytes, draw);
        transit.free_at = departure;
        departure - transit.jitter.since
    }

    #[test]
    fn a_delay_is_added_to_the_time_of_arrival() {
        let shape = Shape {
            delay: MS * 20,
            ..Shape::default()
        };
        let transit = &mut transit();
        assert_eq!(departure_time(transit, shape, 7, 1, 0), MS * 27);
    }

    #[test]
    fn jitter_is_the_same_on_all_connections_of_a_link() {
        let shape = Shape {
            jitter: MS * 180,
            ..Shape::default()
        };
        let jitter = Jitter::new();
        let (one, other) = (
            &mut ChunksInTransit::new(jitter),
            &mut ChunksInTransit::new(jitter),
        );
        for at in (0..10_000).step_by(70) {
            let took = departure_time(one, shape, at, 1, 999);
            assert_eq!(took, departure_time(other, shape, at, 1, 999));
        }
    }

    #[test]
    fn jitter_stays_within_its_bounds_and_changes_from_slot_to_slot() {
        let shape = Shape {
            delay: MS * 20,
            jitter: MS * 180,
            ..Shape::default()
        };
        let transit = &mut transit();
        let mut seen = Vec::new();
        for at in (0..100_000).step_by(100) {
            let took = departure_time(transit, shape, at, 1, 999) - MS * at;
            assert!((MS * 20..=MS * 200).contains(&took), "{took:?}");
            assert_eq!(departure_time(transit, shape, at, 1, 999), took + MS * at);
            seen.push(took);
        }
        let mean = seen.iter().sum::<Duration>() / 1000;
        assert!((MS * 90..MS * 130).contains(&mean), "{mean:?}");
        assert!(seen.iter().any(|took| *took < MS * 40));
        assert!(seen.iter().any(|took| *took > MS * 180));
    }

    #[test]
    fn a_chunk_whose_draw_is_below_the_share_is_stalled() {
        let shape = Shape {
            stalled_permille: 50,
            ..Shape::default()
        };
        let transit = &mut transit();
        assert_eq!(departure_time(transit, shape, 0, 1, 50), Duration::ZERO);
        assert_eq!(departure_time(transit, shape, 0, 1, 49), STALL_DELAY);
    }

    #[test]
    fn bytes_beyond_the_bandwidth_queue_up() {
        let shape = Shape {
            delay: MS,
            bytes_per_second: NonZeroU64::new(1_000_000),
            ..Shape::default()
        };
        let transit = &mut transit();
        assert_eq!(departure_time(transit, shape, 0, 10_000, 0), MS * 10);
        assert_eq!(departure_time(transit, shape, 0, 10_000, 0), MS * 20);
        assert_eq!(
            departure_time(transit, shape, 100, 100, 0),
            MS * 101,
            "the delay"
        );
    }
}
