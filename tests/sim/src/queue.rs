//! Events in the order of simulated time.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::time::Duration;

use raftery_raft::{Entry, Instant, LogId, MemberId, ReadId};

use crate::clients::Write;
use crate::cloud::Step;
use crate::key::Key;
use crate::network::Envelope;
use crate::streams::Forwarding;

/// An event. `process` is the number of the process that the event is meant for. If the member
/// has crashed since, the event is dropped, except for messages.
#[derive(Debug)]
pub(crate) enum Event {
    /// A message arrives at `member`. `process` was running when the message was sent.
    Deliver {
        member: MemberId,
        process: u64,
        envelope: Envelope,
    },
    /// The driver's next deadline.
    Tick { member: MemberId, process: u64 },
    /// A sync of the log ends.
    Synced {
        member: MemberId,
        process: u64,
        took: Duration,
    },
    /// No batches came for a while, so the log is sealed.
    Seal { member: MemberId, process: u64 },
    /// The member applies the committed entries that wait for it.
    Apply { member: MemberId, process: u64 },
    /// The next step of the store's maintenance.
    Maintain { member: MemberId, process: u64 },
    /// `member` sends the next chunk of a snapshot.
    Stream {
        member: MemberId,
        process: u64,
        to: MemberId,
    },
    /// `member` learns whether its snapshot was received: up to `last`, or not at all.
    Streamed {
        member: MemberId,
        process: u64,
        to: MemberId,
        last: Option<LogId>,
    },
    /// `member` has read old entries from its disk for `to`.
    OldEntries {
        member: MemberId,
        process: u64,
        to: MemberId,
        entries: Vec<Entry>,
    },
    /// A received snapshot replaces the member's state.
    Install { member: MemberId, process: u64 },
    /// A client starts to write.
    Write,
    /// A client starts to read.
    Read,
    /// A client's write arrives at `member`.
    Propose {
        member: MemberId,
        process: u64,
        write: Write,
    },
    /// A client's read arrives at `member`.
    ReadIndex {
        member: MemberId,
        process: u64,
        read: ReadId,
        key: Key,
    },
    /// Something happens on the streams with which members forward commands.
    Forwarding {
        member: MemberId,
        process: u64,
        step: Forwarding,
    },
    /// Something happens to the links or the clients of a cloud.
    Cloud(Step),
    /// The operator's next step.
    Operate,
    /// A random member crashes.
    Crash,
    /// A member starts again after a crash.
    Start { member: MemberId },
    /// The network is partitioned.
    Split,
    /// The partition ends.
    Heal,
    /// A random process is suspended, while its clock and its machine continue.
    Suspend,
    /// A suspended process continues.
    Resume { member: MemberId, process: u64 },
    /// A random disk becomes slow or full for a while.
    TroubleDisk,
    /// A random member gets new timers, or a leader requests delays or resigns.
    Judge,
    /// A scenario is prepared.
    Scenario,
    /// Makes the scenario check its conditions at this time.
    CheckScenario,
}

impl Event {
    /// Whether this kind of event stops with the first phase.
    pub(crate) fn ends_with_faults(&self) -> bool {
        match self {
            Self::Write
            | Self::Read
            | Self::Operate
            | Self::Crash
            | Self::Split
            | Self::Suspend
            | Self::TroubleDisk
            | Self::Judge
            | Self::Scenario => true,
            Self::Deliver { .. }
            | Self::Tick { .. }
            | Self::Synced { .. }
            | Self::Seal { .. }
            | Self::Apply { .. }
            | Self::Maintain { .. }
            | Self::Stream { .. }
            | Self::Streamed { .. }
            | Self::OldEntries { .. }
            | Self::Install { .. }
            | Self::Propose { .. }
            | Self::ReadIndex { .. }
            | Self::Forwarding { .. }
            | Self::Cloud(_)
            | Self::Start { .. }
            | Self::Heal
            | Self::Resume { .. }
            | Self::CheckScenario => false,
        }
    }

    /// Whether this event would interfere with a scenario.
    pub(crate) fn interferes(&self) -> bool {
        match self {
            Self::Operate
            | Self::Crash
            | Self::Split
            | Self::Suspend
            | Self::TroubleDisk
            | Self::Judge => true,
            Self::Deliver { .. }
            | Self::Tick { .. }
            | Self::Synced { .. }
            | Self::Seal { .. }
            | Self::Apply { .. }
            | Self::Maintain { .. }
            | Self::Stream { .. }
            | Self::Streamed { .. }
            | Self::OldEntries { .. }
            | Self::Install { .. }
            | Self::Write
            | Self::Read
            | Self::Propose { .. }
            | Self::ReadIndex { .. }
            | Self::Forwarding { .. }
            | Self::Cloud(_)
            | Self::Start { .. }
            | Self::Heal
            | Self::Resume { .. }
            | Self::Scenario
            | Self::CheckScenario => false,
        }
    }

    /// Whether a client's read arrives.
    pub(crate) fn is_read(&self) -> bool {
        matches!(self, Self::ReadIndex { .. })
    }

    /// The member whose process handles the event, if any.
    pub(crate) fn member(&self) -> Option<MemberId> {
        match self {
            Self::Deliver { member, .. }
            | Self::Tick { member, .. }
            | Self::Synced { member, .. }
            | Self::Seal { member, .. }
            | Self::Apply { member, .. }
            | Self::Maintain { member, .. }
            | Self::Stream { member, .. }
            | Self::Streamed { member, .. }
            | Self::OldEntries { member, .. }
            | Self::Install { member, .. }
            | Self::Propose { member, .. }
            | Self::ReadIndex { member, .. }
            | Self::Forwarding { member, .. } => Some(*member),
            Self::Cloud(step) => step.member(),
            Self::Write
            | Self::Read
            | Self::Operate
            | Self::Crash
            | Self::Start { .. }
            | Self::Split
            | Self::Heal
            | Self::Suspend
            | Self::Resume { .. }
            | Self::TroubleDisk
            | Self::Judge
            | Self::Scenario
            | Self::CheckScenario => None,
        }
    }
}

/// Events ordered by time, then by insertion.
#[derive(Debug)]
pub(crate) struct Queue<E = Event> {
    heap: BinaryHeap<Scheduled<E>>,
    count: u64,
}

impl<E> Default for Queue<E> {
    fn default() -> Self {
        Self {
            heap: BinaryHeap::new(),
            count: 0,
        }
    }
}

impl<E> Queue<E> {
    pub(crate) fn put(&mut self, at: Instant, event: E) {
        self.count += 1;
        self.heap.push(Scheduled {
            at,
            order: self.count,
            event,
        });
    }

    pub(crate) fn next(&mut self) -> Option<(Instant, E)> {
        self.heap
            .pop()
            .map(|scheduled| (scheduled.at, scheduled.event))
    }
}

#[derive(Debug)]
struct Scheduled<E> {
    at: Instant,
    order: u64,
    event: E,
}

impl<E> Ord for Scheduled<E> {
    /// The heap returns the greatest element first, so the earliest event is the greatest.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}

impl<E> PartialOrd for Scheduled<E> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<E> PartialEq for Scheduled<E> {
    fn eq(&self, other: &Self) -> bool {
        self.order == other.order
    }
}

impl<E> Eq for Scheduled<E> {}
