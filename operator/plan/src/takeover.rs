//! Takes over a cluster of the release e2a9e84. Its members cannot talk to today's, and the selector
//! of its StatefulSet is immutable, so all members stop once.
//!
//! ```text
//! Waiting    check; once the owner asks, label the objects and issue certificates
//! Stopping   delete the StatefulSets and their pods, and wait until the pods are gone
//! Done       the main plan creates a StatefulSet, and the nodes convert their volumes
//! ```
//!
//! The operator stores the phase before it takes a step. The main plan only runs in the phase
//! `Done`, and this plan has no step that deletes a volume claim.

mod conversion;

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::observed::{Machine, MachineState, ObjectVersion};
use crate::spec::Spec;

pub(crate) use conversion::mark_old_claims;

/// The kubelet gets this long to confirm the end of a pod whose grace period is over.
const CONFIRMATION_TIME: SignedDuration = SignedDuration::from_secs(15);

/// How far a takeover has come. The serialised form is `status.operator.takeover`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The old members are undisturbed.
    Waiting,
    /// The outage has begun. Only `spec.paused` interrupts the takeover now.
    Stopping,
    /// No old pod is left.
    Done,
}

/// An old cluster. The objects must be read from the API server, the StatefulSets before the pods
/// and the pods before the claims.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The annotation that starts the takeover, as `KEY=VALUE`.
    pub request: String,
    /// The RaftCluster has that annotation.
    pub is_requested: bool,
    /// The volumes were taken over before, by a RaftCluster that was deleted.
    pub is_converted: bool,
    /// Why the new members could not start.
    pub obstacle: Option<Obstacle>,
    /// The objects that stay, and lack today's labels.
    pub unlabelled: Vec<Object>,
    /// The Secrets contain everything that new pods mount.
    pub has_certificates: bool,
    /// The StatefulSets of the members and of a managed MongoDB.
    pub statefulsets: Vec<Object>,
    /// The pods of the members.
    pub pods: Vec<Pod>,
    /// The UIDs of the members' volume claims, by ordinal.
    pub claims: BTreeMap<u32, String>,
}

/// A reason not to stop the old members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    /// What is wrong.
    pub summary: String,
    /// What a user can do about it.
    pub advice: String,
}

/// One version of an object of the old cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// For example `Service`.
    pub kind: String,
    /// `metadata.name`.
    pub name: String,
    /// The precondition of a write.
    pub version: ObjectVersion,
}

/// The pod of an old member.
#[derive(Clone, Debug)]
pub struct Pod {
    /// Its name and version.
    pub object: Object,
    /// The end of its grace period, if it is being deleted.
    pub deadline: Option<Timestamp>,
    /// Its Kubernetes node, if it is scheduled.
    pub machine: Option<Machine>,
}

/// A single write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Add today's labels to an object, and today's keys to the Secret of MongoDB.
    Label(Object),
    /// Create the CAs, and publish the certificate of the admin ports.
    IssueCertificates,
    /// Delete a StatefulSet. Its volume claims stay.
    DeleteStatefulSet(Object),
    /// Delete a pod with its normal grace period.
    DeletePod(Object),
}

/// The next action. The operator first stores the phase, then takes the step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The phase for the next plan.
    pub phase: Phase,
    /// The next write.
    pub step: Option<Step>,
    /// The step, or what the operator waits for.
    pub summary: String,
    /// The reason of the condition `Stalled` and the advice, if a user has to act.
    pub stalled: Option<(&'static str, String)>,
}

/// Plans the next step. `phase` is that of the last plan that was stored.
pub fn plan(spec: &Spec, observed: &Observed, phase: Phase, now: Timestamp) -> Plan {
    let plan = match phase {
        Phase::Waiting => prepare(spec, observed).unwrap_or_else(|| stop(spec, observed, now)),
        Phase::Stopping => stop(spec, observed, now),
        Phase::Done => Plan::wait(Phase::Done, "the cluster was taken over"),
    };
    if spec.paused && (plan.step.is_some() || plan.phase != phase) {
        let edit = spec.edit_command();
        return Plan::wait(phase, format!("paused; otherwise: {}", plan.summary)).stall(
            "TakeoverBlocked",
            format!("To continue, set spec.paused to false with {edit}."),
        );
    }
    plan
}

/// Returns `None` once nothing is left that can be done while the old members run.
fn prepare(spec: &Spec, observed: &Observed) -> Option<Plan> {
    let obstacle = observed.obstacle.clone().or_else(|| {
        let mut pods = observed.pods.iter();
        pods.find_map(|pod| machine_obstacle(spec, pod))
    });
    if let Some(Obstacle { summary, advice }) = obstacle {
        let next = if observed.is_requested {
            "The takeover then starts by itself."
        } else {
            "The status then shows the command that starts the takeover."
        };
        let summary = format!("this cluster of an earlier release cannot be taken over: {summary}");
        let wait = Plan::wait(Phase::Waiting, summary);
        return Some(wait.stall("TakeoverBlocked", format!("{advice} {next}")));
    }
    if !observed.is_requested {
        return Some(ask_owner(spec, observed));
    }
    label(observed, Phase::Waiting).or_else(|| {
        let summary = "issue the certificates of the new members";
        (!observed.has_certificates)
            .then(|| Plan::step(Phase::Waiting, Step::IssueCertificates, summary))
    })
}

