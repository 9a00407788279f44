//! `spec.options.autoCompaction`: how much history a cluster keeps.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::duration::DurationText;
use super::patterns::text_or_off;

const WORDS: &str = "Off, a number of revisions, or a time such as 30m or 7d";
/// It limits the digits, so that every text that matches can be parsed.
const PATTERN: &str = r"^([Oo]ff|OFF|[0-9]{1,15}|([0-9]{1,5}(\.[0-9]{1,9})?(ms|s|m|h|d)){1,4})$";

/// How much history automatic compaction keeps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub(crate) enum AutoCompaction {
    Off,
    Revisions(u64),
    Time(DurationText),
}

impl TryFrom<Value> for AutoCompaction {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        // YAML turns an unquoted `Off` into false. As in etcd, 0 means off too.
        if value == false || text.eq_ignore_ascii_case("off") {
            return Ok(Self::Off);
        }
        let time = DurationText(text);
        match (time.0.parse(), time.parse()) {
            (Ok(0), _) => Ok(Self::Off),
            (Ok(count), _) => Ok(Self::Revisions(count)),
            (Err(_), Some(duration)) if duration.is_zero() => Ok(Self::Off),
            (Err(_), Some(_)) => Ok(Self::Time(time)),
            (Err(_), None) => Err(format!("spec.options.autoCompaction must be {WORDS}")),
        }
    }
}

impl From<AutoCompaction> for Value {
    fn from(compaction: AutoCompaction) -> Self {
        match compaction {
            AutoCompaction::Off => "Off".into(),
            AutoCompaction::Revisions(count) => count.into(),
            AutoCompaction::Time(time) => time.0.into(),
        }
    }
}

impl JsonSchema for AutoCompaction {
    fn schema_name() -> Cow<'static, str> {
        "AutoCompaction".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let revisions = json_schema!({"minimum": 0, "maximum": 1e15, "multipleOf": 1});
        text_or_off(WORDS, PATTERN, revisions)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn spellings_of_one_value_have_one_hash() {
        for (spellings, stored) in [
            (json!(["Off", "off", false, 0, "0", "0s"]), json!("Off")),
            (json!([1000, "1000"]), json!(1000)),
            (json!(["7d"]), json!("7d")),
        ] {
            for value in spellings.as_array().unwrap() {
                assert_eq!(json!(AutoCompaction::deserialize(value).unwrap()), stored);
            }
        }
        for value in [json!(true), json!(-1), json!(1.5), json!("never")] {
            assert!(AutoCompaction::deserialize(value).is_err());
        }
    }
}
