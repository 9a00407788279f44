//! `spec.scoring`: how members are scored. The schema has no defaults, so that a better default
//! also reaches existing clusters.

use kube::KubeSchema;
use raftery_behaviour::Scoring;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::duration::DurationText;
use super::invalid::InvalidSpec;

/// How members are scored.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = DurationText::rule("spec.scoring.window", "100ms", "60s"),
    validation = DurationText::rule("spec.scoring.floor", "1ms", "10s"),
    validation = DurationText::rule("spec.scoring.halfLife", "10s", "720h"),
    validation = DurationText::rule("spec.scoring.recovery", "1s", "1h")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ScoringSpec {
    /// Length of a measurement window. Each member gets one verdict per window. Default: 1s.
    pub(super) window: Option<DurationText>,
    /// A member is slow if it takes at least this many times as long as the median member.
    /// Default: 3.
    #[schemars(range(min = 2, max = 100))]
    pub(super) slow_ratio: Option<i32>,
    /// A member that takes no longer than this is never considered slow. Default: 5ms.
    pub(super) floor: Option<DurationText>,
    /// Time after which a verdict counts half in the Score. Default: 10m.
    pub(super) half_life: Option<DurationText>,
    /// Time in which the Slowness recovers from its worst value (100) to its best (1).
    /// Default: 1m.
    pub(super) recovery: Option<DurationText>,
}

impl ScoringSpec {
    pub(super) fn parse(&self) -> Result<Scoring, InvalidSpec> {
        let default = Scoring::default();
        let millis = |text: &Option<DurationText>, field| {
            let duration = text
                .as_ref()
                .map(|text| text.parse_field(field))
                .transpose()?;
            Ok(duration.map(|duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)))
        };
        let scoring = Scoring {
            window_ms: millis(&self.window, "spec.scoring.window")?.unwrap_or(default.window_ms),
            slow_ratio: self
                .slow_ratio
                .map_or(default.slow_ratio, |ratio| ratio.try_into().unwrap_or(0)),
            floor_micros: millis(&self.floor, "spec.scoring.floor")?
                .map_or(default.floor_micros, |floor| floor.saturating_mul(1_000)),
            half_life_ms: millis(&self.half_life, "spec.scoring.halfLife")?
                .unwrap_or(default.half_life_ms),
            recovery_ms: millis(&self.recovery, "spec.scoring.recovery")?
                .unwrap_or(default.recovery_ms),
            points: default.points,
        };
        scoring
            .validate()
            .map_err(|error| InvalidSpec::new("spec.scoring", format!("is invalid: {error}")))?;
        Ok(scoring)
    }
}
