//! Identifiers and log entries.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

macro_rules! u64_newtype {
    ($(#[$attribute:meta])* $name:ident, $fmt:literal) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        #[derive(derive_more::Debug, derive_more::Display)]
        #[debug("{self}")]
        #[display($fmt, self.0)]
        pub struct $name(pub u64);
    };
}

u64_newtype!(
    /// The ID of a member of the Raft configuration. It belongs to one data directory and is never
    /// reused. Never 0.
    #[derive(Serialize, Deserialize)]
    MemberId,
    "{:x}"
);
u64_newtype!(
    /// A Raft term (Ongaro's thesis, §3.3). 0 before the first election.
    Term,
    "{}"
);
u64_newtype!(
    /// An index in the Raft log. The first entry has index 1. 0 stands for the position before it.
    #[derive(Serialize, Deserialize)]
    LogIndex,
    "{}"
);
u64_newtype!(
    /// Number of a batch that is written to disk. Starts with 1 in each process.
    PersistSeq,
    "{}"
);
u64_newtype!(
    /// The caller's ID for a linearizable read. Returned when the read may be served.
    ReadId,
    "{}"
);

impl LogIndex {
    /// Returns the index after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// Returns the index before this one, or 0 for index 0.
    #[must_use]
    pub fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

/// Time since the machine booted, including time in suspension. This crate has no clock: the caller
/// passes the current time with every input.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Debug)]
pub struct Instant(pub Duration);

impl Instant {
    /// Returns the time since `earlier`, or zero if `earlier` is in the future.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl std::ops::Add<Duration> for Instant {
    type Output = Self;
    fn add(self, d: Duration) -> Self {
        Self(self.0 + d)
    }
}

/// Index and term of an entry. Entries with the same `LogId` are identical, in any log.
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    derive_more::Display,
    derive_more::Debug,
)]
#[debug("{self}")]
#[display("{index}@{term}")]
pub struct LogId {
    /// Term of the leader that created the entry. Comparisons look at the term first, as voters do
    /// (Ongaro's thesis, §3.6.1).
    pub term: Term,
    /// Index in the log.
    pub index: LogIndex,
}

impl LogId {
    /// Comes after the entries of every log.
    pub const UNREACHABLE: Self = Self {
        term: Term(u64::MAX),
        index: LogIndex(u64::MAX),
    };
}

/// The small state that must survive a crash besides the log entries (Ongaro's thesis, §3.8). Raft
/// also stores the commit index, from which a restarted member knows which membership is active.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HardState {
    /// The latest term that this member has seen.
    pub term: Term,
    /// The candidate that this member voted for in `term`.
    pub vote: Option<MemberId>,
    /// Highest index that is known to be committed.
    pub commit: LogIndex,
    /// Whether this member's disk was rolled back to an earlier state. Such a member does not vote
    /// until it is readmitted.
    pub is_rolled_back: bool,
    /// Whether this member has ever promised a leader not to vote for another member. After a
    /// restart, it must wait until such a promise has ended.
    pub has_promised: bool,
}

/// A log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Index and term.
    pub id: LogId,
    /// The content.
    pub payload: Payload,
}

impl Entry {
    /// Returns the bytes that this entry counts for in limits: its payload and a fixed amount, so
    /// that the number of empty entries is limited, too.
    pub(crate) fn cost(&self) -> usize {
        const ENTRY_OVERHEAD_BYTES: usize = 32;
        ENTRY_OVERHEAD_BYTES + self.payload.len()
    }
}

/// The content of a log entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Payload {
    /// No content. A new leader appends such an entry first (Ongaro's thesis, §3.6.2).
    Blank,
    /// Data for the state machine. Raft doesn't interpret it.
    Data(Bytes),
    /// A membership change. It takes effect when it is committed.
    ConfChange(ConfChange),
}

impl Payload {
    /// Returns the payload size in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Blank => 0,
            Self::Data(data) => data.len(),
            Self::ConfChange(change) => change.len(),
        }
    }

    /// Returns true if the payload size is zero.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A membership change. Either one voter changes at a time (Ongaro's thesis, §4.1), so that every
/// majority of the old voters overlaps every majority of the new ones. Or several change at once
/// through a joint configuration (§4.3).
///
/// Raft doesn't interpret `context`. It carries data for the code that applies the entry, such as
/// names and addresses.
///
/// The state machine records changes with postcard, so new variants must be added at the end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ConfChange {
    /// The first entry of every log: the initial members, all of them voters.
    Bootstrap {
        /// IDs and contexts of the initial members.
        members: Vec<(MemberId, Bytes)>,
    },
    /// Adds a learner: a member that receives the log and doesn't vote.
    AddLearner {
        /// A new ID that no member has ever had.
        id: MemberId,
        /// Data for the code that applies the entry.
        context: Bytes,
    },
    /// Makes a learner a voter.
    Promote {
        /// The learner.
        id: MemberId,
    },
    /// Removes a voter or learner for good.
    Remove {
        /// The member to remove.
        id: MemberId,
    },
    /// Several changes at once, each of a different member. If they change more than one voter, the
    /// cluster enters a joint configuration, and the leader leaves it by appending
    /// [`ConfChange::LeaveJoint`]. Only a minority of the voters may lose its vote in such a
    /// change.
    Change {
        /// The changes. Must not be empty.
        changes: Vec<MemberChange>,
    },
    /// Ends a joint configuration: from now on only the new voters count.
    LeaveJoint,
}

/// One change in a [`ConfChange::Change`]. New variants must be added at the end.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds a learner: a member that receives the log and doesn't vote.
    AddLearner {
        /// A new ID that no member has ever had.
        id: MemberId,
        /// Data for the code that applies the entry.
        context: Bytes,
    },
    /// Makes a learner a voter.
    Promote {
        /// The learner.
        id: MemberId,
    },
    /// Makes a voter a learner. In a joint configuration it still votes as part of the old
    /// configuration.
    Demote {
        /// The voter.
        id: MemberId,
    },
    /// Removes a voter or learner for good. In a joint configuration a removed voter still votes as
    /// part of the old configuration.
    Remove {
        /// The member to remove.
        id: MemberId,
    },
}

impl MemberChange {
    /// Returns the member that changes.
    #[must_use]
    pub fn id(&self) -> MemberId {
        match self {
            Self::AddLearner { id, .. }
            | Self::Promote { id }
            | Self::Demote { id }
            | Self::Remove { id } => *id,
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::AddLearner { context, .. } => 8 + context.len(),
            Self::Promote { .. } | Self::Demote { .. } | Self::Remove { .. } => 8,
        }
    }
}

impl ConfChange {
    fn len(&self) -> usize {
        match self {
            Self::Bootstrap { members } => {
                members.iter().map(|(_, context)| 8 + context.len()).sum()
            }
            Self::AddLearner { context, .. } => 8 + context.len(),
            Self::Promote { .. } | Self::Remove { .. } => 8,
            Self::Change { changes } => changes.iter().map(MemberChange::len).sum(),
            Self::LeaveJoint => 0,
        }
    }
}
