//! Admission control for pods, and the result of the operator's dry run.

use raftery_plan::Admission;
use raftery_plan::restore::Phase;

use super::Model;

/// A template whose name starts like this is exempt from all policies, and tolerates each taint.
pub(super) const ADAPTED: &str = "adapted";
/// The requests of a member and of its sidecar, in millicores and MiB.
const MEMBER_REQUESTS: [u64; 2] = [1000, 1024];
const SIDECAR_REQUESTS: [u64; 2] = [100, 256];

/// The rules for new pods in the namespace. By default, each pod is admitted as it is.
#[derive(Clone, Debug, Default)]
pub struct Policies {
    pub is_webhook_down: bool,
    /// The maximum of a LimitRange.
    pub memory_mib_max: Option<u64>,
    /// `requests.cpu` and `requests.memory` of a ResourceQuota, in millicores and MiB.
    pub quota: [Option<u64>; 2],
    pub adds_sidecar: bool,
    pub adds_toleration: bool,
    /// New pods get an init container whose image cannot be pulled. No dry run shows that.
    pub blocks_start: bool,
}

/// What admission has made of a pod.
#[derive(Clone, Copy, Debug)]
pub(super) struct AdmittedPod {
    requests: [u64; 2],
    pub(super) tolerates_taints: bool,
    pub(super) is_blocked: bool,
}

impl Policies {
    pub(super) fn mutate(&self, template: &str) -> AdmittedPod {
        let is_adapted = template.starts_with(ADAPTED);
        let sidecars = u64::from(self.adds_sidecar && !is_adapted);
        AdmittedPod {
            requests: [0, 1].map(|at| MEMBER_REQUESTS[at] + sidecars * SIDECAR_REQUESTS[at]),
            tolerates_taints: self.adds_toleration || is_adapted,
            is_blocked: self.blocks_start && !is_adapted,
        }
    }
}

impl Model {
    /// Returns what all pods use of each entry of [`Policies::quota`].
    pub fn requested(&self) -> [u64; 2] {
        [0, 1].map(|at| self.requests(at).sum())
    }

    /// Returns whether each running pod could be restarted with the template of the spec.
    pub(crate) fn could_restart_each_pod(&self) -> bool {
        self.why_successor_refused().is_none() && !self.pods.keys().any(|it| self.is_stranded(*it))
    }

    /// [`Model::admission`] adds the results that only a dry run gets.
    pub(crate) fn observe_admission(&self) -> Admission {
        let mut admission = self.admission.clone();
        admission.attempt.clone_from(&self.restores.attempt);
        admission.abandon = self.restores.abandon;
        if self.topology.is_some() {
            self.observe_mobility(&mut admission);
        }
        let stranded = self.pods.keys().filter(|it| self.is_stranded(**it));
        admission.stranded.extend(stranded);
        if self.skips_admission {
            admission.stranded.clear();
        }
        if self.lacks_dry_run() || self.spec.template.starts_with(ADAPTED) {
            admission.refusal = None;
        } else if let Some(why) = self.why_successor_refused() {
            admission.refusal = Some(why.to_owned());
        }
        admission
    }

    pub(super) fn lacks_dry_run(&self) -> bool {
        self.skips_admission || self.admission.unavailable.is_some()
    }

    /// Returns whether a taint would keep the successor of this pod off all machines that reach its volume.
    pub(super) fn is_stranded(&self, ordinal: u32) -> bool {
        let home = self.pods.get(&ordinal).and_then(|pod| pod.machine);
        home.is_some_and(|home| {
            let takes = |it: usize| self.can_attach(home, it) && self.is_schedulable(it);
            self.machines[home].is_tainted && !(0..self.machines.len()).any(takes)
        })
    }

    /// Returns why the API server would refuse a new pod in place of the smallest one, or of the next
    /// one whose fence is lifted.
    pub(super) fn why_successor_refused(&self) -> Option<&'static str> {
        let mut fenced = self
            .pods
            .values()
            .filter(|it| it.is_fenced && !it.object.terminating);
        let has_ended = matches!(
            self.restore_phase(),
            Some(Phase::Cancelled | Phase::Refused)
        );
        let freed = match fenced
            .next()
            .filter(|_| has_ended && self.lifts_fence_of_restore())
        {
            Some(pod) => pod.admitted.requests,
            None => [0, 1].map(|at| self.requests(at).min().unwrap_or(0)),
        };
        self.why_refused(&self.spec.template, freed)
    }

    pub(super) fn why_refused(&self, template: &str, freed: [u64; 2]) -> Option<&'static str> {
        let (policies, used) = (&self.policies, self.requested());
        let new = policies.mutate(template).requests;
        let exceeds = |at: usize| {
            policies.quota[at].is_some_and(|hard| used[at] - freed[at] + new[at] > hard)
        };
        if template.starts_with(ADAPTED) {
            None
        } else if policies.is_webhook_down {
            Some("failed calling webhook")
        } else if policies.memory_mib_max.is_some_and(|max| new[1] > max) {
            Some("maximum memory usage per Pod is exceeded")
        } else {
            (0..2).any(exceeds).then_some("exceeded quota")
        }
    }

    fn requests(&self, resource: usize) -> impl Iterator<Item = u64> {
        let pods = self.pods.values();
        pods.map(move |pod| pod.admitted.requests[resource])
    }
}
