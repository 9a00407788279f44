//! The options and the result of a run.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use raftery_driver::InputKind;
use raftery_raft::{ConfChange, Entry, MemberChange, Payload};

use crate::{FaultCounts, InputCounts};

/// Runs with seeds from here on take place in a cloud.
pub const FIRST_CLOUD_SEED: u64 = 1_000_000_000_000_000;
/// From this seed up to [`FIRST_CLOUD_SEED`], members act as under a small memory limit.
pub const FIRST_LOW_MEMORY_SEED: u64 = 900_000_000_000_000;
/// From this seed up to [`FIRST_LOW_MEMORY_SEED`], runs begin with a staged import.
pub const FIRST_IMPORT_SEED: u64 = 800_000_000_000_000;

/// The options of a run. The seed determines everything else.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The seed of all random decisions.
    pub seed: u64,
    /// Number of events in the phase with faults. The events until the members agree come on top.
    pub events: u64,
    /// How leaders confirm linearizable reads.
    pub reads: Reads,
    /// Whether clients write as users, and change users and roles.
    pub has_users: bool,
    /// Whether batches and read rounds overlap, and questions confirm a leader. Members before 0.10.0 do neither.
    pub takes_shortcuts: bool,
    /// Whether members often crash while they sync the entries that repair their logs.
    pub interrupts_repairs: bool,
    /// Runs that differ only in this number have the same cloud and settings, but other random events.
    pub variation: u64,
}

impl Options {
    /// Returns the options of a run in which reads are confirmed correctly. Every third seed has users.
    #[must_use]
    pub fn new(seed: u64, events: u64) -> Self {
        Self {
            seed,
            events,
            reads: Reads::Correct,
            has_users: seed % 3 == 1,
            takes_shortcuts: true,
            interrupts_repairs: false,
            variation: 0,
        }
    }

    /// Returns true if the members keep only a few entries in memory, and index a snapshot when they install it.
    pub(crate) fn has_little_memory(&self) -> bool {
        (FIRST_LOW_MEMORY_SEED..FIRST_CLOUD_SEED).contains(&self.seed)
    }

    pub(crate) fn has_import(&self) -> bool {
        (FIRST_IMPORT_SEED..FIRST_LOW_MEMORY_SEED).contains(&self.seed)
    }

    pub(crate) fn is_in_cloud(self) -> bool {
        self.seed >= FIRST_CLOUD_SEED
    }
}

/// How leaders confirm linearizable reads, and whether clocks may stand still during a suspension.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reads {
    /// One of the two correct ways, chosen by the seed: a majority confirms each read, or leases do
    /// and all clocks count suspensions.
    Correct,
    /// A majority confirms each read. Clocks may stand still.
    Quorum,
    /// Leases confirm reads although clocks may stand still. The simulator must find stale reads.
    LeaseWithStandingClocks,
}

