//! Checks that the random walks detect each deliberate defect of the planner. `make mutants` runs
//! this in a copy of the source tree that contains the defects.

use std::panic;

use raftery_defects::{Defect, selected, with};
use raftery_walks::{
    BROKEN_RULE, Counts, FIRST_ADMISSION_SEED, FIRST_SCARCE_SEED, FIRST_ZONED_SEED, walk,
};

/// The test `walks` shows that these seeds break no rule without a defect.
const SEEDS: u64 = 2000;
const SCARCE_SEEDS: u64 = 200;
const SEEDS_IN_ZONES: u64 = 500;
/// Only the soak case `admission-walks` runs all of these without a defect.
const ADMISSION_SEEDS: u64 = 3000;

/// Returns the rule that this walk breaks. Other panics do not count.
fn broken_rule(defect: Defect, seed: u64) -> Option<String> {
    let run = || with(defect, || walk(seed, false, &mut Counts::new()));
    let message = panic::catch_unwind(run).err()?.downcast::<String>().ok()?;
    Some(
        message
            .strip_prefix(BROKEN_RULE)?
            .lines()
            .next()?
            .to_owned(),
    )
}

#[test]
fn each_defect_of_the_planner_is_found() {
    panic::set_hook(Box::new(|_| {}));
    let mut missed = Vec::new();
    let usual = selected(Defect::PLANNER)
        .into_iter()
        .map(|it| (it, 1, SEEDS));
    let scarce = selected(Defect::SCARCE)
        .into_iter()
        .map(|it| (it, FIRST_SCARCE_SEED, SCARCE_SEEDS));
    let zoned = selected(Defect::ZONED)
        .into_iter()
        .map(|it| (it, FIRST_ZONED_SEED + 1, SEEDS_IN_ZONES));
    let admission = selected(Defect::ADMISSION)
        .into_iter()
        .map(|it| (it, FIRST_ADMISSION_SEED, ADMISSION_SEEDS));
    for (defect, first, count) in usual.chain(scarce).chain(zoned).chain(admission) {
        match (first..first + count).find_map(|seed| Some((seed, broken_rule(defect, seed)?))) {
            Some((seed, rule)) => println!("{defect:?}: walk {seed} breaks \"{rule}\""),
            None => missed.push(defect),
        }
    }
    drop(panic::take_hook());
    assert_eq!(missed, []);
}
