//! `spec.healing`: when members are replaced.

use std::time::Duration;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::duration::DurationText;
use super::invalid::InvalidSpec;

/// It is not in the schema, where it would make a longer `unresponsiveAfter` invalid.
const NODE_LOST_AFTER_DEFAULT: Duration = Duration::from_hours(1);

/// When members are replaced, and how the operator handles slow members.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new(format!("{} >= 5000", DurationText::cel_millis("self.unresponsiveAfter")))
        .message("spec.healing.unresponsiveAfter must be at least 5s"),
    validation = Rule::new(format!("!has(self.nodeLostAfter) || {} >= {}", DurationText::cel_millis("self.nodeLostAfter"), DurationText::cel_millis("self.unresponsiveAfter")))
        .message("spec.healing.nodeLostAfter must be at least spec.healing.unresponsiveAfter")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HealingSpec {
    /// The operator replaces a member that has not responded to the leader and to the operator for
    /// this long. The new member starts with an empty disk. Time in which its pod waits for an
    /// image, a volume or a Kubernetes node does not count.
    #[serde(default = "default_unresponsive_after")]
    unresponsive_after: DurationText,
    /// The operator replaces a member whose Kubernetes node has not been ready, or whose volume
    /// could not be mounted, for this long. Default: 1h, or unresponsiveAfter if that is longer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    node_lost_after: Option<DurationText>,
    /// Maximum number of replacements that the operator starts automatically within an hour.
    /// Replacements of members whose PVC is being deleted don't count.
    #[serde(default = "default_max_replacements")]
    #[schemars(range(min = 0, max = 1000))]
    pub(crate) max_replacements_per_hour: i32,
    /// How the operator handles a member that responds but is much slower than the others: slow in
    /// 10 of the last 30 minutes, or a score of -500 or less. Observe reports it in events.
    /// Transfer also moves leadership away from it, if it is the leader and has not transferred
    /// leadership itself within a minute. Replace also replaces it, after adding another member
    /// first, so that the number of voters never drops. The annotation raftery.dev/veto-fail-slow
    /// limits this to events: set it to "true" for all members, or to a comma-separated list of pod
    /// names.
    #[serde(default)]
    pub(crate) fail_slow: FailSlow,
    /// If true, a member whose volume is bound to a cordoned Kubernetes node moves to another node,
    /// so that drains complete without manual intervention. The new member joins first, and then
    /// the old volume is deleted. Default: false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) leave_cordoned_nodes: Option<bool>,
}

/// How the operator handles a member that responds but is much slower than the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum FailSlow {
    /// Report the member in events.
    Observe,
    /// Also move leadership away from the member.
    #[default]
    Transfer,
    /// Also replace the member.
    Replace,
}

impl HealingSpec {
    pub(super) fn unresponsive_after(&self) -> Result<Duration, InvalidSpec> {
        self.unresponsive_after
            .parse_field("spec.healing.unresponsiveAfter")
    }

    pub(super) fn node_lost_after(&self) -> Result<Duration, InvalidSpec> {
        match &self.node_lost_after {
            Some(text) => text.parse_field("spec.healing.nodeLostAfter"),
            None => Ok(self.unresponsive_after()?.max(NODE_LOST_AFTER_DEFAULT)),
        }
    }
}

impl Default for HealingSpec {
    fn default() -> Self {
        Self {
            unresponsive_after: default_unresponsive_after(),
            node_lost_after: None,
            max_replacements_per_hour: default_max_replacements(),
            fail_slow: FailSlow::default(),
            leave_cordoned_nodes: None,
        }
    }
}

impl From<FailSlow> for raftery_plan::FailSlow {
    fn from(value: FailSlow) -> Self {
        match value {
            FailSlow::Observe => Self::Observe,
            FailSlow::Transfer => Self::Transfer,
            FailSlow::Replace => Self::Replace,
        }
    }
}

fn default_unresponsive_after() -> DurationText {
    "5m".into()
}

fn default_max_replacements() -> i32 {
    2
}
