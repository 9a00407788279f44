//! Tests of one member whose timers change, whose leader asks it to delay elections, or whose
//! leader is stalled.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_raft::{
    Heartbeat, Instant, LogIndex, MemberId, MessageBody, PROMISE_MAX, Raft, RaftConfig, RoleKind,
    STALL_BOUND_DOUBLINGS_MAX, STALL_BOUND_MIN, STALL_BOUND_RESET_AFTER, Timers,
};

use crate::cluster::{A, B, C, ELECTION_TIMEOUT, HEARTBEAT_INTERVAL, bootstrapped, config};
use crate::member::{accepted, append, at, data, leader, log_id, member, message};

fn timers(election_timeout: Duration) -> Timers {
    Timers {
        heartbeat_interval: HEARTBEAT_INTERVAL,
        election_timeout,
    }
}

/// Returns B, which gives promises, after the wait at its start is over.
fn promising() -> Raft {
    let settings = RaftConfig {
        promise_max: PROMISE_MAX,
        ..config(B)
    };
    let mut raft = Raft::new(at(0), settings, bootstrapped(&[A, B, C]));
    raft.take_ready().expect("the status and the first entry");
    raft.on_applied(at(0), LogIndex(1));
    raft
}

/// Passes a heartbeat from A, of term 2, to B. Returns the length of B's promise.
fn heartbeat(raft: &mut Raft, now: Instant, heartbeat: Heartbeat) -> Duration {
    raft.step(now, message(A, B, 2, MessageBody::Heartbeat(heartbeat)))
        .expect("a good message");
    raft.check_invariants();
    let ready = raft.take_ready().expect("an answer");
    let promise = ready.messages.iter().find_map(|m| match &m.body {
        MessageBody::HeartbeatResponse { number, promise } if *number == heartbeat.number => {
            Some(*promise)
        }
        _ => None,
    });
    promise.expect("every heartbeat is answered")
}

fn stalled(number: u64, stalled: Duration) -> Heartbeat {
    Heartbeat {
        number,
        stalled,
        asks_promise: true,
        ..Heartbeat::default()
    }
}

fn delayed(number: u64, delay: Duration) -> Heartbeat {
    Heartbeat {
        number,
        delay,
        asks_promise: true,
        ..Heartbeat::default()
    }
}

/// How long a leader may be stalled at first: twice the election timeout of these tests.
const BOUND: Duration = Duration::from_secs(2);

#[test]
fn listening_can_be_shortened_but_not_a_wait_for_promises() {
    let first_attempt = |has_promised, shortens| {
        let mut disk = bootstrapped(&[A, B, C]);
        disk.hard_state.has_promised = has_promised;
        let settings = RaftConfig {
            promise_max: PROMISE_MAX,
            ..config(A)
        };
        let mut raft = Raft::new(at(0), settings, disk);
        raft.take_ready().expect("the status and the first entry");
        raft.on_applied(at(0), LogIndex(1));
        if shortens {
            raft.shorten_listening(at(0));
        }
        let asks = |now: &Instant| {
            raft.tick(*now);
            raft.status().role == RoleKind::PreCandidate
        };
        (0..10_000).map(at).find(asks).expect("it campaigns").0
    };
    assert_eq!(first_attempt(false, false), HEARTBEAT_INTERVAL * 5);
    assert_eq!(first_attempt(false, true), HEARTBEAT_INTERVAL / 10);
    assert!(first_attempt(true, true) >= PROMISE_MAX);
}

#[test]
fn changed_timers_move_the_next_election_immediately() {
    let mut raft = member(B);
    let due = raft.next_deadline();
    assert!((ELECTION_TIMEOUT..ELECTION_TIMEOUT * 3 / 2).contains(&due.0));
    raft.set_timers(at(10), timers(ELECTION_TIMEOUT / 4));
    assert_eq!(raft.timers(), timers(ELECTION_TIMEOUT / 4));
    let sooner = raft.next_deadline();
    let rounding = Duration::from_nanos(4);
    assert!(due.0 - sooner.0 * 4 < rounding, "{due:?}, {sooner:?}");
    raft.set_timers(at(20), timers(ELECTION_TIMEOUT));
    assert_eq!(raft.next_deadline(), due);
}

