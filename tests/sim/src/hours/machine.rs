//! The conditions under which a member runs.

use std::time::Duration;

use fastrand::Rng;
use raftery_raft::Instant;

use crate::faults::micros;

/// A machine with its links and its disk. The default is a sound one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Machine {
    /// Links within a zone have no delay. `None` is a zone of its own.
    pub zone: Option<u8>,
    /// Other links have the delays of both ends, in each direction.
    pub delay: Duration,
    /// In each direction; `None`: no limit.
    pub bytes_per_second: Option<f64>,
    /// Each sync takes so much longer,
    pub sync: Duration,
    /// or only those at these times.
    pub slow_syncs: Option<Rhythm>,
    /// When its process doesn't run.
    pub stops: Option<Rhythm>,
    /// When its process doesn't run while it leads.
    pub stops_as_leader: Option<Rhythm>,
    /// When its links hold all messages back.
    pub cuts: Option<Rhythm>,
    /// So many of a hundred messages on its links hold up their connection for 200 ms,
    pub loss_percent: u8,
    /// or only on the link to this member.
    pub lossy_to: Option<usize>,
    /// The member to which it has no link.
    pub cut_from: Option<usize>,
    /// How far its wall clock is ahead.
    pub clock_ms: i64,
    /// Whether it receives nothing.
    pub is_deaf: bool,
    /// The load that its member reports.
    pub load: u64,
}

/// The first so many milliseconds of each period of so many.
#[derive(Clone, Copy, Debug)]
pub struct Rhythm(pub u64, pub u64);

/// Chance that hits all machines alike.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Noise {
    /// Links and disks vary a little.
    Steady,
    /// So many syncs of a hundred take up to 40 ms.
    Syncs(u8),
    /// One sync of a hundred does, and each message takes 20 to 200 ms.
    Jitter,
    /// One sync of a hundred does, and one message of twenty holds up its connection for 200 ms.
    Stalls,
}

impl Rhythm {
    /// Returns the first time from `now` on that lies outside of the rhythm.
    pub(super) fn after(rhythm: Option<Self>, now: Instant) -> Instant {
        let Some(Self(bad, period)) = rhythm else {
            return now;
        };
        let end = now.0.as_millis() as u64 / period * period + bad;
        now.max(Instant(Duration::from_millis(end)))
    }
}

impl Machine {
    pub(super) fn delay_to(&self, other: &Self, noise: Noise, rng: &mut Rng) -> Duration {
        let chance = match noise {
            Noise::Jitter => micros(rng, 20_000, 200_000),
            Noise::Stalls if rng.u8(..20) == 0 => Duration::from_millis(200),
            Noise::Steady | Noise::Syncs(_) | Noise::Stalls => micros(rng, 100, 600),
        };
        let is_far = self.zone.is_none() || self.zone != other.zone;
        chance + (self.delay + other.delay) * u32::from(is_far)
    }

    pub(super) fn sync_time(&self, now: Instant, noise: Noise, rng: &mut Rng) -> Duration {
        let outliers = match noise {
            Noise::Steady => 0,
            Noise::Syncs(percent) => percent,
            Noise::Jitter | Noise::Stalls => 1,
        };
        let usual = match rng.u8(..100) < outliers {
            true => micros(rng, 5_000, 40_000),
            false => micros(rng, 400, 3_000),
        };
        let is_slow = self.slow_syncs.is_none() || Rhythm::after(self.slow_syncs, now) > now;
        usual + self.sync * u32::from(is_slow)
    }
}
