//! Tests that the models detect mistakes: for each defect, the checker must find a state that
//! violates the expected property. The shortest trace to it is printed.

use std::fmt::Debug;
use std::hash::Hash;

use raftery_model::Defect;
use raftery_model::liveness::{BoundGrowth, ELECTED_IN_TIME, LivenessModel, Scenario};
use raftery_model::safety::{NO_STALE_READ, NO_WRITE_LOST, ONE_LEADER, PROMISES_KEPT, SafetyModel};
use stateright::{Checker, HasDiscoveries, Model};

/// Searches for a state that violates `property`, and prints the trace to it.
fn refute<M>(model: M, what: &str, property: &'static str)
where
    M: Model + Send + Sync + 'static,
    M::State: Clone + PartialEq + Hash + Send + Sync + 'static,
    M::Action: Clone + PartialEq + Debug,
{
    // With a single thread, the first trace found is the shortest.
    let checker = model
        .checker()
        .finish_when(HasDiscoveries::AnyOf([property].into()))
        .spawn_bfs()
        .join();
    let Some(path) = checker.discovery(property) else {
        panic!("the property \"{property}\" holds in spite of the defect {what}");
    };
    let states = checker.unique_state_count();
    println!("{what} violates \"{property}\" (found after {states} states):");
    for action in path.into_actions() {
        println!("  {action:?}");
    }
}

fn refute_safety(defect: Defect, property: &'static str) {
    let safety = SafetyModel {
        defect: Some(defect),
        uses_symmetry: false,
    };
    refute(safety, &format!("{defect:?}"), property);
}

#[test]
fn a_vote_despite_a_promise_is_noticed_and_gives_stale_reads() {
    refute_safety(Defect::GrantDespitePromise, PROMISES_KEPT);
    refute_safety(Defect::GrantDespitePromise, NO_STALE_READ);
}

#[test]
fn a_lease_kept_after_timeout_now_gives_stale_reads() {
    refute_safety(Defect::LeaseAfterTimeoutNow, NO_STALE_READ);
}

#[test]
fn a_lease_based_on_the_configured_timeout_gives_stale_reads() {
    refute_safety(Defect::LeaseOnConfiguredTimeout, NO_STALE_READ);
}

#[test]
fn without_a_wait_after_a_start_reads_are_stale() {
    refute_safety(Defect::NoWaitAfterStart, PROMISES_KEPT);
    refute_safety(Defect::NoWaitAfterStart, NO_STALE_READ);
}

#[test]
fn a_heartbeat_that_is_not_counted_must_not_extend_the_lease() {
    refute_safety(Defect::UncountedExtendsLease, NO_STALE_READ);
}

#[test]
fn a_forgotten_vote_gives_two_leaders() {
    refute_safety(Defect::ForgetsVote, ONE_LEADER);
}

#[test]
fn a_vote_for_a_stale_log_loses_writes() {
    refute_safety(Defect::VotesForStaleLog, NO_WRITE_LOST);
}

#[test]
fn a_vote_refused_by_rank_keeps_a_majority_without_a_leader() {
    let liveness = LivenessModel {
        scenario: Scenario::TwoConnected,
        bound_growth: BoundGrowth::DuringStall,
        // Many times the limit for correct rules.
        ticks_max: 100,
        defect: Some(Defect::RankVetoes),
    };
    refute(liveness, "RankVetoes", ELECTED_IN_TIME);
}