#[test]
fn the_random_delay_is_longer_after_a_lost_election() {
    let mut longest = [Duration::ZERO; 3];
    for seed in 0..200 {
        let settings = RaftConfig { seed, ..config(B) };
        let mut raft = Raft::new(at(0), settings, bootstrapped(&[A, B, C]));
        let mut now = at(0);
        let mut wait = |raft: &Raft, now: Instant, which: usize, less_than: Duration| {
            let due = raft.next_deadline();
            let waits = due.since(now);
            assert!(
                (ELECTION_TIMEOUT..less_than).contains(&waits),
                "{which}: {waits:?}"
            );
            longest[which] = longest[which].max(waits);
            due
        };
        now = wait(&raft, now, 0, ELECTION_TIMEOUT * 3 / 2);
        raft.tick(now);
        assert_eq!(raft.status().role, RoleKind::PreCandidate);
        wait(&raft, now, 1, ELECTION_TIMEOUT * 2);
        for from in [A, C] {
            let refused = MessageBody::PreVoteResponse { granted: false };
            raft.step(now, message(from, B, 1, refused))
                .expect("a good message");
        }
        assert_eq!(raft.status().role, RoleKind::Follower);
        wait(&raft, now, 2, ELECTION_TIMEOUT * 2);
    }
    let [before, unanswered, refused] = longest;
    assert!(before > ELECTION_TIMEOUT * 7 / 5, "{before:?}");
    assert!(unanswered > ELECTION_TIMEOUT * 9 / 5, "{unanswered:?}");
    assert!(refused > ELECTION_TIMEOUT * 9 / 5, "{refused:?}");
}

#[test]
fn a_promise_outlives_a_shortened_timeout() {
    let mut raft = promising();
    let now = at(5_000);
    assert_eq!(
        heartbeat(&mut raft, now, stalled(0, Duration::ZERO)),
        ELECTION_TIMEOUT
    );
    raft.set_timers(now, timers(ELECTION_TIMEOUT / 10));
    assert_eq!(raft.next_deadline(), now + ELECTION_TIMEOUT);
    let later = now + ELECTION_TIMEOUT / 2;
    assert_eq!(
        heartbeat(&mut raft, later, stalled(0, Duration::ZERO)),
        ELECTION_TIMEOUT / 10
    );
    assert_eq!(raft.next_deadline(), now + ELECTION_TIMEOUT);
    assert!(STALL_BOUND_MIN <= ELECTION_TIMEOUT);
}

#[test]
fn a_shorter_heartbeat_interval_takes_effect_immediately() {
    let mut raft = leader();
    raft.take_ready();
    let now = at(0);
    let due = raft.next_deadline();
    let heartbeat_interval = HEARTBEAT_INTERVAL / 10;
    let shorter = Timers {
        heartbeat_interval,
        election_timeout: ELECTION_TIMEOUT,
    };
    raft.set_timers(now, shorter);
    let sooner = raft.next_deadline();
    assert!(sooner < due);
    raft.tick(sooner);
    assert_eq!(raft.next_deadline(), sooner + heartbeat_interval);
}

#[test]
fn a_leader_can_delay_elections_by_at_most_one_timeout() {
    let mut raft = promising();
    let now = at(5_000);
    heartbeat(&mut raft, now, Heartbeat::default());
    let undelayed = raft.next_deadline();
    for (wished, obeyed) in [
        (Duration::from_millis(30), Duration::from_millis(30)),
        (Duration::from_secs(3600), ELECTION_TIMEOUT),
        (Duration::ZERO, Duration::ZERO),
    ] {
        heartbeat(&mut raft, now, delayed(1, wished));
        assert_eq!(raft.next_deadline(), undelayed + obeyed);
    }
}

