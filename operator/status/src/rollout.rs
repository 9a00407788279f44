//! `status.rollout`: the place of a cluster under the operator's limit on concurrent rollouts.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::open_enum::OpenEnum;

/// The place of a rollout under the operator's limit.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct RolloutStatus {
    /// Waiting: other clusters have all slots. Rolling: this cluster has one. Failed: it keeps its
    /// slot until the change is corrected or undone.
    pub phase: OpenEnum<RolloutPhase>,
    /// The clusters that have the slots, as NAMESPACE/NAME.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting_for: Vec<String>,
}

/// Phase of a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes them in the CRD")]
pub enum RolloutPhase {
    Waiting,
    Rolling,
    Failed,
}
