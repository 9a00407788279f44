//! Deployment `<name>-backup`: restores a backup into a new cluster, and then backs the cluster up.
//!
//! So the manifest is all that a restore needs, and nobody edits it during an outage. The operator needs no access to
//! any cloud, a bucket that hangs can't hold up healing, and members hold no credentials for the bucket. The pod
//! connects through the client Service, so it sees only the present lineage after a recovery (ADR 33).

mod files;

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::api::apps::v1::{
    Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment,
};
use k8s_openapi::api::core::v1::{
    Container, EnvFromSource, EnvVar, PodSpec, PodTemplateSpec, SecretEnvSource, Toleration,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use raftery_plan::restore::Order;
use serde::Serialize;
use serde_json::json;

use super::account::{has_same_hash, write_account};
use super::container::{pod_security, with_default_requests};
use super::names::{
    BACKUP_PORT, BACKUP_URL_ANNOTATION, CLIENT_PORT, COMPONENT_BACKUP, FENCED_PORT,
    OWN_BACKUP_HASH_ANNOTATION, RENDERED_ANNOTATION, SAFE_TO_EVICT_ANNOTATION,
    TEMPLATE_HASH_ANNOTATION, backup_name, metadata, pod_selector, proven_pod_metadata,
};
use super::pod::{NODE_USER_ID, http_probe, node_security, port};
use crate::api::{Annotations, BackupJob, BackupTask, DesiredCluster, Labels};
use crate::template::{canonical_json, fingerprint, short_hash};
use files::{Files, ORDER_FILE_VARIABLE, SCRATCH_PATH};

pub(crate) use files::{BackupSecret, backup_secrets, own_url_in_pod};

pub(crate) const BACKUP_CONTAINER: &str = "backup";
/// The fingerprint of the settings whose change removes an account that the spec does not name.
const SETTINGS_ANNOTATION: &str = "raftery.dev/pod-settings-hash";
/// Variables with this prefix apply to the URL in `RAFTERY_BACKUP_OWN_URL`.
const OWN_PREFIX: &str = "RAFTERY_OWN_";
/// Kubernetes would wait five minutes before it moves the pod off a lost machine. Two pods at the
/// same time do no harm.
const LOST_MACHINE_SECONDS: i64 = 30;

/// Everything besides `spec.podTemplate` and `spec.inheritedMetadata` whose change restarts the pod.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct BackupWorkload {
    pub(crate) job: BackupJob,
    /// The URL of the client Service, which only leads to the present lineage.
    pub(crate) endpoint: String,
    /// Whether a Secret has the CA of the members' certificates. Otherwise a public CA signs them.
    pub(crate) has_server_ca: bool,
    /// The resource versions of the Secrets that the program only reads at its start.
    pub(crate) secret_versions: Vec<String>,
    pub(crate) member_image: String,
    /// The work for a restore in place. Without it, the hash is that of older operators.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) order: Option<Order>,
    /// Takes the place of `order` if the running pod can get it as an annotation.
    #[serde(skip)]
    pub(crate) live_order: Option<Order>,
    /// The binary can read its orders from a file.
    #[serde(skip)]
    pub(crate) has_order_file: bool,
    /// The work that an earlier pod has done for the order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) receipt: Option<String>,
    /// The operator's image, if that of the members lacks an option. An upgrade of the operator
    /// changes it, and must restart nothing.
    #[serde(skip)]
    pub(crate) other_image: Option<String>,
    /// It has a hash of its own, which the Deployments of older operators lack.
    #[serde(skip)]
    pub(crate) own: Option<OwnBackup>,
    #[serde(skip)]
    pub(crate) is_stopped: bool,
}

/// `spec.backup`, for a restore from another place or of a named state; see [`BackupJob::own_backup`].
#[derive(Clone, Debug, Serialize)]
pub(crate) struct OwnBackup {
    pub(crate) job: BackupJob,
    pub(crate) secret_versions: Vec<String>,
}

