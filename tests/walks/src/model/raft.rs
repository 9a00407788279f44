//! The Raft cluster of the model: membership, elections and catching up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;
use raftery_behaviour::Scoring;
use raftery_plan::{Alarm, AuthReport, ClusterId, Import, Incarnation, Lineage, MemberId};

use super::{Flaw, Model};

const CATCH_UP_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub struct Raft {
    pub cluster_id: Option<ClusterId>,
    pub members: BTreeMap<MemberId, Member>,
    pub removed: BTreeSet<MemberId>,
    pub config_index: u64,
    /// The founding is over. Clients are served unless an import is unfinished.
    pub open: bool,
    pub import: Option<Import>,
    /// The lineages that recoveries from a lost quorum have ended.
    pub ended: Vec<Lineage>,
    pub leader: Option<MemberId>,
    pub term: u64,
    pub scoring: Scoring,
    pub judged_ago: Duration,
    /// The promoted and the removed member of a joint change that is not complete yet.
    pub joint: Option<(MemberId, MemberId)>,
    /// A voter that the leader does not list, because it has not applied its addition yet.
    pub unlisted: Option<MemberId>,
    pub alarm: Option<Alarm>,
    /// `None` while the cluster version has no users.
    pub auth: Option<AuthReport>,
    /// How often a member has begun a new lineage.
    pub(super) recoveries: u64,
}

impl Raft {
    pub fn is_importing(&self) -> bool {
        (self.import).is_some_and(|it| it.revision == 0 || it.done_bytes < it.total_bytes)
    }
}

#[derive(Clone, Debug)]
pub struct Member {
    pub ordinal: u32,
    pub(super) incarnation: Incarnation,
    pub(super) is_learner: bool,
    /// When, and in which term, a leader last heard from the member.
    pub(super) heard: (Timestamp, u64),
    /// When the member was last out of contact.
    pub(super) away: Timestamp,
    /// Since it was last heard, something happened to it that another disk can cure.
    pub(super) is_suspect: bool,
    /// Stands for the hash of its keys; 0 is right.
    pub hash: u64,
    /// The points that it has lost by being away, and not regained yet.
    pub(super) debt: i64,
}

impl Model {
    pub fn member_at(&self, ordinal: u32) -> Option<MemberId> {
        let mut members = self.raft.members.iter();
        members
            .find(|(_, member)| member.ordinal == ordinal)
            .map(|(id, _)| *id)
    }

    pub fn leader_ordinal(&self) -> Option<u32> {
        Some(self.raft.members.get(&self.raft.leader?)?.ordinal)
    }

    pub fn voters(&self) -> impl Iterator<Item = MemberId> + Clone {
        self.raft
            .members
            .iter()
            .filter(|(_, member)| !member.is_learner)
            .map(|(id, _)| *id)
    }

    pub(super) fn is_voter(&self, id: MemberId) -> bool {
        self.voters().any(|voter| voter == id)
    }

    /// Returns whether the member's ordinal still has its disk.
    pub(crate) fn has_disk(&self, id: MemberId) -> bool {
        let claim = self
            .raft
            .members
            .get(&id)
            .and_then(|member| self.claims.get(&member.ordinal));
        claim.is_some_and(|claim| claim.identity.is_some_and(|(_, own)| own == id))
    }

    /// Returns whether a member takes part in Raft.
    pub fn is_live(&self, id: MemberId) -> bool {
        self.raft
            .members
            .get(&id)
            .is_some_and(|&Member { ordinal, .. }| {
                self.has_disk(id)
                    && self.is_serving(ordinal)
                    && self.copy_at(ordinal).is_none()
                    && !self.flaw(ordinal).is_some_and(Flaw::is_in_data)
                    && self.pods[&ordinal].object.template != "isolated"
            })
    }

    pub(super) fn is_caught_up(&self, id: MemberId) -> bool {
        let keeps_up = |member: &Member| {
            self.time_since(member.away) >= CATCH_UP_TIME && !self.claims[&member.ordinal].is_full
        };
        self.is_live(id) && (self.raft.leader == Some(id) || keeps_up(&self.raft.members[&id]))
    }

    /// Returns whether the voters that `count` are a quorum, in both halves of a joint change.
    pub(crate) fn is_quorum(&self, counts: impl Fn(MemberId) -> bool) -> bool {
        let (came, goes) = self.raft.joint.unzip();
        [came, goes]
            .into_iter()
            .all(|without| is_majority(&self.voters().filter(|id| Some(*id) != without), &counts))
    }

    pub(super) fn run_raft(&mut self) {
        self.undo_unseen_recovery();
        self.elect();
        if self.raft.leader.is_some()
            && self.rng.bool()
            && let Some((_, goes)) = self.raft.joint.take()
        {
            self.remove_member(goes);
            self.elect();
        }
        let ids: Vec<MemberId> = self.raft.members.keys().copied().collect();
        for id in ids {
            let is_heard = self.raft.leader.is_some() && self.is_live(id);
            let is_suspect = self.needs_another_disk(id);
            self.raft.members.entry(id).and_modify(|member| {
                member.is_suspect = !is_heard && (member.is_suspect || is_suspect);
                if is_heard {
                    member.heard = (self.now, self.raft.term);
                } else {
                    member.away = self.now;
                }
            });
        }
        self.run_images();
        self.probe_readiness();
        self.check_service();
    }

    pub(super) fn judge_absences(&mut self, seconds: i64) {
        for member in self.raft.members.values_mut().filter(|it| !it.is_learner) {
            let points = if member.away == self.now { 20 } else { -2 };
            member.debt = (member.debt + points * seconds).clamp(0, 1500);
        }
    }

    pub(super) fn remove_member(&mut self, id: MemberId) {
        self.raft.members.remove(&id);
        self.raft.removed.insert(id);
        self.raft.config_index += 1;
    }

    fn elect(&mut self) {
        if !self.is_quorum(|id| self.is_live(id)) {
            self.raft.leader = None;
        } else if self.raft.leader.is_none_or(|leader| !self.is_live(leader)) {
            let leader = self.voters().find(|id| self.is_live(*id));
            self.raft.leader = leader;
            self.raft.term += 1;
            self.raft.unlisted = None;
        }
    }

    fn probe_readiness(&mut self) {
        let is_corrupt = matches!(self.raft.alarm, Some(Alarm::Corrupt(_)));
        let is_open = self.raft.open && self.raft.leader.is_some() && !is_corrupt;
        let ready: Vec<u32> = self
            .voters()
            .filter(|id| is_open && self.is_caught_up(*id))
            .map(|id| self.raft.members[&id].ordinal)
            .chain((self.claims.keys().copied()).filter(|at| self.old_leader(*at).is_some()))
            .collect();
        for (ordinal, pod) in &mut self.pods {
            let is_expired = self.expired_templates.contains(&pod.object.template);
            if pod.object.ready != (ready.contains(ordinal) && !is_expired) {
                pod.object.ready = !pod.object.ready;
                pod.object.version.resource_version = self.rng.u32(..).to_string();
                self.workload_version += 1;
            }
        }
    }
}

pub(super) fn is_majority(
    voters: &(impl Iterator<Item = MemberId> + Clone),
    counts: impl Fn(MemberId) -> bool,
) -> bool {
    voters.clone().filter(|id| counts(*id)).count() > voters.clone().count() / 2
}
