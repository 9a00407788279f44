//! Runs random walks for a million steps with faults, or for `RAFTERY_WALK_STEPS`. `SEED=n` prints
//! the trace of one walk.

use std::panic::{AssertUnwindSafe, catch_unwind};

use raftery_walks::{Counts, FIRST_ADMISSION_SEED, FIRST_SCARCE_SEED, FIRST_ZONED_SEED, walk};

/// Walks spend much of their time on copies of small objects.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Walks that never get to one of these would prove little.
const EXPECTED: &str = "StartReplacement CancelReplacement Swap Remove Transfer DeclineTransfer Configure \
    DeleteClaim EvictPod DeletePod NameTaken QuorumLost OperatorRefused MembersUnreachable RolloutFailed \
    PodFailing PodUnschedulable VolumeUnavailable NodeLost Recover RecreateStatefulSet Stopped DiskFull \
    AwaitImport StartRecovery DeclineRecovery EndLineage StepBeforeStop Compare Outvoted \
    VolumesGrown QuotaGrown AwaitsSlot LeavesCordon RestoreProven RestoreReplacing RestoreDiscards \
    RestoreWithoutMember RestoreLacksVolumes RestoreAbandoned \
    RestoreDone RestoreRefused RestoreCancelled RestoreHeld Quarantined RecoverFromQuarantine";

/// Walks beyond the first million steps that have found a fault. A change of the model may blunt them.
const PAST_SEEDS: &[u64] = &[
    2349,
    2605,
    3205,
    4765,
    5749,
    6296,
    6548,
    6801,
    7190,
    8533,
    8881,
    9103,
    11257,
    12109,
    14053,
    14346,
    14765,
    15725,
    18825,
    19049,
    19161,
    19742,
    2336,
    12590,
    19360,
    2_000_011_769,
    2_000_016_221,
    2_000_019_293,
    2_000_019_393,
    2_000_000_594,
    2_000_001_117,
    2_000_001_599,
    2_000_004_073,
    2_000_004_527,
    2_000_005_987,
    2_000_006_013,
    2_000_007_555,
    2_000_008_571,
    2_000_008_831,
    2_000_009_717,
    2_000_000_681,
    2_000_000_714,
    2_000_002_241,
    2_000_003_312,
    1_000_005_717,
    3_000_002_101,
    3_000_002_614,
];

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Runs the seeds after `first`. Returns what happened, and the number of walks.
fn run_walks(first: u64, steps: u64, expected: &str) -> (Counts, u64) {
    let steps = variable("RAFTERY_WALK_STEPS").unwrap_or(steps);
    let (mut counts, mut seed, mut failed) = (Counts::new(), first, Vec::new());
    while counts.get("steps") < Some(&steps) && failed.len() < 20 {
        seed += 1;
        if catch_unwind(AssertUnwindSafe(|| walk(seed, false, &mut counts))).is_err() {
            println!("SEED={seed} failed");
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
    println!("{counts:#?}");
    for what in expected.split_whitespace() {
        assert!(counts.get(what) > Some(&20), "{what} is too rare");
    }
    (counts, seed - first)
}

#[test]
fn walks_in_zones_keep_the_spread() {
    let expected = "Maintained Rebalanced TemporaryMemberStays LeavesCordon PoolChanged";
    let (counts, walks) = run_walks(FIRST_ZONED_SEED, 250_000, expected);
    println!(
        "figure: planner in zones: {} steps in {walks} walks",
        counts["steps"]
    );
}

#[test]
fn random_walks_break_no_rule() {
    if let Some(seed) = variable("SEED") {
        return walk(seed, true, &mut Counts::new());
    }
    let (counts, walks) = run_walks(0, 1_500_000, EXPECTED);
    let healed = counts["the spec is reached"];
    assert!(
        healed > walks * 3 / 4,
        "too many walks lose a majority of their disks"
    );
    println!(
        "figure: planner: {} steps in {walks} walks, of which {healed} can and do reach the spec",
        counts["steps"]
    );
}

#[test]
fn walks_with_scarce_storage_break_no_rule() {
    let (counts, walks) = run_walks(FIRST_SCARCE_SEED - 1, 100_000, "");
    println!(
        "figure: planner with scarce storage: {} steps in {walks} walks",
        counts["steps"]
    );
    for what in [
        "VolumesGrown",
        "ResourceQuotaReached",
        "GrowthStuck",
        "a refused claim falls back to a size that fits",
        "a shortage is reported",
    ] {
        assert!(counts.get(what) > Some(&10), "{what} is too rare");
    }
}

#[test]
fn walks_with_admission_break_no_rule() {
    let (counts, walks) = run_walks(FIRST_ADMISSION_SEED - 1, 18_000, "");
    println!(
        "figure: planner with admission: {} steps in {walks} walks",
        counts["steps"]
    );
    for what in [
        "EvictPod",
        "RolloutFailed",
        "RestoreRefused",
        "RestoreReplacing",
        "a printed command makes progress",
    ] {
        assert!(counts.get(what) > Some(&2), "{what} is too rare");
    }
}

#[test]
fn walks_that_found_faults_break_no_rule() {
    for &seed in PAST_SEEDS {
        walk(seed, false, &mut Counts::new());
    }
}
