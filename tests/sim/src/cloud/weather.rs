//! The conditions of one run in a cloud, and the waiting time that follows from them.

use std::time::Duration;

use fastrand::Rng;
use raftery_driver::Lane;
use raftery_raft::MemberId;

/// 1 Mbit/s.
const BYTES_PER_SECOND_MIN: f64 = 125_000.0;
/// The largest value that the product accepts by default.
const VALUE_BYTES_MAX: f64 = 1_500_000.0;
/// So many bytes of small writes may be under way, however slow the links are.
const SMALL_WRITES_BYTES: usize = 32 << 10;
/// The time until a connection that hangs is replaced.
const SILENCE: Duration = Duration::from_secs(4);

#[derive(Debug)]
pub(crate) struct Weather {
    /// For each member. A link has the longer delay of its two ends.
    round_trips: Vec<Duration>,
    /// The bandwidth of each member in each direction, which its connections share.
    bytes_per_second: f64,
    /// A member with less bandwidth than that.
    narrow: Option<(MemberId, f64)>,
    /// The budget of each disk.
    sync: Duration,
    disk_bytes_per_second: f64,
    pub(crate) greedy: Option<Greedy>,
    pub(crate) trouble: Option<Trouble>,
}

/// A client that always keeps writes under way on one connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Greedy {
    pub(crate) member: MemberId,
    pub(crate) callers: usize,
    pub(crate) bytes: usize,
}

/// The faults beside the load.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Trouble {
    /// A process stops for this time, again and again.
    Stutter(MemberId, Duration),
    /// These connections from and to a member hang.
    Hang(MemberId, Lane),
    /// The leader's machine loses power.
    PowerLoss,
    /// A follower is killed, and starts again after this time.
    Restart(Duration),
}

impl Weather {
    pub(super) fn random(rng: &mut Rng) -> Self {
        let size = [1, 3, 3, 3, 3, 3, 5, 5][rng.usize(..8)];
        let member = |rng: &mut Rng| MemberId(rng.u64(1..=size as u64));
        let mut round_trips = vec![millis(rng, 0.1, 4.0); size];
        match rng.u8(..6) {
            0 => round_trips.fill(millis(rng, 10.0, 600.0)),
            1 => round_trips.fill(millis(rng, 400.0, 600.0)),
            2 => round_trips[rng.usize(..size)] = millis(rng, 300.0, 600.0),
            _ => {}
        }
        let bytes_per_second = between(rng, BYTES_PER_SECOND_MIN, 100.0 * BYTES_PER_SECOND_MIN);
        let narrow = (bytes_per_second / between(rng, 4.0, 16.0)).max(BYTES_PER_SECOND_MIN);
        let narrow = (rng.u8(..4) == 0 && size > 1).then(|| (member(rng), narrow));
        let mut weather = Self {
            round_trips,
            bytes_per_second,
            narrow,
            sync: millis(rng, 0.3, 30.0),
            disk_bytes_per_second: between(rng, 20e6, 250e6),
            greedy: None,
            trouble: None,
        };
        let per_second = 1.0 / weather.transfer(None, 1 << 20).as_secs_f64() * f64::from(1 << 20);
        let (callers, bytes) = match rng.u8(..8) {
            0 => (0, 0.0),
            1 | 2 => (rng.usize(100..400), between(rng, 2_000.0, 16_000.0)),
            3 => (4, between(rng, 2.0, 4.0) * per_second),
            4 => (rng.usize(1..4), between(rng, 0.05, 0.6) * per_second),
            _ => (rng.usize(8..32), between(rng, 0.1, 0.6) * per_second),
        };
        weather.greedy = (callers > 0).then(|| Greedy {
            member: member(rng),
            callers,
            bytes: bytes.min(VALUE_BYTES_MAX) as usize,
        });
        weather.trouble = match rng.u8(..10) {
            _ if size == 1 => None,
            0 => Some(Trouble::Stutter(member(rng), millis(rng, 20.0, 150.0))),
            1 => Some(Trouble::Hang(member(rng), Lane::Data)),
            2 => Some(Trouble::Hang(member(rng), Lane::Control)),
            3 | 4 if narrow.is_none() => Some(Trouble::PowerLoss),
            5 | 6 if narrow.is_none() => Some(Trouble::Restart(millis(rng, 200.0, 2_000.0))),
            _ => None,
        };
        weather
    }

    /// Returns three close members with 8 Mbit/s each, without load or faults.
    pub(crate) fn steady() -> Self {
        Self {
            round_trips: vec![Duration::from_millis(1); 3],
            bytes_per_second: 1e6,
            narrow: None,
            sync: Duration::from_millis(2),
            disk_bytes_per_second: 100e6,
            greedy: None,
            trouble: None,
        }
    }

