//! `spec.options.upgradeDelay`: the trial period after an upgrade.

use std::borrow::Cow;

use raftery_config::UpgradeDelay;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::duration::DurationText;
use super::patterns::UPGRADE_DELAY;

/// A duration, or `never`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct UpgradeDelayText(DurationText);

impl UpgradeDelayText {
    /// A text that is no duration holds the cluster version, because that can be corrected later.
    pub(crate) fn delay(&self) -> UpgradeDelay {
        self.0.parse().map_or(UpgradeDelay::NEVER, Into::into)
    }
}

impl JsonSchema for UpgradeDelayText {
    fn schema_name() -> Cow<'static, str> {
        "UpgradeDelay".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "pattern": UPGRADE_DELAY, "maxLength": 32})
    }
}
