//! Checks the shortcut for writes at followers.

use raftery_model::writes::membership::{MembershipModel, Replacement, Rule};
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

#[test]
fn no_early_commit_is_lost_while_a_voter_is_replaced() {
    use Replacement::{Joint, PromoteFirst, RemoveFirst};
    for replacement in [PromoteFirst, RemoveFirst, Joint] {
        let without = None;
        let model = MembershipModel {
            replacement,
            without,
        };
        let search = model.checker().spawn_dfs().join();
        search.assert_properties();
        println!("{replacement:?}: {} states", search.unique_state_count());
    }
}

#[test]
fn each_rule_of_membership_changes_is_needed() {
    const PROPERTY: &str = "nothing is lost";
    for (rule, replacement) in [
        (Rule::Majority, Replacement::PromoteFirst),
        (Rule::NotJoint, Replacement::Joint),
        (Rule::OneChange, Replacement::Joint),
        (Rule::CommitIsStored, Replacement::Joint),
        (Rule::RemovedExits, Replacement::RemoveFirst),
    ] {
        let without = Some(rule);
        let model = MembershipModel {
            replacement,
            without,
        };
        let search = (model.checker()).finish_when(HasDiscoveries::AnyOf([PROPERTY].into()));
        let broken = search.spawn_bfs().join().discovery(PROPERTY);
        assert!(broken.is_some(), "{rule:?} is not needed");
    }
}
