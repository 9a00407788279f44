//! Changes of the pods of one cluster, under the admission of a real API server.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{process, wait};
use serde_json::{Value, json};

use super::cluster::MEMBERS;
use super::control_plane::{ControlPlane, create};
use super::{Fleet, Statuses, check_settled};
use crate::REPLACED_LIMIT;

const NAME: &str = "c000";
const WORKLOADS: [&str; 3] = ["sts/c000", "deployment/c000-backup", "sts/c000-mongodb"];
/// The members, the backup and MongoDB request this much together.
const MEMORY: &str = "768Mi";

struct Story {
    fleet: Fleet,
    plane: ControlPlane,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: CASE=fleet make soak"]
async fn changes_wait_for_admission_and_can_be_undone() -> Outcome {
    let plane = ControlPlane::start().await?;
    let fleet = Fleet::prepare(&plane, "shop", 1).await?;
    let spec = json!({
        "replicas": MEMBERS,
        "healing": { "unresponsiveAfter": "30s" },
        "resources": { "requests": { "memory": "128Mi" } },
        "backup": { "url": "s3://stand-in/a" },
        "ledger": { "mongodb": { "managed": {} } },
    });
    let object = json!({
        "apiVersion": "raftery.dev/v1alpha1",
        "kind": "RaftCluster",
        "metadata": { "name": NAME },
        "spec": spec,
    });
    create(&fleet.objects, object).await?;
    let story = Story { fleet, plane };
    story.wait_until_rolled_out().await?;
    story.set_and_remove_each_field().await?;
    story.meet_a_limit_range_and_a_quota().await?;
    Ok(())
}

/// Has every field of `spec.podTemplate`.
fn full_template() -> Value {
    let pool = json!({ "key": "pool", "operator": "Exists" });
    let required = json!({ "nodeSelectorTerms": [{ "matchExpressions": [pool] }] });
    json!({
        "metadata": { "labels": { "a": "b" }, "annotations": { "a": "b" } },
        "spec": {
            "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": required } },
            "topologySpreadConstraints": [{ "maxSkew": 2, "topologyKey": "pool", "whenUnsatisfiable": "ScheduleAnyway" }],
            "tolerations": [{ "key": "other", "operator": "Exists" }],
            "nodeSelector": { "pool": "a" },
            "priorityClassName": "own",
            "imagePullSecrets": [{ "name": "own" }],
            "securityContext": { "runAsUser": 1000, "supplementalGroups": [7] },
            "containerSecurityContext": { "runAsGroup": 7 },
            "serviceAccountName": "own",
            "schedulerName": "own",
            "runtimeClassName": "own",
            "imagePullPolicy": "Always",
        },
    })
}

impl Story {
    /// Only the RuntimeClass lets the members onto the nodes.
    async fn set_and_remove_each_field(&self) -> Result<()> {
        let (new, full) = (self.templates().await?, full_template());
        let crd = self.get("crd/raftclusters.raftery.dev").await?;
        let spec = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
        for part in ["metadata", "spec"] {
            let known = &spec["properties"]["podTemplate"]["properties"][part]["properties"];
            assert_eq!(keys(&full[part])?, keys(known)?);
        }
        self.kubectl("create serviceaccount own").await?;
        self.kubectl("create priorityclass own --value=1").await?;
        self.apply(&json!({
            "apiVersion": "node.k8s.io/v1", "kind": "RuntimeClass", "metadata": { "name": "own" },
            "handler": "own", "scheduling": { "tolerations": [{ "key": "sandbox", "operator": "Exists" }] },
        }))
        .await?;
        self.kubectl("label nodes --all pool=a").await?;
        self.kubectl("taint nodes --all sandbox:NoSchedule").await?;
        self.fleet
            .patch_all(&json!({ "podTemplate": full }))
            .await?;
        self.wait_until_rolled_out().await?;
        // MongoDB has no RuntimeClass, so no node would take its next pod.
        assert_eq!(self.templates().await?[2], new[2]);

        self.kubectl("taint nodes --all sandbox-").await?;
        self.wait_for_templates("all have the account", |all| {
            all.iter().all(|it| it["spec"]["serviceAccount"] == "own")
        })
        .await?;
        self.fleet
            .patch_all(&json!({ "podTemplate": null }))
            .await?;
        self.wait_until_rolled_out().await?;
        self.wait_for_templates("all are as in a new cluster", |all| all == new)
            .await
    }

