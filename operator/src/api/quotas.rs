//! `spec.quotas` and `status.quotas`: quotas by key prefix.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::KubeSchema;
use raftery_plan::quotas;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use serde_with::skip_serializing_none;

use super::invalid::{InvalidSpec, require};
use super::patterns::{DNS_LABEL, QUOTA_PREFIX, with_words};
use super::size::parse_bytes;

pub(super) const RULES_MAX: usize = 256;
/// Comparing all pairs of more rules could exceed the API server's cost limit. The operator checks those lists.
const COMPARED_RULES_MAX: usize = 128;
const SIZE_PATTERN: &str = r"^[0-9]*\.?[0-9]+( ?([KMGT]iB?|[kKMGT]B?|B)|[eE][0-9]{1,2})?$";

/// A limit on the keys below a prefix.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.size) || has(self.keys)").message("a quota needs size, keys or both"))]
pub(crate) struct QuotaSpec {
    /// Name of the rule in errors, metrics and the status.
    #[schemars(length(min = 1, max = 63), regex(pattern = DNS_LABEL))]
    name: String,
    /// The rule counts the keys that begin with this text.
    // These characters always fit into the 1,024 bytes that members accept.
    #[schemars(length(max = 256), regex(pattern = QUOTA_PREFIX))]
    prefix: String,
    /// If true, the limits apply separately to each child of the prefix, up to the next slash.
    each: Option<bool>,
    /// Limit on the size of the current keys and values, such as 500Mi. Old revisions don't count.
    #[serde(default)]
    #[schemars(schema_with = "size_schema")]
    size: Option<Quantity>,
    /// Limit on the number of keys.
    #[schemars(range(min = 0))]
    keys: Option<i64>,
}

/// The rules that need attention.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct QuotasStatus {
    /// The rules with a prefix that has reached a limit, or that refuses writes above 80 %.
    pub(crate) full: Vec<String>,
    /// The other rules with a prefix that has reached 80 %. A rule stays here until it is below 75 %.
    pub(crate) nearly_full: Vec<String>,
}

impl QuotasStatus {
    pub(crate) fn level(&self, rule: &str) -> quotas::Level {
        if self.full.iter().any(|it| it == rule) {
            quotas::Level::Full
        } else if self.nearly_full.iter().any(|it| it == rule) {
            quotas::Level::NearlyFull
        } else {
            quotas::Level::Fits
        }
    }
}

/// Returns the rules in the order of their names. Checks what the schema cannot.
pub(super) fn parse_quotas(specs: &[QuotaSpec]) -> Result<Vec<quotas::Rule>, InvalidSpec> {
    let field = "spec.quotas";
    let mut rules = Vec::<quotas::Rule>::new();
    for spec in specs {
        let name = &spec.name;
        let rule = quotas::Rule {
            name: name.clone(),
            prefix: spec.prefix.clone().into_bytes(),
            each: spec.each == Some(true),
            bytes_max: spec.size.as_ref().and_then(|size| parse_size(&size.0)),
            keys_max: spec.keys.and_then(|keys| keys.try_into().ok()),
        };
        let words = format!("needs a size below 8Ei in the rule {name}, such as 500Mi");
        require(
            rule.bytes_max.is_some() == spec.size.is_some(),
            field,
            &words,
        )?;
        if let Some(twin) = rules
            .iter()
            .find(|it| it.each == rule.each && it.prefix == rule.prefix)
        {
            let words = format!(
                "has the same prefix and each in the rules {} and {name}: merge them",
                twin.name
            );
            return Err(InvalidSpec::new(field, words));
        }
        rules.push(rule);
    }
    rules.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(rules)
}

/// Also accepts `500MB` and `500 MiB`, as `raftery quota set` does.
fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim_end_matches('B').replace(' ', "");
    let kilobytes = text.strip_suffix('K').map(|number| format!("{number}k"));
    parse_bytes(&kilobytes.unwrap_or(text))?.try_into().ok()
}

/// Returns the validation rules of the list.
pub(super) fn distinct_prefixes() -> Value {
    let same = "a.prefix == b.prefix && (has(a.each) && a.each) == (has(b.each) && b.each)";
    json!([{
        "rule": format!("self.size() > {COMPARED_RULES_MAX} || self.all(a, self.exists_one(b, {same}))"),
        "message": "two rules have the same prefix and the same value of each: merge them",
    }])
}

/// Kubernetes 1.30 would estimate the cost of a validation rule for a text of 3 MB in each item, and refuse the CRD.
fn size_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "x-kubernetes-int-or-string": true,
        "maxLength": 32,
        "minimum": 0,
        "pattern": with_words("a size such as 500Mi, 2Gi or 500MB", SIZE_PATTERN),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_people_type_them() {
        let pattern = regex::Regex::new(SIZE_PATTERN).unwrap();
        for (size, bytes) in [
            (json!("500MB"), 500_000_000),
            (json!("500 MiB"), 500 << 20),
            (json!("0.5Gi"), 1 << 29),
            (json!("64KB"), 64_000),
            (json!("100B"), 100),
            (json!("2e9"), 2_000_000_000),
            (json!(8_u64 << 30), 8 << 30),
            (json!(0), 0),
        ] {
            assert!(
                size.as_str().is_none_or(|it| pattern.is_match(it)),
                "{size}"
            );
            let spec = serde_json::from_value(json!({"name": "a", "prefix": "/", "size": size}));
            assert_eq!(
                parse_quotas(&[spec.unwrap()]).unwrap()[0].bytes_max,
                Some(bytes)
            );
        }
    }
}
