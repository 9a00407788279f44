//! Asks each part of the planner in turn, and assembles the plan.

use std::fmt;
use std::time::Duration;

use jiff::Timestamp;

use crate::admission::Admission;
use crate::decision::{Decision, Obstacle};
use crate::notes::Notes;
use crate::observed::{Blocker, Observed};
use crate::spec::Spec;
use crate::step::Step;
use crate::view::ClusterView;
use crate::{
    audition, disks, expansion, fail_slow, founding, join, leadership, moved, old_members,
    placement, quarantine, recovery, replace, restore, rollout, size, slot, split, stop, volumes,
    window,
};

type Part = fn(&ClusterView<'_>) -> Option<Decision>;

/// The parts that plan for a cluster with a leader, the most urgent first. The first step wins. If
/// no part has a step, the plan reports the first wait.
const WITH_LEADER: [Part; 23] = [
    quarantine::report,
    replace::plan,
    leadership::transfer_from_differing_leader,
    audition::report_difference,
    rollout::report_failing_pod,
    join::plan,
    disks::clean_up,
    placement::release_blank_pod,
    disks::recreate_pod_without_claim,
    rollout::renew_broken_pod,
    disks::mark_voters,
    founding::open,
    leadership::requested_transfer,
    fail_slow::transfer_from_slow_leader,
    size::shrink,
    audition::compare,
    rollout::restart_voter,
    rollout::update_settings,
    volumes::plan,
    expansion::restart_voter,
    placement::restart_voter,
    wait_for_voters,
    volumes::report_other_class,
];

/// The next action. The operator first stores [`Plan::notes`], then applies [`Plan::workload`],
/// then takes [`Plan::step`]. If it cannot store the notes, it does nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Whether the operator has something to do.
    pub state: PlanState,
    /// The notes for the next plan.
    pub notes: Notes,
    /// `None` if the operator must not write any object.
    pub workload: Option<Workload>,
    /// The next write.
    pub step: Option<Step>,
    /// The step, or what the operator waits for.
    pub summary: String,
    /// Advice for the user, with the command. Always set if the plan is stalled.
    pub advice: Option<String>,
    /// Set once the cluster has made no progress for too long. The operator keeps trying.
    pub stalled: Option<Obstacle>,
    /// Every voter has run the template of the spec long enough to trust it.
    pub is_rolled_out: bool,
    /// Nothing is to do until the next maintenance window.
    pub only_awaits_window: bool,
}

impl Plan {
    /// Returns whether nothing is to do until the cluster may begin its rollout or its move.
    pub fn only_awaits_slot(&self) -> bool {
        self.only_awaits_window || self.summary == slot::WAITING
    }
}

/// Whether the operator has something to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanState {
    /// `spec.paused` is true. The summary says what the operator would do.
    Paused,
    /// Objects or volumes of somebody else are in the way, or the members are too old.
    Blocked,
    /// `spec.replicas` is 0, and nothing keeps the pods from ending.
    Stopped,
    /// Not all members have joined for the first time yet.
    Founding,
    /// The operator cannot reach enough members, but ready pods show that there is a quorum.
    NoContact,
    /// No leader with a quorum responds.
    QuorumLost,
    /// There is a step to take.
    Working,
    /// The operator waits for something, for example a pod.
    Waiting,
    /// The cluster matches its spec.
    Steady,
}

impl PlanState {
    /// Returns whether the operator neither works nor waits for anything.
    pub fn is_idle(self) -> bool {
        matches!(self, Self::Paused | Self::Stopped | Self::Steady)
    }
}

/// The values that the planner decides in the StatefulSet and the disruption budget.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Workload {
    /// Number of pods.
    pub replicas: u32,
    /// Hash of the pod template: [`Spec::template`], or one of [`Observed::templates`].
    pub template: String,
    /// `minAvailable` of the disruption budget.
    pub min_available: u32,
}

