//! Limits of all queues and batches in the Raft algorithm.
//!
//! Sizes in bytes count the payload plus 32 bytes for each entry. An entry that is larger than a
//! limit is still processed, but alone.

use std::time::Duration;

/// Maximum bytes of entries in one append message.
pub const MESSAGE_BYTES_MAX: usize = 1 << 20;

/// An unanswered probe up to this size is sent again after an answered heartbeat. A larger one is
/// followed by empty appends, because its copies would fill a slow link.
pub(crate) const REPEATED_PROBE_BYTES_MAX: usize = 2 << 10;

/// Maximum number of unanswered append messages to one follower. A follower whose disk needs a
/// second for each sync answers after about two seconds, and a busy leader sends this many appends
/// in that time. With a lower limit, clients of that follower would wait for its disk although
/// their writes are already committed.
pub const INFLIGHT_MESSAGES_MAX: usize = 16_384;

/// Maximum bytes of entries in unanswered append messages to one follower.
pub const INFLIGHT_BYTES_MAX: usize = 16 << 20;

/// Payload bytes that a leader may have in its log after the commit index. Further proposals are
/// refused.
pub const UNCOMMITTED_BYTES_MAX: usize = 64 << 20;

/// Maximum number of log batches that are being written to disk at the same time. When this limit
/// is reached, further changes are collected into a larger batch.
pub const PERSIST_BATCHES_IN_FLIGHT_MAX: u64 = 32;

/// Maximum bytes of entries in one batch for the write-ahead log.
pub const PERSIST_BATCH_BYTES_MAX: usize = 4 << 20;

/// Maximum bytes of entries that the state machine has received and not applied yet.
pub const APPLY_BYTES_IN_FLIGHT_MAX: usize = 16 << 20;

/// How far the state machine may be behind the commit index, in bytes of entries. A follower that
/// is further behind acknowledges only entries that it has applied. The leader then sends no faster
/// than the follower applies, and the follower's log doesn't grow without bound.
pub const UNAPPLIED_BYTES_MAX: usize = 64 << 20;

/// The longest time for which a follower promises its leader not to vote for another member. A
/// restarted member waits for the same time before it votes, because promises from before the
/// restart may still hold. All members must use the same value.
pub const PROMISE_MAX: Duration = Duration::from_secs(2);

/// For this many heartbeat intervals after its start, a member only listens. Within this time, a living
/// leader usually reconnects to it. Longer waits are needed only after promises.
pub(crate) const HEARTBEATS_AWAITED_AFTER_START: u32 = 5;

/// A follower stops counting the heartbeats of a leader that has unapplied entries and has applied
/// none for this long, or for twice the follower's election timeout if that is longer. Module
/// `raft::stall` explains why.
pub const STALL_BOUND_MIN: Duration = Duration::from_secs(1);

/// How far one message may raise a member's term. Otherwise a single faulty message could use up
/// all terms; with this limit that takes 2^43 messages. A member whose term is further behind
/// catches up in several steps.
pub const TERM_INCREASE_MAX: u64 = 1 << 20;

/// How often the time limit for stalled leaders may double: up to 64 times its initial value.
pub const STALL_BOUND_DOUBLINGS_MAX: u32 = 6;

/// The time limit for stalled leaders returns to its initial value after this long without a
/// campaign because of a stall.
pub const STALL_BOUND_RESET_AFTER: Duration = Duration::from_secs(60);

/// How much the clocks of two members may differ in speed, in percent.
pub const MAX_CLOCK_DRIFT_PERCENT: u32 = 1;

/// Number of heartbeat rounds whose send time a leader remembers.
pub const LEASE_ROUNDS_MAX: usize = 128;

/// Maximum number of linearizable reads that wait until a quorum has confirmed the leader. On a
/// leader this counts the reads of all members, on a follower only its own.
pub const READS_WAITING_MAX: usize = 1 << 16;
