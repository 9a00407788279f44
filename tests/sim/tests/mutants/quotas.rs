//! The runs of module `quotas` detect each deliberate defect of the counters and of admission.

use std::collections::BTreeMap;

use raftery_defects::{Defect, selected, with};
use raftery_sim::{NO_PANIC, quotas};

const SEEDS_MAX: u64 = 200;

#[test]
fn every_defect_of_quotas_is_found() {
    let run = |seed| quotas::run(seed, &mut BTreeMap::new());
    let mut missed = Vec::new();
    for defect in selected(Defect::QUOTAS) {
        let found = (1..=SEEDS_MAX).find_map(|seed| {
            let violation = with(defect, || run(seed)).err()?;
            (violation.property != NO_PANIC && run(seed).is_ok()).then_some(violation)
        });
        let name = format!("{defect:?}");
        match found {
            Some(it) => println!("{name:24} {:44} {:>5}  {}", it.property, it.seed, it.what),
            None => missed.push(defect),
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
