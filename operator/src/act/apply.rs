//! Creates an object, or patches it if it differs from the desired state.
//!
//! Server-side apply cannot refuse to take over an object, and it does not remove the fields of one
//! that was created with POST. So an annotation lists the fields that the operator has set, much as
//! with `kubectl apply`.
//!
//! A merge patch replaces a whole list, including the items that others have added.

use kube::ResourceExt;
use raftery_plan::ObjectVersion;
use serde::Serialize;
use serde_json::{Value, json};

use crate::error::Error;
use crate::kubernetes::{Object, Objects, version_of};

const FIELDS_ANNOTATION: &str = "raftery.dev/applied-fields";

/// Creates an object that did not exist, or updates exactly the version that was observed. Returns
/// the version that has the desired state.
pub(crate) async fn apply<K: Object + Serialize>(
    objects: Objects<'_>,
    live: Option<&K>,
    mut wanted: K,
) -> Result<ObjectVersion, Error> {
    // A patch replaces a whole list. The cluster is among these owners, and the others must stay.
    if let Some(live) = live.filter(|live| !live.owner_references().is_empty()) {
        *wanted.owner_references_mut() = live.owner_references().to_vec();
    }
    let mut wanted = json!(wanted);
    wanted["metadata"]["annotations"][FIELDS_ANNOTATION] = field_names(&wanted).to_string().into();
    let Some(live) = live else {
        return objects.create::<K>(wanted).await;
    };
    if contains_wanted_values(&json!(live), &wanted) {
        return Ok(version_of(live));
    }
    let applied = live.annotations().get(FIELDS_ANNOTATION);
    if let Some(applied) = applied.and_then(|text| serde_json::from_str(text).ok()) {
        remove_former_fields(&mut wanted, &applied);
    }
    objects
        .patch::<K>(&live.name_any(), &version_of(live), wanted)
        .await
}

/// Returns the tree of an object's keys, without the values.
fn field_names(value: &Value) -> Value {
    let fields = value.as_object().into_iter().flatten();
    fields
        .map(|(key, value)| (key.clone(), field_names(value)))
        .collect()
}

/// Sets the fields that are no longer wanted to null, which removes them in a merge patch.
fn remove_former_fields(patch: &mut Value, applied: &Value) {
    if let (Value::Object(patch), Value::Object(applied)) = (patch, applied) {
        for (key, applied) in applied {
            remove_former_fields(patch.entry(key).or_insert(Value::Null), applied);
        }
    }
}

/// Returns whether the live object contains all desired values. Additional values are ignored. If
/// the API server normalises a value, the only cost is an unnecessary apply.
fn contains_wanted_values(live: &Value, wanted: &Value) -> bool {
    match (live, wanted) {
        (_, Value::Null) => true,
        (Value::Object(live), Value::Object(wanted)) => {
            wanted.iter().all(|(key, wanted)| match live.get(key) {
                Some(live) => contains_wanted_values(live, wanted),
                None => is_empty(wanted),
            })
        }
        (Value::Array(live), Value::Array(wanted)) => {
            live.len() == wanted.len()
                && live
                    .iter()
                    .zip(wanted)
                    .all(|(live, wanted)| contains_wanted_values(live, wanted))
        }
        (
            Value::Null
            | Value::Bool(_)
            | Value::Number(_)
            | Value::String(_)
            | Value::Array(_)
            | Value::Object(_),
            _,
        ) => live == wanted,
    }
}

/// Returns whether a JSON value is empty. The API server omits empty values in its answers.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(values) => values.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn additional_fields_are_no_drift() {
        let wanted = json!({"spec": {"replicas": 3, "ports": [{"port": 1}]}});
        let live = json!({"spec": {"replicas": 3, "ports": [{"port": 1, "protocol": "TCP"}], "x": 1},
            "status": {}});
        assert!(contains_wanted_values(&live, &wanted));
    }

    #[test]
    fn changed_or_missing_fields_are_drift() {
        let wanted = json!({"spec": {"replicas": 3, "ports": [{"port": 1}]}});
        for live in [
            json!({"spec": {"replicas": 2, "ports": [{"port": 1}]}}),
            json!({"spec": {"replicas": 3}}),
            json!({"spec": {"replicas": 3, "ports": [{"port": 1}, {"port": 2}]}}),
        ] {
            assert!(!contains_wanted_values(&live, &wanted), "{live}");
        }
    }

    #[test]
    fn empty_values_may_be_missing() {
        assert!(contains_wanted_values(
            &json!({}),
            &json!({"a": {}, "b": [], "c": {"d": {}}})
        ));
    }
}
