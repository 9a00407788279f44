use Growth::{Cleanup, Create, Import, Overwrite};
use MemoryVerdict::{Admit, DeletesTooMuch, Full, ProcessFull, Wait};

use super::*;

const MIB: u64 = 1 << 20;
const MANY: u64 = 1 << 30;

fn limit(mib: u64, compacts: bool) -> MemoryLimit {
    let bytes = mib * MIB;
    MemoryLimit { bytes, compacts }
}

fn stored(mib: u64, live_mib: u64, uncompacted_writes: u64) -> StoredMemory {
    StoredMemory {
        bytes: mib * MIB,
        live_bytes: live_mib * MIB,
        uncompacted_writes,
        is_sweeping: false,
    }
}

fn need(growth: Growth, range_mib: u64) -> MemoryNeed {
    MemoryNeed {
        growth,
        bytes: range_mib * MIB + 1,
        range_bytes: range_mib * MIB,
    }
}

#[test]
fn the_thresholds_are_those_of_the_manual() {
    for (mib, expected) in [
        (64, [29, 33, 30, 42]),
        (80, [41, 46, 45, 57]),
        (256, [180, 196, 204, 228]),
        (512, [412, 433, 444, 476]),
        (2_048, [1_772, 1_836, 1_868, 1_964]),
        (8_192, [7_852, 7_916, 7_948, 8_044]),
        (24_576, [23_916, 24_086, 24_172, 24_428]),
        (65_536, [64_022, 64_477, 64_705, 65_388]),
    ] {
        let max = |growth| limit(mib, true).bytes_max(growth) / MIB;
        assert_eq!([Create, Overwrite, Import, Cleanup].map(max), expected);
    }
}

#[test]
#[rustfmt::skip]
fn new_keys_are_refused_first_and_deletes_last() {
    for (compacts, stored, need, verdict, case) in [
        (false, stored(179, 179, MANY), need(Create, 0), Admit, "there is room"),
        (false, stored(180, 10, MANY), need(Create, 0), Full, "nobody compacts"),
        (true, stored(180, 10, MANY), need(Create, 0), Wait, "the leader will compact"),
        (true, stored(180, 170, MANY), need(Create, 0), Full, "a compaction gains too little"),
        (true, stored(220, 180, MANY), need(Create, 0), Full, "no compaction is enough"),
        (false, stored(180, 180, 0), need(Create, 0), Full, "live keys get no grace"),
        (false, stored(195, 180, MANY), need(Overwrite, 0), Admit, "finalizers are removed"),
        (false, stored(196, 180, MANY), need(Overwrite, 0), Full, "overwrites end later"),
        (false, stored(180, 180, MANY), need(Cleanup, 48), Admit, "all keys are deleted"),
        (false, stored(196, 180, MANY), need(Cleanup, 48), DeletesTooMuch, "it would kill"),
        (false, stored(228, 100, MANY), need(Cleanup, 0), Full, "a compaction must come first"),
        (false, stored(210, 0, 100), need(Create, 0), Admit, "tombstones were kept"),
        (false, stored(230, 0, 100), need(Create, 0), Full, "long keys have used the grace"),
        (false, stored(204, 100, 0), need(Import, 0), Full, "imports get no grace"),
    ] {
        assert_eq!(limit(256, compacts).judge(stored, 0, need), verdict, "{case}");
    }
}

#[test]
#[rustfmt::skip]
fn a_full_process_holds_back_writes_in_the_same_order() {
    for (free_mib, stored, need, verdict, case) in [
        (21, stored(30, 30, MANY), need(Create, 0), Admit, "there is room"),
        (20, stored(30, 30, MANY), need(Create, 0), ProcessFull, "new keys end first"),
        (17, stored(30, 20, MANY), need(Overwrite, 0), Admit, "finalizers are removed"),
        (16, stored(30, 20, MANY), need(Overwrite, 0), ProcessFull, "overwrites end next"),
        (16, stored(30, 20, MANY), need(Cleanup, 11), Admit, "the delete fits"),
        (16, stored(30, 20, MANY), need(Cleanup, 13), ProcessFull, "it would kill"),
        (4, stored(30, 20, MANY), need(Cleanup, 0), ProcessFull, "a compaction must come first"),
        (0, stored(30, 20, 0), need(Cleanup, 1), Admit, "it has come"),
        (0, stored(30, 0, 0), need(Create, 0), Admit, "tombstones were kept"),
        (0, stored(30, 30, MANY), need(Import, 0), Admit, "an import was checked beforehand"),
        (0, stored(180, 180, MANY), need(Create, 0), Full, "the keys are to blame"),
    ] {
        assert_eq!(limit(256, false).judge_measured(free_mib * MIB, stored, 0, need), verdict, "{case}");
    }
}

