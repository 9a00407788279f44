//! Keeps a member from helping to lose acknowledged writes after volumes were restored.
//!
//! | The member knows | It supports only candidates that have | Module |
//! |---|---|---|
//! | an entry that another member has committed | that entry | `known_commits` |
//! | that it was restarted | the committed entries of its peers, for which it waits a moment | `inquiry` |
//! | that its volume is a copy | the logs of the voters that may have newer data | `readmission` |
//! | a proof that its volume was restored | the logs of all voters | `readmission` |
//!
//! The proof is a statement that only this member can have signed, so it counts from any caller. If the member's
//! committed entries contradict that statement, it is quarantined.

use std::collections::{BTreeMap, BTreeSet};

use raftery_raft::{DiskRollback, Instant, LogId, LogIndex, MemberId, Term};

use super::Driver;
use crate::clients::Clients;
use crate::divergence::{Divergence, Stamp};
use crate::effect::Effect;
use crate::input::Response;
use crate::inquiry::{Inquiry, wait_for_peers};
use crate::known_commits::KnownCommits;
use crate::readmission::{Decision, Readmission, floor_of_copy};
use crate::survey::{LogReport, Survey, winner_among};
use crate::volume_status::{MissingWrites, OwnStatement, Question, VolumeStatus};

/// The most members that are asked because they have brought a proof.
const WITNESSES_MAX: usize = 16;

/// What the driver knows about restores of this member's volume and of others.
#[derive(Debug, Default)]
pub(super) struct Restores {
    started_at: Instant,
    /// The end of the log at the start. `None` if it was cut because of damage.
    started_with: Option<LogId>,
    /// The peers whose committed entries contradicted this member's in their last answer.
    strangers: BTreeSet<MemberId>,
    witnesses: BTreeSet<MemberId>,
    inquiry: Option<Inquiry>,
    commits: KnownCommits,
    volume: Volume,
    /// The first index that a leader has confirmed as committed.
    first_confirmed: Option<LogIndex>,
    readmission: Readmission,
    /// The last round, while this member asks.
    survey: Option<Survey>,
    /// The highest commit of the round before it, and who reported that. A round says nothing about later commits.
    earlier_commit: Option<(MemberId, Stamp)>,
    ended: Term,
    leaderless_since: Option<Instant>,
    // The values that were last passed on.
    floor: LogId,
    held: Stamp,
    status: VolumeStatus,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Volume {
    /// It looks like the one of the last start.
    #[default]
    Familiar,
    /// It is a copy. The member does not vote until a round has given it a floor.
    Copy { floor: Option<LogId> },
    /// See [`VolumeStatus::is_current`].
    Current,
}

impl Restores {
    pub(super) fn new(started_at: Instant, started_with: Option<LogId>) -> Self {
        Self {
            started_at,
            started_with,
            ..Self::default()
        }
    }

    /// Returns false if the peer belongs to another history. Unless it proves that this member has forgotten entries,
    /// only a leader's messages show which of the two must be quarantined, so the leader must keep its votes.
    pub(super) fn heeds(&self, peer: MemberId) -> bool {
        !self.strangers.contains(&peer)
    }

    pub(super) fn asks(&self, peer: MemberId) -> bool {
        (self.status.question.iter()).any(|it| it.members.contains(&peer))
    }

    pub(super) fn on_connected(&mut self, peer: MemberId) {
        if let Some(inquiry) = &mut self.inquiry {
            inquiry.on_connected(peer);
        }
    }

    pub(super) fn on_disconnected(&mut self, peer: MemberId) {
        if let Some(inquiry) = &mut self.inquiry {
            inquiry.on_disconnected(peer);
        }
    }

    pub(super) fn on_stored_evidence(&mut self, evidence: BTreeMap<MemberId, Stamp>) {
        for (holder, stamp) in evidence {
            self.commits.insert(holder, stamp);
            self.commits.keep_as_evidence(holder);
        }
    }

    pub(super) fn on_copied(&mut self) {
        if self.volume == Volume::Familiar {
            self.volume = Volume::Copy { floor: None };
        }
    }

    pub(super) fn accept_loss(&mut self) {
        self.volume = Volume::Current;
        self.commits.forget_lost();
    }

    fn is_copy(&self) -> bool {
        matches!(self.volume, Volume::Copy { .. })
    }
}

impl<C: Clients> Driver<C> {
    /// Returns the last entry that is committed and that this member has stored, as of the last turn. Peers remember it.
    #[must_use]
    pub fn held(&self) -> Stamp {
        self.restores.held
    }

