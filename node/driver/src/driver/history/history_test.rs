use std::time::Duration;

use bytes::Bytes;
use raftery_raft::{
    ConfChange, DiskRollback, Entry, HardState, Heartbeat, LogIndex, Membership, PROMISE_MAX,
    Payload, PersistSeq, Raft, RaftConfig, RecoveredState, Term,
};
use raftery_state::{ImportSource, ImportStep, LogRetention};

use super::*;
use crate::{
    DriverConfig, DriverParts, Facts, Input, LogReport, Outgoing, OwnStatement, Question, Response,
    Waiter,
};

#[derive(Debug)]
struct Nobody;

impl Waiter for Nobody {
    fn is_waiting(&self) -> bool {
        false
    }
}

impl Clients for Nobody {
    type Writer = Self;
    type Reader = Self;
    type Renewer = Self;
}

fn at(index: u64) -> LogId {
    let (term, index) = (Term(2), LogIndex(index));
    LogId { term, index }
}

/// Returns a member whose log ends at index 2. The voters are the members 1 to 3.
fn start(id: u64) -> Driver<Nobody> {
    let (heartbeat_interval, election_timeout) =
        (Duration::from_millis(100), Duration::from_secs(1));
    let members = (1..=3).map(|id| (MemberId(id), Bytes::new())).collect();
    let mut membership = Membership::default();
    membership.apply_conf_change(LogIndex(1), &ConfChange::Bootstrap { members });
    let config = RaftConfig {
        id: MemberId(id),
        heartbeat_interval,
        election_timeout,
        promise_max: PROMISE_MAX,
        lease_reads: false,
        seed: 1,
    };
    let recovered = RecoveredState {
        hard_state: HardState {
            term: Term(2),
            ..HardState::default()
        },
        base: at(2),
        applied: LogIndex(2),
        membership,
        ..RecoveredState::default()
    };
    let parts = DriverParts {
        raft: Raft::new(Instant::default(), config, recovered),
        retention: LogRetention::default(),
        applied: at(2),
        lease_clock_ms: 0,
        first_renewal: 1,
    };
    let config = DriverConfig {
        heartbeat_interval,
        election_timeout,
        adaptive_timers: false,
    };
    Driver::new(Instant::default(), config, parts)
}

fn message(from: u64, term: u64, body: MessageBody) -> Input<Nobody> {
    Input::Message(PeerMessage {
        from: MemberId(from),
        to: MemberId(1),
        term: Term(term),
        body,
    })
}

/// Runs a turn at this second. Returns true if the member grants a vote or a PreVote.
fn grants(driver: &mut Driver<Nobody>, second: u64, input: Input<Nobody>) -> bool {
    let (now, mut effects) = (Instant(Duration::from_secs(second)), Vec::new());
    let facts = Facts {
        wall_clock_ms: 0,
        first_lease_deadline_ms: None,
        is_receiving_snapshot: false,
        has_hung: false,
    };
    driver.step(now, input);
    driver.end_turn(now, facts);
    driver.take_effects(&mut effects);
    effects.iter().any(|effect| {
        matches!(effect, Effect::Send(_, Outgoing::Raft(message, ..)) if matches!(
            message.body,
            MessageBody::PreVoteResponse { granted: true } | MessageBody::VoteResponse { granted: true }
        ))
    })
}

#[test]
fn a_leader_that_fails_early_lets_no_old_candidate_win() {
    let (mut driver, mark) = (start(1), None);
    for input in [
        Input::Restarted,
        Input::PeerCommitted(MemberId(2), Stamp { at: at(9), mark }),
        message(2, 3, MessageBody::Heartbeat(Heartbeat::default())),
    ] {
        grants(&mut driver, 0, input);
    }
    assert!(!grants(&mut driver, 3, asks(8)));
    assert!(grants(&mut driver, 3, asks(9)));
}

#[test]
fn a_member_that_knows_of_its_removal_never_votes() {
    for (id, votes) in [(MemberId(2), true), (MemberId(1), false)] {
        let mut driver = start(1);
        let append = MessageBody::Append {
            prev: at(2),
            entries: vec![Entry {
                id: at(3),
                payload: Payload::ConfChange(ConfChange::Remove { id }),
            }],
            commit: LogIndex(3),
        };
        driver.step(Instant::default(), message(2, 2, append));
        assert_eq!(grants(&mut driver, 9, asks(3)), votes, "{id} is removed");
    }
}

fn stamp(index: u64) -> Stamp {
    let (at, mark) = (at(index), None);
    Stamp { at, mark }
}

fn statement(stamp: Stamp, is_latest: bool) -> OwnStatement {
    OwnStatement {
        index: stamp.at.index,
        stamp: Some(stamp),
        is_latest,
    }
}

fn asks(index: u64) -> Input<Nobody> {
    message(3, 4, MessageBody::PreVote { last: at(index) })
}

