//! Keeps the labels and annotations of the spec on the operator's Secrets.
//!
//! Secrets are replaced instead of patched, and other programs annotate them too. So an annotation
//! lists the keys that came from the spec.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use raftery_plan::certificates::Holder;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::names::client_secret_name;
use crate::api::{Annotations, DesiredCluster, Labels, Metadata};

const KEYS_ANNOTATION: &str = "raftery.dev/spec-metadata";

#[derive(Default, Serialize, Deserialize)]
struct Keys {
    labels: Vec<String>,
    annotations: Vec<String>,
}

/// Returns the Secret with the labels and annotations of the spec, and without those that it had
/// from an earlier spec.
pub(crate) fn with_spec_metadata(desired: &DesiredCluster, mut secret: Secret) -> Secret {
    let own = own_metadata(desired, &secret.name_any());
    let (mut labels, mut annotations) = (BTreeMap::new(), BTreeMap::new());
    for metadata in desired.spec.inherited_metadata.iter().chain(own) {
        labels.extend(Labels::of(&metadata.labels));
        annotations.extend(Annotations::of(&metadata.annotations));
    }
    if !labels.is_empty() || !annotations.is_empty() {
        let keys = Keys {
            labels: labels.keys().cloned().collect(),
            annotations: annotations.keys().cloned().collect(),
        };
        annotations.insert(KEYS_ANNOTATION.to_owned(), json!(keys).to_string());
    }
    let former = secret.annotations().get(KEYS_ANNOTATION);
    let mut former: Keys = former
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default();
    former.annotations.push(KEYS_ANNOTATION.to_owned());
    replace(&mut secret.metadata.labels, &former.labels, labels);
    replace(
        &mut secret.metadata.annotations,
        &former.annotations,
        annotations,
    );
    secret
}

fn own_metadata<'a>(desired: &'a DesiredCluster, secret: &str) -> Option<&'a Metadata> {
    if secret == client_secret_name(desired.name()) {
        return desired.spec.client_secret.as_ref();
    }
    let mut users = desired.users().iter();
    let user = users.find(|it| Holder::User(it.name.clone()).secret_name(desired.name()) == secret);
    user?.secret.as_ref()
}

fn replace(
    map: &mut Option<BTreeMap<String, String>>,
    former: &[String],
    wanted: BTreeMap<String, String>,
) {
    if let Some(map) = map {
        map.retain(|key, _| !former.contains(key));
    }
    if !wanted.is_empty() {
        map.get_or_insert_default().extend(wanted);
    }
}
