//! The inputs of the plan for the certificates. A CA is identified by its common name.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::observed::AuthReport;
use crate::spec::Spec;

/// Lifetime of the CAs, and of the certificates on both ends of the admin port.
pub const CA_LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// The certificate settings of the RaftCluster.
#[derive(Clone, Debug)]
pub struct Settings {
    /// `spec.tls.certificateLifetime`.
    pub lifetime: Duration,
    /// `spec.tls.caOverlap`.
    pub overlap: Duration,
    /// The annotation `raftery.dev/rotate-ca`.
    pub rotate: Option<String>,
}

/// The Secrets of a cluster, and what its nodes report.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// Secret `<name>-ca`.
    pub authorities: Option<Authorities>,
    /// Secret `<name>-admin`.
    pub admin: Secret,
    /// Secret `<name>-client`.
    pub client: ClientSecret,
    /// The Secrets of monitoring, backup and the users in the spec, and those that remain of other users.
    pub limited: BTreeMap<Holder, ClientSecret>,
    /// What the leader reports. `None` without a leader, or if the cluster version has no users.
    pub auth: Option<AuthReport>,
    /// Every member, and every other node that runs, by ordinal.
    pub nodes: BTreeMap<u32, Contact>,
}

/// The CAs for peers and for clients. They are rotated together.
#[derive(Clone, Debug)]
pub struct Authorities {
    /// The CAs that sign new certificates.
    pub signing: Vec<String>,
    /// Their successors during [`Phase::Trusting`].
    pub next: Vec<String>,
    /// CAs that are still trusted, but whose keys are gone.
    pub retired: Vec<String>,
    /// The certificate of one of the signing CAs.
    pub certificate: Certificate,
    /// How far a rotation has come.
    pub phase: Phase,
    /// Since when the other Secrets have matched this phase.
    pub published: Option<Timestamp>,
    /// The last value of `raftery.dev/rotate-ca` that was handled.
    pub request: Option<String>,
}

/// How far a rotation of the CAs has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// There is no rotation.
    #[default]
    Stable,
    /// Everybody learns to trust the next CAs.
    Trusting,
    /// The keys were lost. Everybody learns to trust the new CAs, which only sign what cannot wait.
    Recovering,
    /// The certificates of the retired CAs are being replaced.
    Reissuing,
}

impl Phase {
    /// Whether a node only gets certificates once its admin port uses the signing CA. Otherwise a
    /// stolen key of that port would get certificates that outlast the rotation. Those with a very
    /// short `lifetime` would not, and could expire before the kubelet has updated the Secret.
    pub fn requires_new_admin_certificate(self, lifetime: Duration) -> bool {
        self == Self::Reissuing && lifetime >= Duration::from_secs(600)
    }
}

/// A Secret that the operator derives from the CAs. The default stands for a missing one.
#[derive(Clone, Debug, Default)]
pub struct Secret {
    /// Everything but its certificate is as it should be.
    pub is_current: bool,
    /// `None` if it has no usable one.
    pub certificate: Option<Certificate>,
}

/// The holder of a client certificate with limited rights.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Holder {
    /// Reads metrics and health, but no data.
    Monitoring,
    /// Reads all data and imports, but writes nothing.
    Backup,
    /// A user of `spec.auth`.
    User(String),
}

impl Holder {
    /// Returns the name of its Secret.
    pub fn secret_name(&self, cluster: &str) -> String {
        match self {
            Self::Monitoring => format!("{cluster}-monitoring"),
            Self::Backup => format!("{cluster}-backup-tls"),
            Self::User(name) => format!("{cluster}-user-{name}"),
        }
    }
}

/// A Secret for clients.
#[derive(Clone, Debug, Default)]
pub enum ClientSecret {
    /// Clients get their certificates from another CA.
    #[default]
    Unwanted,
    /// It belongs to somebody else. The text is for users.
    NameTaken(String),
    /// Why it cannot be written at the moment.
    Unavailable(String),
    /// The operator keeps it up to date.
    Managed(Secret),
}

/// The result of asking a node for its status.
#[derive(Clone, Debug)]
pub enum Contact {
    /// It does not run, or does not respond.
    Absent,
    /// It runs, but TLS with the operator fails.
    Refused,
    /// The state of its ports.
    Reports(Vec<PortReport>),
}

/// A port of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// For the other members.
    Peer,
    /// For clients.
    Client,
    /// For the operator.
    Admin,
}

impl fmt::Display for Port {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Peer => "peer port",
            Self::Client => "client port",
            Self::Admin => "admin port",
        })
    }
}

/// The certificate and CAs that one port currently uses.
#[derive(Clone, Debug)]
pub struct PortReport {
    /// The port that this describes.
    pub port: Port,
    /// `None` until it gets one.
    pub certificate: Option<Certificate>,
    /// The names that the operator would sign. `None` if the certificate comes from a Secret.
    pub wanted_hosts: Option<BTreeSet<String>>,
    /// The CAs that it trusts.
    pub authorities: Vec<String>,
    /// Why the node cannot use its present files.
    pub error: Option<String>,
}

/// The facts about a certificate that decide about its renewal.
#[derive(Clone, Debug)]
pub struct Certificate {
    /// The CA that signed it.
    pub issuer: String,
    /// DNS names and IP addresses.
    pub hosts: BTreeSet<String>,
    /// When it was signed. It may be valid from an earlier time.
    pub issued: Timestamp,
    /// The end of its validity.
    pub expires: Timestamp,
}

impl Certificate {
    pub(super) fn lifetime(&self) -> Duration {
        time_between(self.issued, self.expires)
    }

    pub(super) fn is_due(&self, now: Timestamp) -> bool {
        time_between(now, self.expires) <= self.lifetime() / 3
    }

    /// Its renewal is long overdue.
    pub(super) fn is_expiring(&self, now: Timestamp) -> bool {
        time_between(now, self.expires) <= self.lifetime() / 10
    }
}

/// The inputs of a plan for a cluster that has CAs.
pub(super) struct View<'a> {
    pub(super) spec: &'a Spec,
    pub(super) settings: &'a Settings,
    pub(super) observed: &'a Observed,
    pub(super) authorities: &'a Authorities,
    pub(super) now: Timestamp,
}

impl View<'_> {
    pub(super) fn ports(&self) -> impl Iterator<Item = (u32, &PortReport)> {
        self.observed.nodes.iter().flat_map(|(ordinal, contact)| {
            let ports = match contact {
                Contact::Reports(ports) => ports.as_slice(),
                Contact::Absent | Contact::Refused => &[],
            };
            ports.iter().map(|port| (*ordinal, port))
        })
    }
}

/// Returns zero if `to` is earlier than `from`.
pub(super) fn time_between(from: Timestamp, to: Timestamp) -> Duration {
    to.duration_since(from).try_into().unwrap_or_default()
}
