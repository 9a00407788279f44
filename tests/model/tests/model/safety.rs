//! Tests that no reachable state violates the safety properties.
//!
//! With three terms and promises of up to two ticks there are 3.2 million states, or about six
//! times as many if members are told apart by ID. There are 48 million steps between them, and
//! traces have up to 30 steps. The test takes 40 s on one core, or half of that on two.

use std::time::Instant;

use raftery_model::safety::SafetyModel;
use stateright::{Checker, Model};

#[test]
fn no_reachable_state_violates_safety() {
    let start = Instant::now();
    let safety = SafetyModel {
        defect: None,
        uses_symmetry: true,
    };
    let checker = safety.checker().threads(2).spawn_bfs().join();
    println!(
        "safety: {} states, {} steps, depth {}, {:.1?}",
        checker.unique_state_count(),
        checker.state_count(),
        checker.max_depth(),
        start.elapsed(),
    );
    checker.assert_properties();
}