    /// Returns the value of the last [`Effect::Volume`].
    #[must_use]
    pub fn volume_status(&self) -> &VolumeStatus {
        &self.restores.status
    }

    pub(super) fn begin_inquiry(&mut self) {
        // The entries of the first term stem from the bootstrap, and not from a leader.
        if self.raft.last_id().term > Term(1) {
            let (now, timeout) = (self.work.now, self.config.election_timeout);
            self.restores.inquiry = Some(Inquiry::new(now, self.work.me, timeout));
            self.update_vote_floor(now);
        }
    }

    /// Called when a peer has answered a ping with its [`Driver::held`]; `None` if it is quarantined.
    pub(super) fn on_peer_holds(&mut self, peer: MemberId, held: Option<Stamp>) {
        self.work.marks.update(&self.raft);
        if held.is_some_and(|it| self.work.marks.contradicts(&self.raft, &it)) {
            self.restores.strangers.insert(peer);
            return;
        }
        self.restores.strangers.remove(&peer);
        match held {
            // Its quarantine reports the entries that only it has, as will that of a peer with another history.
            None => {
                self.restores.commits.forget(peer);
                self.restores.on_disconnected(peer);
            }
            Some(stamp) => _ = self.restores.commits.insert(peer, stamp),
        }
    }

    pub(super) fn on_witnessed(
        &mut self,
        now: Instant,
        by: MemberId,
        own: OwnStatement,
    ) -> Response {
        let (me, restores) = (self.work.me, &mut self.restores);
        let is_higher = (own.stamp).is_some_and(|stamp| restores.commits.insert(me, stamp));
        let at = own.stamp.map(|stamp| stamp.at).unwrap_or_default();
        let Some(last) = restores.started_with else {
            return Response::Done;
        };
        if last.index >= own.index && last >= at {
            let vouches = own.is_latest && restores.heeds(by);
            if let Some(inquiry) = restores.inquiry.as_mut().filter(|_| vouches) {
                inquiry.stop_waiting();
            }
            return Response::Done;
        }
        restores.commits.keep_as_evidence(me);
        if is_higher && self.raft.last_id() < at {
            // The earlier rounds may have asked the voters of an old membership.
            restores.readmission = Readmission::default();
            self.raft.revoke_readmission();
        }
        let (held, last) = (own.index, last.index);
        (self.raft).on_rolled_back(now, DiskRollback::LostCommitted { held, last });
        if restores.witnesses.len() == WITNESSES_MAX {
            return Response::Done;
        }
        restores.witnesses.insert(by);
        Response::Witness
    }

    /// Returns the stamp for a peer that opens a data stream. A quarantined member has none. Neither has a learner,
    /// whose entries no candidate may be able to reach.
    pub(super) fn committed_stamp(&mut self) -> Option<Stamp> {
        let is_voter = self.raft.membership().is_voter(self.work.me);
        (is_voter && self.trust.divergence.is_none()).then(|| self.highest_known_commit())
    }

    /// Called before all other inputs that a peer's answer to a handshake causes, with the peer's result of
    /// [`Driver::committed_stamp`].
    pub(super) fn on_peer_committed(&mut self, peer: MemberId, stamp: Stamp) {
        self.work.marks.update(&self.raft);
        if self.work.marks.contradicts(&self.raft, &stamp) {
            self.restores.strangers.insert(peer);
            return;
        }
        self.restores.strangers.remove(&peer);
        if let Some(inquiry) = &mut self.restores.inquiry {
            inquiry.on_commit_told(peer, stamp.at);
        }
    }

    /// Answers a peer's [`Question`].
    pub fn report_log(&mut self, now: Instant, question: &Question) -> LogReport {
        self.raft.end_terms(now, question.ended);
        let committed = self.highest_known_commit();
        let is_quarantined = self.trust.divergence.is_some();
        let is_restored = self.restores.is_copy() || self.raft.is_rolled_back();
        LogReport {
            term: self.raft.term(),
            last: self.raft.last_written(),
            committed,
            membership: self.raft.membership().index,
            voters: self.raft.possible_voters(),
            is_leader: self.raft.last_id_if_leader().is_some(),
            uses_lease_reads: self.raft.uses_lease_reads(),
            is_quarantined,
            is_settled: !is_quarantined && !is_restored && !self.raft.is_changing_members(),
            contradicts: (question.committed)
                .is_some_and(|it| self.work.marks.contradicts(&self.raft, &it)),
        }
    }

