//! `spec.ledger`: where the ledger is exported.

use std::time::Duration;

use k8s_openapi::api::core::v1::ResourceRequirements;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::duration::DurationText;
use super::invalid::{InvalidSpec, require};
use super::size::{Size, cel_quantity};

/// Where the ledger is exported.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = DurationText::rule("spec.ledger.retention", "1h", "87600h"),
    validation = Rule::new("!has(self.whenFull) || self.whenFull != 'DropOldest' || !self.?mongodb.?managed.?storage.?maxSize.hasValue()")
        .message("spec.ledger.whenFull: DropOldest excludes spec.ledger.mongodb.managed.storage.maxSize, because it deletes documents before the volume would grow")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LedgerSpec {
    /// MongoDB to which the ledger is exported. Without it, only the members themselves store the
    /// ledger. A change restarts the pods one at a time.
    pub(crate) mongodb: Option<MongodbSpec>,
    /// Exported verdicts and intervals are deleted after this time, 1h to 87600h (ten years), for
    /// example 30d. Default: never. Has no effect without mongodb.
    pub(crate) retention: Option<DurationText>,
    /// What happens when MongoDB's volume is nearly full. Stop pauses the export until there is
    /// room again. DropOldest deletes the oldest verdicts and intervals of this cluster. Default:
    /// Stop. A change restarts the pods one at a time.
    pub(crate) when_full: Option<WhenFull>,
}

/// What happens when MongoDB's volume is nearly full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum WhenFull {
    /// Pause the export until there is room again.
    Stop,
    /// Delete the oldest verdicts and intervals of this cluster.
    DropOldest,
}

/// Either a MongoDB that the operator runs (managed) or an existing one (uriSecretRef).
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("has(self.managed) != has(self.uriSecretRef)")
        .message("spec.ledger.mongodb must have exactly one of managed and uriSecretRef"),
    validation = Rule::new("!has(self.caSecretRef) || has(self.uriSecretRef)")
        .message("spec.ledger.mongodb.caSecretRef requires uriSecretRef"),
    validation = Rule::new("!has(self.requireTLS) || self.requireTLS || (has(self.uriSecretRef) && !has(self.caSecretRef))")
        .message("spec.ledger.mongodb.requireTLS can only be false with uriSecretRef and without caSecretRef")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MongodbSpec {
    /// The operator runs MongoDB in a single pod with a volume. The Secret `<name>-mongodb`
    /// contains its connection string under the key `uri`. Clients also need ca.crt and client.pem
    /// from the Secret `<name>-mongodb-tls`.
    pub(crate) managed: Option<ManagedMongodb>,
    /// Secret with the connection string of an existing MongoDB.
    pub(crate) uri_secret_ref: Option<SecretKeyRef>,
    /// Secret with the CA that signed the certificate of the existing MongoDB. Default: the public
    /// CAs.
    pub(crate) ca_secret_ref: Option<CaSecretRef>,
    /// Whether the connection to the existing MongoDB must use TLS and verify the certificate. If
    /// false, the connection string decides. Default: true, but false for a cluster that was taken
    /// over from release e2a9e84 and has no caSecretRef.
    #[serde(rename = "requireTLS")]
    pub(crate) require_tls: Option<bool>,
    /// Removed: use spec.ledger.retention. A value blocks changes of the pods.
    pub(super) retention: Option<String>,
}

/// A MongoDB that the operator runs.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ManagedMongodb {
    /// The volume of MongoDB. spec.storage.whenDeleted also applies to this volume.
    #[serde(default)]
    pub(crate) storage: MongodbStorage,
    /// CPU and memory of MongoDB. Default: requests of 50m and 256Mi, and no limits. MongoDB's
    /// cache is fitted to the memory limit, or else to the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resources: Option<ResourceRequirements>,
    /// Container image of MongoDB. Default: the last image that became ready, or the operator's
    /// default for a new database and after a restart of the cluster. A change must not skip a
    /// major version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024), regex(pattern = r"^\S+$"))]
    pub(crate) image: Option<String>,
}

/// The volume of a managed MongoDB.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new(format!("!has(self.maxSize) || !{}.isLessThan({})", cel_quantity("self.maxSize"), cel_quantity("self.size")))
        .message("spec.ledger.mongodb.managed.storage.maxSize must be at least its size")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MongodbStorage {
    /// Size of the volume, for example 8Gi. It can grow if its storage class allows it. A volume
    /// that is larger already stays as it is.
    #[serde(default = "default_volume_size")]
    pub(crate) size: Size,
    /// If set, the operator expands the volume up to this size before it is full. Its storage class
    /// must allow expansion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max_size: Option<Size>,
    /// Storage class of the volume. Default: the default storage class of the Kubernetes cluster. A
    /// change only takes effect while the PVC has no volume yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub(crate) storage_class_name: Option<String>,
}

/// One key of a Secret in the namespace of the RaftCluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SecretKeyRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    #[schemars(regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub(crate) name: String,
    /// Key within the Secret.
    #[serde(default = "default_uri_key")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(regex(pattern = "^[-._a-zA-Z0-9]+$"))]
    pub(crate) key: String,
}

/// CA certificates in a Secret in the namespace of the RaftCluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct CaSecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    #[schemars(regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub(crate) name: String,
    /// Key within the Secret.
    #[serde(default = "default_ca_key")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(regex(pattern = "^[-._a-zA-Z0-9]+$"))]
    pub(crate) key: String,
}

impl LedgerSpec {
    pub(crate) fn managed(&self) -> Option<&ManagedMongodb> {
        self.mongodb.as_ref()?.managed.as_ref()
    }

    /// Returns whether the connection string of an existing MongoDB decides about TLS.
    pub(crate) fn is_tls_optional(&self) -> bool {
        self.mongodb.as_ref().is_some_and(|mongodb| {
            mongodb.require_tls == Some(false)
                && mongodb.uri_secret_ref.is_some()
                && mongodb.ca_secret_ref.is_none()
        })
    }

    pub(crate) fn drops_oldest(&self) -> bool {
        self.when_full == Some(WhenFull::DropOldest)
    }

    pub(super) fn validate(&self) -> Result<(), InvalidSpec> {
        if let Some(retention) = &self.retention {
            let field = "spec.ledger.retention";
            let allowed = Duration::from_hours(1)..=Duration::from_hours(87_600);
            require(
                allowed.contains(&retention.parse_field(field)?),
                field,
                "must be between 1h and 87600h",
            )?;
        }
        let has_one =
            |mongodb: &MongodbSpec| mongodb.managed.is_some() != mongodb.uri_secret_ref.is_some();
        require(
            self.mongodb.as_ref().is_none_or(has_one),
            "spec.ledger.mongodb",
            "must have exactly one of managed and uriSecretRef",
        )
    }
}

impl Default for MongodbStorage {
    fn default() -> Self {
        Self {
            size: default_volume_size(),
            max_size: None,
            storage_class_name: None,
        }
    }
}

fn default_volume_size() -> Size {
    Size::from("8Gi")
}

fn default_uri_key() -> String {
    "uri".to_owned()
}

fn default_ca_key() -> String {
    "ca.crt".to_owned()
}
