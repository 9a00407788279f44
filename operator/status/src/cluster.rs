//! The parts of the status that describe the whole cluster.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::open_enum::OpenEnum;

/// The last values of the annotations that the operator has handled.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Handled {
    /// raftery.dev/recover, once the member has continued or the request was declined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recover: Option<String>,
    /// raftery.dev/replace, once this member is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace: Option<String>,
    /// raftery.dev/restart, once all members have restarted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart: Option<String>,
    /// raftery.dev/restore, as soon as the conditions take it into account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<String>,
    /// raftery.dev/rotate-ca, once the rotation has started.
    #[serde(default, rename = "rotateCA", skip_serializing_if = "Option::is_none")]
    pub rotate_ca: Option<String>,
    /// raftery.dev/transfer, once the transfer was tried or declined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transfer: Option<String>,
}

/// Size of the data, and the room for it. The figures are refreshed about every 30 seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct StorageStatus {
    /// The database size on the leader, including old revisions.
    pub data_bytes: i64,
    /// The limit for dataBytes.
    pub quota_bytes: i64,
    /// Free space on the fullest volume of a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_free_bytes: Option<i64>,
    /// The revision to which the history was last compacted because the quota was nearly reached.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compacted_for_quota: Option<i64>,
}

/// An alarm, as `etcdctl alarm list` shows it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AlarmStatus {
    /// NOSPACE: the quota is reached, or volumes are full. CORRUPT: members have different data.
    #[serde(rename = "type")]
    pub type_: OpenEnum<AlarmType>,
    /// Pod of the member that lacks space, or whose data differs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
}

/// Type of an alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
#[expect(missing_docs, reason = "the field describes them in the CRD")]
pub enum AlarmType {
    Nospace,
    Corrupt,
}

// The strictest way comes first.
/// What clients need to connect.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
pub enum ClientAccess {
    /// TLS with a client certificate.
    #[default]
    #[serde(rename = "MutualTLS")]
    MutualTls,
    /// TLS without a client certificate.
    #[serde(rename = "TLS")]
    Tls,
    /// No TLS.
    Plaintext,
}

impl ClientAccess {
    /// Returns the scheme of the client port's URLs.
    pub fn scheme(self) -> &'static str {
        match self {
            Self::MutualTls | Self::Tls => "https",
            Self::Plaintext => "http",
        }
    }
}

/// Authentication, as the leader reported it last.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuthStatus {
    /// Whether clients must log in as a user.
    pub enabled: bool,
    /// The users of spec.auth that exist in the cluster.
    pub users: Vec<String>,
}

/// The cluster version, which determines the formats of the data and never decreases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ClusterVersionStatus {
    /// The present cluster version.
    pub current: i64,
    /// The oldest release to which the members can be rolled back.
    pub oldest_release: String,
    /// Only during the trial period after an upgrade.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial: Option<TrialStatus>,
}

/// The trial period after an upgrade.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct TrialStatus {
    /// The cluster version after the trial.
    pub next: i64,
    /// When the trial ends if all members keep running. Absent if upgradeDelay is never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends_at: Option<Time>,
}

impl fmt::Display for ClusterVersionStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (current, oldest) = (self.current, &self.oldest_release);
        write!(
            f,
            "cluster version {current}, which needs release {oldest} or later"
        )?;
        match self.trial.as_ref().map(|trial| &trial.ends_at) {
            Some(Some(Time(end))) => write!(f, "; on trial until {end}"),
            Some(None) => f.write_str("; on trial until it is finalized"),
            None => Ok(()),
        }
    }
}
