//! Checks the properties of runs in which disks go back to volume snapshots, and that each kind of fault and outcome
//! occurs in them. `make soak CASE=lies` searches new seeds.

use raftery_sim::lies::{Story, Tally, run, tell};

const SEEDS: u64 = 300;
/// Some outcomes occur in only one run of some hundreds.
const SEEDS_MAX: u64 = 1_000;
const SEEDS_FOR_A_STORY: u64 = 8;

fn run_seed(seed: u64) -> Tally {
    run(seed, None).unwrap_or_else(|violation| panic!("with LIES=1: {violation}"))
}

#[test]
fn restored_volumes_violate_no_property_and_every_outcome_occurs() {
    // Chance overwrites an acknowledged write beside a witness in only one run of some thousands.
    let mut sum: Tally =
        tell(Story::AllHoldersBeforeWitness, 1, None).unwrap_or_else(|it| panic!("{it}"));
    for seed in 1..=SEEDS_MAX {
        if seed > SEEDS && sum.missing().is_empty() {
            break;
        }
        sum.add(&run_seed(seed));
    }
    println!("{sum}");
    let missing = sum.missing();
    assert!(missing.is_empty(), "never happened: {missing:?}");
}

#[test]
fn a_run_with_restored_volumes_can_be_repeated() {
    assert_eq!(run_seed(17), run_seed(17));
    assert_ne!(run_seed(17), run_seed(18));
}

fn tell_with_several_timings(story: Story) {
    for seed in 1..=SEEDS_FOR_A_STORY {
        if let Err(violation) = tell(story, seed, None) {
            let _ = tell(story, seed, Some(&mut |line| println!("{line}")));
            panic!("{violation}");
        }
    }
}

#[test]
fn a_restored_sole_member_does_not_split_the_cluster() {
    tell_with_several_timings(Story::SoleMemberAfterGrowth);
    tell_with_several_timings(Story::SoleMemberRightAfterGrowth);
}

#[test]
fn a_restored_pair_heeds_the_replacement_of_the_third() {
    tell_with_several_timings(Story::PairBeforeReplacement);
}

#[test]
fn members_restored_around_a_replacement_vote_again() {
    tell_with_several_timings(Story::BothSidesOfReplacement);
}

#[test]
fn a_loss_that_a_witness_proves_is_reported() {
    tell_with_several_timings(Story::AllHoldersBesideWitness);
    tell_with_several_timings(Story::AllHoldersBeforeWitness);
}

#[test]
fn copies_wait_for_the_intact_member() {
    tell_with_several_timings(Story::CopiesBeforeIntactMember);
}
