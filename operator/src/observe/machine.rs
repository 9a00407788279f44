//! Reads the Kubernetes node of a pod or of a volume.

use std::cmp::Reverse;

use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume,
};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use raftery_plan::{Machine, MachineState};

use super::topology::NodeTraits;
use crate::error::Error;

/// With this taint an administrator confirms that a machine is off.
const OUT_OF_SERVICE_TAINT: &str = "node.kubernetes.io/out-of-service";
/// Usually the first Kubernetes node of a list is ready, and the others are not needed.
const NODES_PER_PAGE: u32 = 10;

pub(super) async fn by_name(client: &Client, name: &str) -> Result<Machine, Error> {
    let node = read_node(client, name).await?;
    Ok(Machine {
        name: name.to_owned(),
        state: node.as_ref().map_or(MachineState::Lost, state_of),
    })
}

/// Returns a Kubernetes node if it is cordoned, and no other one can take over this volume.
pub(super) async fn cordoned(
    client: &Client,
    node: &str,
    volume: &str,
) -> Result<Option<Machine>, Error> {
    let is_cordoned = |machine: &Machine| machine.state == MachineState::Cordoned;
    if read_node(client, node)
        .await?
        .is_some_and(|node| is_cordoned(&candidate(&node)))
        && let Some(volume) = read_volume(client, volume).await?
    {
        return Ok(of_volume(client, volume).await?.filter(is_cordoned));
    }
    Ok(None)
}

/// Returns whether only cordoned Kubernetes nodes, ready or not, can use a volume.
pub(super) async fn is_bound_to_cordoned(client: &Client, volume: &str) -> Result<bool, Error> {
    let volume = read_volume(client, volume).await?;
    let required = volume.and_then(|it| it.spec?.node_affinity?.required);
    let mut has_node = false;
    for term in required
        .map(|it| it.node_selector_terms)
        .unwrap_or_default()
    {
        let mut params = selector(&term).limit(NODES_PER_PAGE);
        loop {
            let nodes = next_page(client, &mut params).await?;
            if !nodes.iter().all(is_cordoned) {
                return Ok(false);
            }
            has_node |= !nodes.is_empty();
            if params.continue_token.is_none() {
                break;
            }
        }
    }
    Ok(has_node)
}

/// Leaves the token for the following page in `params`.
async fn next_page(client: &Client, params: &mut ListParams) -> Result<Vec<Node>, Error> {
    let nodes = Api::<Node>::all(client.clone()).list(params).await;
    let nodes = nodes.map_err(|error| Error::from_kube("list Nodes", error))?;
    params.continue_token = nodes.metadata.continue_.filter(|token| !token.is_empty());
    Ok(nodes.items)
}

fn is_cordoned(node: &Node) -> bool {
    NodeTraits::of(node).is_draining()
}

async fn read_node(client: &Client, name: &str) -> Result<Option<Node>, Error> {
    let node = Api::all(client.clone()).get_opt(name).await;
    node.map_err(|error| Error::from_kube(format!("read Node {name}"), error))
}

pub(super) async fn read_volume(
    client: &Client,
    name: &str,
) -> Result<Option<PersistentVolume>, Error> {
    let volume = Api::all(client.clone()).get_opt(name).await;
    volume.map_err(|error| Error::from_kube(format!("read PersistentVolume {name}"), error))
}

/// Returns the best Kubernetes node that can use a volume, or `None` if all of them can.
pub(super) async fn of_volume(
    client: &Client,
    volume: PersistentVolume,
) -> Result<Option<Machine>, Error> {
    let Some(required) = volume.spec.and_then(|spec| spec.node_affinity?.required) else {
        return Ok(None);
    };
    let terms = required.node_selector_terms;
    let mut machines = Vec::new();
    for term in &terms {
        let mut params = selector(term).limit(NODES_PER_PAGE);
        loop {
            for machine in next_page(client, &mut params).await?.iter().map(candidate) {
                if matches!(machine.state, MachineState::Ready(_)) {
                    return Ok(Some(machine));
                }
                machines.push(machine);
            }
            if params.continue_token.is_none() {
                break;
            }
        }
    }
    let best = machines
        .into_iter()
        .min_by_key(|machine| match machine.state {
            MachineState::Ready(_) => (0, None),
            MachineState::Cordoned => (1, None),
            MachineState::NotReady(since) => (2, Some(Reverse(since))),
            MachineState::Lost => (3, None),
        });
    Ok(best.or_else(|| {
        let term = terms.first()?;
        let rule = term
            .match_expressions
            .iter()
            .chain(&term.match_fields)
            .flatten()
            .next()?;
        Some(Machine {
            name: values(rule),
            state: MachineState::Lost,
        })
    }))
}

