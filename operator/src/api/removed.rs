//! The fields that the spec no longer supports. They stay in the CRD, because the API server would
//! otherwise prune them from stored objects, and the pods would lose their settings without a word.

use serde_json::{Value, json};

use super::cluster::RaftClusterSpec;
use super::scoring::ScoringSpec;

/// Returns what to do about each removed field that has a value. `retired_image` is the image that the
/// cluster ran under the build e2a9e84.
pub(super) fn find(spec: &RaftClusterSpec, retired_image: Option<&String>) -> Option<String> {
    // The CRD of e2a9e84 has filled these values into every object.
    let filled_in = json!({
        "raft": {"heartbeatInterval": "100ms", "electionTimeout": "1s", "adaptive": true},
        "behaviour": {
            "window": "1s", "slowRatio": 3, "floor": "5ms", "halfLife": "10m", "recovery": "1m",
            "points": {
                "healthy": 1, "caughtUp": 5, "tookOver": 5, "missed": 20, "unreachable": 20,
                "slow": 3, "verySlow": 8, "farBehind": 4, "campaigned": 20, "restarted": 10,
                "snapshot": 15, "repaired": 100, "full": 50, "judged": 20,
            },
        },
    });
    let mut steps = Vec::new();
    for (section, fields) in [
        ("raft", &spec.raft),
        ("behaviour", &spec.behaviour),
        ("pod", &spec.pod),
    ] {
        for (field, value) in fields.iter().flatten() {
            if !is_part_of(value, &filled_in[section][field]) {
                steps.push(advise(section, field));
            }
        }
    }
    if spec.ledger.mongodb.iter().any(|it| it.retention.is_some()) {
        steps.push("move spec.ledger.mongodb.retention to spec.ledger.retention".to_owned());
    }
    if spec.image.is_some() && spec.image.as_ref() == retired_image {
        steps.push("remove spec.image, which names the build e2a9e84".to_owned());
    } else if spec.image.is_some() && spec.version.is_none() {
        steps.push("set spec.version to the version in spec.image".to_owned());
    }
    (!steps.is_empty()).then(|| {
        format!(
            "the spec has settings that were removed in 0.13.0, so the pod template cannot change: {}",
            steps.join("; ")
        )
    })
}

/// Scoring is not part of the pod template, so refusing that does not keep the members' settings.
pub(super) fn keep_scoring(spec: &mut RaftClusterSpec) {
    let Some(mut fields) = spec.behaviour.clone() else {
        return;
    };
    if let Value::Object(scoring) = json!(spec.scoring) {
        fields.extend(scoring);
    }
    let kept = serde_json::from_value::<ScoringSpec>(fields.into()).ok();
    if let Some(kept) = kept.filter(|it| it.parse().is_ok()) {
        spec.scoring = kept;
    }
}

fn is_part_of(value: &Value, whole: &Value) -> bool {
    match (value, whole) {
        (Value::Object(fields), Value::Object(_)) => {
            fields.iter().all(|(key, value)| whole[key] == *value)
        }
        _ => value == whole,
    }
}

fn advise(section: &str, field: &str) -> String {
    let replacement = match (section, field) {
        ("behaviour", "points") => {
            return "remove spec.behaviour.points, because the points are fixed".to_owned();
        }
        ("raft", "adaptive") => "options.adaptiveTimers".to_owned(),
        ("raft", _) => format!("options.{field}"),
        ("behaviour", _) => format!("scoring.{field}"),
        (_, "resources") => field.to_owned(),
        (_, "labels" | "annotations") => format!("podTemplate.metadata.{field}"),
        _ => format!("podTemplate.spec.{field}"),
    };
    format!("move spec.{section}.{field} to spec.{replacement}")
}
