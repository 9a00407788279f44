//! Parses objects that anybody may have written. One that is odd or large must not stop the watch
//! of all.

use std::borrow::Cow;

use kube::Resource;
use kube::api::ObjectMeta;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use tracing::warn;

use crate::template::TEMPLATE_BYTES_MAX;

/// The operator's ConfigMaps hold one template and a short configuration file.
const DATA_BYTES_MAX: usize = TEMPLATE_BYTES_MAX + 4096;
const ANNOTATION_BYTES_MAX: usize = 32 * 1024;

/// An object without its large parts, or only its identity if it cannot be parsed.
#[derive(Clone, Debug)]
pub(crate) struct Trimmed<K>(pub(super) Result<K, ObjectMeta>);

impl<'de, K: DeserializeOwned + Resource<DynamicType = ()>> Deserialize<'de> for Trimmed<K> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut object = Value::deserialize(deserializer)?;
        trim(&mut object);
        let [namespace, name, resource_version] = ["namespace", "name", "resourceVersion"]
            .map(|key| object["metadata"][key].as_str().map(str::to_owned));
        Ok(Self(parse(object).map_err(|error| {
            warn!(kind = &*K::kind(&()), namespace, name, %error, "cannot parse an object");
            ObjectMeta {
                name,
                namespace,
                resource_version,
                ..ObjectMeta::default()
            }
        })))
    }
}

impl<K: Resource<DynamicType = ()>> Resource for Trimmed<K> {
    type DynamicType = ();
    type Scope = K::Scope;

    fn kind((): &()) -> Cow<'_, str> {
        K::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        K::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        K::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        K::plural(&())
    }

    fn meta(&self) -> &ObjectMeta {
        self.0.as_ref().map_or_else(|identity| identity, K::meta)
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        self.0
            .as_mut()
            .map_or_else(|identity| identity, K::meta_mut)
    }
}

/// Ignores the managed fields: users can put times there that only the API server can read.
pub(super) fn parse<T: DeserializeOwned>(mut object: Value) -> serde_json::Result<T> {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.remove("managedFields");
    }
    serde_json::from_value(object)
}

fn trim(object: &mut Value) {
    for (path, mut room) in [
        ("/data", DATA_BYTES_MAX),
        ("/binaryData", 0),
        ("/metadata/annotations", ANNOTATION_BYTES_MAX),
    ] {
        let Some(Value::Object(map)) = object.pointer_mut(path) else {
            continue;
        };
        let size = |key: &str, value: &Value| key.len() + value.as_str().map_or(0, str::len);
        if map
            .iter()
            .map(|(key, value)| size(key, value))
            .sum::<usize>()
            > room
        {
            map.retain(|key, value| {
                let stays = key.starts_with("raftery.dev/") && size(key, value) <= room;
                if stays {
                    room -= size(key, value);
                }
                stays
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::ResourceExt;
    use serde_json::json;

    use super::*;

    #[test]
    fn large_values_are_not_kept() {
        let large = "A".repeat(100_000);
        let annotations = json!({"a": large, "raftery.dev/a": large, "raftery.dev/b": "1"});
        let map = json!({"metadata": {"annotations": annotations},
            "data": {"a": large}, "binaryData": {"b": large}});
        let map = Trimmed::<ConfigMap>::deserialize(map).unwrap().0.unwrap();
        assert!(json!(map).to_string().len() < 1000);
        assert_eq!(map.annotations()["raftery.dev/b"], "1");
    }
}
