//! Stops a founder at each operation on its disk, and crashes the machine there.

use raftery_fs::MemFs;
use raftery_replica::start::wal_dir;
use raftery_wal::{Wal, WalOptions};

use super::agreement::{Ballot, Proposal, Stance, Vote};
use super::plan::Founders;
use super::*;

const SEGMENT_BYTES: u64 = 16 << 10;

fn config() -> NodeConfig {
    NodeConfig {
        data_dir: "/new/parent/data".into(),
        segment_bytes: SEGMENT_BYTES,
        ..NodeConfig::default()
    }
}

/// The stances of a founder, in their order.
fn stances(incarnation: u64) -> [Stance; 4] {
    let founders = Founders::of(&[incarnation, 2, 0]);
    let ballot = Ballot {
        round: 1,
        place: 1,
        incarnation: 2,
    };
    let vote = |promised, founders: Option<Founders>| {
        let accepted = founders.map(|founders| Proposal { ballot, founders });
        Stance::Voting(Vote { promised, accepted })
    };
    [
        vote(Ballot::default(), None),
        vote(ballot, None),
        vote(ballot, Some(founders.clone())),
        Stance::Founds(founders),
    ]
}

/// Takes the steps of a first start that are still missing. `shown` gets what peers may have seen: the
/// incarnation, and the index of the stance.
fn start(fs: &MemFs, shown: &mut Option<(u64, usize)>) -> anyhow::Result<()> {
    let (config, plan) = (config(), Plan::of_size("t", 3));
    let options = WalOptions {
        segment_bytes: SEGMENT_BYTES,
    };
    let has_log = Wal::open(fs.clone(), &wal_dir(&config), options)?.is_some();
    let incarnation =
        raftery_replica::data::incarnation::load_or_create(fs, &config.data_dir, has_log)?;
    let mut record = Record::load(fs, &config.data_dir, incarnation)?;
    let stances = stances(incarnation);
    let found = stances.iter().position(|s| *s == record.stance(&plan, 0));
    let found = found.expect("the disk still takes part in ballots");
    if let Some((shown_incarnation, shown_stance)) = *shown {
        assert_eq!(incarnation, shown_incarnation);
        assert!(found >= shown_stance, "a stance was forgotten");
    }
    for (index, stance) in stances.iter().enumerate().skip(found) {
        record.save(fs, &config.data_dir, (&plan, 0), stance)?;
        *shown = Some((incarnation, index));
    }
    if !has_log {
        let founders = Founders::of(&[incarnation, 2, 0]);
        let log = FirstLog {
            identity: plan.identity(&founders, 0),
            initial_members: plan.initial_members(&founders),
            beginning: super::Beginning::Open,
        };
        log.write(fs, &config, incarnation)?;
    }
    Ok(())
}

#[test]
fn no_crash_costs_a_founder_its_incarnation_or_its_promises() {
    let whole = MemFs::new(1);
    start(&whole, &mut None).unwrap();
    assert!(whole.operations() > 30);
    for at in 0..=whole.operations() {
        let (fs, mut shown) = (MemFs::new(1), None);
        fs.stop_at(Some(at));
        let _ = start(&fs, &mut shown);
        for (crash, fs) in fs.crashes(8) {
            let mut shown = shown;
            start(&fs, &mut shown).unwrap_or_else(|e| panic!("at {at}, {crash}: {e:#}"));
            // The member may run now. If its log is lost, it must not pass for the same disk.
            let without_log =
                raftery_replica::data::incarnation::load_or_create(&fs, &config().data_dir, false)
                    .unwrap();
            assert_ne!(without_log, shown.unwrap().0, "at {at}, {crash}");
        }
    }
}

#[test]
fn promises_survive_a_start_with_other_flags() {
    let (fs, dir) = (MemFs::new(1), config().data_dir);
    let incarnation = raftery_replica::data::incarnation::load_or_create(&fs, &dir, false).unwrap();
    let [new, promised, ..] = stances(incarnation);
    let [first, second] = ["t", "u"].map(|token| Plan::of_size(token, 3));
    let load = || Record::load(&fs, &dir, incarnation).unwrap();
    load().save(&fs, &dir, (&first, 0), &promised).unwrap();
    assert_eq!(load().stance(&second, 0), new);
    let reached = Stance::Reached(7);
    load().save(&fs, &dir, (&second, 0), &reached).unwrap();
    assert_eq!(load().stance(&first, 0), promised);
    assert_eq!(load().attempt_for(7).unwrap().token, "u");
}
