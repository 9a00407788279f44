//! The steps that a plan can contain.

use raftery_behaviour::Scoring;

use crate::ids::{ClusterId, Incarnation, Lineage, MemberId};
use crate::observed::ObjectVersion;

/// A single write. Changes of the membership go to the leader, which refuses them unless the Raft
/// configuration still has the log index `config_index`. The API server refuses changes of objects
/// that no longer have the given `version`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields mean the same in all variants")]
pub enum Step {
    /// Record that all members have joined. Only changes the notes.
    MarkFounded,
    /// Record that a member will be replaced. Only changes the notes.
    StartReplacement { id: MemberId, ordinal: u32 },
    /// Record that a member stays after all. Only changes the notes.
    CancelReplacement { id: MemberId, ordinal: u32 },
    /// Record that a requested transfer is not carried out. Only changes the notes.
    DeclineTransfer,
    /// Record that this member will continue after a lost quorum. Only changes the notes.
    StartRecovery {
        id: MemberId,
        ordinal: u32,
        lineage: Lineage,
    },
    /// Record that a requested recovery is not carried out. Only changes the notes.
    DeclineRecovery,
    /// Give a blank node its identity, if it still has this incarnation.
    AssignIdentity {
        id: MemberId,
        ordinal: u32,
        incarnation: Incarnation,
        cluster_id: ClusterId,
        lineage: Lineage,
        creates_cluster: bool,
        /// The version at which a created cluster begins, unless that is the newest one.
        cluster_version: Option<u32>,
    },
    /// Let a member continue alone under a new lineage, if it still has this one. `bump_revision`
    /// is 0 for a copy, which must not end the lineage of its original.
    Recover {
        id: MemberId,
        ordinal: u32,
        lineage: Lineage,
        bump_revision: u64,
    },
    /// Tell a member that its lineage has ended, if it has this one. Its process ends.
    EndLineage {
        id: MemberId,
        ordinal: u32,
        lineage: Lineage,
    },
    /// Add a learner to the Raft configuration.
    AddLearner {
        id: MemberId,
        ordinal: u32,
        incarnation: Incarnation,
        config_index: u64,
    },
    /// Promote a learner to a voter.
    Promote {
        id: MemberId,
        ordinal: u32,
        config_index: u64,
    },
    /// Remove a member from the Raft configuration. Its ID can never return.
    Remove {
        id: MemberId,
        ordinal: u32,
        config_index: u64,
    },
    /// Remove the voter `id` and promote the learner `promote` in one joint change.
    Swap {
        id: MemberId,
        ordinal: u32,
        promote: MemberId,
        config_index: u64,
    },
    /// Transfer leadership to this voter. The members respect a choice that a person has requested.
    Transfer {
        id: MemberId,
        ordinal: u32,
        is_requested: bool,
    },
    /// Let a member compare its data with that of these others.
    Compare { ordinal: u32, with: Vec<MemberId> },
    /// Let the cluster accept clients.
    Open,
    /// Let the cluster wait for an import, whose end opens it.
    AwaitImport,
    /// Update the replicated scoring settings.
    Configure { scoring: Scoring },
    /// Set the annotation `raftery.dev/member-id` of a volume claim.
    MarkClaim {
        id: MemberId,
        ordinal: u32,
        version: ObjectVersion,
    },
    /// Delete a volume claim, and with it the data.
    DeleteClaim {
        ordinal: u32,
        version: ObjectVersion,
    },
    /// Delete the StatefulSet but not its pods. The next plan creates it again.
    RecreateStatefulSet { version: ObjectVersion },
    /// Evict the pod with this UID. The API server refuses if the disruption budget forbids it.
    EvictPod { ordinal: u32, uid: String },
    /// Delete a pod regardless of the disruption budget.
    DeletePod {
        ordinal: u32,
        version: ObjectVersion,
        grace: Grace,
    },
}

/// How long a deleted pod may take to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grace {
    /// The grace period of the pod.
    Normal,
    /// One second, for a pod whose data is no longer needed.
    Short,
    /// Do not wait for the kubelet at all, because its machine is lost.
    Force,
}

impl Step {
    /// Returns the name of the step for events and metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::MarkFounded => "MarkFounded",
            Self::StartReplacement { .. } => "StartReplacement",
            Self::CancelReplacement { .. } => "CancelReplacement",
            Self::DeclineTransfer => "DeclineTransfer",
            Self::AssignIdentity { .. } => "AssignIdentity",
            Self::StartRecovery { .. } => "StartRecovery",
            Self::DeclineRecovery => "DeclineRecovery",
            Self::Recover { .. } => "Recover",
            Self::EndLineage { .. } => "EndLineage",
            Self::AddLearner { .. } => "AddLearner",
            Self::Promote { .. } => "Promote",
            Self::Remove { .. } => "Remove",
            Self::Swap { .. } => "Swap",
            Self::Transfer { .. } => "Transfer",
            Self::Compare { .. } => "Compare",
            Self::Open => "Open",
            Self::AwaitImport => "AwaitImport",
            Self::Configure { .. } => "Configure",
            Self::MarkClaim { .. } => "MarkClaim",
            Self::DeleteClaim { .. } => "DeleteClaim",
            Self::RecreateStatefulSet { .. } => "RecreateStatefulSet",
            Self::EvictPod { .. } => "EvictPod",
            Self::DeletePod { .. } => "DeletePod",
        }
    }

    /// Returns the ordinal that the step affects, if there is a single one.
    pub fn ordinal(&self) -> Option<u32> {
        match self {
            Self::StartReplacement { ordinal, .. }
            | Self::CancelReplacement { ordinal, .. }
            | Self::AssignIdentity { ordinal, .. }
            | Self::StartRecovery { ordinal, .. }
            | Self::Recover { ordinal, .. }
            | Self::EndLineage { ordinal, .. }
            | Self::AddLearner { ordinal, .. }
            | Self::Promote { ordinal, .. }
            | Self::Remove { ordinal, .. }
            | Self::Swap { ordinal, .. }
            | Self::Transfer { ordinal, .. }
            | Self::Compare { ordinal, .. }
            | Self::MarkClaim { ordinal, .. }
            | Self::DeleteClaim { ordinal, .. }
            | Self::EvictPod { ordinal, .. }
            | Self::DeletePod { ordinal, .. } => Some(*ordinal),
            Self::MarkFounded
            | Self::DeclineTransfer
            | Self::DeclineRecovery
            | Self::Open
            | Self::AwaitImport
            | Self::Configure { .. }
            | Self::RecreateStatefulSet { .. } => None,
        }
    }
}