impl BackupWorkload {
    pub(crate) fn hash(&self, desired: &DesiredCluster) -> String {
        short_hash(&canonical_json(json!({
            "workload": self,
            "pod": desired.proven_pod(),
            "inheritedMetadata": desired.proven_metadata(),
            "serverSecret": desired.tls.server_secret,
        })))
    }

    /// Returns an order as the pod reads it.
    pub(crate) fn order_text(&self, desired: &DesiredCluster, order: &Order) -> String {
        let mut value = json!(order);
        value["settings"] = json!(self.settings_hash(desired));
        value["receipt"] = json!(self.receipt);
        value.to_string()
    }

    /// A receipt says nothing about another URL, key, credentials or image, so it is tied to this hash.
    fn settings_hash(&self, desired: &DesiredCluster) -> String {
        let mut settings = self.clone();
        (settings.order, settings.receipt) = (None, None);
        settings.hash(desired)
    }

    fn own_hash(&self) -> String {
        short_hash(&canonical_json(json!({"own": self.own})))
    }
}

/// `working` is the live Deployment if its pod works. Its template then stays, even if this operator
/// would render the same inputs differently.
pub(crate) fn backup_deployment(
    desired: &DesiredCluster,
    workload: &BackupWorkload,
    working: Option<&Deployment>,
) -> Deployment {
    let hash = workload.hash(desired);
    let mut template = pod_template(desired, workload, &hash);
    let mut rendered = fingerprint(&template);
    let own_hash = workload.own_hash();
    if let Some(live) = working
        && (live.annotations().get(OWN_BACKUP_HASH_ANNOTATION)).is_none_or(|it| *it == own_hash)
        && live.annotations().get(TEMPLATE_HASH_ANNOTATION) == Some(&hash)
        && let Some(known) = live.annotations().get(RENDERED_ANNOTATION)
        && *known != rendered
    {
        (template, rendered) = (live.spec.template.clone(), known.clone());
    }
    let mut deployment = Deployment {
        metadata: metadata(desired, backup_name(desired.name()), COMPONENT_BACKUP),
        spec: DeploymentSpec {
            replicas: Some(i32::from(!workload.is_stopped)),
            selector: pod_selector(desired.name(), COMPONENT_BACKUP),
            revision_history_limit: Some(0),
            // `Recreate` would wait for ever for a pod on a lost machine. The default would keep
            // the old pod, and with it a volume that only one machine can mount.
            strategy: Some(DeploymentStrategy {
                type_: Some("RollingUpdate".to_owned()),
                rolling_update: Some(RollingUpdateDeployment {
                    max_surge: Some(IntOrString::Int(0)),
                    max_unavailable: Some(IntOrString::Int(1)),
                }),
            }),
            template,
            ..DeploymentSpec::default()
        },
        ..Deployment::default()
    };
    deployment.annotations_mut().extend([
        (TEMPLATE_HASH_ANNOTATION.to_owned(), hash),
        (OWN_BACKUP_HASH_ANNOTATION.to_owned(), own_hash),
        (RENDERED_ANNOTATION.to_owned(), rendered),
    ]);
    deployment
}

/// A restore in place or a rotated Secret changes the template, but is no request for another account.
/// `creates_pods` tells that Kubernetes admits the pods of the live Deployment.
pub(crate) fn write_backup_account(
    desired: &DesiredCluster,
    workload: &BackupWorkload,
    wanted: &mut Deployment,
    live: Option<&Deployment>,
    creates_pods: bool,
) {
    let (own, image) = (&workload.job.settings, &workload.member_image);
    let settings = fingerprint(&(own, image, desired.proven_pod()));
    let keeps = live.is_some_and(|live| match live.annotations().get(SETTINGS_ANNOTATION) {
        Some(known) => *known == settings,
        None => has_same_hash(&live.spec.template, &wanted.spec.template),
    });
    (wanted.annotations_mut()).insert(SETTINGS_ANNOTATION.to_owned(), settings);
    let live = live.map(|it| &it.spec.template);
    write_account(&mut wanted.spec.template, live, keeps && creates_pods);
}