#[test]
fn heartbeats_carry_election_delays_and_the_stall_time() {
    let mut raft = leader();
    raft.take_ready();
    raft.set_election_delays(BTreeMap::from([(C, Duration::from_millis(7))]));
    let due = raft.next_deadline();
    raft.tick(due);
    let sent = |raft: &mut Raft| -> BTreeMap<MemberId, (Duration, Duration)> {
        let messages = raft.take_ready().expect("heartbeats").messages;
        let heartbeats = messages.iter().filter_map(|m| match &m.body {
            MessageBody::Heartbeat(heartbeat) => Some((m.to, (heartbeat.stalled, heartbeat.delay))),
            _ => None,
        });
        heartbeats.collect()
    };
    let delay = Duration::from_millis(7);
    let expected = [
        (B, (HEARTBEAT_INTERVAL, Duration::ZERO)),
        (C, (HEARTBEAT_INTERVAL, delay)),
    ];
    assert_eq!(sent(&mut raft), BTreeMap::from(expected));
    // The leader's entry is committed with B and C, and applied, so none is waiting.
    for from in [B, C] {
        raft.step(due, message(from, A, 2, accepted(2)))
            .expect("a good message");
    }
    raft.take_ready();
    raft.on_applied(due, LogIndex(2));
    raft.tick(raft.next_deadline());
    assert_eq!(sent(&mut raft)[&B].0, Duration::ZERO);
    // The stall time starts with the next entry.
    let proposed = raft.next_deadline();
    raft.propose(proposed, data(0, 0).payload)
        .expect("it leads");
    raft.take_ready();
    let due = proposed + HEARTBEAT_INTERVAL;
    raft.tick(due);
    assert_eq!(sent(&mut raft)[&B].0, HEARTBEAT_INTERVAL);
}

#[test]
fn a_stalled_leader_does_not_postpone_elections() {
    let mut raft = promising();
    let now = at(5_000);
    assert_eq!(
        heartbeat(&mut raft, now, stalled(1, BOUND)),
        ELECTION_TIMEOUT
    );
    let due = raft.next_deadline();
    for number in 2..30 {
        let now = now + HEARTBEAT_INTERVAL * (number - 1);
        if now >= due {
            break;
        }
        let beats = stalled(u64::from(number), BOUND + HEARTBEAT_INTERVAL);
        assert_eq!(heartbeat(&mut raft, now, beats), Duration::ZERO);
        assert_eq!(
            raft.next_deadline(),
            due,
            "heartbeats of a stalled leader don't postpone the \
                                               election"
        );
        assert_eq!(raft.status().leader, Some(A));
        raft.step(now, message(A, B, 2, append(log_id(1, 1), vec![], 1)))
            .expect("a good message");
        assert_eq!(raft.next_deadline(), due, "neither do its appends");
        raft.take_ready();
    }
    let pre_vote = MessageBody::PreVote { last: log_id(1, 1) };
    let last_counted = now + ELECTION_TIMEOUT;
    raft.step(last_counted, message(C, B, 3, pre_vote))
        .expect("a good message");
    let answers = raft.take_ready().expect("an answer").messages;
    let granted = MessageBody::PreVoteResponse { granted: true };
    assert_eq!(answers, [message(B, C, 3, granted)]);
    raft.tick(due);
    assert_eq!(raft.status().role, RoleKind::PreCandidate);
    let again = stalled(40, BOUND * 3);
    assert_eq!(heartbeat(&mut raft, due, again), Duration::ZERO);
    assert_eq!(
        raft.status().role,
        RoleKind::PreCandidate,
        "the candidate continues its PreVote"
    );
    // The leader makes progress again.
    assert_eq!(
        heartbeat(&mut raft, due, stalled(41, HEARTBEAT_INTERVAL)),
        ELECTION_TIMEOUT
    );
    assert_eq!(raft.status().role, RoleKind::Follower);
}

