//! The controllers, the scheduler and the kubelets of the model.

use std::time::Duration;

use raftery_plan::{ClaimSize, Container, Exit, Incarnation, ObjectVersion, WaitingFor};

use super::{Claim, Flaw, Model, Pod, Power};

/// Templates that do not work. A pod with `leak` works at first, and is then killed for memory.
/// One with `isolated` runs, but cannot reach the other members.
pub(crate) const BAD_TEMPLATES: [&str; 10] = [
    "no-mount",
    "crash",
    "bad-option",
    "oom",
    "leak",
    "hang",
    "no-image",
    "too-large",
    "forbidden",
    "isolated",
];

/// Claims of this storage class never get a volume.
pub(crate) const MISSING_CLASS: &str = "standart";

/// Pods are evicted from a machine that has been down for this long.
const EVICTION_AFTER: Duration = Duration::from_secs(60);
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(20);
const LEAK_TIME: Duration = Duration::from_secs(15);
const RESTART_DELAY: Duration = Duration::from_secs(8);
const TERMINATION_TIME: Duration = Duration::from_secs(2);

impl Model {
    /// A machine that comes back restarts its containers.
    pub fn set_power(&mut self, machine: usize, power: Power) {
        if self.machines[machine].power == power {
            return;
        }
        (self.machines[machine].power, self.machines[machine].since) = (power, self.now);
        for pod in self
            .pods
            .values_mut()
            .filter(|pod| pod.machine == Some(machine) && power == Power::Up)
        {
            pod.exit(255, "Unknown", self.now);
            pod.object.version.resource_version = self.rng.u32(..).to_string();
        }
        self.pass(0);
    }

    pub fn delete_pod(&mut self, ordinal: u32) {
        if let Some(pod) = self
            .pods
            .get_mut(&ordinal)
            .filter(|pod| !pod.object.terminating)
        {
            pod.object.terminating = true;
            pod.object.version.resource_version = self.rng.u32(..).to_string();
            pod.ends_at = Some(self.now + TERMINATION_TIME);
        }
    }

