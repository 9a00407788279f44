//! Compares our Raft implementation with raft-rs (by TiKV, derived from etcd/raft): two clusters
//! get the same inputs and must behave the same.
//!
//! A seed determines a random schedule of inputs:
//! - a member campaigns or restarts
//! - a leader receives a proposal, sends heartbeats or transfers its leadership
//! - a leader changes the membership of one member, or of two through a joint configuration
//! - a link delivers its pending messages in order, in reverse order, twice, or not at all
//!
//! After each input, both clusters must have the same terms, votes and roles. From time to time,
//! all pending messages are delivered, and the leader sends lost entries again. Then both clusters
//! must also have the same logs, commit indexes and configurations.
//!
//! The implementations differ by design in some points, which the tests compensate for:
//!
//! - Timers: neither cluster's timers fire on their own. The clock of our cluster only advances
//!   when something is meant to happen; raft-rs gets no ticks. Elections are started explicitly and
//!   without pre-votes. A member that is asked for a vote hasn't heard from a leader for a long
//!   time, unless the test wants the opposite.
//! - Messages: the two use different messages. A schedule therefore acts on links, not on single
//!   messages.
//! - Outdated leaders: raft-rs sends more empty appends, so an outdated leader learns of the new
//!   term earlier. Ours also informs candidates. Such responses are only delivered while leaders
//!   send heartbeats and nobody campaigns.
//! - Commit index in votes: raft-rs includes it in vote messages and advances with it; ours
//!   doesn't. It is removed from the vote messages of raft-rs.
//! - Leadership transfer: ours asks the next leader to campaign before it sends the new commit
//!   index, raft-rs does so afterwards. Our messages are reordered.
//! - Lost entries: raft-rs sends them again in more situations. Therefore no messages are lost
//!   between a leader and its transfer target, and nobody campaigns while a log is ahead in one of
//!   the clusters.
//! - Appends that start below the follower's commit index: ours accepts their new entries, raft-rs
//!   asks for them again. The committed entries are removed from the appends of raft-rs.
//! - Rejected appends: if a follower rejects entries that it had accepted, ours probes it, because
//!   its disk may have been rolled back. raft-rs considers this an outdated response. It isn't
//!   delivered to ours.
//! - New commit indexes: raft-rs acknowledges an append that brings nothing else, which replaces a lost
//!   acknowledgement. Ours responds only when the append is repeated, so it gets such an append twice.
//! - Restarts: ours persists the commit index lazily. A restart restores the index that the member
//!   knew.
//! - Joint configurations: during a leadership transfer, a leader of raft-rs leaves a joint
//!   configuration, ours doesn't. There are no transfers at that time.
//! - Removed members: a removed leader steps down in ours, but not in raft-rs. Therefore members
//!   that are being removed aren't elected. Removed members aren't asked for votes, because ours
//!   would grant them earlier. Their state isn't compared.

mod ours;
mod schedule;
mod theirs;

use std::collections::BTreeSet;

use schedule::Schedule;

const SCHEDULES: u64 = 2000;
const STEPS: usize = 400;

/// The part of a member's state that is compared after each input.
#[derive(Clone, PartialEq, Eq, Debug)]
struct ElectionState {
    term: u64,
    vote: u64,
    role: Role,
}

/// The part of a member's state that is compared when no messages are pending.
#[derive(Clone, PartialEq, Eq, Debug)]
struct LogState {
    commit: u64,
    members: Members,
    /// Starts at index 1. Each entry has its term.
    log: Vec<(u64, Content)>,
}

/// The configuration that the member knows to be committed.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Members {
    voters: BTreeSet<u64>,
    /// Voters of the outgoing configuration.
    outgoing: BTreeSet<u64>,
    learners: BTreeSet<u64>,
    learners_next: BTreeSet<u64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    Follower,
    Candidate,
    Leader,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Content {
    Blank,
    Data(u64),
    Change(Change),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Change {
    Add(u64),
    Promote(u64),
    Remove(u64),
    /// The first becomes a voter, the second is removed.
    Swap(u64, u64),
    /// The first becomes a voter, the second becomes a learner.
    Demote(u64, u64),
    /// Both become voters.
    Both(u64, u64),
    /// Leaves the joint configuration.
    Leave,
}

#[test]
fn ours_and_raft_rs_agree_after_every_input() {
    let only: Option<u64> = std::env::var("SEED")
        .ok()
        .map(|seed| seed.parse().expect("SEED is a number"));
    let mut sum = schedule::Counts::default();
    for seed in only.map_or(1..=SCHEDULES, |seed| seed..=seed) {
        let mut schedule = Schedule::new(seed, only.is_some());
        schedule.run(STEPS);
        sum.add(&schedule.counts);
    }
    println!("{sum:?}");
    if only.is_none() {
        assert!(sum.all_happened(), "{sum:?}");
    }
}
