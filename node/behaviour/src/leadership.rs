//! How scores influence leadership. They never affect votes. They delay campaigns by small steps
//! and select the successor of a slow leader.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use crate::observation::MemberId;
use crate::score::Score;

/// Number of consecutive slow windows after which a leader hands over its leadership.
const HAND_OVER_SLOW_WINDOWS: u32 = 3;
/// Shortest time between two hand-overs of a slow leader.
const HAND_OVER_COOLDOWN_MIN: Duration = Duration::from_secs(60);
/// How often the time between two hand-overs doubles at most.
const COOLDOWN_DOUBLINGS_MAX: u32 = 5;

/// Returns the members from the best to the worst: currently slow members last, then by slow score
/// in steps of 100, then by ID.
#[must_use]
pub fn rank_members(scores: &BTreeMap<MemberId, Score>) -> Vec<MemberId> {
    let mut members: Vec<_> = scores.iter().collect();
    // Compare in steps of 100 points, so that small differences don't change the order.
    members.sort_by_key(|(id, score)| (score.is_slow_now(), Reverse(score.slow() / 100), **id));
    members.into_iter().map(|(id, _)| *id).collect()
}

/// Decides whether a slow leader hands over, and to which member.
///
/// Invariant: `doublings <= COOLDOWN_DOUBLINGS_MAX`.
#[derive(Debug, Clone, Default)]
pub struct TransferPolicy {
    slow_windows: u32,
    last: Option<Duration>,
    doublings: u32,
}

impl TransferPolicy {
    /// Called by the leader `me` after each window. Returns the member to hand over to, if any: the
    /// best fit voter for which `has_caught_up` returns true. `voters` contains the scores of all
    /// voters.
    pub fn decide(
        &mut self,
        now: Duration,
        me: MemberId,
        voters: &BTreeMap<MemberId, Score>,
        has_caught_up: impl Fn(MemberId) -> bool,
    ) -> Option<MemberId> {
        self.slow_windows = if voters.get(&me).is_some_and(|own| own.is_slow_now()) {
            self.slow_windows + 1
        } else {
            0
        };
        let cooldown = HAND_OVER_COOLDOWN_MIN * (1 << self.doublings);
        let has_cooled = self
            .last
            .is_none_or(|last| now.saturating_sub(last) >= cooldown);
        if self.slow_windows < HAND_OVER_SLOW_WINDOWS || !has_cooled {
            return None;
        }
        let can_take_over =
            |id: &MemberId| *id != me && voters[id].can_take_over() && has_caught_up(*id);
        let to = rank_members(voters).into_iter().find(can_take_over)?;
        // Another hand-over within ten cooldowns suggests that the measurements are misleading.
        let is_again = self
            .last
            .is_some_and(|last| now.saturating_sub(last) < cooldown * 10);
        self.doublings = if is_again {
            COOLDOWN_DOUBLINGS_MAX.min(self.doublings + 1)
        } else {
            0
        };
        self.last = Some(now);
        self.slow_windows = 0;
        Some(to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scoring::Scoring;

    const A: MemberId = MemberId(1);
    const B: MemberId = MemberId(2);
    const C: MemberId = MemberId(3);

    fn score(slow_windows: u32, points: i32) -> Score {
        let scoring = Scoring::default();
        let score = Score::default().after_window(points, false, 1_000, &scoring);
        (0..slow_windows).fold(score, |score, _| score.after_window(0, true, 1, &scoring))
    }

    fn scores(of: [(MemberId, Score); 3]) -> BTreeMap<MemberId, Score> {
        BTreeMap::from(of)
    }

    fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn slow_members_rank_last_and_small_differences_do_not_count() {
        let all = scores([(A, score(7, 900)), (B, score(0, 310)), (C, score(0, 390))]);
        assert_eq!(rank_members(&all), [B, C, A]);
        let all = scores([(A, score(0, 210)), (B, score(0, 310)), (C, score(0, 410))]);
        assert_eq!(rank_members(&all), [C, B, A]);
    }

    #[test]
    fn a_leader_hands_over_after_three_slow_windows() {
        let all = scores([(A, score(7, 0)), (B, score(0, 100)), (C, score(0, 900))]);
        let mut hand_over = TransferPolicy::default();
        assert_eq!(hand_over.decide(secs(1), A, &all, |_| true), None);
        assert_eq!(hand_over.decide(secs(2), A, &all, |_| true), None);
        assert_eq!(hand_over.decide(secs(3), A, &all, |id| id != C), Some(B));
        let mut hand_over = TransferPolicy::default();
        for at in 1..9 {
            assert_eq!(hand_over.decide(secs(at), A, &all, |_| false), None);
        }
        assert_eq!(hand_over.decide(secs(9), A, &all, |_| true), Some(C));
    }

    #[test]
    fn another_slow_voter_does_not_keep_a_slow_leader() {
        let both_slow = scores([(A, score(7, 0)), (B, score(7, 0)), (C, score(0, 0))]);
        let mut hand_over = TransferPolicy::default();
        let decided = [1, 2, 3].map(|at| hand_over.decide(secs(at), A, &both_slow, |_| true));
        assert_eq!(decided, [None, None, Some(C)]);
    }

    #[test]
    fn a_leader_stays_if_others_would_be_no_better() {
        let other_slow = scores([(A, score(0, 0)), (B, score(7, 0)), (C, score(0, 0))]);
        let none_fit = scores([(A, score(7, 0)), (B, score(5, 0)), (C, score(6, 0))]);
        for all in [other_slow, none_fit] {
            let mut hand_over = TransferPolicy::default();
            for at in 0..100 {
                assert_eq!(hand_over.decide(secs(at), A, &all, |_| true), None);
            }
        }
    }

    #[test]
    fn the_time_between_frequent_hand_overs_doubles() {
        let all = scores([(A, score(7, 0)), (B, score(0, 0)), (C, score(0, 0))]);
        let mut hand_over = TransferPolicy::default();
        let mut times = Vec::new();
        for at in 0..2_000 {
            times.extend(hand_over.decide(secs(at), A, &all, |_| true).map(|_| at));
        }
        assert_eq!(times[..4], [2, 62, 182, 422]);
    }
}
