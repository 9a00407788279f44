//! Checks the shortcut for writes at followers.

use raftery_model::writes::{Condition, WriteModel};
use stateright::{Checker, HasDiscoveries, Model};

#[test]
fn a_follower_commits_before_its_leader_only_under_all_conditions() {
    let check = |without| WriteModel { without }.checker();
    check(None).spawn_dfs().join().assert_properties();
    for (condition, property) in [
        (Condition::Majority, "nothing is lost"),
        (Condition::SameTerm, "nothing is lost"),
        (Condition::LeaderSynced, "nothing is lost"),
        (Condition::FollowerSynced, "nothing is lost"),
        (Condition::ReadsCover, "reads are current"),
    ] {
        let search = check(Some(condition)).finish_when(HasDiscoveries::AnyOf([property].into()));
        let broken = search.spawn_bfs().join().discovery(property);
        assert!(broken.is_some(), "{condition:?} is not needed");
    }
}
