//! The properties that must hold in every run, one per file. They check everything that is
//! observed. Section numbers refer to Ongaro's thesis.

mod acknowledged_is_recovered;
mod durable_promises;
mod election_safety;
mod equal_states;
mod leader_completeness;
mod linearizability;
mod log_matching;
mod lost_is_not_done;
mod no_early_expiry;
mod no_lost_write;
mod no_veto;
mod no_write_twice;
mod state_is_replayed;
mod state_machine_safety;
mod terms_and_votes;
mod unexpired_promises;
mod watchers_miss_nothing;

use std::time::Duration;

use raftery_fs::MemFs;
use raftery_raft::{Entry, HardState, Instant, LogId, LogIndex, MemberId, ReadId, Term};
use raftery_state::State;

use crate::clients::{RequestId, Value, Write, WriteId};
use crate::expected_disk::ExpectedDisk;
use crate::key::Key;
use crate::member::Running;

/// An observation in the simulated cluster.
#[derive(Debug)]
pub(crate) enum Observation<'a> {
    /// A member started. `verdict` tells whether its disk contained everything that it must.
    Started {
        member: MemberId,
        hard_state: &'a HardState,
        /// The last applied index.
        applied: LogIndex,
        verdict: &'a Result<(), String>,
    },
    /// A member wrote `entries` after `before`, or only its hard state if there are none.
    Written {
        member: MemberId,
        hard_state: &'a HardState,
        before: LogId,
        entries: &'a [Entry],
    },
    /// A member was elected, with its log at that time.
    Elected {
        member: MemberId,
        term: Term,
        log: &'a Running,
    },
    /// A member sent a promise. `expected` contains what its disk has acknowledged.
    Promised {
        member: MemberId,
        promise: Promise,
        expected: &'a ExpectedDisk,
    },
    /// A member received committed entries to apply, in this term.
    Applied {
        member: MemberId,
        term: Term,
        entries: &'a [Entry],
        /// The simulated time.
        at: Instant,
    },
    /// A client sends a write.
    WriteAsked { write: Write },
    /// A client learns that its write was applied, and whether the comparison succeeded.
    WriteAnswered {
        write: WriteId,
        id: LogId,
        took_effect: bool,
    },
    /// A member tells its client that this request isn't in the log and never will be.
    NotDone { request: RequestId },
    /// A client is told that the renewal for which it asked then has succeeded.
    RenewalPromised { lease: i64, asked_at: Instant },
    /// A client sends a read.
    ReadAsked { read: ReadId },
    /// A read is answered from the state after index `at`.
    ReadAnswered {
        member: MemberId,
        read: ReadId,
        key: Key,
        at: LogIndex,
        value: Value,
    },
    /// A leader of this term allows a read based on its lease.
    ReadGranted {
        member: MemberId,
        read: ReadId,
        term: Term,
    },
    /// A member's state after a start, after a snapshot, after some entries, or at the end of the
    /// run.
    State {
        member: MemberId,
        state: &'a State<MemFs>,
    },
    /// A member has applied some entries. This is too frequent for checks of the whole state.
    Advanced {
        member: MemberId,
        state: &'a State<MemFs>,
    },
    /// A snapshot replaced the member's state.
    Installed { member: MemberId, last: LogId },
    /// All faults have ended, and there has been no leader for this long.
    Healed { leaderless: Duration },
    /// All members agree, and this one has applied the log up to this index.
    Converged { member: MemberId, applied: LogIndex },
}

/// A statement of a member that others rely on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Promise {
    /// The member voted for `to` in this term.
    Vote { term: Term, to: MemberId },
    /// The member's log matches the leader's up to this entry.
    Holds(LogId),
}

/// A property that must hold.
pub(crate) trait Invariant: std::fmt::Debug {
    /// The property's name in reports.
    fn name(&self) -> &'static str;

    /// Checks an observation. An error describes how it violates the property.
    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String>;
}

/// All properties.
#[derive(Debug)]
pub(crate) struct Invariants(Vec<Box<dyn Invariant>>);

impl Default for Invariants {
    fn default() -> Self {
        Self(vec![
            Box::<acknowledged_is_recovered::AcknowledgedIsRecovered>::default(),
            Box::<durable_promises::DurablePromises>::default(),
            Box::<election_safety::ElectionSafety>::default(),
            Box::<equal_states::EqualStates>::default(),
            Box::<leader_completeness::LeaderCompleteness>::default(),
            Box::<linearizability::Linearizability>::default(),
            Box::<log_matching::LogMatching>::default(),
            Box::<lost_is_not_done::LostIsNotDone>::default(),
            Box::<no_early_expiry::NoEarlyExpiry>::default(),
            Box::<no_lost_write::NoLostWrite>::default(),
            Box::<no_veto::NoVeto>::default(),
            Box::<no_write_twice::NoWriteTwice>::default(),
            Box::<state_is_replayed::StateIsReplayed>::default(),
            Box::<state_machine_safety::StateMachineSafety>::default(),
            Box::<terms_and_votes::TermsAndVotes>::default(),
            Box::<unexpired_promises::UnexpiredPromises>::default(),
            Box::<watchers_miss_nothing::WatchersMissNothing>::default(),
        ])
    }
}

impl Invariants {
    /// Passes an observation to all properties. Returns the first one that is violated, with a
    /// description.
    pub(crate) fn observe(
        &mut self,
        observation: &Observation<'_>,
    ) -> Result<(), (&'static str, String)> {
        for invariant in &mut self.0 {
            invariant
                .observe(observation)
                .map_err(|what| (invariant.name(), what))?;
        }
        Ok(())
    }
}