/// Returns whether the pods of this Deployment take an order without a restart.
pub(crate) fn watches_orders(live: &Deployment) -> bool {
    let containers = live.spec.template.spec.iter().flat_map(|it| &it.containers);
    let mut variables = containers.flat_map(|it| &it.env).flatten();
    variables.any(|it| it.name == ORDER_FILE_VARIABLE)
}

fn pod_template(
    desired: &DesiredCluster,
    workload: &BackupWorkload,
    hash: &str,
) -> PodTemplateSpec {
    let (job, pod) = (&workload.job, desired.proven_pod());
    let own = job.settings.pod_metadata.clone().unwrap_or_default();
    let mut metadata = proven_pod_metadata(desired, COMPONENT_BACKUP);
    (metadata.labels.get_or_insert_default()).extend(Labels::of(&own.labels));
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.extend(Annotations::of(&own.annotations));
    annotations
        .entry(SAFE_TO_EVICT_ANNOTATION.to_owned())
        .or_insert_with(|| "true".to_owned());
    annotations.insert(TEMPLATE_HASH_ANNOTATION.to_owned(), hash.to_owned());
    if job.is_restore() {
        annotations.insert(OWN_BACKUP_HASH_ANNOTATION.to_owned(), workload.own_hash());
    } else {
        annotations.insert(BACKUP_URL_ANNOTATION.to_owned(), job.url.clone());
    }
    let security = pod_security(NODE_USER_ID, pod.security_context.clone());
    let has_fs_group = security.fs_group.is_some();
    let own = workload.own.as_ref().map(|own| &own.job);
    let mut files = Files::new(desired, job, own, workload.has_server_ca, has_fs_group);
    if workload.has_order_file {
        files.project_order();
    }
    let account = job.settings.service_account_name.as_ref();
    PodTemplateSpec {
        metadata: Some(metadata),
        spec: Some(PodSpec {
            containers: vec![container(desired, workload, &files)],
            volumes: Some(files.volumes),
            security_context: Some(security),
            service_account_name: account.or(pod.service_account_name.as_ref()).cloned(),
            // The webhooks of the clouds add tokens of their own.
            automount_service_account_token: Some(false),
            enable_service_links: Some(false),
            tolerations: Some(tolerations(pod.tolerations.clone().unwrap_or_default())),
            node_selector: pod.node_selector.clone(),
            priority_class_name: pod.priority_class_name.clone(),
            runtime_class_name: pod.runtime_class_name.clone(),
            image_pull_secrets: desired.pull_secrets(pod.image_pull_secrets.as_ref()),
            ..PodSpec::default()
        }),
    }
}

fn container(desired: &DesiredCluster, workload: &BackupWorkload, files: &Files) -> Container {
    let (settings, pod) = (&workload.job.settings, desired.proven_pod());
    let (env, env_from) = environment(desired, workload, files);
    let image = workload.other_image.as_ref();
    let pull_policy = pod.image_pull_policy.as_deref().unwrap_or("IfNotPresent");
    Container {
        name: BACKUP_CONTAINER.to_owned(),
        image: Some(image.unwrap_or(&workload.member_image).clone()),
        image_pull_policy: Some(pull_policy.to_owned()),
        command: Some(vec!["/raftery".to_owned()]),
        args: Some((arguments(&workload.job).iter().map(|it| literal(it))).collect()),
        env: Some(env),
        env_from: Some(env_from).filter(|all| !all.is_empty()),
        ports: Some(vec![port("metrics", BACKUP_PORT)]),
        resources: Some(with_default_requests(
            settings.resources.clone(),
            "128Mi",
            &desired.limit_ranges,
        )),
        termination_message_policy: Some("FallbackToLogsOnError".to_owned()),
        security_context: Some(node_security(pod.container_security_context.clone())),
        volume_mounts: Some(files.mounts.clone()),
        liveness_probe: Some(http_probe("/livez", 10, 5, 6)),
        ..Container::default()
    }
}