    /// Called with the peers' answers to [`VolumeStatus::question`]. The host must have asked for them after the previous
    /// call.
    pub fn on_log_reports(&mut self, now: Instant, mut reports: BTreeMap<MemberId, LogReport>) {
        let own = self.report_log(now, &Question::default());
        if own.is_quarantined {
            return;
        }
        let (marks, membership) = (&self.work.marks, self.raft.membership());
        reports.retain(|id, _| !membership.removed.contains(id));
        let is_foreign = |_: &_, it: &mut LogReport| {
            !it.is_quarantined && (it.contradicts || marks.contradicts(&self.raft, &it.committed))
        };
        let foreign = BTreeMap::from_iter(reports.extract_if(.., is_foreign));
        // Between two histories, a leader quarantines one side, or a person decides.
        let is_disputed = !foreign.is_empty();
        let allies =
            |id| id == self.work.me || reports.get(&id).is_some_and(|it| !it.is_quarantined);
        if let Some(winner) = winner_among(&foreign, own.term, membership, allies)
            && self.is_blocked(now)
        {
            // That history has forgotten this member, or a leader's heartbeats would have had the same effect.
            return self.quarantine_beside(now, winner, foreign[&winner].committed);
        }
        let survey = Survey::new(
            (self.work.me, own),
            &self.raft.membership().learners,
            reports,
        );
        let has_listened = self.has_waited_since(now, self.restores.started_at);
        if self.restores.is_copy() && self.raft.known_leader().is_none() {
            let floor = floor_of_copy(&survey, has_listened);
            self.restores.volume = Volume::Copy { floor };
        }
        self.restores.ended = Term(0);
        // The status shows a rollback once it is durable.
        if self.work.is_rolled_back && !is_disputed {
            match self.restores.readmission.decide(now, &survey) {
                Decision::Wait => {}
                Decision::EndTerms(last) => self.restores.ended = last,
                Decision::Readmit { forgotten, floor } => self.raft.readmit(now, forgotten, floor),
            }
            self.raft.end_terms(now, self.restores.ended);
        }
        let earlier = self.restores.survey.replace(survey);
        self.restores.earlier_commit = earlier.as_ref().and_then(Survey::highest_commit);
    }

    /// Tells Raft for which candidates it may vote. Returns false while the member waits for its peers.
    pub(super) fn update_vote_floor(&mut self, now: Instant) -> bool {
        if self.trust.divergence.is_some() {
            return false;
        }
        let floor = self.vote_floor(now);
        // A floor that the log reaches restricts nothing. Without it, the floor of a leader never changes.
        let above = floor.map(|it| Some(it).filter(|it| *it > self.raft.last_id()));
        let next = above.map_or(LogId::UNREACHABLE, Option::unwrap_or_default);
        if std::mem::replace(&mut self.restores.floor, next) != next {
            self.raft.set_vote_floor(now, next);
        }
        floor.is_some()
    }

    fn vote_floor(&mut self, now: Instant) -> Option<LogId> {
        let (raft, restores) = (&self.raft, &mut self.restores);
        let has_leader = raft.known_leader().is_some();
        // If the leader fails earlier, this member's log may still be an old one.
        (restores.inquiry).take_if(|_| has_leader && raft.commit_id().term == raft.term());
        let of_inquiry = match &mut restores.inquiry {
            Some(inquiry) => {
                if has_leader {
                    inquiry.stop_waiting();
                }
                inquiry.floor(now, raft.membership())?
            }
            None => LogId::default(),
        };
        let of_copy = match restores.volume {
            Volume::Copy { floor } => floor?,
            Volume::Familiar | Volume::Current => LogId::default(),
        };
        let known = restores.commits.highest().unwrap_or_default().1.at;
        Some(known.max(of_inquiry).max(of_copy))
    }

