//! The check before the operator stops a working pod: Kubernetes must admit its successor, and a
//! node must take the admitted pod. A cluster in which no pod is due for a change makes no request.

use std::time::{Duration, SystemTime};

use k8s_openapi::api::core::v1::{Pod, PodTemplateSpec};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use raftery_plan::mongodb::{self, growth};
use raftery_plan::{Plan, Step};
use raftery_status::names::conditions::BACKUP_CURRENT;

use super::pass::Pass;
use super::rollback::BACKUP_BROKEN_AFTER;
use crate::api::DesiredCluster;
use crate::backup::BackupPlan;
use crate::error::format_error_chain;
use crate::events;
use crate::kubernetes::Objects;
use crate::observe::{ObservedMongodb, Probe, Snapshot, placement_of, successor, template_of};
use crate::resources::{
    backup_deployment, has_same_hash, is_mongodb_tls_current, is_mongodb_tls_usable,
    is_rendered_alike, mongodb_statefulset, statefulset, write_set_account,
};
use crate::status::BackupInputs;
use crate::template::Template;

/// This long before MongoDB's certificates expire, their renewal is a repair that nothing holds up.
const RENEWAL_MARGIN: Duration = Duration::from_hours(24);

impl Pass<'_> {
    /// Notes the scheduling rules that a member's pod with the template of the spec has after admission.
    pub(super) async fn observe_placement(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &mut Snapshot,
        template: &Template,
    ) {
        let (children, wanted) = (&snapshot.children, &template.inputs.pod_template.spec);
        let alike = children.pods.values().find(|pod| {
            let own = children.templates.get(template_of(pod));
            own.is_some_and(|it| it.inputs.pod_template.spec == *wanted)
        });
        let mut placement = match (alike, any_working_pod(snapshot)) {
            (Some(pod), _) => placement_of(pod.spec.as_ref()),
            (None, Some(running)) if !desired.skips_admission => {
                let next = members_template(desired, snapshot, template);
                self.probe(&next, running, false).await.placement
            }
            (None, _) => Box::new(wanted.clone()),
        };
        // A pod does not tell an empty list from none.
        (placement.topology_spread_constraints).clone_from(&wanted.topology_spread_constraints);
        snapshot.placement = placement;
    }

    pub(super) async fn observe_mobility(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &mut Snapshot,
    ) {
        let (context, notes) = (self.context, self.status.operator.planner());
        let readers = (&context.fleet.platform, &context.client);
        let affinities = &mut self.memory.volume_affinities;
        (affinities.find_mobility(readers, &desired.goal.template, notes, snapshot)).await;
    }

    /// Completes [`Snapshot::admission`] if a plan would otherwise stop a member, or advise that.
    pub(super) async fn check_members(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &mut Snapshot,
        template: &Template,
        now: Timestamp,
    ) {
        if desired.skips_admission {
            return;
        }
        let notes = self.status.notes();
        let restores = snapshot.view(desired, &notes).may_replace_volumes();
        let is_queued = self.context.rollouts_max > 0 && notes.wants_slot();
        let plan = snapshot.plan(desired, notes, now);
        let (Some(workload), Some(set)) = (&plan.workload, &snapshot.observed.statefulset) else {
            return;
        };
        // The StatefulSet gets a new template just before a pod is stopped.
        let renews = workload.template != set.template && workload.template == template.hash;
        let stopped = if renews {
            let mut later = snapshot.observed.clone();
            if let Some(set) = &mut later.statefulset {
                (set.template, set.is_settled) = (template.hash.clone(), true);
            }
            let (admission, notes) = (&snapshot.admission, plan.notes.clone());
            let next = raftery_plan::plan(&desired.goal, &later, admission, notes, now);
            stopped_by(&next, snapshot)
        } else {
            stopped_by(&plan, snapshot)
        };
        // If a replacement finds no room, the status advises to discard the old disk first.
        let is_stuck = set.create_error.is_some() || plan.stalled.is_some();
        let replaced = (plan.notes.members.iter()).find(|it| it.replacing_since.is_some());
        let due = stopped.or(replaced.filter(|_| is_stuck).map(|it| it.ordinal));
        if !(restores || renews || due.is_some()) {
            return;
        }
        // Pods differ in how much of a full quota they free.
        let pods = &snapshot.children.pods;
        let predecessors: Vec<&Pod> = if restores {
            let pods = pods.values().map(|pod| &**pod);
            (pods.filter(|pod| pod.metadata.deletion_timestamp.is_none())).collect()
        } else {
            let own = due.and_then(|ordinal| pods.get(&ordinal));
            Vec::from_iter(own.map(|pod| &**pod).or(any_working_pod(snapshot)))
        };
        let template = (snapshot.children.templates.get(&workload.template)).unwrap_or(template);
        let next = members_template(desired, snapshot, template);
        let is_urgent = restores || (!is_queued && (renews || stopped.is_some()));
        let mut result = None;
        for running in predecessors {
            let probe = self.probe(&next, running, is_urgent).await;
            if result.insert(probe).refusal.is_some() {
                break;
            }
        }
        let Some(probe) = result else {
            return;
        };
        let is_spare = !restores && desired.goal.replicas >= 3;
        for (ordinal, pod) in &snapshot.children.pods {
            if !self.has_node((pod, pod), &probe, is_spare).await {
                snapshot.admission.stranded.insert(*ordinal);
            }
        }
        snapshot.admission.refusal = probe.refusal;
        snapshot.admission.unavailable = probe.unavailable;
    }

    /// Holds the Deployment if its pod works and could not be replaced. A restore in place replaces it
    /// once clients are locked out, so that is checked in advance.
    pub(super) async fn check_backup(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        backup: &mut BackupInputs,
    ) {
        let Some((BackupPlan::Run(workload), seen)) = &backup.planned else {
            return;
        };
        let (Some(live), Some(pod)) = (seen.working_deployment(), &seen.pod_object) else {
            return;
        };
        let notes = self.status.notes();
        if desired.goal.replicas == 0 || notes.restore.iter().any(|it| it.is_under_way()) {
            return;
        }
        let restores = snapshot.view(desired, &notes).may_replace_volumes();
        let is_broken = seen.report().is_some_and(|it| !it.errors.is_empty())
            && self.status.condition(BACKUP_CURRENT).is_some_and(|it| {
                let age = Timestamp::now().duration_since(it.last_transition_time.0);
                it.status == "False" && age >= BACKUP_BROKEN_AFTER
            });
        // The pod of a finished restore backs nothing up, and the change may be the cure for an error.
        let works = (workload.job.is_restore() || seen.pod.iter().any(|it| it.url.is_some()))
            && (backup.may_be_reconnecting || !is_broken);
        let is_current = |it: &DesiredCluster| template_of(pod) == workload.hash(it);
        let next = backup_deployment(desired, workload, Some(live));
        if !restores {
            if !works || (is_current(desired) && is_rendered_alike(&next, live)) {
                return;
            }
            backup.held = self.why_keep_unproven(desired, pod, is_current);
        }
        if backup.held.is_none() {
            backup.held = self.why_keep(desired, &next.spec.template, pod).await;
            backup.is_change_refused = backup.held.is_some() && !restores;
        }
    }

    /// Returns why a working MongoDB must keep running although the plan or new certificates would
    /// restart it.
    pub(super) async fn check_mongodb(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        seen: &ObservedMongodb,
        plan: &mongodb::Plan,
    ) -> Option<String> {
        let works = seen.has_ready_pod() && !snapshot.is_export_denied;
        let managed =
            (desired.spec.ledger.managed()).filter(|_| desired.spec.replicas != 0 && works)?;
        let (live, pod) = (seen.statefulset.as_deref()?, seen.pod.as_deref()?);
        let (tls, now) = (seen.tls_secret.as_deref()?, SystemTime::now());
        let needs_short_name = snapshot.children.uses_short_mongodb_name(desired);
        if !is_mongodb_tls_usable(desired, tls, needs_short_name, now + RENEWAL_MARGIN) {
            return None;
        }
        let render = |it: &DesiredCluster| mongodb_statefulset(it, managed, plan, tls, Some(live));
        let next = render(desired);
        let renews = !is_mongodb_tls_current(desired, tls, needs_short_name, now);
        if !renews && plan.volume != Some(growth::Step::RestartPod) {
            let is_current =
                |it: &DesiredCluster| has_same_hash(&render(it).spec.template, &live.spec.template);
            if is_current(desired) && is_rendered_alike(&next, live) {
                return None;
            }
            if let Some(why) = self.why_keep_unproven(desired, pod, is_current) {
                return Some(why);
            }
        }
        self.why_keep(desired, &next.spec.template, pod).await
    }

    /// Operators before 0.12.0 give the backup and MongoDB the settings of the spec at once. An upgrade
    /// restarts no pod, so one that works with them keeps them until a rollout is complete.
    fn why_keep_unproven(
        &self,
        desired: &DesiredCluster,
        running: &Pod,
        is_current: impl Fn(&DesiredCluster) -> bool,
    ) -> Option<String> {
        // The first complete rollout sets this note.
        if self.status.operator.inherited_metadata.is_some() {
            return None;
        }
        let mut unproven = desired.clone();
        unproven.proven = None;
        let name = running.name_any();
        (is_current(&unproven) && !is_current(desired))
            .then(|| format!("pod {name} has a spec.podTemplate that the members have not proven"))
    }

    /// Returns why a pod other than a member's must keep running, with advice.
    async fn why_keep(
        &mut self,
        desired: &DesiredCluster,
        next: &PodTemplateSpec,
        running: &Pod,
    ) -> Option<String> {
        let cause = self.why_not_returning(desired, next, running).await?;
        Some(format!(
            "pod {} keeps running as it is, because {cause}. {}",
            running.name_any(),
            desired.goal.advise_skipping_admission()
        ))
    }

    async fn why_not_returning(
        &mut self,
        desired: &DesiredCluster,
        next: &PodTemplateSpec,
        running: &Pod,
    ) -> Option<String> {
        if desired.skips_admission {
            return None;
        }
        let probe = self.probe(next, running, true).await;
        if let Some(refusal) = &probe.refusal {
            return Some(format!("a new pod would be refused: {refusal}"));
        }
        let next = Box::new(successor(next, running));
        let volumes = next.spec.iter().flat_map(|it| &it.volumes).flatten();
        for name in Vec::from_iter(
            volumes.filter_map(|it| Some(&it.persistent_volume_claim.as_ref()?.claim_name)),
        ) {
            match self.objects.find(&self.cache.claims, name).await {
                Ok(Some(_)) => {}
                Ok(None) => return Some(format!("PVC {name} does not exist")),
                Err(error) => return Some(format_error_chain(&error)),
            }
        }
        (!self.has_node((running, &next), &probe, false).await).then(|| {
            "its requests, labels or taints keep a new pod off each Kubernetes node that can use its volumes".to_owned()
        })
    }

    async fn probe(&mut self, next: &PodTemplateSpec, running: &Pod, is_urgent: bool) -> Probe {
        // The client of this reconciliation may reuse an old list of the quotas.
        let objects = Objects::new(&self.context.client, self.objects.namespace);
        let probes = &mut self.memory.probes;
        let probe = Box::pin(probes.ask(objects, next, running, self.pace, is_urgent)).await;
        let was_unavailable = self.memory.lacks_dry_run;
        self.memory.lacks_dry_run = probe.unavailable.is_some();
        if let Some(why) = probe.unavailable.as_ref().filter(|_| !was_unavailable) {
            let note = format!("pods restart without a dry run of their successors: {why}");
            self.events.push(events::warning("NoDryRun", &note));
        }
        probe
    }

    async fn has_node(&self, pods: (&Pod, &Pod), probe: &Probe, is_spare: bool) -> bool {
        let (platform, client) = (&self.context.fleet.platform, &self.context.client);
        Box::pin(platform.has_node((client, self.objects), pods, probe, is_spare)).await
    }
}

