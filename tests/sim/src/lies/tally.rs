//! Counts the faults and outcomes of runs, so that a search can tell what it has never tested.

use std::collections::BTreeMap;
use std::fmt;

macro_rules! occurrences {
    ($($name:ident: $text:literal,)*) => {
        /// A kind of fault or outcome.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum Occurrence {
            $(#[doc = concat!("Counts ", $text, ".")] $name,)*
        }

        const ALL: &[(Occurrence, &str)] = &[$((Occurrence::$name, $text)),*];
    };
}

occurrences! {
    ThreeMembers: "clusters of three members",
    FiveMembers: "clusters of five members",
    SoleMember: "clusters that began with one member",
    ChangingMembers: "larger clusters whose members changed",
    Promotion: "promoted learners",
    Removal: "removed members",
    Replacement: "replacements of members",
    ToldOfRemoval: "members that learned of their removal from their peers",
    GoneForGood: "members that never ran again",
    NoRestore: "runs without a restore",
    Write: "acknowledged writes",
    Read: "linearizable reads",
    Crash: "crashes",
    Partition: "network partitions",
    LogCut: "cuts of logs",
    OldEntries: "reads of old entries from the disk",
    SnapshotInstalled: "installed snapshots",
    Restore: "volumes that were rolled back in place",
    RestoreOfFiles: "volumes that were replaced by recognisable copies",
    RestoreBeforeChange: "restores from before a change of the voters",
    ReachedByUnknown: "restored members that an unknown peer reached with newer data",
    ElectedByCopy: "leaders that a recognisable copy helped to elect",
    ProvenLoss: "proven losses after which a cluster served",
    AllRestored: "restores of all volumes",
    MajorityBesideRunning: "restores of a majority beside an intact member that kept running",
    MajorityBesideRestarted: "restores of a majority beside an intact member that restarted",
    RestoreBesideLagging: "restores beside a member that lagged",
    Fork: "histories that forked",
    ForkInOneTerm: "terms that had two leaders",
    QuarantineByAppend: "quarantines caused by entries",
    QuarantineByHeartbeat: "quarantines caused by a heartbeat",
    QuarantineBySnapshot: "quarantines caused by a snapshot",
    QuarantineByOwnStatement: "quarantines caused by a member's own statement",
    WaitForMissingWrites: "waits for acknowledged writes that no voter had",
    LossReported: "reports of acknowledged writes that were overwritten",
    LossAccepted: "waits of copies that the administrator ended",
    QuarantinedStart: "starts of quarantined members",
    Discard: "uncommitted entries that were replaced by others of the same term",
    CrashAfterDiscard: "crashes before such a replacement was durable",
    RollbackWitnessed: "rollbacks that a peer could prove",
    VoteLost: "members that lost their vote",
    ForgottenStart: "restored members that a peer reminded of a later start",
    VoteRegained: "members that regained their vote beside a leader",
    VoteRegainedWithoutLeader: "members that regained their vote while nobody led",
    Recovered: "clusters that served again after a restore",
    LeftToPeople: "clusters in which no majority could elect a leader after a restore",
    ForcedRecovery: "waits that a forced recovery ended",
    RotInCurrentValue: "flipped bits in current values",
    RotInOldValue: "flipped bits in overwritten or compacted values",
    RotAnywhere: "flipped bits anywhere in a store",
    RotWhileDown: "flipped bits that became visible at a start",
    ReadRefusedByRot: "reads that failed because of a flipped bit",
    FailureByRot: "members that failed because of a flipped bit",
    Stall: "members that could not apply an entry because of a lost value",
    Exit: "exits that the cluster granted",
    StayForLeader: "exits that a damaged leader refused",
    StayForOther: "exits that were refused because another member had the permission",
    StayForQuorum: "exits that were refused because the vote was needed",
    Repair: "stores whose damage was rewritten away",
    RepairFromPeers: "clusters that repaired 100 damaged values on each member",
    StallEnded: "stalled members that got values from a peer",
}

/// How often each kind of fault and outcome has occurred.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Tally(BTreeMap<Occurrence, u64>);

impl Tally {
    pub(super) fn count(&mut self, kind: Occurrence) {
        *self.0.entry(kind).or_default() += 1;
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (kind, count) in &other.0 {
            *self.0.entry(*kind).or_default() += count;
        }
    }

    /// Describes the kinds that have never occurred.
    #[must_use]
    pub fn missing(&self) -> Vec<&'static str> {
        let missing = ALL.iter().filter(|(kind, _)| !self.0.contains_key(kind));
        missing.map(|(_, text)| *text).collect()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ALL.iter().try_for_each(|(kind, text)| {
            writeln!(f, "{:>12} {text}", self.0.get(kind).unwrap_or(&0))
        })
    }
}