#[test]
fn a_candidate_soon_accepts_appends_of_its_stalled_leader_again() {
    let mut raft = promising();
    let now = at(5_000);
    assert_eq!(
        heartbeat(&mut raft, now, stalled(1, BOUND * 2)),
        Duration::ZERO
    );
    let due = raft.next_deadline();
    raft.tick(due);
    assert_eq!(raft.status().role, RoleKind::PreCandidate);
    raft.take_ready();
    let mut offer = |now: Instant| {
        let new = message(A, B, 2, append(log_id(1, 1), vec![data(2, 2)], 1));
        raft.step(now, new).expect("a good message");
        (
            raft.status().role,
            raft.take_ready().and_then(|ready| ready.persist),
        )
    };
    let early = offer(due + (ELECTION_TIMEOUT / 2 - Duration::from_millis(1)));
    assert_eq!(early, (RoleKind::PreCandidate, None));
    let (role, batch) = offer(due + ELECTION_TIMEOUT / 2);
    let batch = batch.expect("the entry is taken");
    assert_eq!(
        (role, batch.entries),
        (RoleKind::Follower, vec![data(2, 2)])
    );
    // The leader has been waiting for this answer. Later elections start without a delay.
    raft.on_persisted(due + ELECTION_TIMEOUT, batch.seq);
    let answers = raft.take_ready().expect("an answer").messages;
    assert_eq!(answers, [message(B, A, 2, accepted(2))]);
    raft.tick(raft.next_deadline());
    assert_eq!(raft.status().role, RoleKind::PreCandidate);
}

#[test]
fn a_stalled_follower_tolerates_a_stalled_leader() {
    let mut raft = promising();
    let now = at(5_000);
    let entries = vec![data(2, 2)];
    raft.step(now, message(A, B, 2, append(log_id(1, 1), entries, 1)))
        .expect("a good message");
    let batch = raft.take_ready().and_then(|ready| ready.persist);
    // The entry has only just arrived. A busy disk always has something to write.
    assert_eq!(
        heartbeat(&mut raft, now, stalled(1, BOUND * 2)),
        Duration::ZERO
    );
    let later = now + STALL_BOUND_MIN / 2;
    assert_eq!(
        heartbeat(&mut raft, later, stalled(2, BOUND * 2)),
        ELECTION_TIMEOUT
    );
    raft.on_persisted(later, batch.expect("an entry").seq);
    raft.take_ready();
    assert_eq!(
        heartbeat(&mut raft, later, stalled(3, BOUND * 2)),
        Duration::ZERO
    );
    // This member knows that the entry is committed and hasn't applied it.
    raft.step(later, message(A, B, 2, append(log_id(2, 2), vec![], 2)))
        .expect("a good message");
    raft.take_ready();
    assert_eq!(
        heartbeat(&mut raft, later, stalled(4, BOUND * 2)),
        Duration::ZERO
    );
    let later = later + STALL_BOUND_MIN / 2;
    assert_eq!(
        heartbeat(&mut raft, later, stalled(5, BOUND * 2)),
        ELECTION_TIMEOUT
    );
    raft.on_applied(later, LogIndex(2));
    assert_eq!(
        heartbeat(&mut raft, later, stalled(6, BOUND * 2)),
        Duration::ZERO
    );
}

#[test]
fn each_stall_with_a_campaign_doubles_the_bound_for_a_minute() {
    let mut raft = promising();
    let mut now = at(5_000);
    let mut number = 0;
    for doublings in 0..STALL_BOUND_DOUBLINGS_MAX + 2 {
        let bound = BOUND * (1 << doublings.min(STALL_BOUND_DOUBLINGS_MAX));
        number += 2;
        let moved = stalled(number, Duration::ZERO);
        assert_eq!(heartbeat(&mut raft, now, moved), ELECTION_TIMEOUT);
        assert_eq!(
            heartbeat(&mut raft, now, stalled(number, bound)),
            ELECTION_TIMEOUT
        );
        let beyond = stalled(number + 1, bound + HEARTBEAT_INTERVAL);
        assert_eq!(heartbeat(&mut raft, now, beyond), Duration::ZERO);
        now = raft.next_deadline();
        raft.tick(now);
        raft.check_invariants();
        assert_eq!(raft.status().role, RoleKind::PreCandidate);
        raft.take_ready();
        // The bound doesn't change while the stall continues.
        assert_eq!(heartbeat(&mut raft, now, beyond), Duration::ZERO);
    }
    assert_eq!(
        heartbeat(&mut raft, now, stalled(0, Duration::ZERO)),
        ELECTION_TIMEOUT
    );
    now = now + STALL_BOUND_RESET_AFTER;
    assert_eq!(
        heartbeat(&mut raft, now, stalled(0, Duration::ZERO)),
        ELECTION_TIMEOUT
    );
    let beyond = stalled(1, BOUND + HEARTBEAT_INTERVAL);
    assert_eq!(heartbeat(&mut raft, now, beyond), Duration::ZERO);
}

