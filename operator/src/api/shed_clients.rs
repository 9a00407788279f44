//! `spec.options.shedClients`: how a slow member gets its clients to use other members.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::patterns::text_or_off;

/// The value of the node's flag.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct ShedClients(pub(crate) raftery_config::ShedClients);

impl TryFrom<Value> for ShedClients {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        text.parse()
            .map(Self)
            .map_err(|_| "spec.options.shedClients must be off, goaway or hold")
    }
}

impl JsonSchema for ShedClients {
    fn schema_name() -> Cow<'static, str> {
        "ShedClients".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let no_number = json_schema!({"minimum": 1, "maximum": 0});
        text_or_off(
            "a mode such as off, goaway or hold",
            "^([Oo]ff|goaway|GoAway|[Hh]old)$",
            no_number,
        )
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn spellings_of_one_value_have_one_hash() {
        for value in [json!("off"), json!("Off"), json!(false)] {
            assert_eq!(json!(ShedClients::deserialize(value).unwrap()), "off");
        }
        assert!(ShedClients::deserialize(json!(true)).is_err());
    }
}