/// Plans the next step. `notes` are those of the last plan that was stored. No working pod is stopped
/// whose successor could not start.
pub fn plan(
    spec: &Spec,
    observed: &Observed,
    admission: &Admission,
    mut notes: Notes,
    now: Timestamp,
) -> Plan {
    restore::resume_attempt(spec, observed, admission, &mut notes);
    let observed = &*restore::hide_old_data(observed, &mut notes);
    let notes = restore::refresh(spec, observed, admission, notes, now);
    let spec = &*restore::spec_for(spec, &notes);
    let hold = || stop::hold(&ClusterView::new(spec, observed, notes.clone(), now));
    let Some(hold) = (spec.replicas == 0).then(hold).flatten() else {
        return plan_for(spec, observed, admission, notes, now);
    };
    let mut plan = plan_for(&hold.spec, observed, admission, notes, now);
    let mut summary = format!("waiting to stop: {}", hold.why);
    if plan.state == PlanState::Steady {
        plan.state = PlanState::Waiting;
    } else {
        summary = format!("{summary}; {}", plan.summary);
    }
    if let (Some(advice), Some(last_resort), Some(_)) =
        (&mut plan.advice, hold.advice, plan.stalled)
    {
        *advice = format!("{advice} {last_resort}");
    }
    Plan { summary, ..plan }
}

fn plan_for(
    spec: &Spec,
    observed: &Observed,
    admission: &Admission,
    notes: Notes,
    now: Timestamp,
) -> Plan {
    let mut before = ClusterView::new(spec, observed, notes, now);
    before.refresh_fence();
    let mut view = ClusterView::new(spec, observed, before.notes, now);
    view.admission = admission;
    view.lift_fence();
    view.refresh_recovery();
    view.refresh_quarantines();
    view.refresh_progress();
    let restoring = restore::plan(&view).or_else(|| restore::fence_attempt(&view));
    let conflict = || founding::find_conflict(&view).or_else(|| split::report(&view));
    let conflict = || conflict().filter(|_| restoring.is_none());
    let blocked = observed.blocker.as_ref().map(report_blocker);
    let blocked = blocked.or_else(|| old_members::report(&view));
    if let Some(wait) = blocked.or_else(conflict) {
        return assemble(view, PlanState::Blocked, wait);
    }
    let (mut state, mut decision) = match restoring {
        Some(decision) if decision.step.is_some() => (PlanState::Working, decision),
        Some(decision) => (PlanState::Waiting, decision),
        None => {
            view.refresh_notes();
            let (state, decision) = decide(&view);
            (state, restore::advance_attempt(&mut view, decision))
        }
    };
    if !state.is_idle() && !view.notes.replaces_members() {
        decision = recovery::fill_wait(&view, decision);
    }
    if spec.paused {
        let patch = format!(
            r#"patch raftcluster {} --type=merge -p '{{"spec":{{"paused":false}}}}'"#,
            spec.name
        );
        state = PlanState::Paused;
        decision = Decision::wait(format!("paused; otherwise: {}", decision.summary))
            .advise(format!("To continue, run {}.", spec.kubectl(&patch)));
    }
    assemble(view, state, decision)
}

