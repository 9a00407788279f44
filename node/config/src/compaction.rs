//! Automatic compaction: `--auto-compaction-mode` and `--auto-compaction-retention`.

use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer};
use serde_with::SerializeDisplay;

use crate::durations::TextOrNumber;
use crate::error::{ConfigError, ValueError};
use crate::values::CompactionMode;

/// The value of `--auto-compaction-retention`. The meaning of a number depends on the mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug, SerializeDisplay, derive_more::Display)]
pub enum CompactionRetention {
    /// Hours, or revisions.
    Number(u64),
    /// A duration with a unit.
    #[display("{}", humantime::format_duration(*_0))]
    Duration(Duration),
}

impl FromStr for CompactionRetention {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        if let Ok(number) = text.parse() {
            return Ok(Self::Number(number));
        }
        humantime::parse_duration(text)
            .map(Self::Duration)
            .map_err(|_| ValueError::CompactionRetention(text.to_owned()))
    }
}

impl<'de> Deserialize<'de> for CompactionRetention {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(TextOrNumber {
            expected: "a number (1000) or a duration (30m)",
            from_number: Self::Number,
        })
    }
}

/// The old revisions that the leader compacts by itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AutoCompaction {
    /// Those that were replaced longer ago than this.
    Periodic(Duration),
    /// All but this many of the newest ones.
    Revision(i64),
    /// The older half of the history, when the quota is nearly reached.
    Quota,
}

impl AutoCompaction {
    /// Returns `None` if no revisions are compacted automatically.
    pub(crate) fn from_options(
        mode: Option<CompactionMode>,
        retention: Option<CompactionRetention>,
    ) -> Result<Option<Self>, ConfigError> {
        use CompactionRetention::{Duration as Span, Number};
        let mode = mode.unwrap_or(CompactionMode::Periodic);
        match (mode, retention) {
            // 0 is the default, which etcd's sample configuration spells out.
            (_, None | Some(Number(0) | Span(Duration::ZERO))) => {
                Ok((mode == CompactionMode::Quota).then_some(Self::Quota))
            }
            (CompactionMode::Quota, Some(_)) => Err(ConfigError::QuotaRetention),
            (CompactionMode::Periodic, Some(Number(hours))) => {
                let period = Duration::from_secs(hours.saturating_mul(3_600));
                Ok(Some(Self::Periodic(period)))
            }
            (CompactionMode::Periodic, Some(Span(period))) => Ok(Some(Self::Periodic(period))),
            (CompactionMode::Revision, Some(Number(count))) => Ok(Some(Self::Revision(
                i64::try_from(count).unwrap_or(i64::MAX),
            ))),
            // etcd counts a duration's nanoseconds as revisions, so guides recommend `1000ns`. With `5m`
            // it would never compact.
            (CompactionMode::Revision, Some(Span(period))) if period.as_secs() == 0 => {
                Ok(Some(Self::Revision(period.subsec_nanos().into())))
            }
            (CompactionMode::Revision, Some(Span(period))) => {
                Err(ConfigError::RevisionRetention(period))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compaction(mode: &str, retention: &str) -> Result<Option<AutoCompaction>, ConfigError> {
        let mode = mode.parse().expect("a mode");
        let retention = retention.parse().expect("a retention");
        AutoCompaction::from_options(Some(mode), Some(retention))
    }

    #[test]
    fn the_mode_quota_takes_no_retention() {
        let quota = Ok(Some(AutoCompaction::Quota));
        let mode = Some(CompactionMode::Quota);
        assert_eq!(AutoCompaction::from_options(mode, None), quota);
        assert_eq!(compaction("quota", "0"), quota);
        assert_eq!(compaction("quota", "1h"), Err(ConfigError::QuotaRetention));
        assert_eq!(AutoCompaction::from_options(None, None), Ok(None));
    }

    #[test]
    fn a_number_means_hours_or_revisions() {
        let hours = |hours: u64| AutoCompaction::Periodic(Duration::from_secs(hours * 3_600));
        assert_eq!(compaction("periodic", "5"), Ok(Some(hours(5))));
        assert_eq!(compaction("periodic", "120m"), Ok(Some(hours(2))));
        let revisions = AutoCompaction::Revision(1_000);
        assert_eq!(compaction("revision", "1000"), Ok(Some(revisions)));
        assert_eq!(compaction("revision", "1000ns"), Ok(Some(revisions)));
        assert_eq!(compaction("revision", "0"), Ok(None));
        assert_eq!(compaction("periodic", "0s"), Ok(None));
        let error = compaction("revision", "5m").expect_err("not a number of revisions");
        assert_eq!(
            error.to_string(),
            "--auto-compaction-retention=5m must be a number of revisions with \
             --auto-compaction-mode=revision"
        );
    }
}
