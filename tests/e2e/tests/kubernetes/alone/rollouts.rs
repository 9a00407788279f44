//! Changes of the spec with which no pod can run, and drains beside them.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use raftery_e2e::kube::{Kube, RaftCluster};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Progress;
use raftery_e2e::{machines, wait};
use serde_json::{Value, json};

use crate::clusters::{self, Identities, VERSION, identities, spread};
use crate::watched::Watched;
use crate::{READY_LIMIT, REPLACED_LIMIT};

/// Enough for the container runtime to start a node.
const MEMORY_LIMIT_MIB: usize = 32;
const KEY_BYTES: usize = 256 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn bad_rollouts_are_taken_back_and_survive_drains() -> Outcome {
    let sandbox = crate::sandbox("e2e-bad-rollouts").await?;
    let progress = Progress::default();
    let kube = &sandbox.kube;
    let image =
        |tag| json!({ "image": format!("localhost/raftery-node:{tag}"), "version": VERSION });
    let memory = json!({ "memory": format!("{MEMORY_LIMIT_MIB}Mi") });
    let resources = json!({ "resources": { "requests": memory, "limits": memory } });
    let cases = try_join_all([
        Case::new(kube, "missing", image("missing"), "ImagePull"),
        Case::new(kube, "crash", image("crash"), "this image always crashes"),
        Case::new(kube, "option", image("old"), "exit code 2"),
        // The runtime does not always notice that the signal came from the OOM killer.
        Case::new(kube, "memory", resources, "exit code 137"),
    ])
    .await?;
    exceed_memory_limit(&kube.cluster("memory")).await?;
    try_join_all(cases.iter().map(Case::start_rollout)).await?;
    progress.print("each cluster has a failing pod");

    // The disruption budget must hold this drain up until the failing pod works again.
    drain(&cases[0].machine_with_old_pod().await?, &cases).await?;
    progress.print("drained a machine while pods were failing");
    // The evicted pods must not get the template that has failed.
    drain(&cases[0].machine_with_old_pod().await?, &cases).await?;
    progress.print("drained a machine after the templates were taken back");

    try_join_all(cases.into_iter().map(Case::restore_spec)).await?;
    Ok(())
}

/// A cluster with a change that cannot work.
struct Case {
    cluster: RaftCluster,
    change: Value,
    /// Words from the pod's own reason.
    reason: &'static str,
    old_template: String,
    before: Identities,
    watched: Watched,
}

impl Case {
    async fn new(kube: &Kube, name: &str, change: Value, reason: &'static str) -> Result<Self> {
        let cluster = clusters::create(kube, name, &spread(name)).await?;
        Ok(Self {
            old_template: template(&cluster.pod(0).await?)
                .context("no template hash")?
                .clone(),
            before: identities(&cluster).await?,
            watched: Watched::start(&cluster).await?,
            cluster,
            change,
            reason,
        })
    }

    async fn start_rollout(&self) -> Result<()> {
        self.cluster.patch(&self.change).await?;
        self.cluster
            .wait_until("the plan has the pod's reason", READY_LIMIT, |status| {
                status.plan_contains(self.reason)
            })
            .await?;
        Ok(())
    }

    async fn machine_with_old_pod(&self) -> Result<String> {
        let pods = self.cluster.pods().await?.into_iter();
        pods.filter(|pod| self.is_old(pod))
            .find_map(|pod| pod.spec?.node_name)
            .context("no pod runs with the old template")
    }

    /// Waits until all pods work with the old template, while the failure is still reported.
    async fn wait_until_taken_back(&self) -> Result<()> {
        let what = format!("the rollout of {} is taken back", self.cluster.name);
        wait::until(&what, REPLACED_LIMIT, async || {
            let status = self.cluster.status().await?;
            let words = ["was not rolled out", self.reason];
            ensure!(status.is_stalled("RolloutFailed", &words), "{status}");
            ensure!(status.ready_replicas == 3, "{status}");
            let pods = self.cluster.ready_pods(3).await?;
            ensure!(
                pods.iter().all(|pod| self.is_old(pod)),
                "a pod has the new template"
            );
            let describe = ["describe", "raftcluster", &self.cluster.name];
            let description = self.cluster.kube.kubectl(&describe).await?;
            ensure!(description.contains(self.reason), "{description}");
            Ok(())
        })
        .await?;
        Ok(())
    }

    async fn restore_spec(self) -> Result<()> {
        let old = json!({ "image": null, "version": null, "resources": null });
        self.cluster.patch(&old).await?;
        self.cluster.settled(READY_LIMIT).await?;
        assert_eq!(identities(&self.cluster).await?, self.before);
        self.watched.finish(3).await?;
        Ok(())
    }

    fn is_old(&self, pod: &Pod) -> bool {
        template(pod) == Some(&self.old_template)
    }
}

/// Drains a machine, checks that each cluster serves clients without it, and brings it back.
async fn drain(machine: &str, cases: &[Case]) -> Result<()> {
    let drain = machines::drain(machine)?;
    try_join_all(cases.iter().map(|case| case.watched.wait_for_put())).await?;
    drain.undo()?;
    try_join_all(cases.iter().map(Case::wait_until_taken_back)).await?;
    Ok(())
}

/// Puts more keys than fit into the memory limit. A node reads all keys into memory when it starts.
async fn exceed_memory_limit(cluster: &RaftCluster) -> Result<()> {
    let mut client = cluster.client(0).await?;
    for number in 0..(MEMORY_LIMIT_MIB << 20) * 3 / 2 / KEY_BYTES {
        let key = format!("ballast/{number}/{}", "x".repeat(KEY_BYTES));
        let put = async || Ok(client.put(key.as_str(), "", None).await?);
        wait::until("a large key is put", READY_LIMIT, put).await?;
    }
    Ok(())
}

fn template(pod: &Pod) -> Option<&String> {
    pod.annotations().get("raftery.dev/template-hash")
}