fn decide(view: &ClusterView<'_>) -> (PlanState, Decision) {
    if view.spec.replicas == 0 {
        return (PlanState::Stopped, report_stop(view));
    }
    let founded = view.notes.founded;
    if let Some(decision) = recovery::plan(view) {
        let state = match view.leader {
            _ if !founded => PlanState::Founding,
            Some(_) => PlanState::Working,
            None => PlanState::QuorumLost,
        };
        let release = placement::release_blank_pod(view)
            .filter(|it| it.step.is_some() && decision.step.is_none());
        return (state, release.unwrap_or(decision));
    }
    if view.leader.is_none() {
        let wait = view.advise_recovery(view.wait_for_quorum());
        let state = match wait.obstacle {
            _ if !founded => PlanState::Founding,
            Obstacle::QuorumLost => PlanState::QuorumLost,
            _ => PlanState::NoContact,
        };
        let found = || if founded { None } else { founding::plan(view) };
        let renewal = rollout::renew_broken_pod(view).map(|renewal| renewal.because(wait.obstacle));
        // A pod without a claim would keep the copies waiting for ever.
        let copies = || {
            let next = moved::plan(view)?;
            Some(disks::recreate_pod_without_claim(view).unwrap_or(next))
        };
        let next = renewal.or_else(copies).or_else(found);
        let release = placement::release_blank_pod(view).filter(|_| next.is_none() || !founded);
        let prepare = volumes::plan(view).filter(|prepare| prepare.step.is_some());
        let chosen = Decision::choose(
            [next, release, Some(wait.clone()), prepare]
                .into_iter()
                .flatten(),
        );
        return (state, chosen.unwrap_or(wait));
    }
    if !view.knows_members() {
        let state = if founded {
            PlanState::Waiting
        } else {
            PlanState::Founding
        };
        let wait = Decision::wait("waiting for the leader to commit and apply its log");
        return (state, rollout::renew_broken_pod(view).unwrap_or(wait));
    }
    let chosen = Decision::choose(WITH_LEADER.iter().filter_map(|part| part(view)));
    let chosen = chosen.or_else(|| restore::report_fenced_pod(view));
    let chosen = chosen.or_else(|| rollout::report_failure(view));
    match chosen.or_else(|| wait_for_turn(view)) {
        Some(decision) if !founded => (PlanState::Founding, decision),
        Some(decision) if decision.step.is_some() => (PlanState::Working, decision),
        Some(decision) => (PlanState::Waiting, decision),
        None => {
            let mut remarks = replace::describe_slow_members(view);
            remarks.extend(view.describe_temporary_member());
            remarks.extend(placement::describe_wait_for_slot(view));
            remarks.extend(window::describe_wait_to_rebalance(view));
            let remarks = remarks.join("; ");
            let summary = if remarks.is_empty() {
                "up to date"
            } else {
                &remarks
            };
            let mut wait = founding::wait_for_import(view);
            if let Some(wait) = wait.as_mut().filter(|_| !remarks.is_empty()) {
                wait.summary = format!("{}; {remarks}", wait.summary);
            }
            (PlanState::Steady, wait.unwrap_or(Decision::wait(summary)))
        }
    }
}

