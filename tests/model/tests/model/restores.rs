//! Checks the rules for restored volumes in clusters that have grown, shrunk or replaced a member.

use raftery_model::restores::{Property, RestoresModel, Rule};

fn check(voters: &[&[usize]], defects: &[(Rule, Property)]) {
    let search = |without| RestoresModel { voters, without }.check();
    let (combinations, violations) = search(None);
    println!("{combinations} combinations");
    assert!(violations.is_empty(), "{violations:#?}");
    for (rule, property) in defects {
        let (_, violations) = search(Some(*rule));
        let is_needed = violations.contains_key(property);
        assert!(is_needed, "{rule:?} is not needed: {property:?}");
    }
}

#[test]
fn three_unchanged_voters_need_known_commits_and_waiting_copies() {
    let defects = [
        (Rule::KnownCommits, Property::NoProvenLoss),
        (Rule::CopiesWait, Property::CopiesLoseNothing),
    ];
    check(&[&[0, 1, 2], &[0, 1, 2], &[0, 1, 2]], &defects);
}

#[test]
fn growth_from_one_voter_needs_evidence_from_unknown_members() {
    let defects = [
        (Rule::UnknownCallers, Property::NoSplit),
        (Rule::StoredStatements, Property::NoSplit),
    ];
    check(&[&[0], &[0, 1], &[0, 1, 2], &[0, 1, 2]], &defects);
}

#[test]
fn a_replacement_needs_the_newest_membership() {
    let defects = [(Rule::NewestMembership, Property::WaitsEnd)];
    check(&[&[0, 1, 2], &[0, 1], &[0, 1, 3]], &defects);
    check(&[&[0, 1, 2], &[0, 1, 2, 3], &[0, 1, 3]], &[]);
}

#[test]
fn three_voters_shrink_to_one_safely() {
    check(&[&[0, 1, 2], &[0, 1], &[0], &[0]], &[]);
}

#[test]
fn five_voters_are_reached_and_left_safely() {
    let (three, four, five) = (&[0, 1, 2], &[0, 1, 2, 3], &[0, 1, 2, 3, 4]);
    check(&[three, four, five], &[]);
    check(&[five, four, three], &[]);
    check(&[five, five, five], &[]);
}
