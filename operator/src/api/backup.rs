//! `spec.backup`: the continuous backup of a cluster.

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::KubeSchema;
use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::duration::DurationText;
use super::ledger::CaSecretRef;
use super::metadata::Metadata;
use super::patterns::{BACKUP_URL, OBJECT_NAME, SECRET_KEY, VARIABLE_NAME};
use super::tls::SecretRef;

/// A continuous backup.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("has(self.url)").message("spec.backup.url is required"),
    validation = Rule::new("!has(self.url) || self.url.startsWith('file:') == has(self.volumeClaimName)")
        .message("spec.backup.volumeClaimName must be set for a file:// URL, and for no other: without a volume, the backup would end with its pod"),
    validation = DurationText::rule("spec.backup.interval", "1s", "1h"),
    validation = DurationText::rule("spec.backup.retention", "1h", "87600h")
)]
pub(crate) struct BackupSpec {
    #[serde(flatten)]
    pub(super) settings: BackupSettings,
    /// How often changes are uploaded, from 1s to 1h. This is approximately the recovery point
    /// objective (RPO).
    #[serde(default = "default_interval")]
    pub(super) interval: DurationText,
    /// How far back a point-in-time recovery can go, from 1h to 87600h. The newest verified data is
    /// never deleted. Default: the retention that is stored in the backup, or 168h for a new backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) retention: Option<DurationText>,
}

/// The place of a backup, and the settings of the pod that uses it.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct BackupSettings {
    /// s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, or file:///backup/DIRECTORY
    /// with volumeClaimName. Each cluster needs a prefix of its own.
    #[schemars(length(max = 1024), regex(pattern = BACKUP_URL))]
    pub(super) url: Option<String>,
    /// Secret whose keys become environment variables of the pod, such as AWS_ACCESS_KEY_ID and
    /// AWS_SECRET_ACCESS_KEY. Without it, the pod uses its cloud identity.
    pub(crate) credentials_secret_ref: Option<SecretRef>,
    /// Secret with a key file from `age-keygen`. Its first key encrypts the backup, and any of its
    /// keys can decrypt it. Keep a copy outside Kubernetes. Without it, the backup is not
    /// encrypted.
    pub(crate) key_secret_ref: Option<KeySecretRef>,
    /// Secret with the CA of the object storage. The public CAs stay trusted.
    pub(crate) ca_secret_ref: Option<CaSecretRef>,
    /// Secret with tls.crt and tls.key, which the pod presents to the members. The common name
    /// should be raftery:backup. Required with spec.tls.clientCASecretRef, and unused without it.
    pub(crate) client_secret_ref: Option<SecretRef>,
    /// Environment variables of the pod that are not secret, such as AWS_REGION and
    /// AWS_ENDPOINT_URL.
    #[schemars(length(max = 32))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub(crate) env: Option<Vec<Variable>>,
    /// An existing PersistentVolumeClaim for a file:// URL, which refers to it as /backup. The
    /// operator never changes or deletes it.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) volume_claim_name: Option<String>,
    /// Another existing PersistentVolumeClaim, for temporary files. They take twice the size of
    /// the data, and are not encrypted. Without it, they are on the disk of the Kubernetes node.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) scratch_claim_name: Option<String>,
    /// Service account of the pod, for its cloud identity. It must exist. Without it, the pod uses
    /// the members' service account.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) service_account_name: Option<String>,
    /// Labels and annotations of the pod.
    pub(crate) pod_metadata: Option<Metadata>,
    /// CPU, memory and ephemeral storage of the pod. Without them, it requests 50m and 128Mi.
    pub(crate) resources: Option<ResourceRequirements>,
}

/// Keys of age in a Secret in the namespace of the RaftCluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct KeySecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) name: String,
    /// Key within the Secret.
    #[serde(default = "default_key")]
    #[schemars(length(min = 1, max = 253), regex(pattern = SECRET_KEY))]
    pub(crate) key: String,
}

/// An environment variable of the pod.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Variable {
    /// Name of the environment variable.
    #[schemars(length(min = 1, max = 128), regex(pattern = VARIABLE_NAME))]
    pub(crate) name: String,
    /// Its value. $(NAME) is not expanded.
    #[schemars(length(max = 2048))]
    pub(crate) value: String,
}

impl BackupSpec {
    pub(crate) fn url(&self) -> Option<&str> {
        self.settings.url.as_deref()
    }
}

impl BackupSettings {
    /// Takes the fields that are not set from `defaults`.
    pub(super) fn or(self, defaults: Self) -> Self {
        Self {
            url: self.url.or(defaults.url),
            credentials_secret_ref: (self.credentials_secret_ref)
                .or(defaults.credentials_secret_ref),
            key_secret_ref: self.key_secret_ref.or(defaults.key_secret_ref),
            ca_secret_ref: self.ca_secret_ref.or(defaults.ca_secret_ref),
            client_secret_ref: self.client_secret_ref.or(defaults.client_secret_ref),
            env: self.env.or(defaults.env),
            volume_claim_name: self.volume_claim_name.or(defaults.volume_claim_name),
            scratch_claim_name: self.scratch_claim_name.or(defaults.scratch_claim_name),
            service_account_name: self.service_account_name.or(defaults.service_account_name),
            pod_metadata: self.pod_metadata.or(defaults.pod_metadata),
            resources: self.resources.or(defaults.resources),
        }
    }

    /// Returns the rule for a whole RaftCluster that keeps the keys of its CAs out of the pod.
    /// `exists` is the condition that it has settings at `path`.
    pub(super) fn ca_rule(path: &str, exists: &str) -> Rule {
        let names = ["credentials", "key", "ca", "client"].map(|kind| {
            let field = format!("self.{path}.{kind}SecretRef");
            format!("has({field}) ? {field}.name : ''")
        });
        let names = names.join(", ");
        let message = format!(
            "{path} must not name the Secret <name>-ca: the operator keeps its CA keys there"
        );
        Rule::new(format!(
            "!({exists}) || !((self.metadata.name + '-ca') in [{names}])"
        ))
        .message(message.as_str())
    }
}

fn default_interval() -> DurationText {
    "10s".into()
}

fn default_key() -> String {
    "key".to_owned()
}
