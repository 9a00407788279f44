//! Lets one member continue after a lost quorum, when a person asks for it. A quarantined
//! member may also replace a majority that still has a quorum.
//!
//! ```text
//! StartRecovery   the notes get the decision, and the client Service its fence
//! Recover         the survivor begins a new lineage; its pod is verified and serves
//! EndLineage      each member of the old lineage that responds is told to end
//! ...             the cluster grows; old disks go one at a time, like old copies
//! ```

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::fence::PendingRecovery;
use crate::ids::Lineage;
use crate::notes::Since;
use crate::observed::Identity;
use crate::rollout;
use crate::spec::RecoverRequest;
use crate::step::Step;
use crate::view::ClusterView;

/// Lifts the revision above any that the lost members may have given to clients.
const BUMP_REVISION: u64 = 1_000_000_000;
/// A member that still has its lineage this long after the last call has not acted on any call.
const CALL_SETTLED_AFTER: Duration = Duration::from_secs(30);
/// Kubelets restart old members. If each restart came before all other steps, the cluster might never
/// get to delete their disks. So the end of one member is only urgent this often.
const END_URGENT_EVERY: Duration = Duration::from_secs(30);

/// While a recovery is pending, this part always decides: no other one may change the cluster.
pub(crate) fn plan(view: &ClusterView<'_>) -> Option<Decision> {
    let is_urgent = |ordinal| !view.was_told_to_end(ordinal);
    let decision = end_old_member(view, is_urgent).or_else(|| match view.pending_recovery() {
        Some(pending) => Some(advance(view, pending)),
        None => Some(decide(view, view.open_request()?)),
    })?;
    Some(match view.leader {
        Some(_) => decision,
        None => decision.because(Obstacle::QuorumLost),
    })
}

/// Uses a plan that would only wait to end an old member that has started again.
pub(crate) fn fill_wait(view: &ClusterView<'_>, decision: Decision) -> Decision {
    let is_wait = decision.step.is_none() && !decision.renews_pod;
    match end_old_member(view, |_| is_wait) {
        Some(end) => Decision {
            step: end.step,
            summary: format!("{}; {}", end.summary, decision.summary),
            ..decision
        },
        None => decision,
    }
}

fn end_old_member(view: &ClusterView<'_>, is_due: impl Fn(u32) -> bool) -> Option<Decision> {
    let (ordinal, own) = view
        .all_identities()
        .find(|(ordinal, own)| is_due(*ordinal) && view.has_ended(own.lineage) && !own.is_held())?;
    let (id, lineage, name) = (own.member_id, own.lineage, view.spec.pod_name(ordinal));
    let step = Step::EndLineage {
        id,
        ordinal,
        lineage,
    };
    let summary = format!("stop {name} (member {id}): the cluster has continued without it");
    Some(Decision::step(step, summary))
}

/// A request is carried out now or never, so that it cannot take effect in a later outage.
fn decide(view: &ClusterView<'_>, request: &RecoverRequest) -> Decision {
    let id = request.member;
    let checked = check(view, request).and_then(|ordinal| {
        let why = "a quorum may still return by itself; wait for status.recovery";
        let is_due = view.lost_quorum().is_some() || is_quarantined(view, request);
        is_due.then_some(ordinal).ok_or(why.to_owned())
    });
    match checked {
        Ok(ordinal) => {
            let step = Step::StartRecovery {
                id,
                ordinal,
                lineage: request.lineage,
            };
            let name = view.spec.pod_name(ordinal);
            let summary =
                format!("start recovering from {name} (member {id}): a user asked for it");
            Decision::step(step, summary)
        }
        Err(why) => decline(&format!("do not recover from member {id}: {why}")),
    }
}

/// Returns the ordinal of the requested member, or why it must not continue.
fn check(view: &ClusterView<'_>, request: &RecoverRequest) -> Result<u32, String> {
    let is_quarantined = is_quarantined(view, request);
    if view.may_have_quorum() && !is_quarantined {
        return Err("the cluster has a quorum".to_owned());
    }
    let mut survivors = view.survivors().into_iter();
    match survivors.find(|(_, own)| own.member_id == request.member) {
        None if is_quarantined => Err("it does not respond, or was removed".to_owned()),
        None => Err("it is not among the survivors in status.recovery".to_owned()),
        Some((_, own)) if own.lineage != request.lineage => Err(format!(
            "the request is for lineage {}, but the member has lineage {}",
            request.lineage, own.lineage
        )),
        Some((ordinal, _)) => Ok(ordinal),
    }
}

