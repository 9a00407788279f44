//! Advises on a managed MongoDB that cannot reach its volume. The operator never deletes that
//! volume itself, because it holds the only copy of older documents.

use crate::command::kubectl;
use crate::observed::{Machine, MachineState};

/// Where the volume of a pod that is not ready can be used.
#[derive(Clone, Debug, Default)]
pub struct Placement {
    /// The Kubernetes node to which the pod is assigned.
    pub pod: Option<Machine>,
    /// The best Kubernetes node for the volume. `None` if all of them can use it.
    pub volume: Option<Machine>,
    /// Why the volume is unusable, wherever the pod runs.
    pub volume_error: Option<String>,
}

impl Placement {
    /// Returns the cause and the remedy. `name` is that of the StatefulSet and its PVC.
    pub fn advice(&self, name: &str, namespace: &str) -> Option<String> {
        let lost_host = (self.pod.as_ref())
            .filter(|node| matches!(node.state, MachineState::NotReady(_) | MachineState::Lost));
        let Some(cause) = self.why_unreachable(lost_host.is_some()) else {
            let node = &lost_host.filter(|it| it.state != MachineState::Lost)?.name;
            return Some(format!(
                "its Kubernetes node {node} is not ready. If that node is switched off, run \
                 `kubectl taint node {node} node.kubernetes.io/out-of-service=:NoExecute`. MongoDB \
                 then starts on another node with all its data"
            ));
        };
        // No kubelet confirms the deletion of such a pod.
        let force = if lost_host.is_some() { " --force" } else { "" };
        let delete = kubectl(namespace, &format!("delete pvc/{name} pod/{name}-0{force}"));
        Some(format!(
            "{cause}. If the volume will not come back, start MongoDB on a new one with {delete}. \
             That deletes the database and changes its passwords. The leader exports the last twelve \
             hours again, and all older verdicts and intervals are lost"
        ))
    }

    fn why_unreachable(&self, has_lost_host: bool) -> Option<String> {
        // A pod on a working node has its volume, even if that node takes no new pods.
        let needs_node = self.pod.is_none() || has_lost_host;
        let node = self.volume.as_ref().filter(|_| needs_node);
        let cause = node.and_then(|Machine { name, state }| {
            let state = match state {
                MachineState::Ready(_) => return None,
                MachineState::Cordoned => "is cordoned. Uncordon it to keep the data",
                MachineState::NotReady(_) => "is not ready",
                MachineState::Lost => "is gone",
            };
            Some(format!(
                "its volume is bound to the Kubernetes node {name}, which {state}"
            ))
        });
        cause.or_else(|| self.volume_error.clone())
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn only_an_unreachable_volume_is_given_up() {
        use MachineState::{Cordoned, Lost, NotReady, Ready};
        let (up, down) = (
            Ready(Timestamp::UNIX_EPOCH),
            NotReady(Timestamp::UNIX_EPOCH),
        );
        let delete = Some("kubectl delete pvc/db pod/db-0 -n shop");
        let force = Some("kubectl delete pvc/db pod/db-0 --force -n shop");
        let taint = Some("kubectl taint node n node.kubernetes.io/out-of-service=:NoExecute");
        for (pod, volume, error, command) in [
            (None, Some(Lost), None, delete),
            (None, Some(Cordoned), None, delete),
            (None, Some(down), None, delete),
            (Some(down), Some(down), None, force),
            (Some(Lost), Some(Lost), None, force),
            (Some(up), Some(up), Some("FailedMount"), delete),
            (Some(down), Some(up), None, taint),
            (Some(down), None, None, taint),
            (Some(Lost), None, None, None),
            (Some(up), Some(Cordoned), None, None),
            (None, Some(up), None, None),
            (None, None, None, None),
        ] {
            let machine = |state| Machine {
                name: "n".to_owned(),
                state,
            };
            let placement = Placement {
                pod: pod.map(machine),
                volume: volume.map(machine),
                volume_error: error.map(str::to_owned),
            };
            let advice = placement.advice("db", "shop");
            let found = advice.as_ref().and_then(|text| text.split('`').nth(1));
            assert_eq!(found, command, "{placement:?}");
        }
    }
}