fn assemble(mut view: ClusterView<'_>, state: PlanState, mut decision: Decision) -> Plan {
    let workload = (!matches!(state, PlanState::Paused | PlanState::Blocked)).then(|| Workload {
        replicas: if view.notes.replaces_members() {
            0
        } else {
            size::workload_replicas(&view)
        },
        template: view.statefulset_template(decision.renews_pod).to_owned(),
        min_available: size::min_available(&view),
    });
    let is_idle = state.is_idle();
    let deadline = decision.deadline.unwrap_or(view.spec.patience() * 2);
    let mut stalled =
        (!is_idle && view.time_without_progress() >= deadline).then_some(decision.obstacle);
    // A quarantine stays in the report while the operator takes other steps.
    let is_restoring = (view.notes.restore.as_ref()).is_some_and(restore::Note::is_under_way);
    if stalled.is_none()
        && !is_idle
        && !is_restoring
        && view.leader.is_some()
        && let Some(quarantine) = quarantine::report(&view)
    {
        stalled = Some(quarantine.obstacle);
        decision.summary = format!("{}; {}", decision.summary, quarantine.summary);
        decision.advice = quarantine.advice;
    }
    // A failed rollout stays in the report while the operator deals with something else.
    if let Some(failure) = rollout::report_failure(&view).filter(|_| !is_idle && stalled.is_none())
    {
        stalled = Some(failure.obstacle);
        decision.summary = format!("{}; {}", decision.summary, failure.summary);
        decision.advice = failure.advice;
    }
    if stalled.is_some() && decision.advice.is_none() {
        let describe = view
            .spec
            .kubectl(&format!("describe raftcluster {}", view.spec.name));
        decision.advice = Some(format!("Read the events with {describe}."));
    }
    if decision.advice.is_none() {
        decision.advice = founding::wait_for_import(&view).and_then(|wait| wait.advice);
    }
    // The change that waits may be the cure.
    if let (Some(_), Some(wait), Some(advice)) =
        (stalled, wait_for_turn(&view), &mut decision.advice)
    {
        decision.summary = format!("{}; {}", decision.summary, wait.summary);
        *advice = format!("{advice} {}", wait.advice.unwrap_or_default());
    }
    // A wait for a user or a slot needs no clock, and must not use up the time of the next wait.
    if is_idle || deadline.is_zero() || deadline == Duration::MAX {
        view.notes.progress = None;
    }
    if is_idle && view.notes.spread.running_attempt().is_none() {
        view.notes.spread.moving = None;
    }
    if let Some(step) = &decision.step {
        view.note_step(step);
    }
    let is_rolled_out =
        view.leader.is_some() && view.voters().all(|voter| view.proves_template(voter));
    if let Some(workload) = &workload {
        view.note_slot(&workload.template, is_rolled_out);
    }
    Plan {
        state,
        only_awaits_window: window::wait(&view).is_some_and(|it| it.summary == decision.summary),
        notes: view.notes,
        workload,
        step: decision.step,
        summary: decision.summary,
        advice: decision.advice,
        stalled,
        is_rolled_out,
    }
}

fn wait_for_turn(view: &ClusterView<'_>) -> Option<Decision> {
    slot::wait(view).or_else(|| window::wait(view))
}

fn report_stop(view: &ClusterView<'_>) -> Decision {
    let voters = view.notes.members.iter().filter(|note| !note.is_learner);
    let deleted = (voters.clone())
        .filter(|note| view.claim(note.ordinal).is_none_or(|it| it.terminating))
        .map(|note| view.spec.claim_name(note.ordinal));
    let summary = match (view.pods().next(), &*Vec::from_iter(deleted).join(", ")) {
        (Some(_), "") => "stopping all pods; their volumes stay".to_owned(),
        (None, "") if view.notes.restore.iter().any(restore::Note::refounds) => {
            "stopped during a restore in place; only the backup has the data".to_owned()
        }
        (None, "") => "stopped; the volumes keep the data".to_owned(),
        (Some(_), claims) => format!("stopping all pods; deleted with their data: {claims}"),
        (None, claims) => format!("stopped; deleted with their data: {claims}"),
    };
    let size = Some(voters.count()).filter(|size| *size > 0).unwrap_or(3);
    let name = &view.spec.name;
    let scale = format!("scale raftcluster {name} --replicas={size}");
    Decision::wait(summary).advise(format!("To start it, run {}.", view.spec.kubectl(&scale)))
}

fn report_blocker(blocker: &Blocker) -> Decision {
    let (text, obstacle) = match blocker {
        Blocker::LeftOver(text) => return Decision::wait(text),
        Blocker::NameTaken(text) => (text, Obstacle::NameTaken),
        Blocker::SecretIncomplete(text) => (text, Obstacle::SecretIncomplete),
    };
    Decision::wait(text)
        .because(obstacle)
        .stalls_after(Duration::ZERO)
}

/// A voter that only lags behind for a moment is normal under load.
fn wait_for_voters(view: &ClusterView<'_>) -> Option<Decision> {
    let voter = view.voters().find(|voter| {
        let is_ready = view
            .pod(voter.ordinal)
            .is_some_and(|pod| pod.ready && !pod.terminating);
        !is_ready || !view.is_heard(*voter) || view.node(voter.ordinal).is_none()
    })?;
    Some(view.wait_for(voter.ordinal))
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.state, self.summary)
    }
}
