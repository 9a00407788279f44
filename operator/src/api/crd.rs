//! Generates the CustomResourceDefinitions in `crds/`.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::{
    CustomResourceDefinition, JSON, JSONSchemaProps, JSONSchemaPropsOrArray, JSONSchemaPropsOrBool,
    ValidationRule,
};
use kube::{CustomResourceExt, ResourceExt};

use super::cluster::RaftCluster;
use super::patterns::{in_words, with_words};
use super::user::RaftUser;

/// The pattern of a Kubernetes quantity.
const QUANTITY_PATTERN: &str = r"^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$";

/// Returns a CRD: the one that `kube` derives, with four changes.
/// - The status has a default. Helm and Flux consider an object without a status healthy.
/// - Quantities get a pattern. Otherwise the API server would accept any text, and creating the
///   StatefulSet would fail later. They also take fractions such as `cpu: 0.5`, as in a pod.
/// - The patterns of texts become validation rules, whose messages are in words.
/// - No field is nullable. An optional field is either present or absent, so that validation rules
///   only need `has()`.
pub(crate) fn crd<K: CustomResourceExt>() -> CustomResourceDefinition {
    let mut crd = K::crd();
    for version in &mut crd.spec.versions {
        let schema = version
            .schema
            .as_mut()
            .and_then(|s| s.open_api_v3_schema.as_mut());
        if let Some(schema) = schema {
            adjust(schema);
            if let Some(status) = schema
                .properties
                .as_mut()
                .and_then(|it| it.get_mut("status"))
            {
                status.default = Some(JSON(serde_json::json!({"observedGeneration": -1})));
            }
        }
    }
    crd
}

/// Returns the file name and the YAML of each CRD, with a header that names its source.
pub fn crd_files() -> [(String, String); 2] {
    [crd::<RaftCluster>(), crd::<RaftUser>()].map(|crd| {
        let yaml = serde_yaml::to_string(&crd).expect("a CRD can be converted to YAML");
        let header = "# Generated from the Rust types by `make crds`. Do not edit.";
        (
            format!("{}.yaml", crd.name_any()),
            format!("{header}\n{yaml}"),
        )
    })
}

fn adjust(schema: &mut JSONSchemaProps) {
    schema.nullable = None;
    explain_pattern(schema);
    for (name, property) in schema.properties.iter_mut().flatten() {
        if name == "requests" || name == "limits" {
            property.max_properties = Some(32);
            property.additional_properties =
                Some(JSONSchemaPropsOrBool::Schema(Box::new(quantity())));
        }
        adjust(property);
    }
    if let Some(JSONSchemaPropsOrArray::Schema(items)) = &mut schema.items {
        adjust(items);
    }
    if let Some(JSONSchemaPropsOrBool::Schema(values)) = &mut schema.additional_properties {
        adjust(values);
    }
}

fn explain_pattern(schema: &mut JSONSchemaProps) {
    if let Some(words) = schema.pattern.as_deref().and_then(in_words)
        && let Some(pattern) = schema.pattern.take()
    {
        let rules = schema.x_kubernetes_validations.get_or_insert_default();
        rules.push(ValidationRule {
            rule: format!("self.matches(r'{pattern}')"),
            message: Some(format!("must be {words}")),
            ..ValidationRule::default()
        });
    }
}

/// A schema has one type or none. Without one, impossible bounds keep objects and lists out.
fn quantity() -> JSONSchemaProps {
    let booleans = JSONSchemaProps {
        enum_: Some(vec![JSON(true.into()), JSON(false.into())]),
        ..JSONSchemaProps::default()
    };
    JSONSchemaProps {
        description: Some("A quantity such as 500m, 0.5 or 1Gi.".to_owned()),
        pattern: Some(with_words(
            "a quantity such as 500m, 2 or 1Gi",
            QUANTITY_PATTERN,
        )),
        x_kubernetes_preserve_unknown_fields: Some(true),
        not: Some(Box::new(booleans)),
        min_properties: Some(1),
        max_properties: Some(0),
        min_items: Some(1),
        max_items: Some(0),
        ..JSONSchemaProps::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crd_yaml() -> String {
        crd_files().map(|(_, yaml)| yaml).concat()
    }

    fn spec_schema() -> JSONSchemaProps {
        let crd = crd::<RaftCluster>();
        let schema = crd.spec.versions[0].schema.clone().expect("has a schema");
        let root = schema.open_api_v3_schema.expect("has a schema");
        root.properties.expect("has properties")["spec"].clone()
    }

    fn missing_descriptions(path: &str, schema: &JSONSchemaProps, missing: &mut Vec<String>) {
        for (name, property) in schema.properties.iter().flatten() {
            let path = format!("{path}.{name}");
            if property.description.is_none() {
                missing.push(path.clone());
            }
            missing_descriptions(&path, property, missing);
        }
    }

    #[test]
    fn every_field_has_a_description() {
        let mut missing = Vec::new();
        missing_descriptions("spec", &spec_schema(), &mut missing);
        assert_eq!(missing, Vec::<String>::new());
    }

    #[test]
    fn defaults_are_in_the_schema() {
        let spec = spec_schema().properties.expect("has properties");
        assert_eq!(spec["replicas"].default.as_ref().expect("default").0, 3);
        let healing = spec["healing"].properties.as_ref().expect("properties");
        assert_eq!(
            healing["unresponsiveAfter"]
                .default
                .as_ref()
                .expect("default")
                .0,
            "5m"
        );
        assert!(
            spec["healing"].default.is_some(),
            "without it the inner defaults don't apply"
        );
    }

    #[test]
    fn options_and_scoring_have_no_stored_defaults() {
        let spec = spec_schema().properties.expect("has properties");
        for section in ["options", "scoring"] {
            for (name, field) in spec[section].properties.as_ref().expect("properties") {
                assert_eq!(field.default, None, "{section}.{name}");
            }
        }
    }

    #[test]
    fn quantities_have_a_pattern() {
        let yaml = crd_yaml();
        assert_eq!(
            yaml.matches("[numkMGTPE]").count(),
            8,
            "requests and limits of the nodes, of MongoDB, of backup and of restore"
        );
    }

    #[test]
    fn every_pattern_is_explained_in_words() {
        let yaml = crd_yaml();
        for line in yaml.lines().map(str::trim) {
            assert!(
                !line.starts_with("pattern:") || line.contains(" such as "),
                "{line}"
            );
        }
    }

    #[test]
    fn the_api_server_prunes_no_removed_field() {
        let spec = serde_json::json!(spec_schema())["properties"].take();
        for section in ["raft", "behaviour", "pod"] {
            let schema = &spec[section];
            assert_eq!(schema["x-kubernetes-preserve-unknown-fields"], true);
            assert!(schema["type"] == "object" && schema.get("default").is_none());
        }
        let mongodb = &spec["ledger"]["properties"]["mongodb"]["properties"];
        assert_eq!(mongodb["retention"]["type"], "string");
    }

    /// `kubectl apply` copies the whole object into an annotation.
    #[test]
    fn the_crd_fits_into_an_annotation() {
        assert!(
            serde_json::to_string(&crd::<RaftCluster>())
                .expect("prints")
                .len()
                < 256 << 10
        );
    }

    #[test]
    fn no_field_is_nullable() {
        assert!(!crd_yaml().contains("nullable"));
    }

    #[test]
    fn integers_have_formats_that_kubernetes_knows() {
        let yaml = crd_yaml();
        assert!(
            !yaml.contains("format: uint"),
            "Kubernetes warns of unknown formats"
        );
    }
}