    async fn meet_a_limit_range_and_a_quota(&self) -> Result<()> {
        self.wait_until_rolled_out().await?;
        let began = Instant::now();
        let backup = self.get(WORKLOADS[1]).await?["spec"].take();
        self.apply(&json!({
            "apiVersion": "v1", "kind": "LimitRange", "metadata": { "name": "team" },
            "spec": { "limits": [{ "type": "Pod", "max": { "memory": "64Mi" } }] },
        }))
        .await?;
        self.refuse_restore("id=1", "per Pod is 64Mi").await?;

        self.kubectl("create quota team --hard=requests.memory=700Mi")
            .await?;
        self.kubectl("delete limitrange team").await?;
        let labels = json!({ "podTemplate": { "metadata": { "labels": { "a": "b" } } } });
        self.wait_for_quota("700Mi").await?;
        self.fleet.patch_all(&labels).await?;
        let waits = |all: &Statuses| {
            let words = ["exceeded quota", "skip-admission-check"];
            ensure!(
                all[NAME].is_stalled("RolloutFailed", &words),
                "{}",
                all[NAME]
            );
            Ok(())
        };
        self.fleet.wait_until("the rollout waits", waits).await?;
        self.refuse_restore("id=2,dry-run", "exceeded quota")
            .await?;
        let pods = self.fleet.clusters[0].lock().pods.clone();
        assert!(pods.iter().all(|(created, _)| *created < began));
        assert_eq!(self.get(WORKLOADS[1]).await?["spec"], backup);

        let patch = json!({ "spec": { "hard": { "requests.memory": MEMORY } } });
        self.kubectl(&format!("patch quota team --patch={patch}"))
            .await?;
        self.wait_for_quota(MEMORY).await?;
        self.wait_until_rolled_out().await
    }

    async fn refuse_restore(&self, options: &str, cause: &str) -> Result<()> {
        let cluster = self.get(&format!("raftcluster/{NAME}")).await?;
        let lineage = cluster["status"]["lineage"]
            .as_str()
            .context("no lineage")?;
        let annotation = format!("raftery.dev/restore={lineage},{options}");
        self.kubectl(&format!(
            "annotate --overwrite raftcluster {NAME} {annotation}"
        ))
        .await?;
        let is_refused = |all: &Statuses| {
            let restore = &all[NAME].restore;
            ensure!(
                restore["phase"] == "Refused" && restore.to_string().contains(cause),
                "{restore}"
            );
            Ok(())
        };
        (self.fleet.wait_until("the restore is refused", is_refused)).await
    }

    async fn wait_until_rolled_out(&self) -> Result<()> {
        let is_done = |all: &Statuses| {
            let status = &all[NAME];
            ensure!(
                status.plan.as_deref() == Some("up to date")
                    && !status.operator["provenTemplate"].is_null()
                    && status.has("BackupCurrent", "True"),
                "{status}"
            );
            check_settled(all)
        };
        self.fleet.wait_until("it is rolled out", is_done).await
    }

    async fn wait_for_quota(&self, hard: &str) -> Result<()> {
        wait::until("the quota is counted", REPLACED_LIMIT, async || {
            let status = self.get("quota/team").await?["status"].take();
            let [found, used] = ["hard", "used"].map(|it| status[it]["requests.memory"].clone());
            ensure!(found == hard && used == MEMORY, "{status}");
            Ok(())
        })
        .await?;
        Ok(())
    }

    async fn wait_for_templates(&self, what: &str, holds: impl Fn(&[Value]) -> bool) -> Result<()> {
        wait::until(what, REPLACED_LIMIT, async || {
            let all = self.templates().await?;
            ensure!(holds(&all), "{all:#?}");
            Ok(())
        })
        .await?;
        Ok(())
    }

    async fn templates(&self) -> Result<Vec<Value>> {
        let mut all = Vec::new();
        for workload in WORKLOADS {
            all.push(self.get(workload).await?["spec"]["template"].take());
        }
        Ok(all)
    }

    async fn apply(&self, object: &Value) -> Result<()> {
        let file = self.plane.kubeconfig.with_file_name("object.json");
        std::fs::write(&file, object.to_string())?;
        let mut command = self.plane.server.kubectl(&["create", "-n=shop", "-f"])?;
        command.arg(file);
        process::run(&mut command.into()).await.map(drop)
    }

    async fn get(&self, object: &str) -> Result<Value> {
        let text = self.kubectl(&format!("get {object} -o=json")).await?;
        Ok(serde_json::from_str(&text)?)
    }

    async fn kubectl(&self, words: &str) -> Result<String> {
        let arguments = Vec::from_iter(words.split(' ').chain(["-n=shop"]));
        process::run(&mut self.plane.server.kubectl(&arguments)?.into()).await
    }
}

fn keys(object: &Value) -> Result<BTreeSet<&String>> {
    Ok(object.as_object().context("no object")?.keys().collect())
}
