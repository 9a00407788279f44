//! Reads the Deployment `<name>-backup`, its pod, and the Secrets that it needs.
//!
//! Deployments are not watched. So an operator without rights for them still serves all clusters,
//! and only backups fail. Changes of the pod start a reconciliation.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use raftery_plan::Container;

use super::backup_report::{self, BackupReport};
use super::blocking_object::{BlockingObject, Owner};
use super::events::why_not_started;
use super::pod::{describe, ip_of, observed_pod_with};
use super::secrets::Secrets;
use crate::api::{BackupJob, DesiredCluster};
use crate::error::Error;
use crate::kubernetes::{Cache, Objects};
use crate::resources::{
    BACKUP_CONTAINER, BACKUP_PORT, BACKUP_URL_ANNOTATION, COMPONENT_BACKUP,
    ORDER_RESTARTS_ANNOTATION, backup_name, backup_secrets,
};

/// A new pod may wait this long for a machine, a volume or its port before that counts as a fault.
const START_GRACE: SignedDuration = SignedDuration::from_secs(20);
/// A pod that has not answered is asked again after this time, so that it doesn't delay each step.
const SILENCE_REMEMBERED: Duration = Duration::from_secs(5);

/// The cluster's own objects for its backup.
#[derive(Default)]
pub(crate) struct ObservedBackup {
    pub(crate) deployment: Option<Deployment>,
    /// A Deployment of somebody else has the name.
    pub(crate) blocking: Option<BlockingObject>,
    pub(crate) policy: Option<Arc<NetworkPolicy>>,
    /// A NetworkPolicy of somebody else has the name. The pod can run without its own.
    pub(crate) has_foreign_policy: bool,
    /// The newest pod of the Deployment.
    pub(crate) pod: Option<BackupPod>,
    pub(crate) pod_object: Option<Arc<Pod>>,
    /// Those of the Secrets in the spec that exist, by name.
    pub(crate) secrets: BTreeMap<String, Arc<Secret>>,
}

pub(crate) struct BackupPod {
    pub(crate) name: String,
    /// The hash of its inputs.
    pub(crate) template: String,
    /// The backup that it writes. `None` if it restores one.
    pub(crate) url: Option<String>,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) state: BackupPodState,
    pub(crate) restarts: u32,
    pub(crate) last_exit: Option<String>,
}

pub(crate) enum BackupPodState {
    Starting,
    /// It doesn't run, for this reason.
    Failing(String),
    /// It runs, but gives no status, for this reason.
    Silent(String),
    Reports(Box<BackupReport>),
}

/// The address that last gave no status, when, and why.
pub(crate) type BackupSilence = Option<(SocketAddr, Instant, String)>;

impl ObservedBackup {
    pub(crate) async fn read(
        objects: Objects<'_>,
        cache: &Cache,
        secrets: &mut Secrets,
        silence: &mut BackupSilence,
        desired: &DesiredCluster,
        jobs: &[BackupJob],
    ) -> Result<Self, Error> {
        let name = backup_name(desired.name());
        let owner = Owner::new(desired, COMPONENT_BACKUP);
        let deployment = objects.get::<Deployment>(&name).await?;
        let policy = objects.find(&cache.network_policies, &name).await?;
        let mut seen = Self {
            blocking: owner.check(deployment.as_ref()),
            deployment: deployment.filter(|it| owner.owns(it)),
            has_foreign_policy: owner.check(policy.as_deref()).is_some(),
            policy: policy.filter(|it| owner.owns(&**it)),
            ..Self::default()
        };
        let named = jobs.iter().flat_map(backup_secrets).map(|it| it.name);
        let names = Vec::from_iter(named.chain(desired.tls.server_secret.as_deref()));
        for name in names {
            if let Some(secret) = secrets.get(objects, name).await? {
                seen.secrets.insert(name.to_owned(), secret);
            }
        }
        if seen.deployment.is_some()
            && let Some(pod) = newest_pod(cache, desired, &name)
        {
            seen.pod = Some(observe_pod(objects, silence, &pod).await);
            seen.pod_object = Some(pod);
        }
        Ok(seen)
    }