/// Adds the results of the dry run that the planner does not mention.
pub(super) fn explain(plan: &mut Plan, desired: &DesiredCluster, snapshot: &Snapshot) {
    let admission = &snapshot.admission;
    let is_news = |why: &&String| !plan.summary.contains(*why) && !plan.only_awaits_slot();
    let [refusal, unavailable] =
        [&admission.refusal, &admission.unavailable].map(|it| it.as_ref().filter(is_news));
    if let Some(why) = refusal {
        plan.summary += &format!("; a new pod would be refused: {why}");
        let skip = desired.goal.advise_skipping_admission();
        let advice = plan.advice.take();
        plan.advice = Some(Vec::from_iter(advice.into_iter().chain([skip])).join(" "));
    }
    if let Some(why) = unavailable {
        plan.summary += &format!("; a dry run of new pods is not possible: {why}");
    }
}

/// Returns the ordinal of the working pod that the step of a plan stops or replaces for its template.
fn stopped_by(plan: &Plan, snapshot: &Snapshot) -> Option<u32> {
    let outside_pool = &snapshot.admission.mobility.outside_pool;
    match plan.step {
        Some(Step::EvictPod { ordinal, .. }) => Some(ordinal),
        Some(Step::DeletePod { ordinal, .. }) => responds(snapshot, ordinal).then_some(ordinal),
        Some(Step::StartReplacement { ordinal, .. }) => outside_pool.get(&ordinal).copied(),
        _ => None,
    }
}

fn any_working_pod(snapshot: &Snapshot) -> Option<&Pod> {
    snapshot.children.pods.iter().find_map(|(ordinal, pod)| {
        let works = pod.metadata.deletion_timestamp.is_none() && responds(snapshot, *ordinal);
        works.then_some(&**pod)
    })
}

fn responds(snapshot: &Snapshot, ordinal: u32) -> bool {
    (snapshot.observed.ordinals.get(&ordinal)).is_some_and(|seen| seen.node.is_some())
}

fn members_template(
    desired: &DesiredCluster,
    snapshot: &Snapshot,
    template: &Template,
) -> PodTemplateSpec {
    let live = snapshot.working_statefulset();
    let mut set = statefulset(desired, template, 0, live);
    write_set_account(
        &mut set,
        snapshot.children.statefulset.as_deref(),
        live.is_some(),
    );
    set.spec.template
}
