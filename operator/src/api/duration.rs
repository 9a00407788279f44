//! Durations in specs, for example `100ms`, `1.5h` or `7d`.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use kube::core::Rule;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::invalid::InvalidSpec;

/// Days come first, so that a validation rule can split them off: CEL's `duration` knows no days.
pub(super) const DURATION_PATTERN: &str =
    r"^[0-9]+(\.[0-9]+)?(ms|s|m|h|d)([0-9]+(\.[0-9]+)?(ms|s|m|h))*$";

/// A duration as text: one or more numbers with the units `ms`, `s`, `m`, `h` or `d`, which add up.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct DurationText(pub(crate) String);

impl DurationText {
    pub(crate) fn parse(&self) -> Option<Duration> {
        parse(&self.0)
    }

    /// Parses the value of the field with this path.
    pub(super) fn parse_field(&self, field: &'static str) -> Result<Duration, InvalidSpec> {
        self.parse().ok_or_else(|| {
            InvalidSpec::new(field, "must be a duration such as 100ms, 1m30s, 1.5h or 7d")
        })
    }

    /// Returns a CEL expression for the milliseconds, as an integer, in the duration at this path.
    pub(super) fn cel_millis(path: &str) -> String {
        let d = format!("{path}.indexOf('d')");
        let days = format!("24 * duration({path}.substring(0, {d}) + 'h').getMilliseconds()");
        let rest = format!("duration('0s' + {path}.substring({d} + 1)).getMilliseconds()");
        format!("(({d} < 0 ? 0 : {days}) + {rest})")
    }

    /// Returns the rule that a duration is within these bounds. It belongs to the object that has
    /// the field.
    pub(super) fn rule(field: &str, min: &str, max: &str) -> Rule {
        let name = field.rsplit('.').next().unwrap_or(field);
        let millis = Self::cel_millis(&format!("self.{name}"));
        let [low, high] = [min, max].map(|bound| parse(bound).expect("a duration").as_millis());
        Rule::new(format!(
            "!has(self.{name}) || ({millis} >= {low} && {millis} <= {high})"
        ))
        .message(format!("{field} must be between {min} and {max}").as_str())
    }
}

impl From<&str> for DurationText {
    fn from(text: &str) -> Self {
        Self(text.to_owned())
    }
}

impl fmt::Debug for DurationText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// `humantime` would refuse values that the CRD admits, such as `0.333h`.
fn parse(text: &str) -> Option<Duration> {
    let mut rest = text;
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(char::is_alphabetic)?);
        let end = tail.find(|c: char| !c.is_alphabetic());
        let (unit, tail) = tail.split_at(end.unwrap_or(tail.len()));
        let unit = match unit {
            "ms" => Duration::from_millis(1),
            "s" => Duration::from_secs(1),
            "m" => Duration::from_mins(1),
            "h" => Duration::from_hours(1),
            "d" => Duration::from_hours(24),
            _ => return None,
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
        let divisor = 10u128.checked_pow(fraction.len().try_into().ok()?)?;
        let nanos = digits.checked_mul(unit.as_nanos())? / divisor;
        total = total.checked_add(Duration::from_nanos(nanos.try_into().ok()?))?;
        rest = tail;
    }
    (!text.is_empty()).then_some(total)
}

impl JsonSchema for DurationText {
    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        // Not `format: duration`: with that format the API server also accepts invalid durations.
        json_schema!({
            "type": "string",
            "pattern": DURATION_PATTERN,
            "maxLength": 32,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_add_up_their_parts() {
        for (text, millis) in [
            ("100ms", 100),
            ("1s", 1000),
            ("1m30s", 90_000),
            ("2h1ms", 7_200_001),
            ("1.5h", 5_400_000),
            ("0.1s", 100),
            ("0.333h", 1_198_800),
            ("1d12h", 129_600_000),
        ] {
            let parsed = DurationText::from(text).parse().expect("valid");
            assert_eq!(parsed, Duration::from_millis(millis), "{text}");
        }
    }

    #[test]
    fn texts_outside_the_pattern_are_rejected() {
        for text in [
            "",
            "1",
            "s",
            "1w",
            "1.5.0s",
            "-1s",
            "1 s",
            "99999999999999999999h",
        ] {
            assert!(DurationText::from(text).parse().is_none(), "{text:?}");
        }
    }
}
