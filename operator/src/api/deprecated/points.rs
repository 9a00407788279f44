//! `spec.behaviour.points`, which is accepted but has no effect.

use std::borrow::Cow;
use std::collections::BTreeMap;

use raftery_behaviour::Scoring;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};

/// Points by the name of their field.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Points(BTreeMap<String, i32>);

impl Points {
    /// Returns the fields whose values differ from those that the members use.
    pub(crate) fn differing(&self) -> Vec<&'static str> {
        let differs = |name: &str, fixed| self.0.get(name).is_some_and(|given| *given != fixed);
        fixed_points()
            .into_iter()
            .filter_map(|(name, fixed)| differs(name, fixed).then_some(name))
            .collect()
    }
}

impl JsonSchema for Points {
    fn schema_name() -> Cow<'static, str> {
        "Points".into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let properties = fixed_points().map(|(name, fixed)| {
            let description = format!("Deprecated and ignored: the value is always {fixed}.");
            let schema = json!({
                "description": description, "type": "integer", "format": "int32",
                "minimum": 0, "maximum": 1000,
            });
            (name.to_owned(), schema)
        });
        let properties = Map::from_iter(properties);
        json_schema!({"type": "object", "properties": properties})
    }
}

fn fixed_points() -> [(&'static str, i32); 14] {
    let points = Scoring::default().points;
    [
        ("healthy", points.healthy),
        ("caughtUp", points.caught_up),
        ("tookOver", points.took_over),
        ("missed", points.missed),
        ("unreachable", points.unreachable),
        ("slow", points.slow),
        ("verySlow", points.very_slow),
        ("farBehind", points.far_behind),
        ("campaigned", points.campaigned),
        ("restarted", points.restarted),
        ("snapshot", points.snapshot),
        ("repaired", points.repaired),
        ("full", points.full),
        ("judged", points.judged),
    ]
}
