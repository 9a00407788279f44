//! The cluster versions that each release supports, and the trial period after an upgrade.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer};
use serde_with::SerializeDisplay;

use crate::VERSION;
use crate::durations::{TextOrNumber, TimeSpan};

/// Each supported release that has raised the cluster version, with the highest one that it supports.
const RELEASES: [(&str, u32); 2] = [("0.11.0", 10), ("0.13.0", 11)];

/// Returns the oldest release that can be a member of a cluster with this version.
#[must_use]
pub fn oldest_release(cluster_version: u32) -> &'static str {
    let mut fitting = RELEASES.iter().filter(|(_, max)| *max >= cluster_version);
    fitting.next().map_or(VERSION, |(release, _)| release)
}

/// The value of `--upgrade-delay`: a duration, or `never`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SerializeDisplay, derive_more::From)]
pub struct UpgradeDelay(Duration);

impl UpgradeDelay {
    /// Only a person ends the trial.
    pub const NEVER: Self = Self(Duration::MAX);

    /// Returns the period, which is [`Duration::MAX`] for `never`.
    #[must_use]
    pub fn period(self) -> Duration {
        self.0
    }
}

const EXPECTED: &str = "a duration with a unit, such as 24h or 7d, or never";

impl FromStr for UpgradeDelay {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.trim().eq_ignore_ascii_case("never") {
            return Ok(Self::NEVER);
        }
        let span = text.parse::<TimeSpan>();
        span.map(|span| Self(span.0))
            .map_err(|_| format!("{text:?} is not {EXPECTED}"))
    }
}

impl fmt::Display for UpgradeDelay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::NEVER => f.write_str("never"),
            Self(period) => TimeSpan(period).fmt(f),
        }
    }
}

impl<'de> Deserialize<'de> for UpgradeDelay {
    /// A number other than 0 is refused. As nanoseconds, `24` would end every trial at once.
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let text = d.deserialize_any(TextOrNumber {
            expected: EXPECTED,
            from_number: |number| number.to_string(),
        });
        text?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_version_has_its_oldest_release() {
        let releases = [1, 7, 10, 11, 12].map(oldest_release);
        let expected = ["0.11.0", "0.11.0", "0.11.0", "0.13.0", VERSION];
        assert_eq!(releases, expected);
    }

    #[test]
    fn a_delay_needs_a_unit_or_is_never() {
        let read = |yaml| serde_yaml::from_str::<UpgradeDelay>(yaml).ok();
        assert_eq!("never\r".parse(), Ok(UpgradeDelay::NEVER));
        assert_eq!(read("Never"), Some(UpgradeDelay::NEVER));
        assert_eq!(read("7d"), Some(Duration::from_hours(168).into()));
        assert_eq!(read("1.5h"), Some(Duration::from_mins(90).into()));
        assert_eq!(read("0"), Some(Duration::ZERO.into()));
        for wrong in ["24", "-1h", "true", "off"] {
            assert_eq!(read(wrong), None, "{wrong}");
        }
        for delay in [UpgradeDelay::NEVER, Duration::from_hours(900).into()] {
            assert_eq!(delay.to_string().parse(), Ok(delay));
        }
    }
}