    /// Compares the log with the known commits, and publishes what follows. The marks must be up to date.
    pub(super) fn update_restores(&mut self, now: Instant) {
        let (raft, marks, restores) = (&self.raft, &self.work.marks, &mut self.restores);
        let index = raft.commit().min(raft.durable_index());
        if let Some(term) = raft.term_at(index) {
            restores.held = marks.stamp_at(LogId { term, index });
        }
        let is_removed = |id| raft.membership().removed.contains(&id);
        (restores.commits).update(index, |it| marks.contradicts(raft, it), is_removed);
        restores.first_confirmed = restores.first_confirmed.or(self.work.pace.confirmed());
        if restores.first_confirmed.is_some_and(|it| it <= index) {
            restores.volume = Volume::Current;
        }
        restores.leaderless_since =
            (restores.leaderless_since.or(Some(now))).filter(|_| raft.known_leader().is_none());
        self.quarantine_if_forked(now);
        self.update_vote_floor(now);
        let status = match self.trust.divergence {
            Some(_) => VolumeStatus::default(),
            None => self.describe_volume(now),
        };
        if self.restores.status != status {
            self.restores.status = status.clone();
            self.work.effects.push(Effect::Volume(Box::new(status)));
        }
    }

    /// This member has helped to commit both of two histories, so it cannot tell which one the cluster continues.
    fn quarantine_if_forked(&mut self, now: Instant) {
        let me = self.work.me;
        let own = self.restores.commits.lost().find(|(id, _)| *id == me);
        if let Some((_, forgotten)) = own.filter(|_| self.trust.divergence.is_none()) {
            self.quarantine_beside(now, me, forgotten);
        }
    }

    fn quarantine_beside(&mut self, now: Instant, leader: MemberId, theirs: Stamp) {
        let divergence = Divergence {
            leader,
            own: self.raft.commit_id(),
            theirs: theirs.at,
        };
        self.quarantine(now, divergence);
        self.work.effects.push(Effect::Quarantine(divergence));
    }

    fn describe_volume(&mut self, now: Instant) -> VolumeStatus {
        let is_blocked = self.is_blocked(now);
        let lacked = (self.restores.commits.highest())
            .filter(|(_, stamp)| is_blocked && stamp.at > self.raft.last_id());
        let is_restored = self.work.is_rolled_back || self.restores.is_copy();
        let is_left_out = is_blocked && !self.restores.strangers.is_empty();
        let question =
            (is_restored || is_left_out || lacked.is_some()).then(|| self.question(is_blocked));
        let restores = &mut self.restores;
        restores.survey.take_if(|_| question.is_none());
        let blocked = (restores.survey.as_ref()).filter(|it| is_blocked && it.has_quorum());
        let gap = (restores.earlier_commit)
            .filter(|(_, stamp)| blocked.is_some_and(|it| it.has_gap() && it.lacks(stamp.at)));
        let lacked = lacked.filter(|_| gap.is_some());
        let is_waiting_copy = restores.volume == Volume::Copy { floor: None }
            && !self.raft.is_rolled_back()
            && blocked.is_some_and(|it| !it.has_gap() && !it.absent().is_empty());
        let awaited = (restores.survey.as_ref())
            .filter(|_| self.work.is_rolled_back || is_waiting_copy)
            .map(Survey::absent);
        if let Some((holder, _)) = lacked {
            restores.commits.keep_as_evidence(holder);
        }
        let lost = restores.commits.lost().next();
        VolumeStatus {
            question,
            awaited: awaited.unwrap_or_default(),
            is_current: restores.volume == Volume::Current,
            is_waiting_copy,
            missing: lacked
                .or(gap)
                .or(lost)
                .map(|(holder, stamp)| MissingWrites {
                    holder,
                    entry: stamp.at,
                    is_overwritten: gap.is_none(),
                }),
            evidence: restores.commits.evidence().collect(),
        }
    }

    fn question(&self, is_blocked: bool) -> Question {
        let restores = &self.restores;
        let mut members = BTreeSet::from_iter(self.raft.membership().members());
        members.extend(&restores.witnesses);
        members.extend(restores.survey.iter().flat_map(Survey::needed));
        members.remove(&self.work.me);
        Question {
            members,
            ended: restores.ended,
            committed: is_blocked.then(|| self.work.marks.committed()),
        }
    }

    fn highest_known_commit(&mut self) -> Stamp {
        self.work.marks.update(&self.raft);
        let own = self.work.marks.committed();
        let known = self.restores.commits.highest().map(|(_, stamp)| stamp);
        known.filter(|it| it.at > own.at).unwrap_or(own)
    }

    /// Returns true if the member has known no leader for longer than an election takes.
    fn is_blocked(&self, now: Instant) -> bool {
        (self.restores.leaderless_since).is_some_and(|it| self.has_waited_since(now, it))
    }

    fn has_waited_since(&self, now: Instant, since: Instant) -> bool {
        now.since(since) >= wait_for_peers(self.config.election_timeout)
    }
}
