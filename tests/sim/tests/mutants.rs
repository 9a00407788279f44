//! Checks that the simulator's properties detect each deliberate defect within a number of seeds.
//! `make mutants` runs this in a copy of the source tree that contains the defects.

#[path = "mutants/lies.rs"]
mod lies;
#[path = "mutants/quotas.rs"]
mod quotas;

use std::collections::BTreeMap;
use std::panic;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use raftery_defects::{Defect, selected, with};
use raftery_sim::{
    FIRST_CLOUD_SEED, FIRST_IMPORT_SEED, NO_PANIC, Options, Violation,
    has_straggler_beside_few_bytes, run, run_tenants,
};

const EVENTS: u64 = 10_000;
const THREADS: usize = 2;
/// Most defects take fewer than 200 seeds, the rarest ones about 1,500.
const SEEDS_MAX: usize = 15_000;
/// A run in a cloud takes much longer.
const CLOUD_SEEDS_MAX: usize = 1_000;
const CLOUD_WITH_BURSTS: u64 = 1_000_300_000_001_253;

/// The result of the search for one defect.
struct Search {
    defect: Defect,
    last_seed: u64,
    /// Runs that ended with a panic. They don't count, because the product's own assertions must
    /// not be what detects a defect.
    panics: u64,
    found: Option<Violation>,
    took: Duration,
}

/// Returns the seed at which the search begins. For a rare defect, it is a seed that shows it. `make mutants` prints
/// these in its column "seed".
fn first_seed(defect: Defect) -> u64 {
    match defect {
        Defect::AppendInLaterTerm => 65,
        Defect::ApplyUncommitted => 370,
        Defect::CommitAnnouncedUnsynced | Defect::EndRepairEarly => 972,
        Defect::CommitEarlierTerm | Defect::CutBeyondDurable => 88,
        Defect::ForgetVoteOfDamaged | Defect::VoteWhileRepairing | Defect::ForgetRepair => 36,
        Defect::RecoverHalfBatch => 39,
        Defect::CutCorruptMiddle => 47,
        Defect::BreakPromise => 30,
        Defect::LeaseAfterTimeoutNow => 38,
        Defect::ElectWithNewHalf => 28,
        Defect::AdmitAtOnce | Defect::NoTurns | Defect::TimeLimitFromStart => FIRST_CLOUD_SEED + 7,
        Defect::CommitWithNewHalf => 122,
        Defect::CommitWithOldHalf => 59,
        Defect::CountPreVotes => 63,
        Defect::CutOnOldAppend => 1_004,
        Defect::DropTombstone => 1_521,
        Defect::ElectWithOldHalf => 62,
        Defect::LeaseAtOldTime => 304,
        Defect::NoWaitAfterStart => 169,
        Defect::QuestionOfMinority => 77,
        Defect::TakeOldTerms => 261,
        Defect::AdoptWithoutStage | Defect::KeepAdoption => FIRST_IMPORT_SEED,
        Defect::BurstsAreWorseLinks => 40,
        Defect::MixUpRate => 1_000_300_000_000_444,
        Defect::RateOfStandstill => 1_000_018_831_388_912,
        Defect::RenewBehindWrites => 1_000_200_000_000_326,
        Defect::ForgetLateRounds => FIRST_CLOUD_SEED + 13,
        Defect::OverlookFullLinks => FIRST_CLOUD_SEED + 30_871,
        Defect::RepeatProbe | Defect::RepeatProbeAfterRestart | Defect::StarveStraggler => {
            FIRST_CLOUD_SEED + 24
        }
        Defect::TurnsByConnection => FIRST_CLOUD_SEED + 2,
        Defect::StallWhileSending => FIRST_CLOUD_SEED + 106,
        _ if Defect::CLOUD.contains(&defect) => FIRST_CLOUD_SEED + 1,
        _ => 1,
    }
}

fn search(defect: Defect) -> Search {
    let begun = Instant::now();
    let (mut last_seed, mut panics, mut found) = (0, 0, None);
    let is_cloud = Defect::CLOUD.contains(&defect);
    let can_show =
        |seed: &u64| defect != Defect::OverlookFullLinks || has_straggler_beside_few_bytes(*seed);
    let mut candidates = (first_seed(defect)..).filter(can_show).take(if is_cloud {
        CLOUD_SEEDS_MAX
    } else {
        SEEDS_MAX
    });
    let run = |options| match defect {
        Defect::TurnsByConnection | Defect::NoSpareWrites => run_tenants(options),
        _ => run(options),
    };
    while found.is_none()
        && let Some(seed) = candidates.next()
    {
        last_seed = seed;
        // Few clouds can show this defect, so its search stays in one of them, and counts variations in place of seeds.
        let (seed, variation) = match defect {
            Defect::BurstsAreWorseLinks => (CLOUD_WITH_BURSTS, seed),
            _ => (seed, 0),
        };
        let options = Options {
            variation,
            interrupts_repairs: defect == Defect::EndRepairEarly,
            // Refused writes would only make the other defects rarer.
            has_users: matches!(defect, Defect::ApplyWithoutRight | Defect::ForgetUsers),
            // These are rare, and their first seeds above show them only without the shortcuts.
            takes_shortcuts: !matches!(
                defect,
                Defect::BurstsAreWorseLinks
                    | Defect::MixUpRate
                    | Defect::RateOfStandstill
                    | Defect::OverlookFullLinks
            ),
            ..Options::new(seed, EVENTS)
        };
        match with(defect, || run(options)) {
            Ok(_) => {}
            Err(violation) if violation.property == NO_PANIC => panics += 1,
            // A violation that the seed also has without the defect proves nothing.
            Err(_) if run(options).is_err() => {}
            Err(violation) => found = Some(violation),
        }
    }
    let took = begun.elapsed();
    Search {
        defect,
        last_seed,
        panics,
        found,
        took,
    }
}

#[test]
fn without_a_defect_nothing_is_found() {
    // The test in `seeds.rs` runs many more seeds without the patches.
    for seed in 1..=20 {
        run(Options::new(seed, EVENTS)).unwrap_or_else(|violation| panic!("{violation}"));
    }
}

#[test]
fn every_defect_is_found_by_a_property() {
    let wanted = selected(&[Defect::NODE, Defect::CLOUD].concat());
    panic::set_hook(Box::new(|_| {}));
    let (next, searches) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                loop {
                    let place = next.fetch_add(1, Ordering::Relaxed);
                    let Some(defect) = wanted.get(place) else {
                        break;
                    };
                    let search = search(*defect);
                    let mut searches = searches.lock().expect("no panics here");
                    searches.insert(place, search);
                }
            });
        }
    });
    let _ = panic::take_hook();
    println!(
        "\n{:24} {:36} {:>16} {:>7} {:>7}",
        "defect", "found by", "seed", "panics", "time"
    );
    let mut missed = Vec::new();
    for search in searches.into_inner().expect("no panics here").values() {
        let (defect, took) = (format!("{:?}", search.defect), search.took.as_secs_f32());
        let by = search
            .found
            .as_ref()
            .map_or("NOTHING", |found| found.property);
        println!(
            "{defect:24} {by:36} {:>16} {:>7} {took:>6.1}s",
            search.last_seed, search.panics
        );
        if let Some(found) = &search.found {
            println!("{:24} {}", "", found.what);
        } else {
            missed.push(search.defect);
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}
