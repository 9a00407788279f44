//! What the members promise although disks go back.

use std::collections::BTreeMap;

use raftery_driver::VolumeStatus;
use raftery_raft::{DiskRollback, Entry, Instant, LogId, MessageBody, PeerMessage, Term};
use raftery_state::Leadership;
use raftery_store::{KeyRange, RangeOp};

use super::history::{Continuation, History, value_of};
use super::member::{Call, Response};
use super::{Checked, Cluster, Occurrence, id};

const ONE_HISTORY_SERVED: &str = "members in contact serve one history";
const NO_MIXTURE: &str = "no member mixes two histories";
const NOT_OVERWRITTEN: &str = "committed entries are not overwritten";
const QUARANTINE_HOLDS: &str = "a quarantined member does not vote";
const NO_FALSE_QUARANTINE: &str = "only diverged members are quarantined";
const NO_FALSE_ROLLBACK: &str = "only restored members lose their vote";
const NEWEST_DATA_KEPT: &str = "the newest reachable data is kept";
const ALL_RESTORED_RESUME: &str = "a restore of all volumes needs no help";
const ROLLBACK_NOTICED: &str = "a witnessed rollback is noticed";
const VALUES_ARE_RIGHT: &str = "served values match the history";
pub(super) const PROGRESS: &str = "a majority with one history makes progress";
const NO_HARM: &str = "without a restore, nobody loses a vote or is quarantined";

/// What the faults so far allow the members to promise.
#[derive(Debug)]
pub(super) struct Promises {
    /// The history that must never get lost. `None` once a restore may have lost acknowledged writes unnoticed.
    pub(super) must_keep: Option<History>,
    /// Whether no member may be quarantined, or lose its vote unless it has forgotten a start.
    pub(super) must_stay_whole: bool,
    /// When a member last started from a restored volume.
    pub(super) restored_at: Instant,
    /// What the volumes that restores have replaced had committed.
    pub(super) replaced: Vec<History>,
    /// Whether a volume has gone back without becoming recognisable as a copy.
    pub(super) has_rollback_in_place: bool,
    /// Whether members have committed different entries in one place.
    pub(super) has_forked: bool,
    /// Whether a member was quarantined since the last restore.
    pub(super) has_quarantined: bool,
    /// The histories with which the cluster has gone on after it had reported a loss.
    pub(super) accepted: Vec<History>,
    marks: BTreeMap<Term, Vec<Leadership>>,
    /// When the newest request began that has a response, and the history of that response.
    pub(super) newest_response: (Instant, History),
}

impl Default for Promises {
    fn default() -> Self {
        Self {
            must_keep: Some(History::default()),
            must_stay_whole: true,
            restored_at: Instant::default(),
            replaced: Vec::new(),
            has_rollback_in_place: false,
            has_forked: false,
            has_quarantined: false,
            accepted: Vec::new(),
            marks: BTreeMap::new(),
            newest_response: Default::default(),
        }
    }
}

impl Promises {
    /// The new lineage must behave like a cluster that was never restored.
    pub(super) fn after_forced_recovery(kept: History) -> Self {
        Self {
            must_keep: Some(kept),
            ..Self::default()
        }
    }
}

pub(super) fn require(
    holds: bool,
    property: &'static str,
    what: impl FnOnce() -> String,
) -> Checked {
    if holds {
        Ok(())
    } else {
        Err((property, what()))
    }
}

