//! The faults: how often they should happen, and how often they did.

use std::ops::Range;
use std::time::Duration;

use fastrand::Rng;

macro_rules! faults {
    ($($name:ident: $text:literal,)*) => {
        /// Number of faults of each kind.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub struct FaultCounts {
            $(#[doc = concat!("Number of ", $text, ".")] pub $name: u64,)*
        }

        impl FaultCounts {
            /// Returns each kind of fault with its count.
            pub fn kinds(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$(($text, self.$name)),*].into_iter()
            }

            /// Adds the counts of another run.
            pub fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
            }
        }
    };
}

faults! {
    dropped: "dropped messages",
    delayed: "delayed messages",
    late: "messages that arrived several elections later",
    late_timeout_now: "late requests to campaign",
    reordered: "reordered messages",
    duplicated: "duplicated messages",
    misdelivered: "messages delivered to the wrong member",
    across_restarts: "messages delivered after a restart of their receiver",
    two_way: "partitions in both directions",
    one_way: "partitions in one direction",
    bridges: "partitions with one member that reaches both sides",
    partitioned: "messages stopped by partitions",
    crashes: "crashes",
    leader_crashes: "crashes of leaders",
    discarded: "crashes that lost all unsynced bytes",
    torn: "crashes that lost or mangled some unsynced sectors",
    rotten: "crashes that damaged durable bytes",
    unreadable: "crashes that left an unreadable sector",
    refused: "damaged logs that can't be repaired",
    repairs: "started repairs of damaged logs",
    repaired: "completed repairs of damaged logs",
    rebased: "logs that ended before the applied index at a start",
    replayed: "starts that had to apply entries again",
    while_sending: "crashes while sending a snapshot",
    while_receiving: "crashes while receiving a snapshot",
    while_installing: "crashes between receiving and installing a snapshot",
    while_rewriting: "crashes during a rewrite",
    lost_chunks: "lost chunks of snapshots",
    bad_chunks: "corrupted chunks of snapshots",
    doubled_chunks: "duplicated chunks of snapshots",
    slow_chunks: "slow chunks of snapshots",
    resumed: "resumed snapshots",
    given_up: "abandoned snapshots",
    broken_streams: "streams that broke while commands were under way",
    late_commands: "commands that arrived on an old stream",
    slow_installs: "delayed installations of snapshots",
    lapsed_leases: "reads that a leader answered after its lease had expired",
    mid_work: "crashes between two file operations",
    in_recovery: "crashes during recovery",
    failed_syncs: "failed syncs",
    slow_syncs: "slow syncs",
    slow_disks: "temporarily slow disks",
    full_disks: "temporarily full disks",
    late_applies: "applies that waited for disk space",
    full_starts: "starts with a full disk",
    unplaced_snapshots: "snapshots for which the disk had no space",
    suspensions: "suspensions",
    leader_suspensions: "suspensions of leaders",
    drifts: "drifting clocks",
    stopped_clocks: "clocks that stood still during a suspension",
    slow_applies: "delayed applies of entries",
    hung_machines: "applies that hung for seconds",
    uncounted: "heartbeats ignored because their leader made no progress",
    retimed: "changed timers",
    delays: "requests that a member delays its campaigns",
    resignations: "leaders that resigned",
    hasty_changes: "membership changes proposed while another one was pending",
    greedy_changes: "membership changes rejected because too many members would lose their vote",
    lonely_hand_overs: "leaders isolated while handing over leadership",
    forgotten_promises: "crashes of voters on whose promise an isolated leader's lease relied",
    outslept_leases: "suspended leaders that resumed with waiting reads after another one was elected",
    promises_in_later_terms: "voters that learned of a later term while keeping a promise",
    rotten_witnesses: "damaged logs that had the only running copy of the last entries",
    parted_halves: "joint configurations partitioned when only one side knew of them",
    left_old_halves: "joint configurations left without the knowledge of the old majority",
    left_new_halves: "new majorities isolated right after the joint configuration was left",
    figure_eights: "leaders isolated right after replicating entries of an earlier term",
    last_wishes: "leaders isolated for good after requesting that nobody campaigns for an hour",
    lagging_stores: "crashes of members with a lagging store right after a cut of the log",
    wide_networks: "clouds with long round trips",
    narrow_members: "clouds in which one member has little bandwidth",
    greedy_clients: "greedy clients",
    stutters: "short suspensions in a cloud",
    hung_connections: "connections that hung",
    replaced_connections: "silent connections that were replaced",
    lost_machines: "leaders that lost power in a cloud",
    moved_holders: "holders of leases that moved to another member",
}

