//! Checks that the random walks detect each deliberate defect of the backup. `make mutants` runs
//! this in a copy of the source tree that contains the defects.

use std::panic;

use raftery_backup_walks::{BROKEN_RULE, walk};
use raftery_defects::{Defect, selected, with};

/// The test `backup_walks` shows that these seeds break no rule without a defect.
const SEEDS: u64 = 1000;

/// Returns the rule that this walk breaks. Other panics do not count.
fn broken_rule(defect: Defect, seed: u64) -> Option<String> {
    let run = || with(defect, || walk(seed, false));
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
fn each_defect_of_the_backup_is_found() {
    panic::set_hook(Box::new(|_| {}));
    let mut missed = Vec::new();
    for defect in selected(Defect::BACKUP) {
        match (1..=SEEDS).find_map(|seed| Some((seed, broken_rule(defect, seed)?))) {
            Some((seed, rule)) => println!("{defect:?}: walk {seed} breaks \"{rule}\""),
            None => missed.push(defect),
        }
    }
    drop(panic::take_hook());
    assert_eq!(missed, []);
}