#[test]
fn a_resigning_leader_tells_the_best_voter_to_campaign() {
    let mut raft = leader();
    raft.take_ready();
    let now = at(3_000);
    raft.step(now, message(C, A, 2, accepted(2)))
        .expect("a good message");
    raft.take_ready();
    assert_eq!(raft.resign(now), Some(C));
    raft.check_invariants();
    let ready = raft.take_ready().expect("an order to campaign");
    assert_eq!(ready.messages, [message(A, C, 2, MessageBody::TimeoutNow)]);
    let status = raft.status();
    assert_eq!((status.role, status.leader), (RoleKind::Follower, None));
    assert!(raft.next_deadline() >= now + 2 * ELECTION_TIMEOUT);
    assert_eq!(raft.lease_until(), None);
    assert_eq!(raft.resign(now), None, "this member no longer leads");
}

#[test]
fn members_that_never_promised_campaign_soon_after_a_start_and_in_turns() {
    let mut disk = bootstrapped(&[A, B, C]);
    disk.hard_state.has_promised = false;
    let start = |id| Raft::new(at(0), config(id), disk.clone());
    let first = [A, B, C].map(|id| start(id).next_deadline());
    assert_eq!(first, [at(500), at(550), at(600)]);

    let mut raft = start(B);
    for due in [550, 700, 850] {
        assert_eq!(raft.next_deadline(), at(due));
        raft.tick(at(due));
        let ready = raft.take_ready().expect("it asks for PreVotes");
        assert_eq!(ready.messages.len(), 2);
    }
    heartbeat(&mut raft, at(900), Heartbeat::default());
    assert!(
        raft.next_deadline() >= at(900) + ELECTION_TIMEOUT,
        "it follows a leader"
    );

    let mut alone = start(B);
    while alone.next_deadline() < at(1_500) {
        alone.tick(alone.next_deadline());
    }
    assert!(
        alone.next_deadline() > at(2_000),
        "after an election timeout it asks less often"
    );
}

#[test]
fn the_disk_records_that_there_are_promises_before_the_first_one() {
    let mut disk = bootstrapped(&[A, B, C]);
    disk.hard_state.has_promised = false;
    let settings = RaftConfig {
        promise_max: PROMISE_MAX,
        ..config(B)
    };
    let mut raft = Raft::new(at(0), settings, disk);
    assert_eq!(
        heartbeat(&mut raft, at(10), Heartbeat::default()),
        Duration::ZERO
    );
    assert_eq!(raft.take_ready().and_then(|ready| ready.persist), None);
    let asks = stalled(0, Duration::ZERO);
    let mut messages = Vec::new();
    raft.step(at(20), message(A, B, 2, MessageBody::Heartbeat(asks)))
        .expect("a good message");
    let mut batches = Vec::new();
    while let Some(ready) = raft.take_ready() {
        messages.extend(ready.messages);
        batches.extend(ready.persist);
    }
    let no_promise = MessageBody::HeartbeatResponse {
        number: 0,
        promise: Duration::ZERO,
    };
    assert_eq!(messages, [message(B, A, 2, no_promise)]);
    let batch = batches.last().expect("the flag is written");
    assert!(batch.hard_state.has_promised);
    raft.on_persisted(at(30), batch.seq);
    assert_eq!(heartbeat(&mut raft, at(40), asks), ELECTION_TIMEOUT);
}