fn ask_owner(spec: &Spec, observed: &Observed) -> Plan {
    let (name, namespace, request) = (&spec.name, &spec.namespace, &observed.request);
    let annotate = spec.kubectl(&format!(
        "annotate --overwrite raftcluster {name} {request}"
    ));
    if observed.is_converted {
        let summary = "no member runs. The volumes are those of a cluster of the release e2a9e84 that was \
                       taken over, and the spec does not say who may connect, and how";
        let advice = format!(
            "Set spec.clientAccess, spec.plainMetrics, spec.network.clients, spec.network.monitoring and, \
             with a MongoDB, spec.ledger.mongodb.requireTLS. Or keep the access without TLS from all \
             namespaces: run {annotate}."
        );
        return Plan::wait(Phase::Waiting, summary).stall("TakeoverRequired", advice);
    }
    let summary = format!(
        "this cluster comes from the release e2a9e84, and the operator leaves it as it is until \
         it is taken over. The takeover stops all members once, and starts the current version on \
         the same volumes, which the old version cannot read afterwards. Members then use TLS \
         among themselves. Clients keep http://{name}-client.{namespace}.svc:2379 and metrics \
         keep port 2381, unless the spec says otherwise. A managed MongoDB restarts and keeps its \
         documents"
    );
    let advice = format!("To start the takeover, run {annotate}.");
    Plan::wait(Phase::Waiting, summary).stall("TakeoverRequired", advice)
}

/// A pod on a machine that is away would never end, and one whose volume is bound to a cordoned
/// machine would not start again. Either would prolong the outage without limit.
fn machine_obstacle(spec: &Spec, pod: &Pod) -> Option<Obstacle> {
    let (name, Machine { name: node, state }) = (&pod.object.name, pod.machine.as_ref()?);
    let (problem, advice) = match state {
        MachineState::Ready(_) => return None,
        MachineState::Cordoned => ("is cordoned", format!("Run `kubectl uncordon {node}`.")),
        MachineState::NotReady(_) | MachineState::Lost => {
            ("is not ready", advise_forced_deletion(spec, name))
        }
    };
    Some(Obstacle {
        summary: format!("the Kubernetes node {node} of pod {name} {problem}"),
        advice,
    })
}

fn stop(spec: &Spec, observed: &Observed, now: Timestamp) -> Plan {
    if let Some(set) = observed.statefulsets.first() {
        let summary = format!("delete the old StatefulSet {}; its volumes stay", set.name);
        let step = Step::DeleteStatefulSet(set.clone());
        return Plan::step(Phase::Stopping, step, summary);
    }
    // Kubernetes does not delete a pod that has lost its owner reference.
    if let Some(pod) = observed.pods.iter().find(|pod| pod.deadline.is_none()) {
        let summary = format!("stop the old pod {}", pod.object.name);
        let step = Step::DeletePod(pod.object.clone());
        return Plan::step(Phase::Stopping, step, summary);
    }
    // The old StatefulSet may have created a claim just before it was deleted.
    if let Some(step) = label(observed, Phase::Stopping) {
        return step;
    }
    let Some(pod) = observed.pods.iter().min_by_key(|pod| pod.deadline) else {
        return Plan::wait(Phase::Done, "all old pods are gone: start the new members");
    };
    let name = &pod.object.name;
    let summary = format!("waiting for the old pod {name} to exit");
    let wait = Plan::wait(Phase::Stopping, summary);
    if pod
        .deadline
        .is_some_and(|at| now.duration_since(at) >= CONFIRMATION_TIME)
    {
        return wait.stall("TakeoverBlocked", advise_forced_deletion(spec, name));
    }
    wait
}

fn label(observed: &Observed, phase: Phase) -> Option<Plan> {
    let object = observed.unlabelled.first()?;
    let summary = format!("add the current labels to {} {}", object.kind, object.name);
    Some(Plan::step(phase, Step::Label(object.clone()), summary))
}

fn advise_forced_deletion(spec: &Spec, pod: &str) -> String {
    let delete = spec.kubectl(&format!("delete pod {pod} --force"));
    format!(
        "Repair its Kubernetes node. If you are sure that the pod no longer runs, run {delete}."
    )
}

impl Step {
    /// Returns the name of the step for events and metrics.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Label(_) => "LabelOldObject",
            Self::IssueCertificates => "IssueCertificates",
            Self::DeleteStatefulSet(_) => "DeleteOldStatefulSet",
            Self::DeletePod(_) => "DeleteOldPod",
        }
    }
}

impl Plan {
    fn wait(phase: Phase, summary: impl Into<String>) -> Self {
        Self {
            phase,
            step: None,
            summary: summary.into(),
            stalled: None,
        }
    }

    fn step(phase: Phase, step: Step, summary: impl Into<String>) -> Self {
        Self {
            step: Some(step),
            ..Self::wait(phase, summary)
        }
    }

    fn stall(self, reason: &'static str, advice: String) -> Self {
        Self {
            stalled: Some((reason, advice)),
            ..self
        }
    }
}