    /// Leaves a member this share of the usual bandwidth. Its turns on the other members' cards shrink alike.
    pub(crate) fn narrow(&mut self, id: MemberId, share: f64) {
        self.narrow = Some((id, self.bytes_per_second * share));
    }

    /// Makes all links fast, so that members that lag catch up soon.
    pub(crate) fn clear(&mut self) {
        (self.bytes_per_second, self.narrow) = (1e9, None);
    }

    /// Returns true if a member misses entries while a few writes fill short, narrow links.
    pub(crate) fn has_straggler_beside_few_bytes(&self) -> bool {
        let is_small = |greedy: Greedy| greedy.callers < 100 && greedy.bytes <= 32 << 10;
        matches!(
            self.trouble,
            Some(Trouble::Hang(_, Lane::Data) | Trouble::Restart(_))
        ) && self.greedy.is_some_and(is_small)
            && self.longest_round_trip() < Duration::from_millis(20)
    }

    pub(crate) fn size(&self) -> usize {
        self.round_trips.len()
    }

    pub(crate) fn narrow_member(&self) -> Option<MemberId> {
        self.narrow.map(|(id, _)| id)
    }

    pub(crate) fn round_trip(&self, (from, to): (MemberId, MemberId)) -> Duration {
        let of = |id: MemberId| self.round_trips[usize::try_from(id.0 - 1).expect("small")];
        of(from).max(of(to))
    }

    pub(crate) fn longest_round_trip(&self) -> Duration {
        self.round_trips.iter().copied().max().unwrap_or_default()
    }

    pub(crate) fn bytes_per_second(&self, id: MemberId) -> f64 {
        let narrow = self.narrow.filter(|(narrow, _)| *narrow == id);
        narrow.map_or(self.bytes_per_second, |(_, rate)| rate)
    }

    pub(crate) fn disk_time(&self, bytes: usize) -> Duration {
        self.sync + Duration::from_secs_f64(bytes as f64 / self.disk_bytes_per_second)
    }

    /// Returns how long a leader takes to store so many bytes and to send them to all followers. `None` is a
    /// leader with the usual bandwidth.
    pub(crate) fn transfer(&self, leader: Option<MemberId>, bytes: usize) -> Duration {
        let rate = leader.map_or(self.bytes_per_second, |id| self.bytes_per_second(id));
        let sent = (bytes * (self.size() - 1)) as f64;
        Duration::from_secs_f64(sent / rate + bytes as f64 / self.disk_bytes_per_second)
    }

    /// Returns the time within which each call of a quiet client must end. It doesn't depend on how many writes
    /// the greedy client has under way.
    pub(crate) fn wait_max(&self, leader: Option<MemberId>) -> Duration {
        // A member that has missed entries must receive them beside those of a greedy client.
        let lag = match (self.trouble, self.greedy) {
            (Some(Trouble::Hang(..)), Some(_)) => 2 * SILENCE,
            (Some(Trouble::Restart(away)), _) => {
                (away + self.longest_round_trip() * 4) * 2 + SILENCE
            }
            _ => Duration::ZERO,
        };
        self.renewal_max(leader) + lag
    }

    /// The same for renewals, which don't wait for a member that lags.
    pub(crate) fn renewal_max(&self, leader: Option<MemberId>) -> Duration {
        let bytes = self.greedy.map_or(0, |greedy| greedy.bytes);
        let transfer = self.transfer(leader, bytes.max(SMALL_WRITES_BYTES));
        let path = self.longest_round_trip() + self.sync * 2;
        let trouble = match self.trouble {
            None => Duration::ZERO,
            // The holder of a lease moves.
            Some(Trouble::Restart(_)) => Duration::from_secs(1),
            // It may cause an election.
            Some(Trouble::Stutter(..)) => Duration::from_secs(2),
            // The silence of a connection, and then elections.
            Some(Trouble::Hang(..) | Trouble::PowerLoss) => SILENCE + path * 20,
        };
        Duration::from_secs(1) + path * 8 + transfer * 4 + trouble
    }
}

/// Returns a number between these two, with each order of magnitude as likely as the others.
fn between(rng: &mut Rng, from: f64, to: f64) -> f64 {
    from * (to / from).powf(rng.f64())
}

fn millis(rng: &mut Rng, from: f64, to: f64) -> Duration {
    Duration::from_secs_f64(between(rng, from, to) / 1e3)
}
