//! The measurements of the members in one window (normally one second).

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// ID of a member of the Raft configuration. Printed as 16 hexadecimal digits, in JSON as well,
/// because JSON numbers can't represent all 64-bit values.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, derive_more::Display,
)]
#[display("{_0:016x}")]
pub struct MemberId(pub u64);

impl Serialize for MemberId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_u64(self.0)
        }
    }
}

impl<'de> Deserialize<'de> for MemberId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if deserializer.is_human_readable() {
            let digits = String::deserialize(deserializer)?;
            u64::from_str_radix(&digits, 16)
                .map(Self)
                .map_err(de::Error::custom)
        } else {
            u64::deserialize(deserializer).map(Self)
        }
    }
}

/// The number of a window within a term, counted from 0.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    derive_more::Display,
)]
pub struct Window(pub u64);

impl Window {
    /// Returns the window after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// Statistics of the durations that were measured in one window, in microseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Percentiles {
    /// The median.
    pub p50_micros: u64,
    /// The 95th percentile (nearest rank). With fewer than 20 values, the second longest.
    pub p95_micros: u64,
    /// The longest duration.
    pub max_micros: u64,
}

/// A member's own measurements of itself and of its leader in one window. Nothing in it can make
/// the member look better than others measured it (module `judge`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// Duration of the fsyncs of the write-ahead log.
    pub syncs: Option<Percentiles>,
    /// Age of the oldest unfinished write at the end of the window, in microseconds; 0 if there is
    /// none.
    pub oldest_write_micros: u64,
    /// How much later than announced the leader's heartbeats arrived.
    pub lateness: Option<Percentiles>,
    /// Time from an entry's arrival until the member learned that it is committed. If no entry was
    /// committed in this window: how long the oldest one has waited.
    pub commits: Option<Percentiles>,
    /// Round trips to the other members, as far as they were measured.
    pub links: Vec<Link>,
    /// The member's heartbeat interval as a leader, in milliseconds.
    pub heartbeat_interval_ms: u64,
    /// The member's election timeout, in milliseconds.
    pub election_timeout_ms: u64,
    /// Number of times that the member started to repair its damaged log.
    pub repairs: u32,
}

/// Linux repeats a lost packet after this time at the earliest.
pub(crate) const RETRANSMISSION_MICROS: u64 = 200_000;
/// A round trip that takes so much longer than the shortest one suggests a lost packet.
pub(crate) const LOST_PACKET_MICROS: u64 = RETRANSMISSION_MICROS / 10 * 9;

/// Returns the ends of a link in the order in which maps keep them.
pub(crate) fn pair(a: MemberId, b: MemberId) -> (MemberId, MemberId) {
    (a.min(b), a.max(b))
}

/// Round trips to another member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The other member.
    pub peer: MemberId,
    /// The shortest round trip of the window, in microseconds. It represents the network itself:
    /// the others are delayed by traffic on the same link, and a leader's links have the most
    /// traffic.
    pub min_micros: u64,
    /// The 95th percentile of the round trips, in microseconds; or the longest, if that suggests a lost packet.
    pub p95_micros: u64,
}

/// Events of one member in one window, as seen by its leader.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Events {
    /// Number of times that the member's process started.
    pub restarts: u32,
    /// Number of snapshots that the member needed because it lacked entries no longer in the
    /// leader's log.
    pub snapshots: u32,
    /// Number of times that the member requested votes although there was a leader.
    pub campaigns: u32,
    /// Number of times that the member's disk became full.
    pub disk_fills: u32,
    /// The member's log was far behind the leader's and has caught up.
    pub has_caught_up: bool,
    /// The member became leader because the previous leader handed over to it.
    pub has_taken_over: bool,
}

/// All measurements of one member in one window, both by its leader and by itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
pub struct Observation {
    /// The member.
    pub member: MemberId,
    /// Whether the member is the leader itself. Then everything that only others can measure is
    /// empty.
    pub is_leader: bool,
    /// Number of heartbeats that the leader sent to the member in this window.
    pub heartbeats_sent: u32,
    /// Number of heartbeats that the member acknowledged in this window, in time or late.
    pub heartbeats_acknowledged: u32,
    /// Number of heartbeats whose deadline passed in this window without an acknowledgement. The
    /// deadline of a heartbeat sent shortly before the end of a window is in a later window.
    pub heartbeats_missed: u32,
    /// Round trips of the heartbeats that were acknowledged in this window. They measure the
    /// network.
    pub round_trips: Option<Percentiles>,
    /// The shortest of these round trips, in microseconds; see [`Link::min_micros`].
    pub round_trip_min_micros: Option<u64>,
    /// Time until the follower acknowledged entries as durable. Measures network and disk.
    pub appends: Option<Percentiles>,
    /// Age of the oldest unacknowledged entries at the end of the window, in milliseconds; 0 if all
    /// are acknowledged.
    pub lag_ms: u64,
    /// Number of log entries that the follower lacked at the end of the window.
    pub lag_entries: u64,
    /// Time from the follower's last message to the end of the window, in milliseconds; `None` if
    /// this leader never received one.
    pub last_heard_ms: Option<u64>,
    /// The member's events.
    pub events: Events,
    /// The member's own report; `None` if it sent none in this window.
    pub report: Option<Report>,
}

impl Observation {
    /// Returns an observation of `member` without any measurements.
    #[must_use]
    pub fn blank(member: MemberId) -> Self {
        Self {
            member,
            ..Self::default()
        }
    }

    /// Returns a leader's observation of itself.
    #[must_use]
    pub fn of_leader(member: MemberId, events: Events, report: Report) -> Self {
        Self {
            is_leader: true,
            events,
            report: Some(report),
            ..Self::blank(member)
        }
    }

    /// Removes the measurements that are needed only to judge the member and aren't stored in the
    /// ledger.
    #[must_use]
    pub fn for_ledger(mut self) -> Self {
        if let Some(report) = &mut self.report {
            report.links.clear();
        }
        self
    }
}
