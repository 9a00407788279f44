//! The inputs of a pod template, and the hash that names it.
//!
//! The hash covers the inputs instead of the rendered template. So an operator that renders pods
//! differently computes the same hash, and restarts nothing. Its improvements to the template wait for
//! the next rollout.

use k8s_openapi::api::core::v1::ResourceRequirements;
use raftery_config::oldest_release;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::api::{
    AdvertisedUrl, CaSecretRef, ClientAccess, DurationText, InvalidSpec, OptionsSpec, PodTemplate,
    SecretKeyRef, minor,
};

/// Length of a hash: long enough to distinguish templates, short enough to read.
const HASH_BYTES: usize = 8;
/// Limit for the text of a template. The cache does not keep the data of larger ConfigMaps.
pub(crate) const TEMPLATE_BYTES_MAX: usize = 60 * 1024;

/// Everything whose change restarts the pods. A new field must be absent unless the user sets it.
/// Nodes refuse unknown options, so `wanted_template` omits an option for the versions that lack it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Inputs {
    pub(crate) version: String,
    pub(crate) image: String,
    pub(crate) options: OptionsSpec,
    pub(crate) quota_bytes: Option<i64>,
    pub(crate) resources: Option<ResourceRequirements>,
    /// Its metadata includes `spec.inheritedMetadata`.
    pub(crate) pod_template: PodTemplate,
    /// `None` stands for mutual TLS.
    pub(crate) client_access: Option<ClientAccess>,
    pub(crate) advertised_urls: Option<Vec<AdvertisedUrl>>,
    pub(crate) plain_metrics: Option<bool>,
    pub(crate) peer_secret: Option<String>,
    pub(crate) server_secret: Option<String>,
    pub(crate) client_ca_secret: Option<String>,
    pub(crate) skips_peer_addresses: Option<bool>,
    pub(crate) mongodb_uri: Option<SecretKeyRef>,
    pub(crate) mongodb_ca: Option<CaSecretRef>,
    /// The connection string decides whether the connection to MongoDB uses TLS.
    pub(crate) mongodb_tls_optional: Option<bool>,
    /// The Secret with the client certificate for a managed MongoDB.
    pub(crate) mongodb_client_secret: Option<String>,
    pub(crate) retention: Option<DurationText>,
    pub(crate) ledger_drops_oldest: Option<bool>,
    /// The cluster comes from the release e2a9e84.
    pub(crate) taken_over: Option<bool>,
    pub(crate) restart: Option<String>,
    pub(crate) rollout_restart: Option<String>,
}

impl Inputs {
    /// Checks that members can open their data after a change from the version of `running` to this one. A
    /// version that stays is not checked, because a custom image may support more than its number says.
    pub(crate) fn check_downgrade(
        &self,
        running: &Self,
        cluster_version: u32,
    ) -> Result<(), InvalidSpec> {
        let (version, oldest) = (&self.version, oldest_release(cluster_version));
        if minor(version) >= minor(&running.version).min(minor(oldest)) {
            return Ok(());
        }
        let rule = format!(
            "is {version}, but the cluster version is {cluster_version}, which needs {oldest} or later, so no \
             member was restarted. To return to {version}, save a snapshot and import it into a new RaftCluster \
             of that version (docs/guides/upgrade.md#rollback-and-downgrade). For this cluster, set {} again",
            running.version
        );
        Err(InvalidSpec::new("spec.version", rule))
    }
}

/// Inputs with their hash.
///
/// Invariant: `hash` is the hash of `text`, from which `inputs` can be parsed.
#[derive(Clone, Debug)]
pub(crate) struct Template {
    pub(crate) hash: String,
    pub(crate) text: String,
    pub(crate) inputs: Inputs,
}

impl Template {
    pub(crate) fn new(inputs: Inputs) -> Self {
        let text = canonical_json(json!(inputs));
        Self {
            hash: short_hash(&text),
            text,
            inputs,
        }
    }

    /// Reads stored inputs. The caller must compare the hash with the one that it expects.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        Some(Self {
            inputs: serde_json::from_str(text).ok()?,
            hash: short_hash(text),
            text: text.to_owned(),
        })
    }
}

/// Returns an object as text, with sorted keys and without its absent fields.
pub(crate) fn canonical_json(mut object: Value) -> String {
    if let Some(fields) = object.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    object.sort_all_objects();
    object.to_string()
}

pub(crate) fn short_hash(text: &str) -> String {
    hex::encode(&Sha256::digest(text)[..HASH_BYTES])
}

/// Returns a hash that tells whether an object was rendered in the same way before.
pub(crate) fn fingerprint(object: &impl Serialize) -> String {
    short_hash(&serde_json::to_string(object).expect("Kubernetes objects can be converted to JSON"))
}
