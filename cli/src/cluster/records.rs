//! What Kubernetes knows about a RaftCluster, for a report: the object, its pods, their logs, and Events.

use std::time::Duration;

use anyhow::{Result, anyhow};
use futures::future::join_all;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::{Value, json};

use super::api::ClusterApi;
use super::document::document;
use super::evidence::CLUSTER_LABEL;
use super::freshness::Freshness;
use super::look::look;
use super::screen::Screen;
use crate::args::KubeArgs;
use crate::progress::Progress;

const LOG_LINES_MAX: usize = 20_000;
/// The logs of other programs, such as MongoDB and sidecars, may contain anything.
const OWN_CONTAINERS: [&str; 2] = ["node", "backup"];

/// Files by their names. They still have their secrets.
pub(crate) struct Records {
    pub(crate) title: String,
    pub(crate) objects: Vec<(&'static str, Result<Value>)>,
    pub(crate) texts: Vec<(String, Result<String>)>,
    pub(crate) events: Vec<Event>,
}

#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Event {
    /// Its last occurrence.
    pub(crate) at: Timestamp,
    pub(crate) kind: String,
    pub(crate) object: String,
    pub(crate) is_warning: bool,
    pub(crate) reason: String,
    pub(crate) message: String,
}

impl Records {
    /// Fails only if the RaftCluster can't be found.
    pub(crate) async fn read(
        name: Option<&str>,
        kube: &KubeArgs,
        since: Duration,
        progress: &Progress,
    ) -> Result<Self> {
        let api = ClusterApi::connect(kube, false)?;
        let (namespace, evidence) = look(&api, |all| Ok(vec![all.cluster(name)?])).await?;
        let cluster = namespace.cluster(name)?;
        let status = document(
            cluster,
            &Freshness::new(cluster, &evidence),
            &Screen::new(kube),
        );
        let name = &cluster.metadata.name;
        progress.wait("Reading Events and logs");
        let own_pods = format!("pods?labelSelector={CLUSTER_LABEL}%3D{name}");
        let (clusters, pods, events) = tokio::join!(
            items(&api, "apis/raftery.dev/v1alpha1", "raftclusters"),
            items(&api, "api/v1", &own_pods),
            items(&api, "api/v1", "events"),
        );
        let object = clusters.map(|all| json!(all.iter().find(|it| name_of(it) == name)));
        let known = pods.as_deref().unwrap_or_default();
        let from = evidence.now.checked_sub(since)?;
        let events = events.map(|all| {
            let is_own = |it: &Event| {
                it.is_about(name)
                    || known
                        .iter()
                        .any(|pod| it.kind == "Pod" && name_of(pod) == it.object)
            };
            Vec::from_iter(
                all.iter()
                    .filter_map(Event::parse)
                    .filter(|it| it.at >= from && is_own(it)),
            )
        });
        let logs = join_all(known.iter().map(|pod| logs(&api, pod, since))).await;
        let brief = |pod: &Value| json!({"name": name_of(pod), "nodeName": pod["spec"]["nodeName"], "status": pod["status"]});
        Ok(Self {
            title: cluster.to_string(),
            events: events.as_deref().unwrap_or_default().to_vec(),
            texts: logs.into_iter().flatten().collect(),
            objects: vec![
                ("raftcluster.json", object),
                ("raftcluster-status.json", Ok(status)),
                (
                    "pods.json",
                    pods.map(|all| all.iter().map(brief).collect())
                        .map_err(|it| it.context("the logs of the pods are also missing")),
                ),
                ("events.json", events.map(|all| json!(all))),
            ],
        })
    }
}

impl Event {
    fn parse(event: &Value) -> Option<Self> {
        let text = |path: &str| event.pointer(path).and_then(Value::as_str);
        let times = [
            "/series/lastObservedTime",
            "/lastTimestamp",
            "/eventTime",
            "/metadata/creationTimestamp",
        ];
        Some(Self {
            at: times.into_iter().find_map(text)?.parse().ok()?,
            kind: text("/involvedObject/kind")?.to_owned(),
            object: text("/involvedObject/name")?.to_owned(),
            is_warning: text("/type") == Some("Warning"),
            reason: text("/reason").unwrap_or_default().to_owned(),
            message: text("/message").unwrap_or_default().to_owned(),
        })
    }

    /// Goes by names, since the pod and the claim of a replaced member may be gone.
    fn is_about(&self, cluster: &str) -> bool {
        let is_numbered = |stem: String| {
            self.object
                .strip_prefix(&stem)
                .is_some_and(|it| it.parse::<u32>().is_ok())
        };
        match &*self.kind {
            "RaftCluster" | "StatefulSet" => self.object == cluster,
            "Pod" => is_numbered(format!("{cluster}-")),
            "PersistentVolumeClaim" => is_numbered(format!("data-{cluster}-")),
            _ => false,
        }
    }
}

async fn items(api: &ClusterApi, group: &str, path: &str) -> Result<Vec<Value>> {
    let mut list: Value = serde_json::from_str(&api.read(group, path).await?)?;
    let items = list.get_mut("items").and_then(Value::as_array_mut);
    Ok(items.map(std::mem::take).unwrap_or_default())
}

/// Returns the log of a pod, and that from before its last restart.
async fn logs(api: &ClusterApi, pod: &Value, since: Duration) -> Vec<(String, Result<String>)> {
    let (name, mut logs) = (name_of(pod), Vec::new());
    for status in pod["status"]["containerStatuses"]
        .as_array()
        .into_iter()
        .flatten()
    {
        let Some(container) = OWN_CONTAINERS.iter().find(|it| status["name"] == **it) else {
            continue;
        };
        let earlier = (status["restartCount"].as_u64() > Some(0)).then_some((true, "previous.log"));
        for (is_previous, ending) in std::iter::once((false, "log")).chain(earlier) {
            let path = format!(
                "pods/{name}/log?container={container}&previous={is_previous}&sinceSeconds={}&tailLines={LOG_LINES_MAX}",
                since.as_secs()
            );
            let (file, log) = (format!("{name}.{ending}"), api.read("api/v1", &path).await);
            if log
                .as_ref()
                .is_ok_and(|it| it.lines().count() >= LOG_LINES_MAX)
            {
                logs.push((
                    file.clone(),
                    Err(anyhow!("only its last {LOG_LINES_MAX} lines are included")),
                ));
            }
            logs.push((file, log));
        }
    }
    logs
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}