fn is_quarantined(view: &ClusterView<'_>, request: &RecoverRequest) -> bool {
    (view.notes.quarantined.iter()).any(|note| note.id == request.member)
}

fn advance(view: &ClusterView<'_>, pending: PendingRecovery) -> Decision {
    let (id, ordinal) = (pending.member, pending.ordinal);
    let name = view.spec.pod_name(ordinal);
    let context = format!("recovering from {name}");
    let cancel = |why: &str| decline(&format!("do not recover from member {id}: {why}"));
    if is_disk_gone(view, pending) {
        return cancel("its disk is gone");
    }
    let asked = view.notes.recover_called;
    // A silent member may have continued already.
    if view.node(ordinal).is_none() && asked.is_some() {
        let wait = || wait_for_survivor(view, ordinal).in_context(&context);
        return rollout::renew_broken_pod(view).unwrap_or_else(wait);
    }
    let request = view.open_request().filter(|request| request.names(pending));
    let request = request.ok_or("the annotation was withdrawn".to_owned());
    if let Err(why) = request.and_then(|request| check(view, request)) {
        if asked.is_some_and(|at| view.time_since(at) < CALL_SETTLED_AFTER) {
            return Decision::wait("waiting to see whether it has continued").in_context(&context);
        }
        return cancel(&why);
    }
    if view.observed.fence != view.notes.fence {
        return Decision::wait("waiting for the client Service to exclude the other members")
            .in_context(&context);
    }
    let step = Step::Recover {
        id,
        ordinal,
        lineage: pending.lineage,
        bump_revision: BUMP_REVISION,
    };
    Decision::step(step, format!("let {name} (member {id}) continue alone"))
}

fn decline(summary: &str) -> Decision {
    Decision::step(Step::DeclineRecovery, summary)
}

fn is_disk_gone(view: &ClusterView<'_>, pending: PendingRecovery) -> bool {
    if let Some(node) = view.node(pending.ordinal) {
        return (node.identity.as_ref()).is_none_or(|own| own.member_id != pending.member);
    }
    // Without the fence, a Service also leads to a terminating pod if no other one is ready.
    let is_pod_leaving = view
        .pod(pending.ordinal)
        .is_none_or(|pod| pod.terminating && !pod.ready);
    view.claim(pending.ordinal)
        .is_none_or(|claim| claim.is_unused || (claim.terminating && is_pod_leaving))
}

fn wait_for_survivor(view: &ClusterView<'_>, ordinal: u32) -> Decision {
    let (claim, pod) = (view.spec.claim_name(ordinal), view.spec.pod_name(ordinal));
    let delete = view.spec.kubectl(&format!("delete pvc/{claim} pod/{pod}"));
    let wait = view.wait_for(ordinal);
    let advice = format!(
        "{} The client Service routes to no member in the meantime. To discard this member's \
         data and abandon the recovery, run {delete}.",
        wait.advice.as_deref().unwrap_or_default()
    );
    wait.advise(advice.trim_start())
}