/// An older image would refuse an unknown flag, but ignores an unknown variable.
fn environment(
    desired: &DesiredCluster,
    workload: &BackupWorkload,
    files: &Files,
) -> (Vec<EnvVar>, Vec<EnvFromSource>) {
    let own = workload.own.as_ref().map(|own| &own.job);
    let mut fixed = files.variables.clone();
    fixed.extend([
        ("ETCDCTL_ENDPOINTS", workload.endpoint.clone()),
        (
            "RAFTERY_BACKUP_OWNER",
            format!("{}/{}", desired.namespace(), desired.name()),
        ),
    ]);
    fixed.extend(own.map(|own| ("RAFTERY_BACKUP_OWN_URL", own_url_in_pod(own))));
    let mut variables = BTreeMap::from_iter(
        fixed
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value)),
    );
    let mut secrets = Vec::new();
    for (prefix, job) in [("", &workload.job)]
        .into_iter()
        .chain(own.map(|own| (OWN_PREFIX, own)))
    {
        let plain = job.settings.env.iter().flatten();
        variables.extend(plain.map(|it| (format!("{prefix}{}", it.name), it.value.clone())));
        let credentials = job.settings.credentials_secret_ref.as_ref();
        secrets.extend(credentials.map(|secret| EnvFromSource {
            prefix: Some(prefix.to_owned()).filter(|it| !it.is_empty()),
            secret_ref: Some(SecretEnvSource {
                name: secret.name.clone(),
                optional: None,
            }),
            ..EnvFromSource::default()
        }));
    }
    if let Some(order) = &workload.order {
        let text = workload.order_text(desired, order);
        variables.insert("RAFTERY_BACKUP_ORDER".to_owned(), text);
        // The spec may name other hosts, to match its own certificate.
        if order.stores_last_write
            && let Some(urls) = variables.get_mut("ETCDCTL_ENDPOINTS")
        {
            *urls = urls.replace(&format!(":{CLIENT_PORT}"), &format!(":{FENCED_PORT}"));
        }
    }
    let variables = variables.into_iter().map(|(name, value)| EnvVar {
        name,
        value: Some(literal(&value)).filter(|value| !value.is_empty()),
        ..EnvVar::default()
    });
    (variables.collect(), secrets)
}

fn arguments(job: &BackupJob) -> Vec<String> {
    let (command, options) = match &job.task {
        BackupTask::Run {
            interval,
            retention,
        } => (
            "run",
            vec![
                Some(format!("--interval={}", duration(*interval))),
                retention.map(|it| format!("--retention={}", duration(it))),
                Some("--keep-trying".to_owned()),
            ],
        ),
        BackupTask::Restore {
            time,
            revision,
            history,
            may_start_empty,
            is_only_own,
        } => (
            "restore",
            vec![
                time.map(|time| format!("--time={time}")),
                revision.map(|revision| format!("--revision={revision}")),
                (history.as_ref()).map(|history| format!("--history={history}")),
                may_start_empty.then(|| "--start-empty".to_owned()),
                is_only_own.then(|| "--only-own".to_owned()),
            ],
        ),
    };
    let mut arguments = vec![
        "backup".to_owned(),
        command.to_owned(),
        job.url.clone(),
        format!("--listen=:{BACKUP_PORT}"),
        format!("--scratch-dir={SCRATCH_PATH}"),
    ];
    arguments.extend(options.into_iter().flatten());
    arguments
}

fn duration(duration: Duration) -> String {
    match duration.subsec_millis() {
        0 => format!("{}s", duration.as_secs()),
        _ => format!("{}ms", duration.as_millis()),
    }
}

/// Kubernetes would replace `$(NAME)` with a variable, which may be a secret.
fn literal(text: &str) -> String {
    text.replace('$', "$$")
}

fn tolerations(mut all: Vec<Toleration>) -> Vec<Toleration> {
    for state in ["not-ready", "unreachable"] {
        let key = Some(format!("node.kubernetes.io/{state}"));
        all.retain(|known| known.key != key);
        all.push(Toleration {
            key,
            operator: Some("Exists".to_owned()),
            effect: Some("NoExecute".to_owned()),
            toleration_seconds: Some(LOST_MACHINE_SECONDS),
            value: None,
        });
    }
    all
}
