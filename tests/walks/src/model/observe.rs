//! What the operator sees of the model.

use std::time::Duration;

use raftery_plan::{
    Alarm, ClaimTemplate, ClusterId, Identity, LedgerExport, Lineage, Machine, MachineState,
    Member, MemberId, NodeReport, ObjectVersion, Observed, Ordinal, Role, StatefulSet,
};

use super::{Flaw, Model, Power};

impl Model {
    pub fn observe(&self) -> Observed {
        let exists =
            |ordinal: &u32| self.pods.contains_key(ordinal) || self.claims.contains_key(ordinal);
        let members = self.listed_members();
        Observed {
            blocker: self.blocker.clone(),
            has_bad_secret: false,
            schedulable: self
                .offered_machines()
                .filter(|_| self.topology.is_some())
                .map(|it| self.place(it))
                .collect(),
            fence: self.fence.clone(),
            statefulset: self.statefulset.as_ref().map(|set| StatefulSet {
                replicas: set.replicas,
                template: set.template.clone(),
                is_settled: (self.topology.is_none() || set.seen_steering == set.steering)
                    && set.seen_template == set.template
                    && set.seen_fenced == set.is_fenced,
                create_error: (set.seen_template == "forbidden"
                    || self.exceeds_quota(set.replicas))
                .then(|| "exceeded quota".to_owned()),
                claims: if set.class == self.spec.storage_class
                    && set.claim_bytes == self.new_claim_bytes()
                {
                    ClaimTemplate::Current(set.created)
                } else {
                    ClaimTemplate::Outdated(ObjectVersion {
                        uid: set.uid.to_string(),
                        resource_version: String::new(),
                    })
                },
            }),
            templates: self.config_maps.clone(),
            images: self.images(),
            restore: self.observe_restore(),
            live_bytes: Some(self.storage.live_bytes),
            supply: self.observe_supply(),
            ordinals: (0..10)
                .filter(exists)
                .map(|ordinal| (ordinal, self.observe_ordinal(ordinal, &members)))
                .collect(),
        }
    }

    fn observe_ordinal(&self, ordinal: u32, members: &[Member]) -> Ordinal {
        let pod = self.pods.get(&ordinal).filter(|_| !self.has_orphans);
        let claim = self.claims.get(&ordinal);
        let responds = pod.is_some() && self.is_serving(ordinal) && !self.is_operator_cut_off;
        let machine = pod.and(claim).and_then(|claim| claim.machine).map(|index| {
            let machine = &self.machines[index];
            let state = match machine.power {
                Power::Up
                    if machine.cordoned
                        && pod.is_some_and(|pod| {
                            pod.machine.is_none()
                                || (pod.object.ready && pod.object.template != self.spec.template)
                                || (pod.object.ready && self.awaits_restart(ordinal))
                        }) =>
                {
                    MachineState::Cordoned
                }
                Power::Up => MachineState::Ready(machine.since),
                Power::Down => MachineState::NotReady(machine.since),
                Power::Deleted => MachineState::Lost,
            };
            Machine {
                name: format!("n{index}"),
                state,
            }
        });
        Ordinal {
            pod: pod.map(|pod| pod.object.clone()),
            place: (pod.and_then(|pod| pod.machine))
                .filter(|it| self.topology.is_some() && self.machines[*it].power != Power::Deleted)
                .map(|it| self.place(it)),
            claim: claim.map(|claim| claim.object.clone()),
            machine,
            is_cordoned: self.is_cordoned(ordinal),
            node: claim
                .filter(|_| responds && !self.refuses_operator)
                .map(|claim| NodeReport {
                    incarnation: claim.incarnation,
                    identity: claim
                        .identity
                        .map(|identity| self.report(ordinal, identity, members)),
                }),
            has_reported: responds && !self.refuses_operator,
            is_too_old: responds
                && pod.is_some_and(|it| self.old_templates.contains(&it.object.template)),
            refuses_operator: responds && self.refuses_operator,
            certificate_expires: pod
                .filter(|pod| responds && self.expired_templates.contains(&pod.object.template))
                .map(|_| self.now - Duration::from_secs(1)),
        }
    }

