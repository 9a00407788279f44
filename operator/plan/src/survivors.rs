//! Tells a lost quorum from an election or a start, and finds the members that could continue.

use std::cmp::Reverse;
use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::health::START_TIMEOUT;
use crate::ids::Lineage;
use crate::observed::{Container, Identity};
use crate::view::{ClusterView, PlacedMember, Presence};

/// Elections and restarts of containers take less time.
const QUORUM_LOST_AFTER: Duration = Duration::from_secs(30);

/// What is left of a cluster that has lost its quorum.
pub struct LostQuorum<'a> {
    /// The lineage that a recovery would end.
    pub lineage: Lineage,
    /// The members that respond and have data, with their ordinals. The first has the newest log,
    /// except that quarantined members come last.
    pub survivors: Vec<(u32, &'a Identity)>,
    /// The ordinals of the voters that do not respond. They may have newer data.
    pub silent: Vec<u32>,
}

impl<'a> ClusterView<'a> {
    /// Returns the survivors, once a quorum is unlikely to return by itself.
    pub fn lost_quorum(&self) -> Option<LostQuorum<'a>> {
        let waited = self.time_since(self.notes.leaderless_since?);
        if waited < QUORUM_LOST_AFTER || self.may_have_quorum() {
            return None;
        }
        let survivors = self.survivors();
        let (_, best) = *survivors.first()?;
        let voters = || {
            self.members_known_to(best)
                .filter(|placed| !placed.member.is_learner)
        };
        let expected = voters().filter(|voter| self.may_vote_soon(*voter, waited));
        let is_withheld = self
            .identities()
            .any(|(_, own)| own.withheld_vote.is_some());
        if expected.count() > voters().count() / 2 && waited < START_TIMEOUT && !is_withheld {
            return None;
        }
        let mut silent: Vec<u32> = voters().map(|voter| voter.ordinal).collect();
        silent.retain(|ordinal| self.node(*ordinal).is_none());
        silent.sort_unstable();
        Some(LostQuorum {
            lineage: best.lineage,
            survivors,
            silent,
        })
    }

    /// Returns whether a member knows a leader, or a ready pod is hidden from the operator.
    pub(crate) fn may_have_quorum(&self) -> bool {
        self.leader.is_some()
            || self.identities().any(|(_, own)| own.leader.is_some())
            || self.wait_for_quorum().obstacle != Obstacle::QuorumLost
    }

    /// The order is that of Raft's elections. The commit index would not do: a member may have
    /// acknowledged writes without knowing that they are committed.
    pub(crate) fn survivors(&self) -> Vec<(u32, &'a Identity)> {
        let is_removed = |id| {
            (self.identities())
                .any(|(_, own)| own.quarantined.is_none() && own.removed.contains(&id))
        };
        let mut survivors: Vec<_> = self
            .identities()
            .filter(|(_, own)| own.open && own.moved_from.is_none() && own.own_record().is_some())
            .filter(|(_, own)| !is_removed(own.member_id))
            .collect();
        survivors.sort_by_key(|(ordinal, own)| {
            let is_learner = own.own_record().is_some_and(|record| record.is_learner);
            let is_quarantined = self.quarantine_at(*ordinal).is_some();
            (
                is_quarantined,
                Reverse(own.last_entry),
                own.rolled_back,
                is_learner,
                *ordinal,
            )
        });
        survivors
    }

    /// Returns whether no leader could be elected even if all missing members returned.
    pub(crate) fn has_too_few_eligible_voters(&self) -> bool {
        self.survivors().first().is_some_and(|&(_, best)| {
            let voters = || (self.members_known_to(best)).filter(|it| !it.member.is_learner);
            let eligible = voters().filter(|voter| {
                !self.is_quarantined(*voter)
                    && !matches!(self.presence(*voter), Presence::ExpectedMember(own) if own.rolled_back)
            });
            eligible.count() <= voters().count() / 2
        })
    }

    /// Adds what a person can do if the missing members never return.
    pub(crate) fn advise_recovery(&self, wait: Decision) -> Decision {
        let name = &self.spec.name;
        let has_backup = self.spec.has_backup || self.spec.restores_backup;
        let more = if let Some(lost) = self.lost_quorum() {
            let (ordinal, best) = lost.survivors[0];
            let withdraw = format!("annotate raftcluster {name} raftery.dev/recover-");
            let again = (self.notes.handled.recover.as_ref()).map(|_| {
                let withdraw = self.spec.kubectl(&withdraw);
                format!("First remove the earlier request with {withdraw}. ")
            });
            let backup = self.spec.backup_revision.map(|revision| {
                format!(
                    "That member has applied revision {}, and the backup has revision {revision}; \
                     the command also shows how to restore the backup instead. ",
                    best.revision
                )
            });
            let unread = "The command also shows how to restore the backup instead. ";
            let backup = backup.or_else(|| has_backup.then(|| unread.to_owned()));
            let (recover, pod) = (
                self.spec.kubectl(&format!("raftery recover {name}")),
                self.spec.pod_name(ordinal),
            );
            let effect = if lost.silent.is_empty() && self.has_too_few_eligible_voters() {
                format!("Run {recover} to continue with the data of {pod}.")
            } else {
                format!(
                    "If they cannot return, {recover} continues with the data of {pod}, and loses \
                     the writes that only they have."
                )
            };
            let quarantines = String::from_iter(self.notes.quarantined.iter().map(|note| {
                if note.ordinal == ordinal {
                    format!(
                        "{pod} is quarantined, so it lacks all writes since its history diverged. "
                    )
                } else {
                    self.advise_saving(note.ordinal) + " "
                }
            }));
            format!(
                "{effect} {quarantines}{}{}",
                backup.unwrap_or_default(),
                again.unwrap_or_default()
            )
        } else if self.identities().any(|(_, own)| own.is_importing()) {
            "If they cannot return and the import has never finished, delete the RaftCluster and \
             its PVCs, create it again, and repeat the import."
                .to_owned()
        } else if has_backup && self.notes.founded && self.has_no_survivor() {
            let revision =
                (self.spec.backup_revision).map(|it| format!(", which has revision {it}"));
            let restore = format!(
                "{} shows how to restore the backup{}.",
                self.spec.kubectl(&format!("raftery recover {name}")),
                revision.unwrap_or_default()
            );
            let restore = if self.spec.has_backup {
                let command = self
                    .spec
                    .kubectl(&format!("raftery restore {name} --discard"));
                format!("{restore} {command} restores it in place.")
            } else {
                restore
            };
            if self.are_all_disks_empty() {
                return wait.advise(format!("All disks are empty. {restore}"));
            }
            format!("If none can return, {restore}")
        } else {
            return wait;
        };
        let advice = format!("{} {more}", wait.advice.as_deref().unwrap_or_default());
        wait.advise(advice.trim_end())
    }

    /// Returns whether no member with data has responded for longer than a restart takes.
    fn has_no_survivor(&self) -> bool {
        let waited = self.notes.leaderless_since.map(|at| self.time_since(at));
        waited >= Some(QUORUM_LOST_AFTER) && !self.may_have_quorum() && self.survivors().is_empty()
    }

    fn are_all_disks_empty(&self) -> bool {
        let mut nodes = self
            .observed
            .ordinals
            .values()
            .map(|seen| seen.node.as_ref());
        nodes.len() > 0 && nodes.all(|node| node.is_some_and(|node| node.identity.is_none()))
    }

    /// Returns whether a voter runs with its data, or its pod is on its way.
    fn may_vote_soon(&self, voter: PlacedMember<'a>, waited: Duration) -> bool {
        let ordinal = voter.ordinal;
        match self.presence(voter) {
            _ if self.is_quarantined(voter) => return false,
            Presence::ExpectedMember(own) => return !own.rolled_back,
            Presence::Unassigned | Presence::OtherDisk => return false,
            Presence::NoResponse => {}
        }
        let claim = self.claim(ordinal).filter(|claim| !claim.terminating);
        if claim.is_none_or(|claim| claim.member != Some(voter.member.id))
            || self.is_machine_away(ordinal)
        {
            return false;
        }
        let Some(pod) = self.pod(ordinal) else {
            return waited < self.spec.patience() * 2;
        };
        match pod.container {
            Container::Creating | Container::Starting | Container::Exited => {
                self.repeated_exit(ordinal).is_none()
            }
            Container::Waiting(..) => self.time_to_start(ordinal) < self.spec.patience(),
            Container::Started(_) => self.uptime(pod) < QUORUM_LOST_AFTER,
        }
    }
}
