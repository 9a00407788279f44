//! What the driver and its host tell each other about restored volumes.

use std::collections::{BTreeMap, BTreeSet};

use raftery_raft::{LogId, LogIndex, MemberId, Term};

use crate::divergence::Stamp;

/// The statement of an earlier process of this member that it has stored a committed entry. A peer has returned it, and
/// the host has verified its signature.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OwnStatement {
    /// The index of the entry.
    pub index: LogIndex,
    /// The entry. Members of release 0.12.0 keep only its index.
    pub stamp: Option<Stamp>,
    /// Whether it is the last statement that a running voter has received. If the log has the entry, that peer vouches
    /// for the volume.
    pub is_latest: bool,
}

/// What the host must do and report because volumes may have been restored.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct VolumeStatus {
    /// The host asks this in rounds, and passes the answers to [`Driver::on_log_reports`](crate::Driver::on_log_reports).
    pub question: Option<Question>,
    /// The members without whose reports this one does not vote.
    pub awaited: BTreeSet<MemberId>,
    /// Whether the member has caught up with a leader, or a person has accepted its data. The host then records the
    /// identity of the volume, so that it no longer counts as a copy.
    pub is_current: bool,
    /// Whether this member is a copy, and [`Input::AcceptLoss`](crate::Input::AcceptLoss) would allow an election.
    pub is_waiting_copy: bool,
    /// The proof that acknowledged writes are missing.
    pub missing: Option<MissingWrites>,
    /// The host stores these committed entries by their holders, and passes them as
    /// [`Input::StoredEvidence`](crate::Input::StoredEvidence) after a start in the same lineage.
    pub evidence: BTreeMap<MemberId, Stamp>,
}

/// A round of reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Question {
    /// The members to ask. This member's own membership may lack some of them.
    pub members: BTreeSet<MemberId>,
    /// Each of them leaves this term and all earlier ones before it reports.
    pub ended: Term,
    /// This member's last committed entry, while it has no leader. Only a peer's own marks may show that it differs.
    pub committed: Option<Stamp>,
}

/// A committed entry that the cluster lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MissingWrites {
    /// The member that had stored it.
    pub holder: MemberId,
    /// The entry.
    pub entry: LogId,
    /// Whether the cluster has continued without it. Otherwise no leader is elected.
    pub is_overwritten: bool,
}
