use std::collections::BTreeSet;
use std::time::Duration;

use raftery_raft::{LogIndex, MemberId};

use super::*;
use crate::{LogReport, Stamp};

const ME: MemberId = MemberId(1);

fn entry(term: u64, index: u64) -> LogId {
    let (term, index) = (Term(term), LogIndex(index));
    LogId { term, index }
}

fn ids(ids: &[u64]) -> BTreeSet<MemberId> {
    ids.iter().copied().map(MemberId).collect()
}

/// One of five voters, whose log ends with this entry of term 2.
fn follower(term: u64, last: u64) -> LogReport {
    let (at, mark) = (entry(2, 5), None);
    LogReport {
        term: Term(term),
        last: entry(2, last),
        voters: ids(&[1, 2, 3, 4, 5]),
        committed: Stamp { at, mark },
        is_settled: true,
        ..LogReport::default()
    }
}

fn leader(term: u64, last: u64) -> LogReport {
    LogReport {
        is_leader: true,
        ..follower(term, last)
    }
}

/// The reports are those of member 2 and the following ones.
fn survey(reports: &[LogReport]) -> Survey {
    let reports = (2..).map(MemberId).zip(reports.iter().cloned()).collect();
    let own = LogReport {
        is_settled: false,
        ..follower(2, 5)
    };
    Survey::new((ME, own), &BTreeSet::new(), reports)
}

fn round(readmission: &mut Readmission, second: u64, reports: &[LogReport]) -> Decision {
    readmission.decide(Instant(Duration::from_secs(second)), &survey(reports))
}

fn readmit(forgotten: u64, last: u64) -> Decision {
    let (forgotten, floor) = (Term(forgotten), entry(2, last));
    Decision::Readmit { forgotten, floor }
}

#[test]
fn a_leader_and_a_majority_are_not_enough() {
    let mut it = Readmission::default();
    let mut reports = vec![leader(3, 9), follower(3, 8), follower(3, 7)];
    assert_eq!(round(&mut it, 0, &reports), Decision::Wait);
    reports.push(follower(3, 6));
    assert_eq!(round(&mut it, 1, &reports), readmit(3, 9));
}

#[test]
fn a_deposed_leader_cannot_vouch_for_the_member() {
    let mut it = Readmission::default();
    let reports = [leader(3, 9), follower(4, 8), follower(3, 7), follower(3, 7)];
    assert_eq!(round(&mut it, 0, &reports), Decision::Wait);
    assert_eq!(round(&mut it, 1, &[leader(4, 12)]), readmit(4, 12));
}

#[test]
fn without_a_leader_the_old_terms_end_first() {
    let mut it = Readmission::default();
    let mut reports = [6, 9, 7, 7].map(|last| follower(3, last));
    assert_eq!(round(&mut it, 0, &reports), Decision::Wait);
    for at in 0..4 {
        assert_eq!(round(&mut it, 1, &reports), Decision::EndTerms(Term(3)));
        reports[at].term = Term(4);
    }
    assert_eq!(round(&mut it, 2, &reports[..3]), Decision::Wait);
    assert_eq!(round(&mut it, 3, &reports), readmit(3, 9));
}

#[test]
fn the_newest_membership_decides_who_must_report() {
    let newer = |report| LogReport {
        membership: LogIndex(4),
        voters: ids(&[1, 2, 3, 7]),
        ..report
    };
    let reports = [leader(3, 9), follower(3, 9)].map(newer);
    assert_eq!(survey(&reports).absent(), ids(&[7]));
    let lagging = [follower(3, 7), newer(follower(3, 9))];
    assert_eq!(survey(&lagging).absent(), ids(&[7]));
}

#[test]
fn a_quarantined_members_term_and_log_do_not_count() {
    let mut reports = [leader(3, 9), follower(3, 9), follower(3, 9), leader(8, 99)];
    reports[3].is_quarantined = true;
    assert_eq!(
        round(&mut Readmission::default(), 0, &reports),
        readmit(3, 9)
    );
}

#[test]
fn a_forgotten_promise_expires_first() {
    let mut it = Readmission::default();
    let mut reports = [leader(3, 9), follower(3, 9), follower(3, 9), follower(3, 9)];
    reports[0].uses_lease_reads = true;
    assert_eq!(round(&mut it, 5, &reports), Decision::Wait);
    assert_eq!(
        round(&mut it, 5 + PROMISE_MAX.as_secs(), &reports),
        readmit(3, 9)
    );
}

#[test]
fn a_report_with_an_absurd_term_is_ignored() {
    let reports = [3, 3, 3, u64::MAX].map(|term| follower(term, 9));
    let decision = round(&mut Readmission::default(), 0, &reports);
    assert_eq!(decision, Decision::Wait);
    assert_eq!(survey(&reports).absent(), ids(&[5]));
}

#[test]
fn a_committed_entry_that_no_voter_has_stops_the_readmission() {
    let (mut it, mut reports) = (Readmission::default(), [3; 4].map(|term| follower(term, 7)));
    reports[0].committed.at = entry(2, 9);
    for second in 0..3 {
        assert_eq!(round(&mut it, second, &reports), Decision::Wait);
    }
    assert_eq!(floor_of_copy(&survey(&reports), true), Some(entry(2, 9)));
    reports[1] = leader(3, 9);
    assert_eq!(round(&mut it, 3, &reports), readmit(3, 9));
}

#[test]
fn a_copy_needs_settled_voters_in_every_quorum() {
    let mut reports = [6, 9, 7, 7].map(|last| follower(3, last));
    let floor = |reports: &[LogReport], has_listened| floor_of_copy(&survey(reports), has_listened);
    assert_eq!(floor(&reports[..2], true), None);
    assert_eq!(floor(&reports[..3], false), Some(entry(2, 9)));
    (reports[0].is_settled, reports[1].is_settled) = (false, false);
    assert_eq!(floor(&reports[..3], true), None);
    assert_eq!(floor(&reports, false), None, "newer members may still call");
    assert_eq!(floor(&reports, true), Some(entry(2, 9)));
}
