//! Tests that a connected majority elects a leader in time.
//!
//! The election timeouts are 1 and 3 ticks. If the longer one stands for 500 ms, a tick is 167 ms.
//! The initial bound for stalls is 6 ticks. Each time limit is the shortest that is possible. The
//! largest test, with three members and no leader, has 3.1 million states and takes 4 s. The others
//! have at most 0.3 million.

use std::time::Instant;

use raftery_model::liveness::{
    BOUND_DOUBLINGS_MAX, BoundGrowth, ELECTED_IN_TIME, LivenessModel, Scenario,
};
use stateright::{Checker, HasDiscoveries, Model};

/// Checks that a leader is always elected within `ticks_max`, and that this limit can't be shorter.
fn elects_within(ticks_max: u8, scenario: Scenario, bound_growth: BoundGrowth) {
    let start = Instant::now();
    let liveness = LivenessModel {
        scenario,
        bound_growth,
        ticks_max,
        defect: None,
    };
    let checker = liveness.checker().threads(2).spawn_bfs().join();
    println!(
        "{scenario:?}, {bound_growth:?}, {ticks_max} ticks: {} states, {:.1?}",
        checker.unique_state_count(),
        start.elapsed(),
    );
    checker.assert_properties();
}

#[test]
fn two_connected_members_elect_a_leader() {
    elects_within(18, Scenario::TwoConnected, BoundGrowth::DuringStall);
}

#[test]
fn three_connected_members_elect_a_leader() {
    elects_within(10, Scenario::AllConnected, BoundGrowth::DuringStall);
}

#[test]
fn a_stalled_leader_is_replaced_even_with_the_longest_bound() {
    let scenario = Scenario::StalledLeader {
        doublings_max: BOUND_DOUBLINGS_MAX,
    };
    elects_within(56, scenario, BoundGrowth::BetweenStalls);
    elects_within(56, scenario, BoundGrowth::DuringStall);
}

/// The followers have different timeouts, so they stop counting the stalled leader's heartbeats at
/// different times. If the bounds grow during the stall, the first follower counts the heartbeats
/// again before the second one stops. So each refuses the other's vote, again and again, until both
/// bounds have reached their maximum.
#[test]
fn a_stalled_leader_is_replaced_sooner_if_bounds_grow_afterwards() {
    let scenario = Scenario::StalledLeader { doublings_max: 0 };
    elects_within(14, scenario, BoundGrowth::BetweenStalls);
    elects_within(52, scenario, BoundGrowth::DuringStall);
    let liveness = LivenessModel {
        scenario,
        bound_growth: BoundGrowth::DuringStall,
        ticks_max: 51,
        defect: None,
    };
    let checker = liveness
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    let path = checker.assert_any_discovery(ELECTED_IN_TIME);
    let begin = path.clone().into_states().into_iter().next();
    println!("from {:?}:", begin.map(|state| state.members));
    println!("{:?}", path.into_actions());
}
