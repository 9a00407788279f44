//! Each rule against restored volumes is needed: without it, a property of the runs in module `lies` is violated.

use raftery_defects::{Defect, selected, with};
use raftery_sim::NO_PANIC;
use raftery_sim::lies::run;

const SEEDS_MAX: u64 = 5_000;

#[test]
fn every_defect_of_the_rules_for_restored_volumes_is_found() {
    let mut missed = Vec::new();
    for defect in selected(Defect::LIES) {
        let found = (1..=SEEDS_MAX).find_map(|seed| {
            let violation = with(defect, || run(seed, None)).err()?;
            // The product's own assertions must not be what detects a defect.
            (violation.property != NO_PANIC && run(seed, None).is_ok()).then_some(violation)
        });
        let name = format!("{defect:?}");
        match found {
            Some(it) => println!("{name:24} {:44} {:>5}  {}", it.property, it.seed, it.what),
            None => missed.push(defect),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