/// What happened in a run without a violation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    /// All events, including those after the end of the faults.
    pub events: u64,
    /// Simulated time.
    pub elapsed: Duration,
    /// Acknowledged writes.
    pub acknowledged: u64,
    /// Acknowledged compare-and-puts that wrote their value.
    pub swapped: u64,
    /// Acknowledged compare-and-puts that found another value.
    pub not_swapped: u64,
    /// Acknowledged deletes.
    pub deleted: u64,
    /// Acknowledged compactions.
    pub compactions: u64,
    /// Granted leases.
    pub granted: u64,
    /// Acknowledged renewals of leases.
    pub renewed: u64,
    /// Renewals that found no lease.
    pub renewed_late: u64,
    /// Acknowledged changes of users and roles.
    pub user_changes: u64,
    /// Writes that were refused for lack of a right.
    pub denied: u64,
    /// Commands that revoke expired leases.
    pub revocations: u64,
    /// Runs that ended with the death of a leader and of a client that had a lease.
    pub buried: u64,
    /// Commands that give each lease its whole time again.
    pub lease_restarts: u64,
    /// Runs that ended with an outage that a lease had to survive.
    pub outages: u64,
    /// Commands that members got from other members.
    pub forwarded: u64,
    /// Writes that were sent again because they were certainly lost.
    pub repeated: u64,
    /// Writes whose clients didn't learn whether they were done.
    pub unknown: u64,
    /// Answered reads.
    pub reads: u64,
    /// Read rounds that a lease has confirmed.
    pub lease_reads: u64,
    /// Elected leaders.
    pub elections: u64,
    /// Committed membership changes.
    pub changes: u64,
    /// Voters that these changes demoted to learners.
    pub demoted: u64,
    /// Joint configurations that were left again.
    pub joint: u64,
    /// Number of times that a log was cut.
    pub cuts: u64,
    /// Entries that leaders read from their disks for lagging members.
    pub old_entries: u64,
    /// Manifests written by stores.
    pub checkpoints: u64,
    /// Rewritten segments of stores.
    pub rewrites: u64,
    /// Completely received snapshots.
    pub snapshots: u64,
    /// Installed snapshots.
    pub installed: u64,
    /// Requests of leaders that another member campaigns.
    pub transfers: u64,
    /// Windows in which a leader has judged the members.
    pub windows: u64,
    /// Writes that waited for their turn.
    pub queued: u64,
    /// Alarms that members have raised for lack of space.
    pub alarms: u64,
    /// Those that they have ended again.
    pub ended_alarms: u64,
    /// Automatic compactions of old revisions.
    pub periodic_compactions: u64,
    /// Automatic compactions to stay below the quota.
    pub quota_compactions: u64,
    /// Learners that a leader has promoted by itself.
    pub promotions: u64,
    /// Renewals that a driver has collected and confirmed, outside of clouds.
    pub promised_renewals: u64,
    /// Reads of values that the store packs, outside of clouds.
    pub packed_reads: u64,
    /// Entries that the last process of each member has committed before its leader told it to.
    pub early_commits: u64,
    /// Number of faults of each kind.
    pub faults: FaultCounts,
    /// Number of inputs of each kind that the drivers got.
    pub inputs: InputCounts,
}

