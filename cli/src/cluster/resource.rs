//! The parts of a RaftCluster that the commands use. Any field may be missing and unknown fields
//! are ignored, because the operator may have another version.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde::de::IgnoredAny;

pub(super) const REPLACE: &str = "raftery.dev/replace";
pub(super) const RESTART: &str = "raftery.dev/restart";
pub(super) const ROTATE_CA: &str = "raftery.dev/rotate-ca";
pub(super) const TRANSFER: &str = "raftery.dev/transfer";

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct RaftCluster {
    pub(super) metadata: Metadata,
    pub(super) spec: Spec,
    pub(super) status: Status,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) resource_version: String,
    generation: i64,
    annotations: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Spec {
    pub(super) replicas: u32,
    pub(super) paused: bool,
    pub(super) tls: TlsSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct TlsSpec {
    #[serde(rename = "clientCASecretRef")]
    pub(super) client_ca: Option<IgnoredAny>,
    pub(super) ca_overlap: Option<String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    observed_generation: Option<i64>,
    pub(super) version: Option<String>,
    pub(super) leader: Option<String>,
    pub(super) ready_replicas: u32,
    pub(super) plan: Option<String>,
    pub(super) advice: Option<String>,
    pub(super) conditions: Vec<Condition>,
    pub(super) members: Vec<Member>,
    handled: Handled,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Condition {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) status: String,
    pub(super) reason: String,
    pub(super) message: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) id: String,
    pub(super) role: Option<String>,
    pub(super) phase: Option<String>,
    pub(super) ready: bool,
    pub(super) node_name: Option<String>,
    pub(super) claim: Option<String>,
    pub(super) capacity: Option<String>,
    pub(super) problem: Option<String>,
    pub(super) score: Option<i64>,
    pub(super) fast_score: Option<i64>,
    pub(super) rank: Option<i64>,
    pub(super) last_verdict: Option<String>,
    pub(super) slow_since: Option<String>,
}

/// The last values of the annotations that the operator has handled.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Handled {
    restart: Option<String>,
    transfer: Option<String>,
    #[serde(rename = "rotateCA")]
    rotate_ca: Option<String>,
}

impl RaftCluster {
    /// Returns the name of the Service and of the Secret for clients.
    pub(super) fn client_name(&self) -> String {
        format!("{}-client", self.metadata.name)
    }

    /// Returns the condition of this type if it has this status.
    pub(super) fn condition(&self, kind: &str, status: &str) -> Option<&Condition> {
        let mut conditions = self.status.conditions.iter();
        conditions.find(|condition| condition.kind == kind && condition.status == status)
    }

    /// Returns the member whose replacement was requested, until it is removed.
    pub(super) fn pending_replacement(&self) -> Option<&Member> {
        let id = self.metadata.annotations.get(REPLACE)?;
        self.status.members.iter().find(|member| member.has_id(id))
    }

    /// Describes the requests that the operator has not finished.
    pub(super) fn pending_requests(&self) -> impl Iterator<Item = String> {
        let Handled {
            restart,
            transfer,
            rotate_ca,
        } = &self.status.handled;
        let unhandled = |key, handled: &Option<String>| {
            let value = self.metadata.annotations.get(key);
            value.filter(|_| value != handled.as_ref())
        };
        let requests = [
            self.pending_replacement()
                .map(|member| format!("replace {member}")),
            unhandled(RESTART, restart).map(|value| format!("restart all pods ({value})")),
            unhandled(TRANSFER, transfer).map(|value| format!("transfer leadership ({value})")),
            unhandled(ROTATE_CA, rotate_ca).map(|value| format!("rotate the CAs ({value})")),
        ];
        requests.into_iter().flatten()
    }

    /// Returns a warning if the status does not describe the current spec.
    pub(super) fn outdated_warning(&self) -> Option<String> {
        let problem = match self.status.observed_generation {
            None => "This RaftCluster has no status yet",
            Some(seen) if seen < self.metadata.generation => "The status is older than the spec",
            Some(_) => return None,
        };
        Some(format!(
            "{problem}. If this lasts, the operator is not running or does not watch this \
             namespace; see `kubectl get pods -A -l app.kubernetes.io/name=raftery-operator`."
        ))
    }

    /// Returns a kubectl command for this cluster, to be shown to users.
    pub(super) fn kubectl(&self, verb: &str, arguments: &[&str]) -> String {
        let Metadata {
            name, namespace, ..
        } = &self.metadata;
        let words = [&[verb, name], arguments].concat().join(" ");
        format!("`kubectl {words} -n {namespace}`")
    }
}

impl Condition {
    pub(super) fn is_ca_rotation(&self) -> bool {
        self.kind == "CertificatesReady" && self.reason == "RotatingCA"
    }

    /// Returns true if the condition is as in a healthy cluster at rest.
    pub(super) fn is_normal(&self) -> bool {
        match self.kind.as_str() {
            "Reconciling" | "Stalled" => self.status == "False",
            _ => self.status == "True" && !self.is_ca_rotation(),
        }
    }
}

impl Member {
    pub(super) fn has_id(&self, text: &str) -> bool {
        let parse = |text| u64::from_str_radix(text, 16).ok();
        parse(text).is_some_and(|id| parse(&self.id) == Some(id))
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (member {})", self.name, self.id)
    }
}
