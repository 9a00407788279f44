//! `status.operator`: the operator's private notes.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::{Notes, backup_stop, mongodb};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use serde_with::skip_serializing_none;

use super::defaults::ClusterDefaults;
use super::metadata::Metadata;

/// What the operator must remember about a cluster across its own restarts.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OperatorNotes {
    /// The installation that manages the cluster: namespace and name of its Lease.
    pub(crate) installation: Option<String>,
    pub(crate) contender: Option<Contender>,
    /// What the nodes run if the spec names no version.
    pub(crate) release: Option<Release>,
    /// The last `spec.inheritedMetadata` that has reached all members.
    pub(crate) inherited_metadata: Option<Metadata>,
    /// The last image with which a managed MongoDB was ready.
    pub(crate) mongodb_image: Option<String>,
    #[serde(default, skip_serializing_if = "mongodb::image::Notes::is_empty")]
    pub(crate) mongodb: mongodb::image::Notes,
    /// The last value of the annotation `raftery.dev/restart`.
    pub(crate) restart: Option<String>,
    /// The time of the last `kubectl rollout restart` of the StatefulSet.
    pub(crate) rollout_restart: Option<String>,
    /// The default quota is fitted to the volume. Clusters that began without that keep 2Gi.
    pub(crate) fits_quota: Option<bool>,
    /// The defaults of the installation when the cluster was created, whether they apply or not.
    #[serde(default, skip_serializing_if = "ClusterDefaults::is_empty")]
    pub(crate) defaults: ClusterDefaults,
    /// The image that the cluster ran under the build e2a9e84, if an earlier operator took it over.
    pub(crate) retired_image: Option<String>,
    /// The members that responded last were too old for this operator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_old_members: bool,
    /// The users that may exist in the cluster or have a Secret. The operator cannot list Secrets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) users: Vec<String>,
    /// The namespaces of the RaftUsers that the leader last had.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) team_namespaces: BTreeSet<String>,
    /// The last `spec.backup` whose pod worked.
    pub(crate) proven_backup: Option<Proven>,
    /// The last resources with which a managed MongoDB was ready.
    pub(crate) proven_mongodb: Option<Proven>,
    /// `Done` for a cluster that comes from the build e2a9e84.
    pub(crate) takeover: Option<String>,
    /// Set until a new cluster with `spec.backup` and without `spec.bootstrap` serves clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) restores_own_backup: bool,
    /// Set while a cluster with a backup stops or is stopped.
    pub(crate) backup_stop: Option<backup_stop::Stop>,
    #[serde(flatten)]
    pub(super) planner: Notes,
    /// The notes of newer operators. It must be the last field.
    #[serde(flatten)]
    pub(crate) unknown: Map<String, Value>,
}

/// Another installation that watches the cluster but leaves it alone.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Contender {
    pub(crate) installation: String,
    pub(crate) seen: Timestamp,
}

/// Settings that have worked, for the rollback of a change.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Proven {
    pub(crate) settings: Value,
    /// The fingerprint of the change that was rolled back, and why.
    pub(crate) failed: Option<(String, String)>,
}

/// A version of the node, and the image that contains it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Release {
    pub(crate) version: String,
    pub(crate) image: String,
    /// The image came from `spec.image`.
    #[serde(default)]
    pub(crate) is_custom: bool,
}

impl OperatorNotes {
    pub(crate) fn planner(&self) -> &Notes {
        &self.planner
    }

    /// Returns whether the cluster counts against this installation's limit on rollouts.
    pub(crate) fn holds_slot_of(&self, installation: &str) -> bool {
        self.planner.holds_slot() && self.installation.as_deref() == Some(installation)
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
