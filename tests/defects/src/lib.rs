//! Deliberate defects, to check that the simulator and the walks would detect real ones.
//!
//! The product contains no defects and no switches for them. Each patch next to this crate adds
//! defects to one crate of the product, behind the switch [`is_on`]. `make mutants` applies the
//! patches to a copy of the source tree, and runs the simulator there with one defect at a time.
//! `hack/mutants.sh` describes how to change the patches.
//!
//! Only [`Defect::CutBeyondDurable`] has no patch. It is in the simulator, which decides there how
//! much of the log is cut.

use std::cell::Cell;

macro_rules! defects {
    (
        node { $($(#[$node_doc:meta])* $node:ident,)* }
        cloud { $($(#[$cloud_doc:meta])* $cloud:ident,)* }
        lies { $($(#[$lies_doc:meta])* $lies:ident,)* }
        quotas { $($(#[$quotas_doc:meta])* $quotas:ident,)* }
        scarce { $($(#[$scarce_doc:meta])* $scarce:ident,)* }
        zoned { $($(#[$zoned_doc:meta])* $zoned:ident,)* }
        admission { $($(#[$admission_doc:meta])* $admission:ident,)* }
        planner { $($(#[$planner_doc:meta])* $planner:ident,)* }
        backup { $($(#[$backup_doc:meta])* $backup:ident,)* }
    ) => {
        /// A mistake that is easy to make in Raft, its storage, an operator or a backup.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Defect {
            $($(#[$node_doc])* $node,)*
            $($(#[$cloud_doc])* $cloud,)*
            $($(#[$lies_doc])* $lies,)*
            $($(#[$quotas_doc])* $quotas,)*
            $($(#[$scarce_doc])* $scarce,)*
            $($(#[$zoned_doc])* $zoned,)*
            $($(#[$admission_doc])* $admission,)*
            $($(#[$planner_doc])* $planner,)*
            $($(#[$backup_doc])* $backup,)*
        }

        impl Defect {
            /// The defects that the simulator must detect.
            pub const NODE: &[Self] = &[$(Self::$node),*];
            /// The defects that the simulator must detect in a cloud, by a lack of progress.
            pub const CLOUD: &[Self] = &[$(Self::$cloud),*];
            /// The defects that the simulator must detect when disks go back to volume snapshots, or rot.
            pub const LIES: &[Self] = &[$(Self::$lies),*];
            /// The defects that the simulator must detect in its runs with quotas by prefix.
            pub const QUOTAS: &[Self] = &[$(Self::$quotas),*];
            /// The defects that the planner's walks with scarce storage must detect.
            pub const SCARCE: &[Self] = &[$(Self::$scarce),*];
            /// The defects that the planner's walks in zones must detect.
            pub const ZONED: &[Self] = &[$(Self::$zoned),*];
            /// The defects that the planner's walks with admission must detect.
            pub const ADMISSION: &[Self] = &[$(Self::$admission),*];
            /// The defects that the planner's random walks must detect.
            pub const PLANNER: &[Self] = &[$(Self::$planner),*];
            /// The defects that the walks of a backup must detect.
            pub const BACKUP: &[Self] = &[$(Self::$backup),*];
        }
    };
}

defects! { node {
    /// The write-ahead log reports batches as durable without syncing them.
    AcknowledgeBeforeSync,
    /// New entries are recorded as part of the previous batch. If that batch wrote entries that the
    /// new ones replace, its sync makes the new ones count as durable (an ABA problem).
    StampOfOlderBatch,
    /// A leader counts itself for entries that are not durable on its own disk.
    CountOwnUnsynced,
    /// A member sends its vote before the vote is durable.
    AnswerVoteBeforeSync,
    /// A restarted member has forgotten its vote.
    ForgetVote,
    /// The repair of a damaged log takes term and vote from the readable part, not from the newest
    /// valid frame.
    ForgetVoteOfDamaged,
    /// Recovery keeps the first entries of an incomplete batch.
    RecoverHalfBatch,
    /// Recovery treats damage to durable data as an interrupted write, and discards the rest of the
    /// log.
    CutCorruptMiddle,
    /// A batch marks earlier batches as durable that are not synced yet.
    VouchForUnsynced,
    /// A member votes for several candidates in one term.
    VoteTwice,
    /// A member votes for a candidate whose log is behind its own.
    VoteForStaleLog,
    /// A candidate counts answers to its PreVote as votes.
    CountPreVotes,
    /// A leader counts learners when it commits entries.
    CountLearners,
    /// A leader commits an entry of an earlier term because a majority has it (figure 3.7 of
    /// Ongaro's thesis).
    CommitEarlierTerm,
    /// A heartbeat commits entries that the follower hasn't acknowledged to this leader.
    CommitBeyondTaken,
    /// A member applies entries before they are committed.
    ApplyUncommitted,
    /// A follower appends entries although the entry before them doesn't match the leader's.
    AppendWithoutMatch,
    /// A late append removes all entries after it, although it contains nothing new.
    CutOnOldAppend,
    /// A member processes messages of earlier terms.
    TakeOldTerms,
    /// A member processes messages that were sent to another member.
    TakeOthersMessages,
    /// A leader accepts a membership change while another one is in progress.
    TwoChangesAtOnce,
    /// A leader serves reads before it has committed an entry of its term. Until then, it may not
    /// know the latest commit index.
    ReadBeforeOwnCommit,
    /// A leader without a lease serves reads before a quorum confirms that it still leads.
    ReadUnconfirmed,
    /// The question of a learner, or of one voter of five, confirms the leader.
    QuestionOfMinority,
    /// A leader answers a question at once before it has committed an entry of its term.
    QuestionBeforeOwnCommit,
    /// Reads don't wait for the entries that a leader has announced.
    ReadBelowAnnounced,
    /// A follower commits announced entries that it hasn't persisted.
    CommitAnnouncedUnsynced,
    /// A leader extends its lease with every message from a member, not only with promises.
    LeaseWithoutPromise,
    /// A member campaigns and votes although it has promised its leader not to.
    BreakPromise,
    /// A leader that was suspended compares its lease with the time before the suspension.
    LeaseAtOldTime,
    /// A leader keeps its lease after it has told another member to campaign.
    LeaseAfterTimeoutNow,
    /// A follower delays its election for as long as its last leader asked, without a limit.
    ObeyAnyWish,
    /// A restarted member campaigns and votes immediately, although its promises from before the
    /// restart may still hold.
    NoWaitAfterStart,
    /// In a joint configuration, a majority of the new voters is enough to commit.
    CommitWithNewHalf,
    /// In a joint configuration, a majority of the old voters is enough to commit.
    CommitWithOldHalf,
    /// In a joint configuration, a majority of the new voters is enough to elect a leader.
    ElectWithNewHalf,
    /// In a joint configuration, a majority of the old voters is enough to elect a leader.
    ElectWithOldHalf,
    /// A member that has lost entries votes as if its log was complete.
    VoteWhileRepairing,
    /// The repair of a damaged log doesn't record that entries were lost.
    ForgetRepair,
    /// The end of a segment records a repair as complete before the batch that completes it.
    EndRepairEarly,
    /// A follower acknowledges a snapshot before the log's new start is durable.
    AnswerSnapshotBeforeSync,
    /// After a snapshot was installed, the log's new start is not written to disk.
    ForgetBase,
    /// A received snapshot replaces the store's state without being synced.
    SkipSnapshotSync,
    /// The log is cut up to the applied index, although the store isn't durable up to there.
    CutBeyondDurable,
    /// A leader appends commands from a broken stream after the sender has opened another one.
    AppendFromOldStream,
    /// A leader appends commands that were sent to the leader of an earlier term.
    AppendInLaterTerm,
    /// A lease expires although it was renewed after the leader had proposed its end.
    ExpireRenewedLease,
    /// A leader renews leases without advancing the lease clock first.
    RenewAtOldTime,
    /// A renewal is answered when it is proposed.
    RenewBeforeCommit,
    /// The alarm NOSPACE stays although the member has space again.
    KeepAlarm,
    /// A watcher whose stream has no room goes on after the events that it didn't get.
    SkipEventsWithoutRoom,
    /// A write is applied although its user has lost the right since it was proposed.
    ApplyWithoutRight,
    /// Checkpoints and snapshots lack users and roles.
    ForgetUsers,
    /// A member without a stage accepts the entry that adopts one.
    AdoptWithoutStage,
    /// A leader keeps that entry in its log, so that a member without a stage gets no snapshot.
    KeepAdoption,
    /// A rewrite drops tombstones of keys whose older values are still on disk.
    DropTombstone,
    /// The store's recovery accepts an entry that a crash left incomplete.
    RecoverHalfEntry,
} cloud {
    /// The confirmation of a read round doesn't count after half an election timeout.
    ForgetLateRounds,
    /// Heartbeats, votes and read confirmations queue behind entries.
    ControlBehindData,
    /// Writes are admitted without regard to the time that they will queue.
    AdmitAtOnce,
    /// Waiting writes of all connections share one queue.
    NoTurns,
    /// Each connection has its own turn, whoever its user is.
    TurnsByConnection,
    /// A follower whose window is full of one user's writes forwards none of another user.
    NoSpareWrites,
    /// A greedy writer keeps the links full while a member needs them to catch up.
    StarveStraggler,
    /// Links count as full only if the window is.
    OverlookFullLinks,
    /// The rate of commits is an old window divided by the time of the present one.
    MixUpRate,
    /// The limit on writes beside a straggler stays as low as it was measured in a standstill.
    RateOfStandstill,
    /// A quick median proves that links have carried a load quickly.
    BurstsAreWorseLinks,
    /// A renewal waits behind the large writes that its member forwards.
    RenewBehindWrites,
    /// A write times out although the queue in which it waits moves.
    TimeLimitFromStart,
    /// A renewal is answered only after the client's own member has applied it.
    RenewAfterOwnApply,
    /// A leader counts as stalled while a long entry is on its way.
    StallWhileSending,
    /// A connection that hangs is never replaced.
    KeepDeadConnection,
    /// Each answered heartbeat makes the leader send a probe's entries again.
    RepeatProbe,
    /// So does each question of a restarted member whether its log matches.
    RepeatProbeAfterRestart,
} lies {
    /// Members neither compare their logs nor ask their peers after a start, as in release 0.10.0.
    TrustEveryDisk,
    /// Messages carry no stamps.
    NoStamps,
    /// All leaders mark their terms with the same number.
    SameMarkForAll,
    /// Entries are appended without a comparison of the histories.
    SkipAppendCheck,
    /// A snapshot is installed without a comparison of the histories.
    SkipSnapshotCheck,
    /// A member keeps uncommitted entries of another leader of the same term.
    NoDiscard,
    /// A start keeps such entries although the state has applied those that replaced them.
    KeepDiscardedAtStart,
    /// A leader reads such entries from its disk for a lagging member.
    ReadDiscarded,
    /// A member is quarantined for entries that it hasn't committed.
    QuarantineUncommitted,
    /// A quarantined member goes on campaigning.
    CampaignInQuarantine,
    /// A restarted member doesn't wait for its peers.
    NoWaitForPeers,
    /// A restarted member supports candidates that lack the committed entries of its peers.
    NoFloor,
    /// A restarted member ignores what peers remember of its log.
    NoWitness,
    /// A member ignores that its volume is a copy.
    CopiesVoteAtOnce,
    /// A rolled-back member votes again although some voters haven't reported.
    ReadmitWithoutAllReports,
    /// It then votes for candidates that lack the reported entries.
    ReadmitWithoutFloor,
    /// A member claims to hold committed entries that aren't durable on its disk.
    HoldUnsynced,
    /// The store reads a record without verifying its checksum.
    TrustRottenRecord,
    /// A comparison with a lost value fails, and the member goes on applying entries.
    ApplyWithoutLostValue,
    /// A start refuses a frame in which one bit has flipped.
    RefuseFlippedBit,
    /// A start forgets the damage that an earlier process has found.
    ForgetDamage,
    /// A damaged value still counts as lost after it was compacted.
    KeepDeadDamage,
    /// A damaged member may exit although the quorum needs its vote.
    ExitWithoutQuorum,
    /// A damaged member may exit while another one holds the permission.
    ExitBesideHolder,
    /// Of two permissions to exit that are proposed at the same time, both take effect.
    GrantBothExits,
    /// A leader grants an exit although its own store is damaged.
    GrantWhileDamaged,
    /// A leader grants an exit before it has scrubbed its own store.
    GrantBeforeScrub,
} quotas {
    /// The writes of a transaction that is rolled back stay in the counters.
    CountRolledBack,
    /// A write counts although the scan for a new rule has yet to visit its key.
    CountAheadOfScan,
    /// Only the rule with the longest prefix counts a key.
    CountLongestOnly,
    /// A change of one rule makes all of them count again.
    RecountAllRules,
    /// A member that has started serves before it has counted.
    CountLateAfterStart,
    /// So does one that has installed a snapshot.
    CountLateAfterSnapshot,
    /// Checkpoints and snapshots lack the rules.
    ForgetQuotaRules,
    /// Admission ignores the member's own writes in flight.
    IgnoreWritesInFlight,
    /// The writes in flight of all children of a rule count for each.
    ShareWritesInFlight,
    /// Admission ignores the second branch of a transaction.
    IgnoreFailureBranch,
    /// A full prefix refuses puts that do not grow.
    RefuseSameSize,
    /// Existing keys cannot grow beyond the limit.
    NoRoomToGrow,
} scarce {
    /// Volumes take all of a ResourceQuota.
    GrowWithoutSpare,
    /// The spare volume is too small for another cluster of the namespace.
    IgnoreNeighbours,
    /// A refused claim keeps its size.
    NoSmallerClaim,
    /// A refused claim takes whatever is left.
    ClaimBelowData,
    /// No pod is restarted for an expansion.
    NoRestartForExpansion,
    /// A pod is restarted whenever the CSI driver asks for it.
    RestartForEachRequest,
} zoned {
    /// The planner knows neither Kubernetes nodes nor zones.
    IgnoreFailureDomains,
    /// A cluster with too many voters always removes the highest ordinal.
    ShrinkByOrdinal,
    /// New pods get no scheduling preferences.
    NoSteering,
    /// A lost spread is not restored when there is room again.
    NeverRebalance,
    /// A blank pod keeps the Kubernetes node that it took from a restarting voter.
    KeepDisplacingPod,
    /// A healthy cluster with a temporary member keeps waiting for its missing ordinal.
    StallWithoutRoom,
    /// A learner votes although the member that would restore the spread may never come.
    PromoteWithoutFollower,
    /// A member stays although its volume reaches no node that the new template selects.
    StayOutsidePool,
} admission {
    /// A member is restarted although its successor would be refused.
    StopDespiteRefusal,
    /// A member is restarted although taints keep its successor from its volume.
    StopOnTaintedNode,
    /// A quota must have room for a pod and its successor at once.
    CountRunningPod,
    /// A refused dry run also keeps a broken pod from being recreated.
    WithholdRepair,
    /// A pod that Kubernetes refuses never gets the corrected template.
    KeepRefusedTemplate,
    /// A restore restarts all members at once.
    NoTrialRestart,
    /// A restore ignores what has changed during its trial restart.
    NoCheckAfterTrial,
    /// A restore ignores taints.
    RestoreOnTaintedNodes,
    /// A restore restarts the backup before it looks at the dry run.
    OrderDespiteRefusal,
    /// A move ignores the limit across clusters.
    MoveWithoutSlot,
    /// A move copies a volume that could follow its pod.
    CopyInsteadOfRestart,
    /// Printed commands lack their namespace.
    OmitNamespace,
    /// The command that should end a held scale-up repeats the size of the spec.
    AdviseSameSize,
} planner {
    /// A disk is wiped if the leader does not list its member.
    WipeUnlisted,
    /// Volume claims are not marked with their member.
    NoMarks,
    /// The pod of a removed member stays on its lost machine.
    NoForcedDeletion,
    /// A cluster is founded although some nodes do not respond.
    FoundDespiteSilence,
    /// Clients are let in before the status says that the cluster is founded.
    OpenBeforeFounded,
    /// A live voter is disturbed while another one is down.
    DisturbAnyTime,
    /// A dead voter is only removed if all other voters are well.
    OneGateForAll,
    /// A container that is still starting counts as silent.
    SilentWhileStarting,
    /// A pod that waits for its image counts as silent.
    SilentWhilePulling,
    /// Each restart of a hanging container resets its silence.
    RestartEndsSilence,
    /// A machine that reboots counts as lost.
    LostAtOnce,
    /// A member whose machine was deleted is never replaced.
    NeverLost,
    /// A disk that joins again gets the same member ID.
    ReuseId,
    /// A learner is added while another one catches up.
    TwoLearners,
    /// A learner is promoted before it has caught up.
    PromoteEarly,
    /// A learner that never responds is kept for ever.
    KeepHangingLearner,
    /// The leader is removed without a hand-over.
    RemoveLeader,
    /// Objects of others are overwritten.
    IgnoreBlocker,
    /// Most waits are never reported as stalled.
    NoDeadline,
    /// A silent member is removed before its replacement has joined.
    RemoveBeforeJoin,
    /// Ready voters are deleted instead of evicted.
    DeleteReadyPod,
    /// The StatefulSet shrinks before the members are removed.
    ShrinkPodsFirst,
    /// The disruption budget follows the spec instead of the members.
    BudgetFromSpec,
    /// The StatefulSet holds a template that has never worked.
    HoldNewTemplate,
    /// A restored copy continues before all copies have answered.
    RecoverDespiteSilence,
    /// The other copies are deleted before any new member votes.
    WipeAllCopies,
    /// A stop ends a pod whose claim is being deleted.
    StopDespiteDeletedClaim,
    /// The quota follows the size that was requested, not the one that volumes have.
    QuotaBeforeVolumes,
    /// Volumes grow by a tenth.
    GrowInSmallSteps,
    /// History that a compaction would free raises the quota.
    GrowForHistory,
    /// A member leaves a cordoned machine although the spec does not ask for it.
    LeaveUnasked,
    /// A move from a cordoned machine waits for the hourly limit.
    LimitDrains,
    /// A broken pod gets the new template without a slot.
    HealWithNewTemplate,
    /// A failed rollout gives its slot back.
    FreeFailedSlot,
    /// A restore that is held gives up the old data by itself.
    DiscardUnasked,
    /// The last write is stored while clients can still write.
    StoreBeforeFence,
    /// A restore deletes all volumes without checking that new members can run.
    EraseUnchecked,
    /// The order to erase the old data ends with the restore, although a member has missed it.
    ForgetAbsentMember,
    /// A restore without a quorum begins again although its cluster may have opened.
    AbandonReleasedRestore,
    /// A restored cluster opens before the client Service has recorded that it may.
    OpenBeforeRelease,
    /// Pods get the order to erase their data as soon as they are fenced.
    ResetBeforeLastWrite,
    /// A request for a restore also counts for a later lineage.
    RestoreAnyLineage,
    /// A quarantine is forgotten while its member does not respond.
    ForgetQuarantine,
    /// A scale-down removes a quarantined member.
    ShrinkQuarantined,
} backup {
    /// A cluster that has gone back or is empty counts as one that has compacted.
    LossIsGap,
    /// The retention deletes all earlier histories with the cluster's ID.
    ExpireByClusterId,
    /// A copy of a cluster continues the original's history.
    IgnoreLineage,
    /// A restored cluster takes the place of another owner's history.
    IgnoreOwner,
    /// A restore looks at the histories of whoever has begun the last one.
    LastOwnerWins,
    /// A restored cluster takes the place of its source, even if that has grown since.
    IgnoreGrowth,
    /// A restore takes the history with the latest time.
    NewestByClock,
    /// The retention believes the clock of its process.
    TrustOwnClock,
    /// A base from the future never gets old.
    TrustFutureBase,
    /// A verification with other keys counts as proof that a base can be read.
    TrustOldVerification,
    /// A history that has never had a base hides the one before it.
    PreferHistoryWithoutBase,
    /// Nothing expires while nothing can be written.
    NoRetentionWhenFull,
    /// Two writers begin a history in the same directory.
    IgnoreClaims,
    /// A process stores its changes without looking at those that a copy of its cluster has announced.
    IgnoreIntents,
    /// A cluster takes over the history of a copy that lags behind it.
    DisplaceCopy,
    /// A person's choice doesn't end a fork.
    ForgetChoice,
} }

/// Returns these defects, or only those among them that the variable `DEFECT` names, separated by commas.
///
/// # Panics
/// If the variable contains an unknown name.
#[must_use]
pub fn selected(defects: &[Defect]) -> Vec<Defect> {
    let Ok(names) = std::env::var("DEFECT") else {
        return defects.to_vec();
    };
    let find = |name| {
        let mut all = Defect::NODE
            .iter()
            .chain(Defect::CLOUD)
            .chain(Defect::LIES)
            .chain(Defect::QUOTAS)
            .chain(Defect::SCARCE)
            .chain(Defect::ZONED)
            .chain(Defect::ADMISSION)
            .chain(Defect::PLANNER)
            .chain(Defect::BACKUP)
            .copied();
        all.find(|defect| name == format!("{defect:?}"))
            .unwrap_or_else(|| panic!("unknown defect {name}"))
    };
    let named = names.split(',').map(find);
    named.filter(|defect| defects.contains(defect)).collect()
}

thread_local! {
    static ACTIVE: Cell<Option<Defect>> = const { Cell::new(None) };
}

/// Returns true if `defect` is active on this thread.
#[must_use]
pub fn is_on(defect: Defect) -> bool {
    ACTIVE.get() == Some(defect)
}

/// Returns true if any defect is active on this thread. The product's own assertions are off then,
/// because the simulator must detect the defect by its effects.
#[must_use]
pub fn are_assertions_off() -> bool {
    ACTIVE.get().is_some()
}

/// Runs `work` on this thread while `defect` is active.
pub fn with<T>(defect: Defect, work: impl FnOnce() -> T) -> T {
    struct Off;
    impl Drop for Off {
        fn drop(&mut self) {
            ACTIVE.set(None);
        }
    }
    ACTIVE.set(Some(defect));
    let _off = Off;
    work()
}
