//! Sees the hand-over of a slow leader through. Raft gives a transfer one election timeout, but the entries that are
//! queued on a narrow link need longer.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::{self as behaviour, Score, TransferPolicy};
use raftery_raft::{Instant, MemberId, Raft, Term};

use super::behaviour_id;

/// Writes wait for a hand-over for this time, and one election timeout more.
const ATTEMPT_TIME: Duration = Duration::from_millis(2_500);
/// After this time, a failed attempt no longer counts for the pause between hand-overs.
const RETRY_AFTER: Duration = Duration::from_secs(10);
/// An attempt isn't extended for a successor that has been silent for this time.
const SILENCE_MAX: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct HandOver {
    policy: TransferPolicy,
    attempt: Option<Attempt>,
}

#[derive(Debug)]
struct Attempt {
    to: MemberId,
    term: Term,
    began: Instant,
    policy_before: TransferPolicy,
}

impl HandOver {
    /// Returns `best` if the leader `me` of `term` should hand over to it now.
    pub(super) fn decide(
        &mut self,
        now: Instant,
        (me, term): (MemberId, Term),
        voters: &BTreeMap<behaviour::MemberId, Score>,
        best: Option<MemberId>,
    ) -> Option<MemberId> {
        let policy_before = self.policy.clone();
        let is_best = |id| best.map(behaviour_id) == Some(id);
        let to = (self.policy.decide(now.0, behaviour_id(me), voters, is_best)).and(best)?;
        self.attempt = Some(Attempt {
            to,
            term,
            began: now,
            policy_before,
        });
        Some(to)
    }

    /// Call this after Raft's timers and before any write is appended.
    pub(super) fn go_on(&mut self, now: Instant, raft: &mut Raft) {
        self.attempt.take_if(|it| it.term != raft.term());
        if let Some(failed) = (self.attempt).take_if(|it| now.since(it.began) >= RETRY_AFTER) {
            self.policy = failed.policy_before;
        }
        if let Some(Attempt { to, began, .. }) = self.attempt
            && now.since(began) < ATTEMPT_TIME
        {
            let status = raft.status();
            let heard = status.progress.get(&to).and_then(|peer| peer.last_heard);
            if status.transferee.is_none() && heard.is_some_and(|at| now.since(at) < SILENCE_MAX) {
                // After an error, the attempt fails.
                let _ = raft.transfer_leader(now, to);
            }
        }
    }
}
