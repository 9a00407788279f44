use super::Availability::{Behind, CatchingUp, Leaderless, Serving};
use super::*;

/// A member in a cluster that commits ten entries in each tenth of a second.
struct Member {
    pace: Pace,
    turn: Turn,
    committed: u64,
    is_heard: bool,
}

impl Member {
    fn behind_by(committed: u64) -> Self {
        Self {
            pace: Pace::new(Instant::default(), Duration::from_secs(1)),
            turn: Turn {
                has_leader: true,
                ..Turn::default()
            },
            committed,
            is_heard: true,
        }
    }

    fn serving() -> Self {
        let mut member = Self::behind_by(0);
        assert_eq!(member.run(5, 10), Serving);
        member
    }

    /// Runs for so many tenths of a second, in each of which the member can apply `rate` entries.
    fn run(&mut self, tenths: u32, rate: u64) -> Availability {
        let mut availability = CatchingUp;
        for _ in 0..tenths {
            self.committed += 10;
            self.turn.now.0 += Duration::from_millis(100);
            self.turn.applied.0 = self.committed.min(self.turn.applied.0 + rate);
            self.turn.commit = self.turn.applied;
            availability = self.pace.update(self.turn);
            if self.pace.take_question(self.turn.has_leader) && self.is_heard {
                self.pace.on_confirmed(LogIndex(self.committed));
            }
        }
        availability
    }
}

#[test]
fn a_restarted_member_serves_only_after_catching_up() {
    let mut member = Member::behind_by(100_000);
    // It reaches what was committed at its start after 100 s, and is 10 s behind then.
    assert_eq!(member.run(1_010, 100), CatchingUp);
    assert_eq!(member.run(110, 100), Serving);
}

#[test]
fn a_member_that_applies_nothing_is_behind_until_it_recovers() {
    let mut member = Member::serving();
    assert_eq!(member.run(29, 0), Serving);
    assert_eq!(member.run(8, 0), Behind);
    assert_eq!(member.run(600, 0), Behind);
    assert_eq!(member.run(30, 100), Behind);
    assert_eq!(member.run(50, 100), Serving);
}

#[test]
fn a_member_that_applies_a_trickle_falls_behind() {
    let mut member = Member::serving();
    assert_eq!(member.run(100, 1), Serving);
    assert_eq!(member.run(300, 1), Behind);
}

#[test]
fn a_member_that_its_leader_does_not_hear_is_behind() {
    let mut member = Member::serving();
    member.is_heard = false;
    assert_eq!(member.run(35, 0), Behind);
    member.is_heard = true;
    assert_eq!(member.run(10, 1_000), Serving);
}

#[test]
fn without_a_leader_no_client_is_held_or_sent_away() {
    let mut started = Member::behind_by(100);
    started.turn.has_leader = false;
    assert_eq!(started.run(29, 0), CatchingUp);
    assert_eq!(started.run(1, 0), Leaderless);

    let mut serving = Member::serving();
    serving.turn.has_leader = false;
    assert_eq!(serving.run(29, 10), Serving);
    assert_eq!(serving.run(600, 10), Leaderless);
    serving.turn.has_leader = true;
    assert_eq!(serving.run(1, 10), Serving);

    let mut behind = Member::serving();
    assert_eq!(behind.run(50, 0), Behind);
    behind.turn.has_leader = false;
    assert_eq!(behind.run(31, 0), Leaderless);
}

#[test]
fn a_snapshot_holds_calls_only_after_a_start() {
    let mut started = Member::behind_by(100_000);
    assert_eq!(started.run(40, 0), Behind);
    started.turn.is_receiving_snapshot = true;
    assert_eq!(started.run(600, 0), CatchingUp);

    let mut serving = Member::serving();
    serving.turn.is_receiving_snapshot = true;
    assert_eq!(serving.run(40, 0), Behind);
}

#[test]
fn a_new_voter_serves_only_after_its_promotion() {
    let mut member = Member::behind_by(0);
    member.turn.awaits_promotion = true;
    assert_eq!(member.run(100, 10), CatchingUp);
    member.turn.awaits_promotion = false;
    assert_eq!(member.run(1, 10), Serving);
}

#[test]
fn pauses_and_large_entries_send_nobody_away() {
    let mut member = Member::serving();
    member.run(10, 0);
    member.turn.now.0 += Duration::from_secs(60);
    assert_eq!(member.run(1, 0), Serving);
    for _ in 0..300 {
        member.pace.on_apply_progress();
        assert_eq!(member.run(1, 0), Serving);
    }
}

#[test]
fn an_arriving_entry_is_progress_until_the_lag_is_long() {
    let mut member = Member::serving();
    let mut receive = |_| {
        member.pace.on_receiving();
        member.run(10, 0)
    };
    assert!((0..11).map(&mut receive).all(|it| it == Serving));
    assert_eq!([0, 1].map(receive)[1], Behind);
}
