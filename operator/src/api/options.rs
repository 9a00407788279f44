//! `spec.options`: options of the nodes. The schema has no defaults for them, because a default
//! that the API server adds to existing objects would restart their pods.

use std::time::Duration;

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::duration::DurationText;
use super::invalid::{InvalidSpec, require};

const HEARTBEAT_INTERVAL_DEFAULT: Duration = Duration::from_millis(100);
const ELECTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);

/// Options of the nodes.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("(has(self.electionTimeout) ? duration(self.electionTimeout).getMilliseconds() : 1000) >= 5 * (has(self.heartbeatInterval) ? duration(self.heartbeatInterval).getMilliseconds() : 100)")
        .message("spec.options.electionTimeout must be at least 5 times spec.options.heartbeatInterval"),
    validation = Rule::new("!has(self.heartbeatInterval) || duration(self.heartbeatInterval) >= duration('10ms')")
        .message("spec.options.heartbeatInterval must be at least 10ms"),
    validation = Rule::new("!has(self.electionTimeout) || duration(self.electionTimeout) <= duration('50s')")
        .message("spec.options.electionTimeout must be at most 50s")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct OptionsSpec {
    /// Interval between the leader's heartbeats. Default: 100ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) heartbeat_interval: Option<DurationText>,
    /// A follower starts an election if it hears nothing from the leader for a random time between
    /// one and two election timeouts. Must be at least five heartbeat intervals. Default: 1s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) election_timeout: Option<DurationText>,
    /// Whether members shorten both timeouts according to measured round-trip times, scheduling
    /// delays and fsync durations. Default: true.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) adaptive_timers: Option<bool>,
    /// Level of the nodes' logs. Default: info.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("enum" = ["error", "warn", "info", "debug"]))]
    pub(crate) log_level: Option<String>,
}

impl OptionsSpec {
    pub(super) fn validate(&self) -> Result<(), InvalidSpec> {
        let parse = |text: &Option<DurationText>, field, default| {
            text.as_ref()
                .map_or(Ok(default), |text| text.parse_field(field))
        };
        let heartbeat = parse(
            &self.heartbeat_interval,
            "spec.options.heartbeatInterval",
            HEARTBEAT_INTERVAL_DEFAULT,
        )?;
        let field = "spec.options.electionTimeout";
        let election = parse(&self.election_timeout, field, ELECTION_TIMEOUT_DEFAULT)?;
        require(
            election / 5 >= heartbeat,
            field,
            "must be at least 5 times spec.options.heartbeatInterval",
        )
    }
}