#[test]
#[rustfmt::skip]
fn history_is_compacted_from_half_of_the_limit_on() {
    for (stored, freed, case) in [
        (stored(199, 1, MANY), None, "there is room"),
        (stored(200, 20, MANY), Some(90), "half is reached"),
        (stored(300, 260, MANY), Some(20), "the minimum gain"),
        (stored(300, 261, MANY), None, "less than that"),
        (stored(300, 0, 0), None, "there is no later revision"),
        (StoredMemory { is_sweeping: true, ..stored(300, 0, MANY) }, None, "the last one is unfinished"),
    ] {
        assert_eq!(limit(400, true).bytes_to_free(stored), freed.map(|mib| mib * MIB), "{case}");
        assert_eq!(limit(400, false).bytes_to_free(stored), None);
    }
}

#[test]
fn every_state_has_a_way_out() {
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..20_000 {
        let mib = (random.u64(..16_384) >> random.u32(..10)) + 1;
        let (limit, total) = (limit(mib, random.bool()), random.u64(..2 * mib));
        let compacted = stored(total, random.u64(..=total), 0);
        let judge = |stored, growth| limit.judge(stored, 0, need(growth, 0));
        assert_eq!(judge(compacted, Cleanup), Admit, "{limit:?} {compacted:?}");
        let measured = limit.judge_measured(0, compacted, 0, need(Cleanup, 0));
        assert_eq!(measured, Admit, "{limit:?} {compacted:?}");
        let fits = compacted.live_bytes < limit.bytes_max(Create);
        assert_eq!(limit.is_full(compacted), !fits, "{limit:?} {compacted:?}");

        let any = StoredMemory {
            uncompacted_writes: random.u64(..64 * mib),
            ..compacted
        };
        assert!(limit.is_nearly_full(any) || !limit.is_full(any));
        let verdicts = [Create, Overwrite, Cleanup].map(|growth| judge(any, growth));
        assert!(
            verdicts.map(|it| it == Admit).is_sorted(),
            "{limit:?} {any:?}"
        );
        assert!(!verdicts.contains(&Wait) || limit.bytes_to_free(any).is_some());
    }
}

#[test]
fn bursts_at_seven_members_overshoot_by_little() {
    let limit = limit(256, false);
    for mib in 0..180 {
        let (stored, mut in_flight) = (stored(mib, mib, MANY), 0);
        while limit.judge(stored, in_flight, MemoryNeed::CREATE) == Admit {
            in_flight += 32 << 10;
        }
        assert!(in_flight > 0 && stored.bytes + 7 * in_flight <= 182 * MIB);
    }
}

#[test]
#[rustfmt::skip]
fn the_lowest_limit_of_the_present_voters_counts() {
    let membership = Membership {
        voters: [1, 2].map(MemberId).into(),
        learners: [MemberId(3)].into(),
        ..Membership::default()
    };
    let mut limits = VoterLimits::default();
    for (second, reports, lowest, case) in [
        (0, [Some(0), Some(0), Some(1)], None, "only a learner has a limit"),
        (1, [Some(0), Some(5), None], Some((5, 2)), "one voter has none"),
        (2, [Some(9), Some(5), None], Some((5, 2)), "a rollout has begun"),
        (62, [Some(9), None, None], Some((5, 2)), "the smallest restarts"),
        (63, [Some(9), None, None], Some((9, 1)), "it stays away"),
        (64, [Some(9), Some(4), None], Some((4, 2)), "its limit is lowered"),
        (65, [Some(9), Some(0), None], Some((9, 1)), "its limit is removed"),
    ] {
        let now = Instant(Duration::from_secs(second));
        let found = limits.lowest(now, &membership, |id| reports[id.0 as usize - 1]);
        assert_eq!(found.map(|(bytes, id)| (bytes, id.0)), lowest, "{case}");
    }
}

#[test]
fn only_a_full_member_waits_for_its_sweep() {
    for (mib, is_sweeping, waits) in [(179, true, false), (180, true, true), (220, false, false)] {
        let stored = StoredMemory {
            is_sweeping,
            ..stored(mib, 10, 0)
        };
        assert_eq!(limit(256, false).awaits_sweep(stored), waits, "{mib} MiB");
    }
}