    pub(super) fn report(
        &self,
        ordinal: u32,
        (cluster_id, id): (ClusterId, MemberId),
        members: &[Member],
    ) -> Identity {
        if let Some(copy) = self.copy_at(ordinal) {
            return (self.old_report(ordinal)).unwrap_or_else(|| copy.report.clone());
        }
        let raft = &self.raft;
        let is_own = raft.cluster_id == Some(cluster_id);
        let (heard, term) = raft.members.get(&id).map(|it| it.heard).unwrap_or_default();
        let is_diverged = self.flaw(ordinal) == Some(Flaw::Diverged);
        Identity {
            cluster_id,
            lineage: Lineage(cluster_id.0.wrapping_add(raft.recoveries)),
            member_id: id,
            open: raft.open && is_own && !raft.is_importing(),
            import: raft.import.filter(|_| is_own),
            auth: raft.auth.clone(),
            ended: raft.ended.clone(),
            revision: 7,
            role: if raft.leader == Some(id) {
                Role::Leader
            } else {
                Role::Follower
            },
            leader: raft.leader.filter(|_| self.is_live(id)),
            term: raft.term,
            config_index: raft.config_index - u64::from(raft.unlisted.is_some()),
            members: Vec::from_iter(members.iter().map(|it| {
                Member {
                    is_cut_off: (self.cut_links.iter())
                        .any(|&(from, to)| from == ordinal && self.member_at(to) == Some(it.id)),
                    ..it.clone()
                }
            })),
            is_joint: raft.joint.is_some(),
            members_may_be_stale: raft.unlisted.is_some(),
            removed: raft.removed.clone(),
            rolled_back: self.flaw(ordinal) == Some(Flaw::RolledBack)
                || (is_diverged && id.0.is_multiple_of(2)),
            withheld_vote: None,
            quarantined: is_diverged.then(|| "it has other entries".to_owned()),
            scoring: raft.scoring,
            ledger: LedgerExport {
                judged_ago: Some(raft.judged_ago),
                ..LedgerExport::default()
            },
            last_entry: (term, heard.as_second().unsigned_abs()),
            moved_from: None,
            comparison: self.comparison(ordinal),
            shedding: None,
            alarms: self.alarms(),
            space: Some(self.space(ordinal)),
        }
    }

    /// At the quota, each member has the alarm. A member with a full disk has it, too.
    fn alarms(&self) -> Vec<Alarm> {
        let is_at_quota = matches!(self.raft.alarm, Some(Alarm::NoSpace(_)));
        let is_full = |ordinal| self.claims.get(&ordinal).is_some_and(|claim| claim.is_full);
        let members = self.raft.members.iter();
        members
            .filter(|(_, member)| is_at_quota || is_full(member.ordinal))
            .map(|(id, _)| Alarm::NoSpace(Some(*id)))
            .chain(self.raft.alarm.filter(|_| !is_at_quota))
            .collect()
    }

    pub(super) fn listed_members(&self) -> Vec<Member> {
        let listed = self
            .raft
            .members
            .iter()
            .filter(|(id, _)| self.raft.unlisted != Some(**id));
        listed
            .map(|(id, member)| {
                let is_slow = self.flaw(member.ordinal) == Some(Flaw::Slow);
                let is_distant = self
                    .claims
                    .get(&member.ordinal)
                    .is_some_and(|it| it.is_distant);
                let was_away = member.debt > 100 && self.time_since(member.away).as_secs() <= 12;
                let score = if is_slow { -600 } else { 500 - member.debt };
                let fast_score = if is_slow || is_distant || was_away {
                    100
                } else {
                    1
                };
                let (heard, term) = member.heard;
                Member {
                    id: *id,
                    name: self.spec.pod_name(member.ordinal),
                    incarnation: Some(member.incarnation),
                    is_learner: member.is_learner,
                    last_heard_ms: (term == self.raft.term)
                        .then(|| self.time_since(heard).as_secs() * 1000),
                    active: self.is_live(*id),
                    caught_up: self.is_caught_up(*id),
                    score,
                    fast_score: Some(fast_score),
                    last_verdict: "+1 in_time".to_owned(),
                    is_cut_off: false,
                }
            })
            .collect()
    }
}
