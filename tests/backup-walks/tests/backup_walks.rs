//! Runs 2,000 walks, or `RAFTERY_WALKS`. `SEED=n` prints the trace of one.

use std::panic::catch_unwind;

use raftery_backup_walks::{Counts, walk};

/// Walks that never get to one of these would prove little.
const EXPECTED: &str = "current,forked,refused,contested,unreadable,killed,upgraded,gone back,emptied,copied,twinned,overtaken,blocked,recovered,\
    restored,restored by name,chosen,deleted by a person,a base expired,a base before a gap expired";

/// Later walks that have found a fault. A change of the model may blunt them.
const PAST_SEEDS: [u64; 10] = [
    4_041, 8_701, 10_577, 12_321, 14_749, 36_792, 42_669, 46_976, 78_425, 89_299,
];

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

#[test]
fn walks_of_a_backup_break_no_rule() {
    if let Some(seed) = variable("SEED") {
        return println!("{:#?}", walk(seed, true));
    }
    let walks = variable("RAFTERY_WALKS").unwrap_or(2_000);
    let (mut counts, mut failed) = (Counts::new(), Vec::new());
    for seed in (1..=walks).chain(PAST_SEEDS) {
        match catch_unwind(|| walk(seed, false)) {
            Ok(more) => more
                .into_iter()
                .for_each(|(event, count)| *counts.entry(event).or_default() += count),
            Err(_) if failed.len() < 20 => {
                println!("SEED={seed} failed");
                failed.push(seed);
            }
            Err(_) => break,
        }
    }
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
    println!("{counts:#?}");
    for event in EXPECTED.split(',') {
        assert!(counts.get(event) > Some(&5), "{event} is too rare");
    }
    println!(
        "figure: backup: {walks} walks, in which {} reports of a current backup were restored",
        counts["current"]
    );
}
