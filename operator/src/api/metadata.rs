//! Labels and annotations that users add to the operator's objects.
//!
//! The API server checks their syntax. Otherwise one bad label would block every write of the
//! operator, including those that heal the cluster.

use std::borrow::Cow;
use std::collections::BTreeMap;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::patterns::{LABEL_VALUE, QUALIFIED_NAME};

/// The CEL condition that the operator does not set the label with the key `k`.
pub(super) const IS_FREE_LABEL: &str = "!k.startsWith('raftery.dev/') && \
    !k.matches('^app[.]kubernetes[.]io/(name|instance|component|part-of|managed-by)$')";
pub(super) const RESERVED_LABELS: &str = "must not begin with raftery.dev/, or be \
    app.kubernetes.io/name, instance, component, part-of or managed-by: the operator sets these \
    labels";

/// Additional labels and annotations.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Metadata {
    /// Additional labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) labels: Option<Labels>,
    /// Additional annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) annotations: Option<Annotations>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Labels(BTreeMap<String, String>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Annotations(BTreeMap<String, String>);

impl Labels {
    pub(crate) fn of(field: &Option<Self>) -> BTreeMap<String, String> {
        field.clone().map(|labels| labels.0).unwrap_or_default()
    }
}

impl Annotations {
    pub(crate) fn of(field: &Option<Self>) -> BTreeMap<String, String> {
        field.clone().map(|map| map.0).unwrap_or_default()
    }
}

impl JsonSchema for Labels {
    fn schema_name() -> Cow<'static, str> {
        "Labels".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let value = json!({"type": "string", "maxLength": 63, "pattern": LABEL_VALUE});
        map_schema(&value, IS_FREE_LABEL, RESERVED_LABELS)
    }
}

impl JsonSchema for Annotations {
    fn schema_name() -> Cow<'static, str> {
        "Annotations".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        map_schema(
            &json!({"type": "string", "maxLength": 2048}),
            "!k.startsWith('raftery.dev/')",
            "must not begin with raftery.dev/: the operator sets these annotations",
        )
    }
}

fn map_schema(value: &Value, is_free: &str, reserved: &str) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 64,
        "additionalProperties": value,
        "x-kubernetes-validations": [
            {"rule": format!("self.all(k, {is_free})"), "message": format!("keys {reserved}")},
            {
                "rule": format!("self.all(k, k.size() <= 253 && k.matches(r'{QUALIFIED_NAME}'))"),
                "message": "keys must be names with an optional prefix, such as team or example.com/team",
            },
        ],
    })
}