impl Cluster<'_> {
    pub(super) fn observe_written(&mut self, entry: &Entry) {
        let (promises, term) = (&mut self.promises, entry.id.term);
        if let Some(mark) = Leadership::of(entry) {
            let marks = promises.marks.entry(term).or_default();
            if !marks.contains(&mark) {
                marks.push(mark);
                if marks.len() == 2 {
                    self.tally.count(Occurrence::ForkInOneTerm);
                }
            }
        }
    }

    /// Records the entries that a member has committed since the last call.
    pub(super) fn follow_commits(&mut self, at: usize) -> Checked {
        let process = self.members[at].process();
        if let Some(last) = process.node.driver.raft().last_id_if_leader()
            && std::mem::replace(&mut process.led_in, last.term) != last.term
        {
            self.check_election(at, last.term)?;
        }
        let member = &mut self.members[at];
        let raft = member.process.as_ref().expect("it runs").node.driver.raft();
        member.volume.is_copy &=
            raft.known_leader().is_none() || raft.commit_id().term < raft.term();
        let committed = &mut member.volume.committed;
        let entries = raft.entries_after(self.histories.end(*committed).index);
        for entry in entries.take_while(|entry| entry.id.index <= raft.commit()) {
            let continuation;
            (*committed, continuation) = self.histories.extend(*committed, entry);
            if continuation == Continuation::Known {
                continue;
            }
            if continuation == Continuation::Fork {
                self.tally.count(Occurrence::Fork);
                self.promises.has_forked = true;
            }
            let is_mixed = continuation == Continuation::Mixture;
            require(!is_mixed, NO_MIXTURE, || {
                format!("{} commits {} on top of another history", id(at), entry.id)
            })?;
            let kept = self.promises.must_keep.unwrap_or_default();
            require(
                !self.histories.differ(*committed, kept),
                NEWEST_DATA_KEPT,
                || {
                    let kept = self.histories.end(kept);
                    format!(
                        "{} commits {} without the entries up to {kept}",
                        id(at),
                        entry.id
                    )
                },
            )?;
        }
        Ok(())
    }

    /// Checks the response that a member gives from its applied state now.
    pub(super) fn check_response(&mut self, at: usize, call: Call) -> Checked {
        let (histories, promises, member) =
            (&self.histories, &mut self.promises, &mut self.members[at]);
        let (committed, has_rot) = (member.volume.committed, member.volume.has_rot);
        let process = member.process();
        let history = histories.up_to(committed, process.node.state.applied().index);
        let (end, expected) = (histories.end(history), histories.value(history, call.key));
        let read = RangeOp::new(KeyRange::Key(call.key.name()));
        let value = process.node.state.store.range(&read);
        let value = value.map(|found| found.kvs.first().map(|it| it.value.clone()));
        if value.is_err() && has_rot {
            self.tally.count(Occurrence::ReadRefusedByRot);
            return Ok(());
        }
        let is_right = (value.as_ref()).is_ok_and(|it| *it == expected.map(value_of));
        require(is_right, VALUES_ARE_RIGHT, || {
            format!(
                "{} reads {value:?} instead of {expected:?} at {end}",
                id(at)
            )
        })?;
        if let (Some(must_see), Some(kept)) = (call.must_see, &mut promises.must_keep)
            && call.began > promises.restored_at
        {
            let is_current =
                histories.contains(history, must_see) && !histories.differ(history, *kept);
            require(is_current, NEWEST_DATA_KEPT, || {
                let must_see = histories.end(must_see);
                format!(
                    "{} responds at {end} without the entries up to {must_see}",
                    id(at)
                )
            })?;
            *kept = histories.longer(*kept, history);
        }
        if call.began > promises.newest_response.0 {
            promises.newest_response = (call.began, history);
        }
        let response = Response {
            began: call.began,
            ended: self.now,
            history,
        };
        let before = process.last_response.replace(response);
        self.check_contacts(at, call, history)?;
        before.map_or(Ok(()), |it| self.check_one_history(at, it, response))
    }

    /// Two histories are served at the same time if a peer's response lies between two responses of this member.
    fn check_one_history(&self, at: usize, before: Response, after: Response) -> Checked {
        for (peer, member) in self.members.iter().enumerate() {
            if let Some(between) = member.process.as_ref().and_then(|it| it.last_response)
                && before.ended < between.began
                && between.ended < after.began
                && let Some(since) = self.in_contact_since(at, peer)
                && since.max(self.promises.restored_at) < before.began
                && self.histories.differ(before.history, between.history)
            {
                let [own, theirs] = [after, between].map(|it| self.histories.end(it.history));
                let what = format!("{} serves {own}, but {} serves {theirs}", id(at), id(peer));
                return Err((ONE_HISTORY_SERVED, what));
            }
        }
        Ok(())
    }

    /// Checks a snapshot that replaces a member's state.
    pub(super) fn check_not_overwritten(&self, at: usize, snapshot: History) -> Checked {
        let committed = self.members[at].volume.committed;
        let is_kept = self.histories.contains(snapshot, committed);
        require(is_kept, NOT_OVERWRITTEN, || {
            let lost = self.histories.end(committed);
            format!("{} installs a snapshot that lacks its entry {lost}", id(at))
        })
    }

    pub(super) fn check_sent(&mut self, at: usize, message: &PeerMessage) -> Checked {
        if message.body == (MessageBody::VoteResponse { granted: true }) {
            self.on_voted(at, message.to, message.term);
        }
        let takes_part = !matches!(
            message.body,
            MessageBody::PreVoteResponse { granted: false }
                | MessageBody::VoteResponse { granted: false }
        );
        let is_quarantined = self.members[at].process().is_quarantined;
        require(!(is_quarantined && takes_part), QUARANTINE_HOLDS, || {
            format!("{} sends {message:?}", id(at))
        })
    }

    /// Checks a member that a message has just quarantined. The sender had committed the history `theirs`.
    pub(super) fn check_quarantine(&mut self, at: usize, theirs: History) -> Checked {
        let proof = self.members[at].process().node.driver.divergence();
        let what = format!("{} is quarantined: {proof:?}", id(at));
        self.print(format_args!("{what}"));
        let differ = (self.histories).differ(self.members[at].volume.committed, theirs);
        require(!self.promises.replaced.is_empty(), NO_HARM, || what.clone())?;
        self.promises.has_quarantined = true;
        require(differ, NO_FALSE_QUARANTINE, || what.clone())?;
        require(!self.promises.must_stay_whole, ALL_RESTORED_RESUME, || what)
    }

    /// Checks a member that a peer's report has just quarantined. That peer may have been restored since.
    pub(super) fn check_quarantine_by_report(&mut self, at: usize) -> Checked {
        let what = format!("{} is quarantined by a report", id(at));
        self.print(format_args!("{what}"));
        self.promises.has_quarantined = true;
        require(self.promises.has_forked, NO_FALSE_QUARANTINE, || {
            what.clone()
        })?;
        require(!self.promises.must_stay_whole, ALL_RESTORED_RESUME, || what)
    }

    /// Checks a member that has found its committed entries in conflict with this entry, which it had once held.
    pub(super) fn check_own_quarantine(&mut self, at: usize, forgotten: LogId) -> Checked {
        let what = format!("{} is quarantined for its own entry {forgotten}", id(at));
        self.print(format_args!("{what}"));
        self.tally.count(Occurrence::QuarantineByOwnStatement);
        self.promises.has_quarantined = true;
        let volume = &self.members[at].volume;
        let is_right = (volume.was_restored && self.promises.has_forked)
            || (self.histories).differ(volume.committed, volume.once_committed);
        require(is_right, NO_FALSE_QUARANTINE, || what.clone())?;
        require(!self.promises.must_stay_whole, ALL_RESTORED_RESUME, || what)
    }

    pub(super) fn check_volume_status(&self, at: usize, status: &VolumeStatus) -> Checked {
        let is_alarmed = status.missing.is_some() || status.is_waiting_copy;
        require(
            !is_alarmed || !self.promises.replaced.is_empty(),
            NO_HARM,
            || format!("{} reports {status:?}", id(at)),
        )
    }

    pub(super) fn check_vote_lost(&mut self, at: usize, evidence: Option<DiskRollback>) -> Checked {
        let member = &mut self.members[at];
        if evidence.is_none() && member.process().has_lost_vote {
            self.on_vote_regained(at);
            return Ok(());
        }
        if evidence.is_none() || std::mem::replace(&mut member.process().has_lost_vote, true) {
            return Ok(());
        }
        let (was_restored, is_accused) = (member.volume.was_restored, member.process().is_accused);
        let what = format!("{} loses its vote: {evidence:?}", id(at));
        self.print(format_args!("{what}"));
        self.tally.count(Occurrence::VoteLost);
        require(!self.promises.replaced.is_empty(), NO_HARM, || what.clone())?;
        require(was_restored, NO_FALSE_ROLLBACK, || what.clone())?;
        require(
            is_accused || !self.promises.must_stay_whole,
            ALL_RESTORED_RESUME,
            || what,
        )
    }

    fn on_vote_regained(&mut self, at: usize) {
        let process = self.members[at].process();
        (process.has_lost_vote, process.has_regained_vote) = (false, true);
        self.print(format_args!("{} votes again", id(at)));
        self.tally.count(match self.leader() {
            Some(_) => Occurrence::VoteRegained,
            None => Occurrence::VoteRegainedWithoutLeader,
        });
    }

    /// Called a while after a member has met a peer that had seen more committed entries on its disk.
    pub(super) fn check_rollback_noticed(&mut self, at: usize) -> Checked {
        let process = self.members[at].process();
        let is_noticed =
            process.has_lost_vote || process.has_regained_vote || process.is_disk_hanging;
        require(is_noticed, ROLLBACK_NOTICED, || {
            format!("{} still votes", id(at))
        })
    }
}