    /// Returns why Kubernetes refuses the pod.
    pub(crate) fn creation_failure(&self) -> Option<String> {
        let status = self.deployment.as_ref()?.status.as_ref()?;
        let mut conditions = status.conditions.iter().flatten();
        let failure = conditions.find(|it| {
            (it.type_.as_deref(), it.status.as_deref()) == (Some("ReplicaFailure"), Some("True"))
        })?;
        Some(describe(
            failure.reason.as_ref()?,
            failure.message.as_deref(),
        ))
    }

    /// Returns the Deployment unless its pod is missing or fails. One that gives no status may work.
    pub(crate) fn working_deployment(&self) -> Option<&Deployment> {
        let fails = matches!(self.pod.as_ref()?.state, BackupPodState::Failing(_));
        self.deployment.as_ref().filter(|_| !fails)
    }

    /// Returns how often the container had restarted when the pod got an order as an annotation.
    pub(crate) fn restarts_before_order(&self) -> Option<u32> {
        let annotations = self.pod_object.as_ref()?.annotations();
        annotations.get(ORDER_RESTARTS_ANNOTATION)?.parse().ok()
    }

    /// Returns the report of a pod that writes to this URL.
    pub(crate) fn report_on(&self, url: &str) -> Option<&BackupReport> {
        let is_ours = self.pod.as_ref()?.url.as_deref() == Some(url);
        self.report().filter(|_| is_ours)
    }

    pub(crate) fn report(&self) -> Option<&BackupReport> {
        match &self.pod.as_ref()?.state {
            BackupPodState::Reports(report) => Some(report),
            BackupPodState::Starting | BackupPodState::Failing(_) | BackupPodState::Silent(_) => {
                None
            }
        }
    }
}

/// A Deployment names each of its ReplicaSets after itself and a label of the pods.
fn newest_pod(cache: &Cache, desired: &DesiredCluster, deployment: &str) -> Option<Arc<Pod>> {
    let mut pods = cache.pods.of_cluster(desired.namespace(), desired.name());
    pods.retain(|pod| {
        pod.metadata.deletion_timestamp.is_none()
            && pod.labels().get("pod-template-hash").is_some_and(|hash| {
                let (set, mut owners) = (
                    format!("{deployment}-{hash}"),
                    pod.owner_references().iter(),
                );
                owners.any(|owner| owner.kind == "ReplicaSet" && owner.name == set)
            })
    });
    (pods.into_iter()).max_by_key(|pod| pod.creation_timestamp().map(|at| at.0))
}

async fn observe_pod(objects: Objects<'_>, silence: &mut BackupSilence, pod: &Pod) -> BackupPod {
    let seen = observed_pod_with(pod, BACKUP_CONTAINER);
    let is_old = |since: Timestamp| Timestamp::now().duration_since(since) >= START_GRACE;
    let container = match seen.container {
        Container::Creating if is_old(seen.created) => {
            let waiting = why_not_started(objects, pod, None).await;
            waiting.unwrap_or(Container::Creating)
        }
        container => container,
    };
    let address = ip_of(pod).and_then(|ip| Some(SocketAddr::new(ip.parse().ok()?, BACKUP_PORT)));
    let last_exit = seen.last_exit.map(|exit| exit.to_string());
    let exited = last_exit.clone().map(BackupPodState::Failing);
    let state = match (container, address) {
        (Container::Started(since), Some(address)) => {
            if is_old(since) {
                let answer = ask_unless_silent(address, silence).await;
                Some(answer.map_or_else(BackupPodState::Silent, BackupPodState::Reports))
            } else {
                let answer = backup_report::ask(address).await;
                answer.ok().map(BackupPodState::Reports).or(exited)
            }
        }
        (Container::Waiting(_, why), _) if is_old(seen.created) => {
            Some(BackupPodState::Failing(why))
        }
        _ => exited,
    };
    BackupPod {
        name: pod.name_any(),
        template: seen.template,
        url: pod.annotations().get(BACKUP_URL_ANNOTATION).cloned(),
        address,
        state: state.unwrap_or(BackupPodState::Starting),
        restarts: seen.restarts,
        last_exit,
    }
}

async fn ask_unless_silent(
    address: SocketAddr,
    silence: &mut BackupSilence,
) -> Result<Box<BackupReport>, String> {
    if let Some((known, at, why)) = silence
        && *known == address
        && at.elapsed() < SILENCE_REMEMBERED
    {
        return Err(why.clone());
    }
    let answer = backup_report::ask(address).await;
    *silence = (answer.as_ref().err()).map(|why| (address, Instant::now(), why.clone()));
    answer
}
