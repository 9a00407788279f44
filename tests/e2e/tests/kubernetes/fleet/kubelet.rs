//! A stand-in for the scheduler, the provisioner and the kubelets.
//!
//! Containers take time to start and to stop, are ready only after a probe, and back off after a
//! failure. Each pod gets a new loopback address.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::StreamExt;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, Fault, Node};
use super::control_plane::MACHINES;
use super::programs::{Member, serve_backup};
use super::tls::Ports;

/// Each pull of this image fails.
pub(super) const BAD_IMAGE: &str = "example.invalid/node:bad";
const START_OR_STOP_TIME: Duration = Duration::from_secs(1);
const PROBE_INTERVAL: Duration = Duration::from_secs(2);
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const BACK_OFF_MIN: Duration = Duration::from_secs(10);
const BACK_OFF_MAX: Duration = Duration::from_secs(300);

/// The ports are fixed, so tests that run side by side need different addresses.
static NEXT_ADDRESS: LazyLock<AtomicU32> =
    LazyLock::new(|| AtomicU32::new(0x7f10_0000 + (std::process::id() % 0xe00) * 0x1000));

/// Runs the pods of a namespace. Only returns with an error.
pub(super) async fn run(client: Client, namespace: String, clusters: Vec<Cluster>) -> Result<()> {
    let pods: Api<Pod> = Api::namespaced(client.clone(), &namespace);
    let changes = watcher(pods, watcher::Config::default()).default_backoff();
    let mut changes = changes.applied_objects().boxed();
    let (mut deletions, mut workers) = (HashMap::new(), JoinSet::<Result<()>>::new());
    loop {
        let pod = tokio::select! {
            Some(ended) = workers.join_next() => ended?.map(|()| None)?,
            // The watcher recovers from its errors.
            change = changes.next() => change.context("the watch has ended")?.ok(),
        };
        let Some(pod) = pod else { continue };
        let is_new = !deletions.contains_key(&pod.uid());
        let deletion: &CancellationToken = deletions.entry(pod.uid()).or_default();
        if is_new {
            workers.spawn(Worker::new(&client, &pod, &clusters)?.run(deletion.clone()));
        }
        if pod.metadata.deletion_timestamp.is_some() {
            deletion.cancel();
        }
    }
}

/// Runs one pod.
struct Worker {
    pods: Api<Pod>,
    claims: Api<PersistentVolumeClaim>,
    secrets: Api<Secret>,
    name: String,
    cluster: Cluster,
    /// `None` for the pod of the backup.
    ordinal: Option<usize>,
    container: String,
    image: String,
    address: Ipv4Addr,
    restarts: u32,
    last_state: Value,
}

impl Worker {
    fn new(client: &Client, pod: &Pod, clusters: &[Cluster]) -> Result<Self> {
        let (name, namespace) = (pod.name_any(), pod.namespace().unwrap_or_default());
        let (cluster, suffix) = name.split_once('-').context("a pod without a suffix")?;
        let cluster = clusters.iter().find(|it| it.name == cluster);
        let container = &pod
            .spec
            .as_ref()
            .context("a pod without a spec")?
            .containers[0];
        Ok(Self {
            pods: Api::namespaced(client.clone(), &namespace),
            claims: Api::namespaced(client.clone(), &namespace),
            secrets: Api::namespaced(client.clone(), &namespace),
            cluster: cluster.context("a pod without a cluster")?.clone(),
            ordinal: suffix.parse().ok(),
            container: container.name.clone(),
            image: container.image.clone().unwrap_or_default(),
            address: NEXT_ADDRESS.fetch_add(1, Ordering::Relaxed).into(),
            restarts: 0,
            last_state: json!({}),
            name,
        })
    }

    async fn run(mut self, deletion: CancellationToken) -> Result<()> {
        if self.ordinal.is_some() {
            self.cluster
                .lock()
                .pods
                .push((Instant::now(), self.image.clone()));
        }
        self.bind().await?;
        deletion
            .run_until_cancelled(self.keep_running())
            .await
            .transpose()?;
        self.end_process();
        sleep(START_OR_STOP_TIME).await;
        self.pods
            .delete(&self.name, &DeleteParams::default().grace_period(0))
            .await?;
        Ok(())
    }

    async fn bind(&self) -> Result<()> {
        if self.ordinal.is_some() {
            let (claim, params) = (format!("data-{}", self.name), PatchParams::default());
            let bound = Patch::Merge(json!({
                "spec": { "volumeName": claim },
                "status": { "phase": "Bound", "capacity": { "storage": "8Gi" } },
            }));
            self.claims.patch(&claim, &params, &bound).await?;
            self.claims.patch_status(&claim, &params, &bound).await?;
        }
        let binding = json!({
            "apiVersion": "v1",
            "kind": "Binding",
            "metadata": { "name": self.name },
            "target": { "kind": "Node", "name": MACHINES[self.ordinal.unwrap_or(0)] },
        });
        let params = PostParams::default();
        let _: Value = self
            .pods
            .create_subresource("binding", &self.name, &params, &binding)
            .await?;
        Ok(())
    }