/// How often faults happen in one run. Drawn at random, so that different kinds of faults are
/// frequent in different runs.
#[derive(Debug)]
pub(crate) struct FaultRates {
    /// Per thousand messages.
    pub(crate) dropped: u32,
    pub(crate) delayed: u32,
    pub(crate) late: u32,
    pub(crate) duplicated: u32,
    pub(crate) misdelivered: u32,
    /// Per thousand syncs.
    pub(crate) slow_syncs: u32,
    pub(crate) failed_syncs: u32,
    /// Per thousand crashes.
    pub(crate) rotten: u32,
    /// Per thousand batches of committed entries.
    pub(crate) slow_applies: u32,
    pub(crate) judge_every: Duration,
    /// Per thousand chunks of snapshots, for each of: lost, corrupted, duplicated.
    pub(crate) bad_chunks: u32,
    /// Per thousand chunks of snapshots: so slow that much is written meanwhile.
    pub(crate) slow_chunks: u32,
    /// Per thousand forwarded commands.
    pub(crate) broken_streams: u32,
    /// Mean times between the faults of each kind.
    pub(crate) crash_every: Duration,
    pub(crate) partition_every: Duration,
    pub(crate) suspend_every: Duration,
    pub(crate) trouble_disk_every: Duration,
    pub(crate) scenario_every: Duration,
}

impl FaultRates {
    pub(crate) fn random(rng: &mut Rng) -> Self {
        Self {
            dropped: rng.u32(0..80),
            delayed: rng.u32(0..60),
            late: rng.u32(0..10),
            duplicated: rng.u32(0..60),
            misdelivered: wild(rng, 0..10, 50..150),
            slow_syncs: rng.u32(0..30),
            failed_syncs: rng.u32(0..3),
            rotten: rng.u32(0..300),
            slow_applies: rng.u32(0..100),
            judge_every: Duration::from_millis(wild(rng, 100..1000, 30..100).into()),
            bad_chunks: rng.u32(0..120),
            slow_chunks: wild(rng, 0..20, 200..600),
            broken_streams: rng.u32(0..100),
            crash_every: Duration::from_millis(wild(rng, 600..3000, 150..600).into()),
            partition_every: Duration::from_millis(wild(rng, 800..4000, 200..800).into()),
            suspend_every: Duration::from_millis(rng.u64(1000..6000)),
            trouble_disk_every: Duration::from_millis(rng.u64(1000..5000)),
            scenario_every: Duration::from_millis(wild(rng, 1000..5000, 500..1000).into()),
        }
    }

    /// No faults, for the second phase.
    pub(crate) fn calm() -> Self {
        Self {
            dropped: 0,
            delayed: 0,
            late: 0,
            duplicated: 0,
            misdelivered: 0,
            slow_syncs: 0,
            failed_syncs: 0,
            rotten: 0,
            slow_applies: 0,
            judge_every: Duration::MAX,
            bad_chunks: 0,
            slow_chunks: 0,
            broken_streams: 0,
            crash_every: Duration::MAX,
            partition_every: Duration::MAX,
            suspend_every: Duration::MAX,
            trouble_disk_every: Duration::MAX,
            scenario_every: Duration::MAX,
        }
    }
}

/// Returns a number from the first range or, in one of five cases, from the second.
fn wild(rng: &mut Rng, usual: Range<u32>, wild: Range<u32>) -> u32 {
    let range = if rng.u8(0..5) == 0 { wild } else { usual };
    rng.u32(range)
}

/// Returns true with a probability of `per_mille` in a thousand.
pub(crate) fn happens(rng: &mut Rng, per_mille: u32) -> bool {
    rng.u32(0..1000) < per_mille
}

/// Returns a random duration between `from` and `to` microseconds.
pub(crate) fn micros(rng: &mut Rng, from: u64, to: u64) -> Duration {
    Duration::from_micros(rng.u64(from..to))
}

/// A time from half to one and a half of `mean`.
pub(crate) fn around(rng: &mut Rng, mean: Duration) -> Duration {
    mean / 2 + mean.mul_f64(rng.f64())
}
