//! `spec.tls`: where the certificates come from.

use std::time::Duration;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::duration::DurationText;
use super::invalid::{InvalidSpec, check_range};
use super::patterns::{HOST, OBJECT_NAME};

const YEAR: Duration = Duration::from_hours(8760);

/// Where the certificates come from.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("has(self.peerSecretRef) == has(oldSelf.peerSecretRef) && (!has(self.peerSecretRef) || self.peerSecretRef.name == oldSelf.peerSecretRef.name)")
        .message("spec.tls.peerSecretRef is immutable"),
    validation = DurationText::rule("spec.tls.certificateLifetime", "1m", "8760h"),
    validation = DurationText::rule("spec.tls.caOverlap", "1s", "8760h")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TlsSpec {
    /// Secret with tls.crt, tls.key and ca.crt for the connections between members. The certificate
    /// must name `*.<name>-peers.<namespace>.svc` and allow server and client authentication. Its
    /// CA should sign nothing else. Default: the operator issues one certificate for each member.
    /// Immutable, but the content of the Secret may change.
    peer_secret_ref: Option<SecretRef>,
    /// Secret with tls.crt and tls.key, which the members present to clients. Its ca.crt is copied
    /// to the Secret `<name>-client`. Default: the operator issues the certificates. Naming another
    /// Secret restarts the pods one at a time.
    server_secret_ref: Option<SecretRef>,
    /// Secret with ca.crt: the CAs whose certificates give clients access to all data, or with
    /// spec.auth the permissions of the user in their common name. Default: the operator's client
    /// CA, with a client certificate in the Secret `<name>-client`. Naming another Secret restarts
    /// the pods one at a time.
    #[serde(rename = "clientCASecretRef")]
    client_ca_secret_ref: Option<SecretRef>,
    /// Additional DNS names and IP addresses at which clients reach the cluster, for example those
    /// of a load balancer. Has no effect with serverSecretRef.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(max = 253)))]
    #[schemars(inner(regex(pattern = HOST)))]
    extra_names: Vec<String>,
    /// Lifetime of the certificates that the operator issues, 1m to 8760h. They are renewed after
    /// two thirds of it, without a restart.
    #[serde(default = "default_certificate_lifetime")]
    certificate_lifetime: DurationText,
    /// Time that clients get to reload the Secret `<name>-client`, 1s to 8760h. A rotation of the
    /// CAs waits this long before it uses the new CA, and again before it drops the old one.
    #[serde(default = "default_ca_overlap")]
    ca_overlap: DurationText,
    /// Whether a member's connections must come from an address that its certificate names. Set it
    /// to false if a service mesh hides the addresses. A change restarts the pods one at a time.
    #[serde(default = "default_verify_peer_addresses")]
    verify_peer_addresses: bool,
}

/// A Secret in the namespace of the RaftCluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SecretRef {
    /// Name of the Secret.
    #[schemars(length(min = 1, max = 253))]
    #[schemars(regex(pattern = OBJECT_NAME))]
    pub(crate) name: String,
}

/// The validated `spec.tls`. The operator issues what no Secret is named for.
#[derive(Clone, Debug)]
pub(crate) struct DesiredTls {
    pub(crate) peer_secret: Option<String>,
    pub(crate) server_secret: Option<String>,
    pub(crate) client_ca_secret: Option<String>,
    pub(crate) extra_names: Vec<String>,
    pub(crate) certificate_lifetime: Duration,
    pub(crate) ca_overlap: Duration,
    pub(crate) verify_peer_addresses: bool,
    /// The annotation `raftery.dev/rotate-ca`.
    pub(crate) rotate_ca: Option<String>,
}

impl TlsSpec {
    pub(super) fn has_client_ca(&self) -> bool {
        self.client_ca_secret_ref.is_some()
    }

    pub(super) fn parse(&self, rotate_ca: Option<String>) -> Result<DesiredTls, InvalidSpec> {
        let name = |secret: &Option<SecretRef>| Some(secret.as_ref()?.name.clone());
        let duration = |field, text: &DurationText, min| {
            check_range(field, text.parse_field(field)?, min..=YEAR)
        };
        Ok(DesiredTls {
            peer_secret: name(&self.peer_secret_ref),
            server_secret: name(&self.server_secret_ref),
            client_ca_secret: name(&self.client_ca_secret_ref),
            extra_names: self
                .extra_names
                .iter()
                .map(|name| name.to_ascii_lowercase())
                .collect(),
            certificate_lifetime: duration(
                "spec.tls.certificateLifetime",
                &self.certificate_lifetime,
                Duration::from_mins(1),
            )?,
            ca_overlap: duration(
                "spec.tls.caOverlap",
                &self.ca_overlap,
                Duration::from_secs(1),
            )?,
            verify_peer_addresses: self.verify_peer_addresses,
            rotate_ca,
        })
    }
}

impl Default for TlsSpec {
    fn default() -> Self {
        Self {
            peer_secret_ref: None,
            server_secret_ref: None,
            client_ca_secret_ref: None,
            extra_names: Vec::new(),
            certificate_lifetime: default_certificate_lifetime(),
            ca_overlap: default_ca_overlap(),
            verify_peer_addresses: default_verify_peer_addresses(),
        }
    }
}

fn default_certificate_lifetime() -> DurationText {
    "2160h".into()
}

fn default_ca_overlap() -> DurationText {
    "24h".into()
}

fn default_verify_peer_addresses() -> bool {
    true
}
