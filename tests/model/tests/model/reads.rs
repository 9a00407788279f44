//! Checks the shortcut for reads at followers.

use raftery_model::reads::{Condition, ReadModel};
use stateright::{Checker, Model};

#[test]
fn a_question_confirms_the_leader_only_under_all_conditions() {
    let check = |without| ReadModel { without }.checker().spawn_bfs().join();
    check(None).assert_properties();
    for condition in [
        Condition::Majority,
        Condition::SameTerm,
        Condition::OwnCommit,
    ] {
        let stale = check(Some(condition)).discovery("reads are current");
        assert!(stale.is_some(), "{condition:?} is not needed");
    }
}