impl Report {
    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        self.events += other.events;
        self.elapsed += other.elapsed;
        self.acknowledged += other.acknowledged;
        self.swapped += other.swapped;
        self.not_swapped += other.not_swapped;
        self.deleted += other.deleted;
        self.compactions += other.compactions;
        self.granted += other.granted;
        self.renewed += other.renewed;
        self.renewed_late += other.renewed_late;
        self.user_changes += other.user_changes;
        self.denied += other.denied;
        self.revocations += other.revocations;
        self.buried += other.buried;
        self.lease_restarts += other.lease_restarts;
        self.outages += other.outages;
        self.forwarded += other.forwarded;
        self.repeated += other.repeated;
        self.unknown += other.unknown;
        self.reads += other.reads;
        self.lease_reads += other.lease_reads;
        self.elections += other.elections;
        self.changes += other.changes;
        self.demoted += other.demoted;
        self.joint += other.joint;
        self.cuts += other.cuts;
        self.old_entries += other.old_entries;
        self.checkpoints += other.checkpoints;
        self.rewrites += other.rewrites;
        self.snapshots += other.snapshots;
        self.installed += other.installed;
        self.transfers += other.transfers;
        self.windows += other.windows;
        self.queued += other.queued;
        self.alarms += other.alarms;
        self.ended_alarms += other.ended_alarms;
        self.periodic_compactions += other.periodic_compactions;
        self.quota_compactions += other.quota_compactions;
        self.promotions += other.promotions;
        self.promised_renewals += other.promised_renewals;
        self.packed_reads += other.packed_reads;
        self.early_commits += other.early_commits;
        self.faults.add(&other.faults);
        self.inputs.add(&other.inputs);
    }

    /// Counts the membership changes among entries that a leader committed.
    pub(crate) fn count_changes(&mut self, entries: &[Entry]) {
        for entry in entries {
            let Payload::ConfChange(change) = &entry.payload else {
                continue;
            };
            self.changes += 1;
            match change {
                ConfChange::LeaveJoint => self.joint += 1,
                ConfChange::Change { changes } => {
                    let is_demoted =
                        |change: &&MemberChange| matches!(change, MemberChange::Demote { .. });
                    self.demoted += changes.iter().filter(is_demoted).count() as u64;
                }
                ConfChange::Bootstrap { .. }
                | ConfChange::AddLearner { .. }
                | ConfChange::Promote { .. }
                | ConfChange::Remove { .. } => {}
            }
        }
    }

    /// Returns each kind of work with its count.
    pub fn work(&self) -> impl Iterator<Item = (&'static str, u64)> {
        [
            ("acknowledged writes", self.acknowledged),
            ("compare-and-puts that wrote their value", self.swapped),
            (
                "compare-and-puts that found another value",
                self.not_swapped,
            ),
            ("deletes", self.deleted),
            ("compactions", self.compactions),
            ("granted leases", self.granted),
            ("renewals of leases", self.renewed),
            ("renewals that came too late", self.renewed_late),
            ("changes of users and roles", self.user_changes),
            ("writes refused for lack of a right", self.denied),
            ("commands that revoke expired leases", self.revocations),
            ("leaders that died with a holder", self.buried),
            ("commands that restart leases", self.lease_restarts),
            ("outages that a lease survived", self.outages),
            ("writes forwarded by other members", self.forwarded),
            ("writes sent again", self.repeated),
            ("writes with an unknown outcome", self.unknown),
            ("reads", self.reads),
            ("read rounds on a lease", self.lease_reads),
            ("judged windows", self.windows),
            ("writes that waited for their turn", self.queued),
            ("elections", self.elections),
            ("transfers", self.transfers),
            ("membership changes", self.changes),
            ("voters demoted to learners", self.demoted),
            ("joint configurations", self.joint),
            ("cuts of logs", self.cuts),
            (
                "entries read from disk for lagging members",
                self.old_entries,
            ),
            ("checkpoints", self.checkpoints),
            ("rewrites", self.rewrites),
            ("received snapshots", self.snapshots),
            ("installed snapshots", self.installed),
            ("raised alarms", self.alarms),
            ("ended alarms", self.ended_alarms),
            ("periodic compactions", self.periodic_compactions),
            ("compactions for the quota", self.quota_compactions),
            ("automatic promotions", self.promotions),
            ("renewals that a driver confirmed", self.promised_renewals),
            ("reads of packed values", self.packed_reads),
            ("early commits", self.early_commits),
        ]
        .into_iter()
    }

    /// Returns the kinds of work and faults that never happened. Over many runs, all of them
    /// should.
    pub fn missing(&self) -> impl Iterator<Item = &'static str> {
        let kinds = self.work().chain(self.faults.kinds());
        kinds.filter(|(_, count)| *count == 0).map(|(kind, _)| kind)
    }

    /// Returns the kinds of input that no driver got. Over many runs, there should be none.
    pub fn missing_inputs(&self) -> impl Iterator<Item = InputKind> {
        // These come from disks that go back, which these runs don't have.
        let needs_rollback = [
            InputKind::Quarantine,
            InputKind::StoredEvidence,
            InputKind::Copied,
            InputKind::AcceptLoss,
            InputKind::RollbackClaimed,
        ];
        let kinds = (self.inputs.kinds()).filter(move |(kind, _)| !needs_rollback.contains(kind));
        kinds.filter(|(_, count)| *count == 0).map(|(kind, _)| kind)
    }
}

/// A violated property.
#[derive(Clone, Debug, thiserror::Error)]
#[error("seed {seed}, event {event}, {elapsed:?}: {property}: {what} (repeat with SEED={seed})")]
pub struct Violation {
    /// The seed, which reproduces the violation.
    pub seed: u64,
    /// The number of the event at which it was detected.
    pub event: u64,
    /// The simulated time.
    pub elapsed: Duration,
    /// The name of the property.
    pub property: &'static str,
    /// A description of the violation.
    pub what: String,
}

/// The name of the property that is violated if the code under test panics.
pub const NO_PANIC: &str = "no assertion fails";

/// Returns the result of `run`. A panic becomes a violation of [`NO_PANIC`].
pub(crate) fn catch_panic(
    run: impl FnOnce() -> Result<(), (&'static str, String)>,
) -> Result<(), (&'static str, String)> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Err((NO_PANIC, text.unwrap_or_default().to_owned()))
    })
}
