//! Durations in specs, for example `100ms` or `1m30s`.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::invalid::InvalidSpec;

/// A duration as text: one or more numbers with the units `ms`, `s`, `m` or `h`, which add up.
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
            InvalidSpec::new(field, "must be a duration such as 100ms, 10s or 1m30s")
        })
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

fn parse(text: &str) -> Option<Duration> {
    let mut rest = text;
    let mut total = Duration::ZERO;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit())?;
        let number: u64 = rest[..digits].parse().ok()?;
        rest = &rest[digits..];
        let unit_len = rest
            .find(|c: char| c.is_ascii_digit())
            .unwrap_or(rest.len());
        let unit = match &rest[..unit_len] {
            "ms" => Duration::from_millis(number),
            "s" => Duration::from_secs(number),
            "m" => Duration::from_secs(number.checked_mul(60)?),
            "h" => Duration::from_secs(number.checked_mul(3600)?),
            _ => return None,
        };
        total = total.checked_add(unit)?;
        rest = &rest[unit_len..];
    }
    (!text.is_empty()).then_some(total)
}

impl JsonSchema for DurationText {
    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        // Not `format: duration`: with that format the API server also accepts invalid durations.
        json_schema!({
            "type": "string",
            "pattern": "^([0-9]+(ms|s|m|h))+$",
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
            "1d",
            "1.5s",
            "-1s",
            "1 s",
            "99999999999999999999h",
        ] {
            assert!(DurationText::from(text).parse().is_none(), "{text:?}");
        }
    }
}
