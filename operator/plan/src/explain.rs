//! Tells users why a pod or a member does not work, and what they can do.

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::health::START_TIMEOUT;
use crate::observed::{Container, Exit, MachineState, Pod, WaitingFor};
use crate::view::{ClusterView, Presence};
use crate::volumes::describe_class;

/// Deadline for problems that rarely go away by themselves.
const SHORT_DEADLINE: Duration = Duration::from_secs(30);
/// A kubelet may take two minutes to update a Secret in a pod.
const REFUSAL_DEADLINE: Duration = Duration::from_secs(180);

impl ClusterView<'_> {
    /// Returns what keeps this ordinal from having a ready voter, or `None` if it has one.
    pub fn problem(&self, ordinal: u32) -> Option<String> {
        let is_well = self
            .member_at(ordinal)
            .is_some_and(|placed| self.is_well(placed));
        (!is_well).then(|| self.wait_for(ordinal).summary)
    }

    /// Waits for an ordinal that has no ready voter, and names the most basic cause.
    pub(crate) fn wait_for(&self, ordinal: u32) -> Decision {
        let Some(note) = self.quarantine_at(ordinal) else {
            return self.wait_for_pod(ordinal);
        };
        let quarantine = self.describe_quarantine(note);
        if self.node(ordinal).is_some() {
            return Decision::wait(quarantine);
        }
        let wait = self.wait_for_pod(ordinal);
        Decision {
            summary: format!("{quarantine}; {}", wait.summary),
            ..wait
        }
    }

    fn wait_for_pod(&self, ordinal: u32) -> Decision {
        if let Some(wait) = self.wait_for_machine(ordinal) {
            return wait;
        }
        let Some(pod) = self.pod(ordinal) else {
            return self.wait_for_creation(ordinal);
        };
        let name = self.spec.pod_name(ordinal);
        let describe = self.spec.kubectl(&format!("describe pod {name}"));
        if pod.terminating {
            let wait = Decision::wait(format!("pod {name} is terminating"));
            return wait.advise(format!("Look for finalizers and events with {describe}."));
        }
        if self.responds(ordinal) {
            return self.wait_for_node(ordinal, pod);
        }
        match (&pod.container, &pod.last_exit) {
            (Container::Waiting(lacks, why), _) => self.wait_for_start(ordinal, *lacks, why),
            (Container::Exited | Container::Starting, Some(exit)) => {
                self.wait_for_restart(ordinal, &name, exit)
            }
            (Container::Creating | Container::Exited | Container::Starting, _) => {
                let wait =
                    Decision::wait(format!("pod {name} is starting")).stalls_after(START_TIMEOUT);
                wait.advise(format!("Read its events with {describe}."))
            }
            (Container::Started(_), _) => self.wait_for_node(ordinal, pod),
        }
    }

    /// Waits for a leader, and names the problem of each member.
    pub(crate) fn wait_for_quorum(&self) -> Decision {
        let silent = (0..self.pods_requested()).filter(|ordinal| {
            self.node(*ordinal)
                .is_none_or(|node| node.identity.is_none())
        });
        let mut waits: Vec<Decision> = silent.map(|ordinal| self.wait_for(ordinal)).collect();
        // A pod is only ready while there is a quorum, so only the operator has a problem then.
        let is_hidden = |wait: &Decision| {
            matches!(
                wait.obstacle,
                Obstacle::OperatorRefused | Obstacle::MembersUnreachable
            )
        };
        if self.pods().any(|(_, pod)| pod.ready)
            && let Some(hidden) = waits.iter().position(is_hidden)
        {
            return waits.swap_remove(hidden);
        }
        let mut summary = "no leader with a quorum responds".to_owned();
        summary.extend(waits.iter().map(|wait| format!("; {}", wait.summary)));
        for (ordinal, own) in self.identities() {
            if let Some(note) = self.quarantine_at(ordinal) {
                summary += &format!("; {}", self.describe_quarantine(note));
            } else if own.rolled_back {
                let name = self.spec.pod_name(ordinal);
                summary += &format!("; {name} has an outdated copy of its disk, and does not vote");
            }
        }
        let first = waits.into_iter().find_map(|wait| wait.advice);
        let withheld =
            (self.identities()).find_map(|(at, own)| Some((at, own.withheld_vote.as_ref()?)));
        let advice = if let Some((ordinal, why)) = withheld {
            let name = self.spec.pod_name(ordinal);
            format!(
                "Do not delete any volume. {name} reports: {why}. {}",
                first.unwrap_or_default()
            )
        } else if self.has_too_few_eligible_voters() {
            format!(
                "Do not delete any volume. Too few members may vote, so no leader can be elected. {}",
                first.unwrap_or_default()
            )
        } else {
            format!(
                "Do not delete any volume: a majority of the members must return with their data. {}",
                first.unwrap_or_else(|| self.advise_network(&self.spec.pod_name(0)))
            )
        };
        let wait = Decision::wait(summary).because(Obstacle::QuorumLost);
        wait.stalls_after(SHORT_DEADLINE).advise(advice.trim_end())
    }

    /// Returns the command that replaces the member at this ordinal.
    pub(crate) fn replace_command(&self, ordinal: u32) -> String {
        self.spec
            .kubectl(&format!("raftery replace {}", self.spec.pod_name(ordinal)))
    }

    pub(crate) fn edit_command(&self) -> String {
        self.spec.edit_command()
    }

    fn wait_for_machine(&self, ordinal: u32) -> Option<Decision> {
        let machine = self.seen(ordinal)?.machine.as_ref()?;
        let (name, node) = (self.spec.pod_name(ordinal), &machine.name);
        let (obstacle, state, advice, setting) = match machine.state {
            MachineState::Ready(_) => return None,
            MachineState::Cordoned => {
                let advice =
                    format!("When its maintenance is done, run `kubectl uncordon {node}`.");
                (Obstacle::PodUnschedulable, "is cordoned", advice, None)
            }
            MachineState::NotReady(_) => {
                let advice = format!(
                    "Bring it back; see `kubectl describe node {node}`. If it is powered off, \
                     `kubectl taint node {node} node.kubernetes.io/out-of-service=:NoExecute` lets \
                     a network volume move to another node."
                );
                (
                    Obstacle::NodeLost,
                    "is not ready",
                    advice,
                    Some("nodeLostAfter"),
                )
            }
            MachineState::Lost => {
                let advice = "Bring it back if you can; see `kubectl get nodes`.".to_owned();
                (
                    Obstacle::NodeLost,
                    "is deleted or out of service",
                    advice,
                    Some("unresponsiveAfter"),
                )
            }
        };
        let wait = Decision::wait(format!(
            "{name} needs Kubernetes node {node}, which {state}"
        ));
        Some(
            wait.because(obstacle)
                .advise(advice + &self.advise_replacement(ordinal, setting)),
        )
    }

    fn wait_for_creation(&self, ordinal: u32) -> Decision {
        let name = self.spec.pod_name(ordinal);
        let describe = self
            .spec
            .kubectl(&format!("describe statefulset {}", self.spec.name));
        let set = self.observed.statefulset.as_ref();
        let wait = match set.and_then(|set| set.create_error.as_ref()) {
            Some(error) => Decision::wait(format!("pod {name} cannot be created: {error}"))
                .because(Obstacle::PodFailing),
            None => Decision::wait(format!("pod {name} does not exist yet")),
        };
        let shortage = self.advise_shortage(ordinal).unwrap_or_default();
        wait.advise(format!(
            "{shortage}Read the events of the StatefulSet with {describe}. If a quota, a LimitRange or a \
             policy refuses the pod, adapt spec.resources, spec.podTemplate or \
             spec.inheritedMetadata with {}.",
            self.edit_command()
        ))
    }

    fn wait_for_start(&self, ordinal: u32, lacks: WaitingFor, why: &str) -> Decision {
        let name = self.spec.pod_name(ordinal);
        let describe = self.spec.kubectl(&format!("describe pod {name}"));
        let edit = self.edit_command();
        let wait = Decision::wait(format!("pod {name} cannot start: {why}"));
        if let Some(claim) = self.claim(ordinal)
            && claim.is_unused
            && lacks == WaitingFor::Machine
        {
            let (claim_name, class) = (self.spec.claim_name(ordinal), describe_class(claim));
            let delete = self
                .spec
                .kubectl(&format!("delete pvc/{claim_name} pod/{name}"));
            let summary = format!(
                "pod {name} cannot start, and its PVC {claim_name} with {class} has no volume \
                 yet: {why}"
            );
            let wait = Decision::wait(summary).because(Obstacle::PodUnschedulable);
            let shortage = self.advise_shortage(ordinal).unwrap_or_default();
            return wait.advise(format!(
                "{shortage}Check the class with `kubectl get storageclasses`. Add a Kubernetes node that \
                 fits, or change spec.storage.storageClassName, spec.replicas, spec.resources or \
                 spec.podTemplate with {edit}. If the spec names no class, {delete} gives the PVC \
                 the default class."
            ));
        }
        match lacks {
            WaitingFor::Machine if self.is_crowded_out(ordinal) => {
                wait.because(Obstacle::PodUnschedulable).advise(format!(
                    "Its volume is on the Kubernetes node of another voter. Make room there, or \
                     change spec.resources or spec.podTemplate with {edit}.{}",
                    self.advise_replacement(ordinal, None)
                ))
            }
            WaitingFor::Machine if let Some(blank) = self.blank_occupant(ordinal) => {
                let (claim, pod) = (self.spec.claim_name(blank), self.spec.pod_name(blank));
                let delete = self.spec.kubectl(&format!("delete pvc/{claim} pod/{pod}"));
                wait.because(Obstacle::PodUnschedulable).advise(format!(
                    "Its volume is on the Kubernetes node of {pod}, which has no data. If that node \
                     has room for only one of them, run {delete}. Otherwise, see {describe}."
                ))
            }
            WaitingFor::Machine => wait.because(Obstacle::PodUnschedulable).advise(format!(
                "Add a Kubernetes node or a volume that fits, or change spec.replicas, \
                 spec.resources or spec.podTemplate with {edit}."
            )),
            WaitingFor::Volume => {
                let replace = self.advise_replacement(ordinal, Some("nodeLostAfter"));
                wait.because(Obstacle::VolumeUnavailable)
                    .advise(format!("Repair the volume; see {describe}.{replace}"))
            }
            WaitingFor::Image => wait
                .because(Obstacle::PodFailing)
                .stalls_after(SHORT_DEADLINE)
                .advise(format!(
                    "Correct spec.version, spec.image or the image pull secrets with {edit}."
                )),
            WaitingFor::Other => wait
                .because(Obstacle::PodFailing)
                .advise(format!("Read its events with {describe}.")),
        }
    }

    fn wait_for_restart(&self, ordinal: u32, name: &str, exit: &Exit) -> Decision {
        let advice = if exit.is_out_of_memory() {
            format!(
                "Raise the memory in spec.resources with {}.",
                self.edit_command()
            )
        } else {
            let logs = self.spec.kubectl(&format!("logs {name} --previous"));
            format!("Read its log with {logs}.")
        };
        let wait = Decision::wait(format!("pod {name} terminated with {exit}"))
            .because(Obstacle::PodFailing)
            .advise(advice);
        if self
            .repeated_exit(ordinal)
            .is_some_and(Exit::is_caused_by_template)
        {
            return wait.stalls_after(SHORT_DEADLINE);
        }
        wait
    }

    /// Waits for a node whose container runs.
    fn wait_for_node(&self, ordinal: u32, pod: &Pod) -> Decision {
        let name = self.spec.pod_name(ordinal);
        let logs = format!(
            "Read its log with {}.",
            self.spec.kubectl(&format!("logs {name}"))
        );
        let wait = |state: &str| Decision::wait(format!("{name} {state}")).advise(&logs);
        if self.refuses_operator(ordinal) {
            let delete = self.spec.kubectl(&format!("delete pod {name}"));
            return wait("runs, but TLS with the operator fails")
                .because(Obstacle::OperatorRefused)
                .stalls_after(REFUSAL_DEADLINE)
                .advise(format!(
                    "Clients are not affected. Check that the clocks of the operator and the pod \
                     agree. Pods receive a changed admin Secret within two minutes. If this one \
                     does not, and all other pods are ready, run {delete}."
                ));
        }
        let placed = self.member_at(ordinal);
        let Some(node) = self.node(ordinal) else {
            if placed.map_or(pod.ready, |placed| self.is_heard(placed)) {
                let policies = self.spec.kubectl("get networkpolicies");
                return wait("runs, but the operator cannot connect to it")
                    .because(Obstacle::MembersUnreachable)
                    .advise(format!(
                        "Allow connections from the operator to port 2382; see {policies}."
                    ));
            }
            let replace = self.advise_replacement(ordinal, Some("unresponsiveAfter"));
            return wait("does not respond").advise(format!("{logs}{replace}"));
        };
        let Some(placed) = placed else {
            return match (&node.identity, self.leader) {
                (None, _) => wait("has an empty disk"),
                (Some(_), None) => wait("has no leader"),
                (Some(own), Some(_)) if self.is_left_behind(own) => {
                    wait("keeps its copy of the data until the previous new member is a voter")
                }
                (Some(own), Some(_)) => wait(&format!(
                    "has the disk of member {}, which the leader does not list",
                    own.member_id
                )),
            };
        };
        match self.presence(placed) {
            Presence::OtherDisk => wait("has lost its disk"),
            Presence::ExpectedMember(own) if own.rolled_back || own.is_held() => {
                wait("has an outdated copy of its disk")
            }
            _ if self.has_full_disk(ordinal) => wait("has a full volume")
                .because(Obstacle::DiskFull)
                .stalls_after(Duration::ZERO)
                .advise(self.advise_growth()),
            _ if !self.is_heard(placed) => {
                wait("does not respond to the leader").advise(self.advise_network(&name))
            }
            _ if !self.is_up_to_date(placed) => wait("is catching up with the leader")
                .stalls_after(START_TIMEOUT + self.time_for_data()),
            _ => wait("is not ready"),
        }
    }

    fn advise_network(&self, pod: &str) -> String {
        let logs = self.spec.kubectl(&format!("logs {pod}"));
        format!("Check DNS, certificates and port 2380 between the pods; see {logs}.")
    }

    /// Says how to replace a voter, and after which `setting` the operator does so by itself.
    fn advise_replacement(&self, ordinal: u32, setting: Option<&str>) -> String {
        if self.voters().all(|placed| placed.ordinal != ordinal)
            || self.quarantine_at(ordinal).is_some()
        {
            return String::new();
        }
        let later = setting.map(|setting| {
            format!(" The operator replaces the member after spec.healing.{setting}.")
        });
        let (later, replace) = (later.unwrap_or_default(), self.replace_command(ordinal));
        format!("{later} To discard its disk and replace the member now, run {replace}.")
    }
}