impl ClusterView<'_> {
    /// Returns whether the pod at this ordinal may pass the fence, or `None` if that is not known now.
    pub fn is_admitted(&self, ordinal: u32) -> Option<bool> {
        let node = self.node(ordinal)?;
        let is_current = |own: &Identity| own.moved_from.is_none() && !self.is_left_behind(own);
        Some(self.pending_recovery().is_none() && node.identity.as_ref().is_some_and(is_current))
    }

    /// Notes the lineages that have ended. The leader must be determined anew afterwards.
    pub(crate) fn refresh_fence(&mut self) {
        // Only a lost status explains a fence in a cluster that is not founded.
        if !self.notes.founded && self.observed.fence.is_some() {
            self.notes.fence.clone_from(&self.observed.fence);
            self.notes.recover_called = self.pending_recovery().map(|_| self.now);
        }
        (self.notes.told_to_end).retain(|told| self.now < told.since + END_URGENT_EVERY);
        if self.spec.recover.is_none() {
            self.notes.handled.recover = None;
        }
        if let Some(ended) = self.find_ended_lineage() {
            self.note_end(ended);
        }
        if let Some(request) = self.open_request().filter(|it| self.has_ended(it.lineage)) {
            self.notes.handled.recover = Some(request.value.clone());
        }
        self.notes.founded |= self.notes.fence.is_some() && !self.notes.replaces_members();
    }

    /// Lifts the fence once each disk belongs to a member, or a restore has deleted them all.
    pub(crate) fn lift_fence(&mut self) {
        let has_old_node = (self.all_identities()).any(|(_, own)| self.has_ended(own.lineage));
        if (self.has_only_members() && !has_old_node) || self.has_ended_old_members() {
            self.notes.fence = None;
        }
    }

    /// Notes a step of this part, before it is taken.
    pub(crate) fn note_recovery(&mut self, step: &Step) {
        match *step {
            Step::StartRecovery {
                id,
                ordinal,
                lineage,
            } => {
                self.notes.fence.get_or_insert_default().pending = Some(PendingRecovery {
                    member: id,
                    ordinal,
                    lineage,
                    decided: self.now,
                });
            }
            Step::Recover { .. } => self.notes.recover_called = Some(self.now),
            Step::EndLineage { ordinal, .. } if !self.was_told_to_end(ordinal) => {
                self.notes.told_to_end.push(Since {
                    value: ordinal,
                    since: self.now,
                });
            }
            Step::DeclineRecovery => {
                let pending = self.notes.fence.as_mut().and_then(|it| it.pending.take());
                self.notes.fence.take_if(|fence| fence.ended.is_empty());
                self.notes.recover_called = None;
                // A request that has replaced the pending one gets its own turn.
                let request = self.spec.recover.as_ref();
                if let Some(request) = request.filter(|it| pending.is_none_or(|own| it.names(own)))
                {
                    self.notes.handled.recover = Some(request.value.clone());
                }
            }
            _ => {}
        }
    }

    fn was_told_to_end(&self, ordinal: u32) -> bool {
        self.notes
            .told_to_end
            .iter()
            .any(|told| told.value == ordinal)
    }

    /// A compromised node can claim anything, and the claim would cost the others their disks. So it
    /// only counts if a person has asked to end this lineage, or if a majority agrees.
    fn find_ended_lineage(&self) -> Option<Lineage> {
        let nodes = || self.identities().map(|(_, own)| own);
        let witnesses = |lineage| nodes().filter(|own| own.ended.contains(&lineage)).count();
        if let Some(pending) = self.pending_recovery() {
            // A node reports its new lineage before it has applied the end of the old one.
            let has_left =
                |own: &Identity| own.member_id == pending.member && own.lineage != pending.lineage;
            let has_ended = nodes().any(has_left) || witnesses(pending.lineage) > 0;
            return has_ended.then_some(pending.lineage);
        }
        let size = self.notes.members.len().max(self.spec.replicas as usize);
        let requested = self.open_request().map(|request| request.lineage);
        let mut seen = nodes().map(|own| own.lineage);
        requested
            .filter(|lineage| !self.has_ended(*lineage) && witnesses(*lineage) > 0)
            .or_else(|| seen.find(|lineage| witnesses(*lineage) > size / 2))
    }

    /// The next leader lists the members anew.
    fn note_end(&mut self, lineage: Lineage) {
        let notes = &mut self.notes;
        let fence = notes.fence.get_or_insert_default();
        fence.ended.push(lineage);
        let survivor = fence.pending.take().map(|pending| pending.member);
        notes.members.retain(|note| Some(note.id) == survivor);
        (notes.recover_called, notes.leaderless_since) = (None, None);
    }

    /// Returns the annotation `raftery.dev/recover`, unless it is handled.
    fn open_request(&self) -> Option<&RecoverRequest> {
        let handled = self.notes.handled.recover.as_ref();
        (self.spec.recover.as_ref()).filter(|request| handled != Some(&request.value))
    }
}

impl RecoverRequest {
    fn names(&self, pending: PendingRecovery) -> bool {
        (self.member, self.lineage) == (pending.member, pending.lineage)
    }
}