    async fn keep_running(&mut self) -> Result<()> {
        self.wait("ContainerCreating", START_OR_STOP_TIME).await?;
        let mut back_off = Duration::ZERO;
        loop {
            if self.image == BAD_IMAGE || self.fault() == Some(Fault::ImageGone) {
                self.wait("ErrImagePull", BACK_OFF_MIN).await?;
                self.wait("ImagePullBackOff", back_off.max(BACK_OFF_MIN))
                    .await?;
            } else {
                self.run_container().await?;
                if !back_off.is_zero() {
                    self.wait("CrashLoopBackOff", back_off).await?;
                }
                self.restarts += 1;
            }
            back_off = (back_off * 2).clamp(BACK_OFF_MIN, BACK_OFF_MAX);
        }
    }

    async fn run_container(&mut self) -> Result<()> {
        let started = Timestamp::now().to_string();
        let exit = async {
            sleep(START_OR_STOP_TIME).await;
            while matches!(self.fault(), None | Some(Fault::Unreachable)) {
                sleep(EXIT_CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            result = self.run_process() => result?,
            result = self.probe(&started) => result?,
            () = exit => {}
        }
        let is_out_of_memory = self.fault() == Some(Fault::OutOfMemory);
        self.end_process();
        let state = json!({ "terminated": {
            "exitCode": 137,
            "reason": if is_out_of_memory { "OOMKilled" } else { "Error" },
            "startedAt": started,
            "finishedAt": Timestamp::now().to_string(),
        } });
        self.report(&state, false).await?;
        self.last_state = state;
        sleep(START_OR_STOP_TIME).await;
        Ok(())
    }

    async fn run_process(&self) -> Result<()> {
        let cluster = self.cluster.clone();
        let Some(ordinal) = self.ordinal else {
            return serve_backup(cluster, self.address).await;
        };
        let stored = cluster.lock().nodes[ordinal].ports.clone();
        let ports = match stored {
            Some(ports) => ports,
            None => Arc::new(Ports::new(&self.mount_secret().await?)?),
        };
        {
            let node = &mut cluster.lock().nodes[ordinal];
            (node.ports, node.started) = (Some(Arc::clone(&ports)), Some(Instant::now()));
        }
        Member {
            cluster,
            ordinal,
            ports,
        }
        .serve(self.address)
        .await
    }

    async fn mount_secret(&self) -> Result<Secret> {
        let name = format!("{}-admin", self.cluster.name);
        loop {
            match self.secrets.get_opt(&name).await? {
                Some(secret) => return Ok(secret),
                None => sleep(START_OR_STOP_TIME).await,
            }
        }
    }

    fn end_process(&self) {
        let Some(ordinal) = self.ordinal else { return };
        let node = &mut self.cluster.lock().nodes[ordinal];
        (node.started, node.comparison) = Default::default();
        if node.fault == Some(Fault::EmptyDisk) {
            *node = Node::blank();
        }
    }

    async fn probe(&self, started: &str) -> Result<()> {
        let (state, mut reported) = (json!({ "running": { "startedAt": started } }), None);
        loop {
            let is_ready = self
                .ordinal
                .is_none_or(|it| self.cluster.lock().is_ready(it));
            if reported.replace(is_ready) != Some(is_ready) {
                self.report(&state, is_ready).await?;
            }
            sleep(PROBE_INTERVAL).await;
        }
    }

    fn fault(&self) -> Option<Fault> {
        self.cluster.lock().nodes[self.ordinal?].fault
    }

    async fn wait(&self, reason: &str, time: Duration) -> Result<()> {
        self.report(&json!({ "waiting": { "reason": reason } }), false)
            .await?;
        sleep(time).await;
        Ok(())
    }

    async fn report(&self, state: &Value, is_ready: bool) -> Result<()> {
        let now = Timestamp::now().to_string();
        let conditions = ["PodScheduled", "Initialized", "ContainersReady", "Ready"].map(|kind| {
            let holds = is_ready || !kind.ends_with("Ready");
            let status = if holds { "True" } else { "False" };
            json!({ "type": kind, "status": status, "lastTransitionTime": now })
        });
        let has_run = state["waiting"].is_null() || !self.last_state["terminated"].is_null();
        let address = (state["waiting"]["reason"] != "ContainerCreating").then_some(self.address);
        let patch = Patch::Merge(json!({ "status": {
            "phase": if has_run { "Running" } else { "Pending" },
            "podIP": address,
            "podIPs": address.map(|ip| [json!({ "ip": ip })]),
            "conditions": conditions,
            "containerStatuses": [{
                "name": self.container,
                "image": self.image,
                "imageID": self.image,
                "ready": is_ready,
                "started": !state["running"].is_null(),
                "restartCount": self.restarts,
                "state": state,
                "lastState": self.last_state,
            }],
        } }));
        self.pods
            .patch_status(&self.name, &PatchParams::default(), &patch)
            .await?;
        Ok(())
    }
}