fn selector(term: &NodeSelectorTerm) -> ListParams {
    let label = |rule: &NodeSelectorRequirement| {
        let (key, values) = (&rule.key, values(rule));
        match rule.operator.as_str() {
            "In" => format!("{key} in ({values})"),
            "NotIn" => format!("{key} notin ({values})"),
            "Gt" => format!("{key}>{values}"),
            "Lt" => format!("{key}<{values}"),
            "DoesNotExist" => format!("!{key}"),
            _ => key.clone(),
        }
    };
    // A rule about a field has exactly one value.
    let field = |rule: &NodeSelectorRequirement| {
        let sign = if rule.operator == "In" { "=" } else { "!=" };
        format!("{}{sign}{}", rule.key, values(rule))
    };
    let labels: Vec<_> = term.match_expressions.iter().flatten().map(label).collect();
    let fields: Vec<_> = term.match_fields.iter().flatten().map(field).collect();
    ListParams::default()
        .labels(&labels.join(","))
        .fields(&fields.join(","))
}

fn values(rule: &NodeSelectorRequirement) -> String {
    rule.values.as_deref().unwrap_or_default().join(",")
}

/// Describes a Kubernetes node for a pod that is not scheduled yet.
fn candidate(node: &Node) -> Machine {
    let state = match state_of(node) {
        MachineState::Ready(_) if is_cordoned(node) => MachineState::Cordoned,
        state => state,
    };
    Machine {
        name: node.name_any(),
        state,
    }
}

fn state_of(node: &Node) -> MachineState {
    let mut taints = node.spec.iter().flat_map(|spec| &spec.taints).flatten();
    if taints.any(|taint| taint.key == OUT_OF_SERVICE_TAINT) {
        return MachineState::Lost;
    }
    let mut conditions = node
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .flatten();
    let ready = conditions.find(|condition| condition.type_ == "Ready");
    let since = ready
        .and_then(|ready| ready.last_transition_time.clone())
        .or(node.creation_timestamp())
        .map_or(Timestamp::UNIX_EPOCH, |at| at.0);
    if ready.is_some_and(|ready| ready.status == "True") {
        MachineState::Ready(since)
    } else {
        MachineState::NotReady(since)
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::*;
    use crate::fake_api_test::FakeApi;

    #[test]
    fn the_state_of_a_kubernetes_node_is_recognised() {
        let since = "2026-01-01T00:00:00Z".parse().unwrap();
        let cordoned = json!({"unschedulable": true});
        let tainted = json!({"taints": [{"key": OUT_OF_SERVICE_TAINT, "effect": "NoExecute"}]});
        for (ready, spec, state) in [
            ("True", &json!({}), MachineState::Ready(since)),
            ("True", &cordoned, MachineState::Cordoned),
            ("Unknown", &cordoned, MachineState::NotReady(since)),
            ("Unknown", &tainted, MachineState::Lost),
        ] {
            let ready = json!({"type": "Ready", "status": ready, "lastTransitionTime": since});
            let node = json!({"spec": spec, "status": {"conditions": [ready]}});
            assert_eq!(
                candidate(&serde_json::from_value(node).unwrap()).state,
                state
            );
        }
    }

    #[tokio::test]
    async fn a_volume_without_a_matching_node_is_lost() {
        let term =
            json!({"matchExpressions": [{"key": "host", "operator": "In", "values": ["m1"]}]});
        let volume = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}});
        let params = selector(&serde_json::from_value(term).unwrap());
        assert_eq!(params.label_selector.unwrap(), "host in (m1)");
        let client = FakeApi::default().client();
        let machine = of_volume(&client, serde_json::from_value(volume).unwrap())
            .await
            .unwrap()
            .unwrap();
        assert_eq!((&*machine.name, machine.state), ("m1", MachineState::Lost));
    }

    #[tokio::test]
    async fn nodes_are_listed_in_pages_until_one_is_ready() {
        let server = tower::service_fn(|request: Request<Body>| async move {
            let query = request.uri().query().unwrap();
            assert!(query.contains("limit=") && !query.contains("continue=3"));
            let (ready, next) = if query.contains("continue=2") {
                ("True", "3")
            } else {
                ("False", "2")
            };
            let node = json!({"status": {"conditions": [{"type": "Ready", "status": ready}]}});
            let page = json!({"metadata": {"continue": next}, "items": [node]});
            Response::builder().body(Body::from(page.to_string().into_bytes()))
        });
        let volume = json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [{}]}}}});
        let machine = of_volume(
            &Client::new(server, "default"),
            serde_json::from_value(volume).unwrap(),
        )
        .await
        .unwrap();
        assert!(matches!(machine.unwrap().state, MachineState::Ready(_)));
    }
}
