//! Sections whose fields the API server stores without checking or pruning them.

use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value};

pub(super) type Opaque = Map<String, Value>;

pub(super) fn opaque_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({"type": "object", "x-kubernetes-preserve-unknown-fields": true})
}
