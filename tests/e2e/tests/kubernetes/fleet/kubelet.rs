//! Simulated Kubernetes nodes. They report that their pods run, and run nothing.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams, PostParams};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, ResourceExt};
use raftery_e2e::environment;
use raftery_e2e::kube::Kube;
use raftery_e2e::undo::Undo;
use serde_json::{Value, json};

use super::members::{MEMBERS, Place};

/// The Kubernetes node for each ordinal.
const MACHINES: [&str; MEMBERS as usize] = ["simulated-0", "simulated-1", "simulated-2"];
/// The development cluster gives up a Kubernetes node after eight seconds.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const CONCURRENT_STARTS: usize = 4;

/// Creates the Node objects. They have no capacity, so the scheduler does not use them. Once they
/// are deleted again, Kubernetes removes their pods.
pub(super) async fn register(kube: &Kube) -> Result<Undo> {
    let mut delete = Command::new(environment::tool("kubectl")?);
    delete.args(["delete", "nodes"]).args(MACHINES);
    let undo = Undo::with([delete]);
    for name in MACHINES {
        let node = json!({ "apiVersion": "v1", "kind": "Node", "metadata": { "name": name } });
        kube.apply(&node.to_string()).await?;
    }
    Ok(undo)
}

/// Keeps the Kubernetes nodes ready.
pub(super) async fn send_heartbeats(kube: Kube) -> Result<()> {
    let nodes: Api<Node> = Api::all(kube.client);
    let since = Timestamp::now().to_string();
    loop {
        let patch = Patch::Merge(json!({ "status": { "conditions": [{
            "type": "Ready",
            "status": "True",
            "lastTransitionTime": since,
            "lastHeartbeatTime": Timestamp::now().to_string(),
        }] } }));
        for name in MACHINES {
            nodes
                .patch_status(name, &PatchParams::default(), &patch)
                .await?;
        }
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
    }
}

/// Binds each pod of the namespace to a simulated node, and keeps it ready.
pub(super) async fn start_pods(kube: Kube) -> Result<()> {
    let pods: Api<Pod> = kube.objects();
    watcher(pods.clone(), watcher::Config::default())
        .default_backoff()
        .applied_objects()
        // The watcher recovers from its errors.
        .filter_map(|pod| std::future::ready(pod.ok().map(Ok)))
        .try_for_each_concurrent(CONCURRENT_STARTS, |pod| advance(&pods, pod))
        .await
}

async fn advance(pods: &Api<Pod>, pod: Pod) -> Result<()> {
    let name = pod.name_any();
    let place = Place::of_pod(&name).with_context(|| format!("unexpected pod {name}"))?;
    if pod
        .spec
        .as_ref()
        .is_some_and(|spec| spec.node_name.is_none())
    {
        return bind(pods, &name, MACHINES[usize::from(place.ordinal)]).await;
    }
    // A late write of the scheduler or of the node controller may reset a condition.
    if !has_condition(&pod, "Ready") || !has_condition(&pod, "PodScheduled") {
        let patch = Patch::Merge(json!({ "status": running_status(place) }));
        pods.patch_status(&name, &PatchParams::default(), &patch)
            .await?;
    }
    Ok(())
}

async fn bind(pods: &Api<Pod>, name: &str, machine: &str) -> Result<()> {
    let binding = json!({
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": { "name": name },
        "target": { "kind": "Node", "name": machine },
    });
    let answer: kube::Result<Value> = pods
        .create_subresource("binding", name, &PostParams::default(), &binding)
        .await;
    match answer {
        Ok(_) => Ok(()),
        // An earlier event of this pod has led to its binding.
        Err(kube::Error::Api(refusal)) if refusal.code == 409 => Ok(()),
        Err(error) => Err(error).with_context(|| format!("cannot bind pod {name}")),
    }
}

fn has_condition(pod: &Pod, kind: &str) -> bool {
    let mut conditions = pod
        .status
        .iter()
        .flat_map(|status| &status.conditions)
        .flatten();
    conditions.any(|condition| condition.type_ == kind && condition.status == "True")
}

fn running_status(place: Place) -> Value {
    let now = Timestamp::now().to_string();
    let conditions = ["PodScheduled", "Initialized", "ContainersReady", "Ready"]
        .map(|kind| json!({ "type": kind, "status": "True", "lastTransitionTime": now }));
    json!({
        "phase": "Running",
        "podIP": place.address(),
        "podIPs": [{ "ip": place.address() }],
        "conditions": conditions,
        "containerStatuses": [{
            "name": "node",
            "image": "simulated",
            "imageID": "simulated",
            "ready": true,
            "started": true,
            "restartCount": 0,
            "state": { "running": { "startedAt": now } },
        }],
    })
}