#[test]
fn a_peer_with_another_history_needs_a_signed_statement() {
    let peer = MemberId(2);
    // This member has committed index 2 in term 2.
    for (term, is_signed, loses_vote) in [(2, false, true), (1, false, false), (1, true, true)] {
        let (mut driver, mut theirs) = (start(1), stamp(9));
        theirs.at.term = Term(term);
        grants(&mut driver, 0, Input::PeerCommitted(peer, theirs));
        let claim = match is_signed {
            true => Input::Witnessed(peer, statement(stamp(9), true)),
            false => Input::RollbackClaimed(peer, DiskRollback::BootCounterWentBack),
        };
        grants(&mut driver, 0, claim);
        assert_eq!(grants(&mut driver, 3, asks(9)), !loses_vote);
    }
}

#[test]
fn an_unknown_caller_counts_only_if_it_proves_a_restore() {
    for (index, response) in [(2, Response::Done), (9, Response::Witness)] {
        let (mut driver, caller) = (start(1), MemberId(7));
        let input = Input::Witnessed(caller, statement(stamp(index), false));
        assert_eq!(driver.step(Instant::default(), input), response);
        assert_eq!(grants(&mut driver, 3, asks(9)), response == Response::Done);
    }
}

#[test]
fn a_stored_statement_does_not_vouch_for_the_volume() {
    for is_latest in [false, true] {
        let mut driver = start(1);
        grants(&mut driver, 0, Input::Restarted);
        let input = Input::Witnessed(MemberId(2), statement(stamp(2), is_latest));
        grants(&mut driver, 0, input);
        assert_eq!(grants(&mut driver, 3, asks(9)), is_latest);
    }
}

#[test]
fn a_member_that_contradicts_its_own_statement_is_quarantined() {
    let (mut driver, mut forgotten) = (start(1), stamp(9));
    forgotten.at.term = Term(1);
    let input = Input::Witnessed(MemberId(7), statement(forgotten, false));
    grants(&mut driver, 0, input);
    assert_eq!(driver.divergence().map(|it| it.theirs), Some(forgotten.at));
}

#[test]
fn candidates_need_the_entries_that_a_peer_has_held() {
    let (mut driver, peer) = (start(1), MemberId(2));
    grants(&mut driver, 0, Input::PeerHolds(peer, Some(stamp(9))));
    grants(&mut driver, 0, Input::Disconnected(peer));
    assert!(!grants(&mut driver, 3, asks(8)));
    assert!(grants(&mut driver, 3, asks(9)));
    grants(&mut driver, 3, Input::PeerHolds(peer, None));
    assert!(grants(&mut driver, 3, asks(8)), "the peer is quarantined");
}

#[test]
fn a_missing_entry_is_reported_and_stored() {
    let (mut driver, holder) = (start(1), MemberId(2));
    grants(&mut driver, 0, Input::PeerHolds(holder, Some(stamp(9))));
    for (reporters, is_reported) in [(0, false), (1, true)] {
        let now = Instant(Duration::from_secs(6));
        let reports = (3..3 + reporters).map(|id| {
            (
                MemberId(id),
                start(id).report_log(now, &Question::default()),
            )
        });
        driver.on_log_reports(now, reports.collect());
        grants(&mut driver, 6, Input::Tick);
        let status = driver.volume_status();
        assert_eq!(status.missing.is_some(), is_reported, "it needs a quorum");
        assert_eq!(status.evidence.contains_key(&holder), is_reported);
    }
    let mut restarted = start(1);
    let evidence = driver.volume_status().evidence.clone();
    grants(&mut restarted, 0, Input::StoredEvidence(evidence));
    assert!(!grants(&mut restarted, 3, asks(8)));
}

#[test]
fn a_round_says_nothing_about_a_later_commit() {
    let (mut driver, now) = (start(1), Instant(Duration::from_secs(6)));
    let report = start(3).report_log(now, &Question::default());
    grants(
        &mut driver,
        0,
        Input::PeerHolds(MemberId(2), Some(stamp(9))),
    );
    driver.on_log_reports(now, [(MemberId(3), report)].into());
    grants(&mut driver, 6, Input::Tick);
    assert_eq!(driver.volume_status().missing, None);
}

#[test]
fn a_forgotten_member_quarantines_itself_if_the_other_history_has_prevailed() {
    let now = Instant(Duration::from_secs(6));
    for (foreign, is_leader, term, is_settled, is_quarantined) in [
        (2..3, false, 9, true, false),
        (2..3, true, 1, true, false),
        (2..3, true, 9, true, true),
        (2..4, false, 1, false, false),
        (2..4, false, 1, true, true),
    ] {
        let mut driver = start(1);
        grants(&mut driver, 0, Input::Tick);
        let report = |id| LogReport {
            term: Term(term),
            is_leader,
            is_settled,
            contradicts: foreign.contains(&id),
            ..start(id).report_log(now, &Question::default())
        };
        let reports = (2..4).map(|id| (MemberId(id), report(id)));
        driver.on_log_reports(now, reports.collect());
        let case = format!("{foreign:?} {is_leader} {term} {is_settled}");
        assert_eq!(driver.divergence().is_some(), is_quarantined, "{case}");
    }
}