    pub(super) fn end_process(&mut self, ordinal: u32, code: i32) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.exit(code, "Error", self.now);
            pod.object.version.resource_version = self.rng.u32(..).to_string();
        }
    }

    /// Evicts a pod if the disruption budget allows it.
    pub(super) fn evict(&mut self, ordinal: u32) -> bool {
        let is_healthy = |pod: &Pod| pod.object.ready && !pod.object.terminating;
        let rest = self
            .pods
            .iter()
            .filter(|(other, pod)| **other != ordinal && is_healthy(pod));
        if rest.count() < self.min_available as usize {
            return false;
        }
        self.check_eviction(ordinal);
        self.delete_pod(ordinal);
        true
    }

    pub(super) fn run_controllers(&mut self) {
        self.has_orphans &= self.statefulset.is_none() || self.rng.bool();
        let replicas = self.statefulset.as_ref().map_or(0, |set| set.replicas);
        for ordinal in 0..10 {
            self.remove_pod_if_due(ordinal, ordinal >= replicas && !self.has_orphans);
            let pod = self.pods.get(&ordinal);
            // A pod that is not scheduled does not protect its claim.
            let is_used = pod.is_some_and(|pod| pod.machine.is_some());
            if !is_used
                && self
                    .claims
                    .get(&ordinal)
                    .is_some_and(|claim| claim.object.terminating)
            {
                self.claims.remove(&ordinal);
            } else if ordinal < replicas {
                self.create_claim_and_pod(ordinal);
                self.schedule(ordinal);
            }
        }
        if let Some(set) = self.statefulset.as_mut().filter(|_| self.rng.bool()) {
            set.seen_template.clone_from(&set.template);
            set.seen_steering.clone_from(&set.steering);
            set.seen_fenced = set.is_fenced;
            set.seen_reset.clone_from(&set.reset);
        }
    }

    fn remove_pod_if_due(&mut self, ordinal: u32, is_surplus: bool) {
        let Some(pod) = self.pods.get(&ordinal) else {
            return;
        };
        let machine = pod.machine.map(|machine| &self.machines[machine]);
        let power = machine.map_or(Power::Up, |machine| machine.power);
        let is_overdue =
            machine.is_some_and(|machine| self.time_since(machine.since) >= EVICTION_AFTER);
        let has_ended = power == Power::Up && pod.ends_at.is_some_and(|at| at <= self.now);
        if has_ended || (power == Power::Deleted && is_overdue) {
            self.pods.remove(&ordinal);
        } else if is_surplus || (power == Power::Down && is_overdue) {
            self.delete_pod(ordinal);
        }
    }

    fn create_claim_and_pod(&mut self, ordinal: u32) {
        // Since Kubernetes 1.27, a Pending pod gets its missing claim. The walks without zones keep the older behaviour.
        let needs_claim = (self.pods.get(&ordinal)).is_none_or(|pod| {
            self.topology.is_some() && pod.machine.is_none() && !pod.object.terminating
        });
        let Some(set) = self
            .statefulset
            .as_ref()
            .filter(|_| needs_claim && self.admits_claim(ordinal))
        else {
            return;
        };
        let version = |rng: &mut fastrand::Rng| ObjectVersion {
            uid: rng.u64(..).to_string(),
            resource_version: "1".to_owned(),
        };
        self.claims.entry(ordinal).or_insert_with(|| Claim {
            object: raftery_plan::Claim {
                version: version(&mut self.rng),
                terminating: false,
                member: None,
                created: self.now,
                class: (self.forced_class.clone())
                    .or_else(|| set.class.clone())
                    .or_else(|| Some("standard".to_owned())),
                is_unused: true,
                size: ClaimSize {
                    requested_bytes: set.claim_bytes,
                    ..ClaimSize::default()
                },
            },
            machine: None,
            incarnation: Incarnation(self.rng.u64(1..)),
            identity: None,
            flaw: None,
            is_full: false,
            is_distant: false,
            copy: None,
            resized: self.now,
        });
        if set.seen_template == "forbidden" || !self.admits_pod() {
            return;
        }
        self.pods.entry(ordinal).or_insert_with(|| Pod {
            object: raftery_plan::Pod {
                version: version(&mut self.rng),
                created: self.now,
                template: set.seen_template.clone(),
                ready: false,
                terminating: false,
                container: Container::Creating,
                restarts: 0,
                last_exit: None,
            },
            machine: None,
            steering: set.seen_steering.clone(),
            admitted: self.policies.mutate(&set.seen_template),
            frozen: false,
            comparison: None,
            label: None,
            is_fenced: set.seen_fenced,
            reset: set.seen_reset.clone(),
            run_at: self.now,
            ends_at: None,
        });
    }

    /// A volume is bound to the machine of the first pod that uses it.
    fn schedule(&mut self, ordinal: u32) {
        let is_waiting = |pod: &Pod| pod.machine.is_none() && pod.object.template != "too-large";
        let can_bind = |claim: &Claim| claim.object.class.as_deref() != Some(MISSING_CLASS);
        if !self.pods.get(&ordinal).is_some_and(is_waiting)
            || !self.claims.get(&ordinal).is_some_and(can_bind)
        {
            return;
        }
        let fits = |index: &usize| {
            let is_free = match self.claims[&ordinal].machine {
                Some(bound) => bound == *index,
                None => self
                    .claims
                    .values()
                    .all(|claim| claim.machine != Some(*index)),
            };
            is_free && self.takes_pod(*index, ordinal)
        };
        let machine = match self.topology {
            Some(_) => self.choose_machine(ordinal),
            None => (0..self.machines.len()).find(fits),
        };
        let machine = machine.filter(|_| self.provide_volume(ordinal));
        if let (Some(_), Some(pod), Some(claim)) = (
            machine,
            self.pods.get_mut(&ordinal),
            self.claims.get_mut(&ordinal),
        ) {
            (pod.machine, claim.machine) = (machine, machine);
            pod.run_at = self.now + self.pull_time;
            if std::mem::take(&mut claim.object.is_unused) {
                claim.object.version.resource_version = self.rng.u32(..).to_string();
            }
        }
    }

    pub(super) fn run_kubelets(&mut self) {
        let mut pods = std::mem::take(&mut self.pods);
        for (ordinal, pod) in &mut pods {
            if pod
                .machine
                .is_none_or(|machine| self.machines[machine].power == Power::Up)
            {
                let before = pod.object.container.clone();
                self.run_container(*ordinal, pod);
                if pod.object.container != before {
                    pod.object.version.resource_version = self.rng.u32(..).to_string();
                }
            }
        }
        self.pods = pods;
    }

    fn run_container(&self, ordinal: u32, pod: &mut Pod) {
        pod.admitted.is_blocked &= self.policies.blocks_start;
        let lacks = match (
            pod.machine,
            self.flaw(ordinal),
            pod.object.template.as_str(),
        ) {
            (None, ..) => Some((WaitingFor::Machine, "Unschedulable")),
            (_, Some(Flaw::Unmountable), _) | (.., "no-mount") => {
                Some((WaitingFor::Volume, "FailedMount"))
            }
            (.., "no-image") => Some((WaitingFor::Image, "ImagePullBackOff")),
            _ if pod.admitted.is_blocked => Some((WaitingFor::Image, "Init:ImagePullBackOff")),
            _ => None,
        };
        if let Some((lacks, why)) = lacks {
            pod.object.container = Container::Waiting(lacks, why.to_owned());
            pod.run_at = self.now;
            return;
        }
        if self.now < pod.run_at {
            pod.object.container = if pod.object.last_exit.is_some() {
                Container::Exited
            } else {
                Container::Creating
            };
            return;
        }
        let served = self.time_since(pod.run_at).checked_sub(self.start_time);
        match (
            self.reason_to_exit(ordinal, pod, served.unwrap_or_default()),
            served,
        ) {
            (Some((code, reason)), _) => pod.exit(code, reason, self.now),
            (None, Some(_)) => pod.object.container = Container::Started(pod.run_at),
            (None, None) => pod.object.container = Container::Starting,
        }
    }

    fn reason_to_exit(
        &self,
        ordinal: u32,
        pod: &Pod,
        served: Duration,
    ) -> Option<(i32, &'static str)> {
        let identity = self.claims.get(&ordinal)?.identity;
        let is_removed = identity.is_some_and(|(_, id)| self.raft.removed.contains(&id))
            && self.copy_at(ordinal).is_none();
        match (pod.object.template.as_str(), self.flaw(ordinal)) {
            ("crash-at-2", _) if ordinal == 2 => Some((101, "Error")),
            ("crash", _) => Some((1, "Error")),
            ("bad-option", _) => Some((2, "Error")),
            ("oom", _) => Some((137, "OOMKilled")),
            ("leak", _) if served >= LEAK_TIME => Some((137, "OOMKilled")),
            (_, Some(Flaw::Damaged)) => Some((12, "Error")),
            ("hang", _) | (_, Some(Flaw::Hangs)) => {
                (served >= LIVENESS_TIMEOUT).then_some((137, "Error"))
            }
            _ => ((is_removed || self.learns_of_its_end(ordinal)) && !pod.frozen)
                .then_some((10, "Error")),
        }
    }

    /// Returns whether the node at this ordinal runs and responds.
    pub(super) fn is_serving(&self, ordinal: u32) -> bool {
        self.pods.get(&ordinal).is_some_and(|pod| {
            matches!(pod.object.container, Container::Started(_))
                && pod
                    .machine
                    .is_some_and(|machine| self.machines[machine].power == Power::Up)
                && !pod.frozen
                && pod.object.template != "hang"
                && self.flaw(ordinal) != Some(Flaw::Hangs)
        })
    }
}

impl Pod {
    fn exit(&mut self, code: i32, reason: &str, now: jiff::Timestamp) {
        self.object.restarts += u32::from(self.object.last_exit.is_some());
        let ran = Duration::try_from(now.duration_since(self.run_at)).unwrap_or_default();
        self.object.last_exit = Some(Exit {
            code,
            reason: reason.to_owned(),
            message: String::new(),
            ran,
        });
        self.object.container = Container::Exited;
        (self.frozen, self.comparison) = (false, None);
        self.run_at = now + RESTART_DELAY;
    }
}
