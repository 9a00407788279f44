//! How the CSI driver finishes an expansion, and the rule for restarts that help it.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_plan::{Expansion, Plan, Step};

use super::{Claim, Model};

/// When a file system grows after its volume has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    Online,
    /// When a new pod mounts it.
    AtStart,
    /// It asks each new pod for another restart.
    NeverFinishes,
}

impl Model {
    pub(crate) fn is_expanding(&self) -> bool {
        self.claims.values().any(is_expanding)
    }

    pub(super) fn awaits_restart(&self, ordinal: u32) -> bool {
        self.storage.driver != Driver::Online && self.claims.get(&ordinal).is_some_and(is_expanding)
    }

    pub(super) fn observe_expansions(&self) -> BTreeMap<u32, Expansion> {
        let expanding = self.claims.iter().filter(|(_, it)| is_expanding(it));
        let fails = self.storage.driver == Driver::NeverFinishes;
        let describe = |(ordinal, claim): (&u32, &Claim)| {
            let pod = self.pods.get(ordinal).filter(|_| fails);
            let again = pod.map(|pod| pod.object.created + Duration::from_secs(1));
            let since = again.max(Some(claim.resized + self.storage.expansion_time));
            let expansion = Expansion {
                pending_since: since.filter(|it| *it <= self.now && self.awaits_restart(*ordinal)),
                error: fails.then(|| "resize2fs failed".to_owned()),
            };
            (*ordinal, expansion)
        };
        expanding.map(describe).collect()
    }

    /// Returns the ordinal of the pod that a plan evicts although its template is current.
    pub(super) fn restart_for_expansion(&self, plan: &Plan) -> Option<u32> {
        let Some(Step::EvictPod { ordinal, .. }) = plan.step else {
            return None;
        };
        (self.awaits_restart(ordinal)
            && self.pods.get(&ordinal)?.object.template == self.spec.template)
            .then_some(ordinal)
    }

    /// Checks an eviction that has reached the API server.
    pub(super) fn count_restart(&mut self, ordinal: u32) {
        // Such an eviction was planned for the previous size.
        if self.time_since(self.claims[&ordinal].resized).as_secs() < 60 {
            return;
        }
        let claim = &self.claims[&ordinal].object;
        let key = (claim.version.uid.clone(), claim.size.requested_bytes);
        let pod = self.pods[&ordinal].object.version.uid.clone();
        let earlier = self.storage.restarts.insert(key, pod.clone());
        self.require(
            earlier.is_none_or(|it| it == pod),
            "an expansion restarts a pod only once",
        );
    }
}

fn is_expanding(claim: &Claim) -> bool {
    let size = claim.object.size;
    (size.capacity_bytes).is_some_and(|it| it < size.requested_bytes)
}
