//! What a member starts with: its configuration and the state recovered from disk.

use std::time::Duration;

use crate::{Entry, HardState, LogId, LogIndex, MemberId, Membership};

/// Intervals of heartbeats and elections. They may change at runtime. Safety doesn't depend on
/// them, since leases are based on promises alone (module `leader_lease`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Timers {
    /// Time between two heartbeats of a leader.
    pub heartbeat_interval: Duration,
    /// A follower that hears no leader campaigns after a random time in `[election_timeout, 1.5 *
    /// election_timeout)`. After an election that it didn't win, it waits for a random time in
    /// `[election_timeout, 2 * election_timeout)`. A follower also promises its leader not to vote
    /// for another member for this long, see [`RaftConfig::promise_max`].
    pub election_timeout: Duration,
}

/// Configuration of one member. Members may have different ones, except for `promise_max`.
#[derive(Clone, Debug)]
pub struct RaftConfig {
    /// The ID of this member.
    pub id: MemberId,
    /// Initial value of [`Timers::heartbeat_interval`].
    pub heartbeat_interval: Duration,
    /// Initial value of [`Timers::election_timeout`], at least five heartbeat intervals.
    ///
    /// Two durations always use this initial value, even after the timers have changed: how long a
    /// leader without contact to a quorum continues to lead, and how long it tries to transfer
    /// leadership.
    pub election_timeout: Duration,
    /// The longest time for which a follower promises its leader not to vote for another member. A
    /// restarted member that has ever made such a promise waits for the same time before it votes
    /// or campaigns. Normally [`crate::PROMISE_MAX`].
    pub promise_max: Duration,
    /// Whether this member serves reads by its lease when it leads. Otherwise each read is
    /// confirmed by a heartbeat round, which is safe even if a clock stands still.
    pub lease_reads: bool,
    /// Seed for random election timeouts and read IDs. Must differ after each restart of the
    /// process.
    pub seed: u64,
}

impl RaftConfig {
    /// Returns the initial timers.
    pub(crate) fn timers(&self) -> Timers {
        Timers {
            heartbeat_interval: self.heartbeat_interval,
            election_timeout: self.election_timeout,
        }
    }
}

/// The state that was recovered from disk. All of it is durable.
///
/// The state machine has its own files, which are durable up to `applied`. The log starts after
/// entry `base`; everything before was compacted.
///
/// If the log ends before `applied`, or has an entry of another term there, the caller must pass an
/// empty log with `base` set to the applied entry. This is safe because applied entries are
/// committed. The result is the same as after the installation of a snapshot.
///
/// The initial members of a cluster all start with the same log: one committed entry
/// [`crate::ConfChange::Bootstrap`] in term 1 (`term: 1, commit: 1`). A member that joins later starts
/// with the default value.
#[derive(Clone, Debug, Default)]
pub struct RecoveredState {
    /// Term, vote and commit index.
    pub hard_state: HardState,
    /// The last compacted entry. Index 0 if nothing was compacted.
    pub base: LogId,
    /// The entries of the log, starting at `base.index + 1`.
    pub entries: Vec<Entry>,
    /// The last entry that the state machine has applied. At least `base.index`.
    pub applied: LogIndex,
    /// The membership as of `applied`. Raft adds the changes from committed entries after it.
    pub membership: Membership,
    /// Set if a checksum shows that the disk has lost entries in the middle of the log. All entries
    /// from there on are gone; this is the last one that had been written.
    ///
    /// The remaining entries may end with some that the lost ones had replaced. Therefore
    /// `hard_state.commit` must be the commit index that was known when the remaining entries were
    /// written. See [`crate::Status::repairing`].
    pub repair_until: Option<LogId>,
}

/// How a leader saves time when it confirms reads. Each choice is safe, and other members need not know it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReadShortcuts {
    /// A round may begin while so many earlier ones are unanswered. This costs messages.
    pub overlapping_rounds: usize,
    /// A follower's question counts as its answer to a round.
    pub counts_questions: bool,
}

/// How often a member has saved a round trip since its start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ShortcutCounts {
    /// Entries that it has committed as a follower before its leader reported the commit.
    pub early_commits: u64,
    /// Reads of followers that it has confirmed as the leader without a round of heartbeats.
    pub reads_without_round: u64,
}
