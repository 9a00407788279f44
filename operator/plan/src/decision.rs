//! The proposal of one part of the planner: a step or a wait.

use std::time::Duration;

use crate::step::Step;

/// Why the operator cannot continue. The name is the reason of the condition `Stalled`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// An object with a name that the cluster needs belongs to somebody else.
    NameTaken,
    /// The Secret with the CAs is damaged or outdated.
    SecretIncomplete,
    /// A member runs a release that this operator does not support.
    OldMembers,
    /// The volumes do not belong to one cluster, or are at the wrong ordinals.
    ClusterConflict,
    /// No leader with a quorum responds.
    QuorumLost,
    /// TLS between the operator and a node fails.
    OperatorRefused,
    /// Pods are ready, but the operator cannot connect to them.
    MembersUnreachable,
    /// A pod fails with a new template.
    RolloutFailed,
    /// A pod cannot be created or started, or it keeps exiting.
    PodFailing,
    /// A pod cannot be scheduled.
    PodUnschedulable,
    /// A data volume cannot be attached or mounted.
    VolumeUnavailable,
    /// The Kubernetes node of a pod or of its volume is not ready, or no longer exists.
    NodeLost,
    /// `spec.healing.maxReplacementsPerHour` forbids a replacement.
    ReplacementLimit,
    /// New volume claims do not get the storage class of the spec.
    WrongStorageClass,
    /// The data has reached the quota.
    QuotaExceeded,
    /// A member's volume is full.
    DiskFull,
    /// A voter has reached its memory limit.
    MemoryFull,
    /// The members have different data.
    Corrupt,
    /// A member's history has diverged, and a person must decide which one continues.
    Quarantined,
    /// A restore in place keeps the old data, because its last write is not in the backup.
    RestoreHeld,
    /// Anything else that takes too long.
    NoProgress,
}

impl Obstacle {
    /// Returns the reason of the condition `Stalled`.
    pub fn name(self) -> &'static str {
        match self {
            Self::NameTaken => "NameTaken",
            Self::SecretIncomplete => "SecretIncomplete",
            Self::OldMembers => "OldMembers",
            Self::ClusterConflict => "ClusterConflict",
            Self::QuorumLost => "QuorumLost",
            Self::OperatorRefused => "OperatorRefused",
            Self::MembersUnreachable => "MembersUnreachable",
            Self::RolloutFailed => "RolloutFailed",
            Self::PodFailing => "PodFailing",
            Self::PodUnschedulable => "PodUnschedulable",
            Self::VolumeUnavailable => "VolumeUnavailable",
            Self::NodeLost => "NodeLost",
            Self::ReplacementLimit => "ReplacementLimit",
            Self::WrongStorageClass => "WrongStorageClass",
            Self::QuotaExceeded => "QuotaExceeded",
            Self::DiskFull => "DiskFull",
            Self::MemoryFull => "MemoryFull",
            Self::Corrupt => "Corrupt",
            Self::Quarantined => "Quarantined",
            Self::RestoreHeld => "RestoreHeld",
            Self::NoProgress => "NoProgress",
        }
    }
}

/// A step or a wait, with its explanation.
#[derive(Clone, Debug)]
pub(crate) struct Decision {
    pub(crate) step: Option<Step>,
    pub(crate) summary: String,
    /// Advice for the user.
    pub(crate) advice: Option<String>,
    /// The obstacle to report if the cluster makes no progress.
    pub(crate) obstacle: Obstacle,
    /// The time without progress after which to report it, if that is not the usual one.
    pub(crate) deadline: Option<Duration>,
    /// A pod is about to be recreated, so the StatefulSet must hold the template for it.
    pub(crate) renews_pod: bool,
}

impl Decision {
    pub(crate) fn step(step: Step, summary: impl Into<String>) -> Self {
        Self {
            step: Some(step),
            ..Self::wait(summary)
        }
    }

    pub(crate) fn wait(summary: impl Into<String>) -> Self {
        Self {
            step: None,
            summary: summary.into(),
            advice: None,
            obstacle: Obstacle::NoProgress,
            deadline: None,
            renews_pod: false,
        }
    }

    pub(crate) fn because(self, obstacle: Obstacle) -> Self {
        Self { obstacle, ..self }
    }

    pub(crate) fn advise(self, advice: impl Into<String>) -> Self {
        Self {
            advice: Some(advice.into()),
            ..self
        }
    }

    pub(crate) fn stalls_after(self, deadline: Duration) -> Self {
        Self {
            deadline: Some(deadline),
            ..self
        }
    }

    /// Puts `context` in front of the summary.
    pub(crate) fn in_context(self, context: &str) -> Self {
        Self {
            summary: format!("{context}: {}", self.summary),
            ..self
        }
    }

    /// Returns the first decision that has something to do, or else the first one. So waiting for
    /// one thing never holds up another.
    pub(crate) fn choose(decisions: impl IntoIterator<Item = Self>) -> Option<Self> {
        let mut first = None;
        for decision in decisions {
            if decision.step.is_some() || decision.renews_pod {
                return Some(decision);
            }
            first.get_or_insert(decision);
        }
        first
    }
}