#[test]
fn an_overwritten_entry_is_reported_until_a_person_accepts_that() {
    let (mut driver, holder) = (start(1), MemberId(2));
    grants(&mut driver, 0, Input::PeerHolds(holder, Some(stamp(9))));
    let (term, index) = (Term(3), LogIndex(3));
    let append = MessageBody::Append {
        prev: at(2),
        entries: vec![Entry {
            id: LogId { term, index },
            payload: Payload::Blank,
        }],
        commit: index,
    };
    grants(&mut driver, 0, message(3, 3, append));
    grants(&mut driver, 600, Input::Tick);
    assert!(driver.volume_status().missing.unwrap().is_overwritten);
    grants(&mut driver, 600, Input::AcceptLoss);
    assert_eq!(driver.volume_status().missing, None);
    assert!(driver.volume_status().evidence.is_empty());
}

#[test]
fn a_copy_has_no_timeout_and_no_peer_vouches_for_it() {
    let (mut driver, now) = (start(1), Instant(Duration::from_secs(600)));
    let vouches = Input::Witnessed(MemberId(3), statement(stamp(2), true));
    for input in [Input::Restarted, Input::Copied, vouches] {
        grants(&mut driver, 0, input);
    }
    driver.on_log_reports(
        now,
        [(MemberId(3), start(3).report_log(now, &Question::default()))].into(),
    );
    assert!(!grants(&mut driver, 600, asks(9)));
    let status = driver.volume_status();
    assert!(status.is_waiting_copy && status.awaited == [MemberId(2)].into());
    grants(&mut driver, 600, Input::AcceptLoss);
    assert!(grants(&mut driver, 600, asks(9)));
    assert!(driver.volume_status().is_current);
}

#[test]
fn a_leader_whose_entries_contradict_committed_ones_is_not_elected_again() {
    let stamped = |from, term, body, stamp| {
        let (from, to, term) = (MemberId(from), MemberId(1), Term(term));
        Input::Stamped(
            PeerMessage {
                from,
                to,
                term,
                body,
            },
            stamp,
        )
    };
    let mut driver = start(1);
    grants(
        &mut driver,
        0,
        Input::Leaderships(vec![Leadership::new(at(2), 7)]),
    );
    let first = LogId {
        term: Term(1),
        index: LogIndex(1),
    };
    let append = MessageBody::Append {
        prev: at(9),
        entries: Vec::new(),
        commit: first.index,
    };
    let rival = Stamp {
        at: at(9),
        mark: Some(Leadership::new(at(2), 8)),
    };
    grants(&mut driver, 0, stamped(2, 3, append, rival));
    let committed = Stamp {
        at: first,
        mark: None,
    };
    let asks = |from| stamped(from, 4, MessageBody::PreVote { last: at(9) }, committed);
    assert!(!grants(&mut driver, 3, asks(2)));
    assert!(grants(&mut driver, 3, asks(3)));
}

#[test]
fn only_a_voter_demands_its_entries_of_candidates() {
    assert_eq!(start(1).committed_stamp().map(|it| it.at), Some(at(2)));
    assert_eq!(start(4).committed_stamp(), None);
}

#[test]
fn a_quarantine_cancels_a_vote_that_waits_for_the_disk() {
    for is_quarantined in [false, true] {
        let (mut driver, last, transfer) = (start(1), at(2), None);
        let vote = message(2, 3, MessageBody::Vote { last, transfer });
        assert!(!grants(&mut driver, 3, vote));
        if is_quarantined {
            grants(&mut driver, 3, Input::Quarantine(Divergence::default()));
        }
        let durable = Input::Durable(PersistSeq(1), Duration::ZERO);
        assert_eq!(grants(&mut driver, 3, durable), !is_quarantined);
    }
}

#[test]
fn a_member_without_a_stage_learns_of_earlier_commits() {
    let source = ImportSource {
        revision: i64::MAX,
        compact_revision: i64::MAX,
        writes: u64::MAX,
        bytes: u64::MAX,
        hash: u32::MAX,
        leases: u32::MAX,
        leases_hash: u32::MAX,
        bump: u64::MAX,
    };
    let append = |index, step| {
        let payload = Payload::Data(command::encode(NO_CLIENT, &Command::Import(step)).unwrap());
        let (prev, id) = (at(index - 1), at(index));
        let (entries, commit) = (vec![Entry { id, payload }], prev.index);
        message(
            2,
            2,
            MessageBody::Append {
                prev,
                entries,
                commit,
            },
        )
    };
    let finish = ImportStep::Finish {
        source,
        missing_leases: Vec::new(),
    };
    let open = raftery_state::Settings {
        is_open: true,
        ..raftery_state::Settings::default()
    };
    // An import that ends through the log leaves nothing to adopt.
    for (earlier, release) in [
        (ImportStep::Begin(source), Input::StageSealed),
        (finish, Input::SettingsChanged(open)),
    ] {
        let mut driver = start(1);
        for (input, commit, last) in [
            (append(3, earlier), 2, 3),
            (append(4, ImportStep::Adopt(source)), 3, 3),
            (release, 3, 3),
            (append(4, ImportStep::Adopt(source)), 3, 4),
        ] {
            grants(&mut driver, 0, input);
            let raft = driver.raft();
            assert_eq!((raft.commit().0, raft.last_index().0), (commit, last));
        }
    }
}
