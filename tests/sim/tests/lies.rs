//! Checks the properties of runs in which disks go back to volume snapshots, and that each kind of fault and outcome
//! occurs in them. `make soak CASE=lies` searches new seeds.

use raftery_sim::lies::{Tally, run};

const SEEDS: u64 = 300;

fn run_seed(seed: u64) -> Tally {
    run(seed, None).unwrap_or_else(|violation| panic!("with LIES=1: {violation}"))
}

#[test]
fn restored_volumes_violate_no_property_and_every_outcome_occurs() {
    let mut sum = Tally::default();
    for seed in 1..=SEEDS {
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
