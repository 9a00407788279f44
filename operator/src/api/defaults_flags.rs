//! Reads the defaults for new clusters from the operator's flags.
//!
//! The API server never sees them, and a cluster keeps what it took. So they are checked here, as
//! strictly as a spec.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use k8s_openapi::api::core::v1::ResourceRequirements;
use regex::Regex;
use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use super::backup::BackupSpec;
use super::defaults::{ClusterDefaults, NAME, NAMESPACE};
use super::ledger::LedgerSpec;
use super::metadata::Labels;
use super::patterns::{LABEL_VALUE, QUALIFIED_NAME, in_words};
use super::size::{parse_millis, with_unit};
use super::storage::VOLUME_BYTES_MIN;

const INSTALLATION: &str = "{installation}";
/// A copy must fit into the annotations that the cache keeps of a claim.
const DEFAULTS_BYTES_MAX: usize = 16 * 1024;

#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct DefaultsFlags {
    /// Defaults for new RaftClusters: backup, bootstrap, ledger, storage, resources and monitoring,
    /// as in their spec. backup.url must contain {namespace} and {name}, and may contain {installation}.
    #[arg(long, value_name = "JSON", env = "RAFTERY_CLUSTER_DEFAULTS")]
    cluster_defaults: Option<String>,

    /// Replaces {installation}. Installations that share a bucket need different names.
    #[arg(long, value_name = "NAME", env = "RAFTERY_INSTALLATION_NAME")]
    installation_name: Option<String>,
}

impl DefaultsFlags {
    pub(crate) fn read(&self) -> Result<ClusterDefaults> {
        let text = self
            .cluster_defaults
            .as_deref()
            .filter(|it| !it.is_empty())
            .unwrap_or("{}");
        ensure!(
            text.len() <= DEFAULTS_BYTES_MAX,
            "clusterDefaults must be at most {DEFAULTS_BYTES_MAX} bytes long"
        );
        let mut value: Value =
            serde_json::from_str(text).context("clusterDefaults must be JSON")?;
        // In a spec, `bootstrap.backup: {}` asks for a restore, so it must not count as unset.
        let restore = &value["bootstrap"]["backup"];
        ensure!(
            restore.is_null()
                || matches!(restore["ifMissing"].as_str(), Some("StartEmpty" | "Fail")),
            "clusterDefaults.bootstrap.backup.ifMissing must be StartEmpty or Fail"
        );
        remove_unset(&mut value, 2);
        let mut example = value.clone();
        if let Some(Value::String(url)) = value.pointer_mut("/backup/url") {
            *url = self.with_installation(url)?;
            example["backup"]["url"] = example_url(url)?.into();
        }
        let settings = SchemaSettings::openapi3().with(|it| it.inline_subschemas = true);
        let schema = settings
            .into_generator()
            .into_root_schema_for::<ClusterDefaults>();
        check_schema("clusterDefaults", &example, schema.as_value())?;
        let defaults: ClusterDefaults = serde_json::from_value(value)?;
        if let Some(backup) = &defaults.backup {
            check_backup(backup)?;
        }
        if let Some(ledger) = &defaults.ledger {
            check_ledger(ledger)?;
        }
        if let Some(max) = defaults
            .storage
            .as_ref()
            .and_then(|it| it.max_size.as_ref())
        {
            ensure!(
                max.bytes() >= Some(VOLUME_BYTES_MIN),
                "clusterDefaults.storage.maxSize must be a size of at least {}",
                with_unit(VOLUME_BYTES_MIN)
            );
        }
        if let Some(monitoring) = &defaults.monitoring {
            check_labels("clusterDefaults.monitoring.labels", &monitoring.labels)?;
        }
        check_resources("clusterDefaults.resources", defaults.resources.as_ref())?;
        Ok(defaults)
    }

    fn with_installation(&self, url: &str) -> Result<String> {
        let name = self.installation_name.as_deref().unwrap_or_default();
        if url.contains(INSTALLATION) {
            ensure!(
                !name.is_empty(),
                "clusterDefaults.backup.url contains {INSTALLATION}: set --installation-name"
            );
            check_pattern("--installation-name", name, LABEL_VALUE)?;
        }
        Ok(url.replace(INSTALLATION, name))
    }
}

/// Charts write empty values for what is not set.
fn remove_unset(value: &mut Value, depth: u8) {
    if let Some(fields) = value.as_object_mut().filter(|_| depth > 0) {
        fields.retain(|_, field| {
            remove_unset(field, depth - 1);
            ![Value::Null, json!(""), json!({}), json!([])].contains(field)
        });
    }
}

/// With `{namespace}-{name}`, the clusters a-b/c and a/b-c would share a backup.
fn example_url(url: &str) -> Result<String> {
    let has_segment = |wanted| url.split('/').any(|segment| segment == wanted);
    ensure!(
        has_segment(NAMESPACE) && has_segment(NAME),
        "clusterDefaults.backup.url must have {NAMESPACE} and {NAME} as segments of its path, as in \
         s3://BUCKET/{NAMESPACE}/{NAME}: each cluster needs a place of its own"
    );
    let example = url.replace(NAMESPACE, "shop").replace(NAME, "demo");
    ensure!(
        !example.contains(['{', '}']),
        "clusterDefaults.backup.url has an unknown placeholder: use {INSTALLATION}, {NAMESPACE} and {NAME}"
    );
    Ok(example)
}

/// Checks the names of fields, their types, and the patterns and lengths of texts.
fn check_schema(path: &str, value: &Value, schema: &Value) -> Result<()> {
    match (value, schema["type"].as_str()) {
        (Value::Object(fields), Some("object")) => {
            let required = schema["required"].as_array().into_iter().flatten();
            for key in required.filter_map(Value::as_str) {
                ensure!(fields.contains_key(key), "{path}.{key} is required");
            }
            for (key, field) in fields {
                let schema = if let Some(known) = schema["properties"].as_object() {
                    let names = Vec::from_iter(known.keys().map(String::as_str)).join(", ");
                    known
                        .get(key)
                        .with_context(|| format!("{path}.{key} is not one of the fields {names}"))?
                } else {
                    check_pattern(&format!("the key {key:?} of {path}"), key, QUALIFIED_NAME)?;
                    ensure!(
                        !key.starts_with("raftery.dev/"),
                        "{path}: the operator sets {key}"
                    );
                    &schema["additionalProperties"]
                };
                check_schema(&format!("{path}.{key}"), field, schema)?;
            }
        }
        (Value::Array(items), Some("array")) => {
            for (index, item) in items.iter().enumerate() {
                check_schema(&format!("{path}[{index}]"), item, &schema["items"])?;
            }
        }
        (Value::String(text), Some("string") | None) => {
            let max = schema["maxLength"].as_u64().unwrap_or(u64::MAX);
            ensure!(
                text.len() as u64 <= max,
                "{path} must be at most {max} characters long"
            );
            if let Some(pattern) = schema["pattern"].as_str() {
                check_pattern(path, text, pattern)?;
            }
        }
        // Only quantities have no type.
        (Value::Bool(_), Some("boolean")) | (Value::Number(_), None) => {}
        (_, wanted) => bail!(
            "{path} must be of the type {}",
            wanted.unwrap_or("quantity")
        ),
    }
    Ok(())
}

fn check_pattern(path: &str, text: &str, pattern: &str) -> Result<()> {
    let words = in_words(pattern).unwrap_or(pattern);
    ensure!(
        Regex::new(pattern)?.is_match(text),
        "{path} must be {words}"
    );
    Ok(())
}

fn check_backup(backup: &BackupSpec) -> Result<()> {
    let (path, settings) = ("clusterDefaults.backup", &backup.settings);
    let url = backup
        .url()
        .with_context(|| format!("{path}.url is required"))?;
    ensure!(
        url.starts_with("file:") == settings.volume_claim_name.is_some(),
        "{path}.volumeClaimName must be set for a file:// URL, and for no other"
    );
    let hour = Duration::from_hours(1);
    let interval = backup.interval.parse().unwrap_or_default();
    let retention = (backup.retention.as_ref()).map(|it| it.parse().unwrap_or_default());
    ensure!(
        (Duration::from_secs(1)..=hour).contains(&interval),
        "{path}.interval must be between 1s and 1h"
    );
    ensure!(
        retention.is_none_or(|it| (hour..=hour * 87_600).contains(&it)),
        "{path}.retention must be between 1h and 87600h"
    );
    if let Some(metadata) = &settings.pod_metadata {
        check_labels(&format!("{path}.podMetadata.labels"), &metadata.labels)?;
    }
    check_resources(&format!("{path}.resources"), settings.resources.as_ref())
}

fn check_ledger(ledger: &LedgerSpec) -> Result<()> {
    let path = "clusterDefaults.ledger";
    let mongodb = (ledger.mongodb.as_ref())
        .filter(|it| it.uri_secret_ref.is_some() && it.managed.is_none() && it.retention.is_none())
        .with_context(|| {
            format!("{path}.mongodb must have uriSecretRef, and neither managed nor retention")
        })?;
    ensure!(
        mongodb.require_tls != Some(false) || mongodb.ca_secret_ref.is_none(),
        "{path}.mongodb.requireTLS can only be false without caSecretRef"
    );
    (ledger.validate()).map_err(|error| anyhow!(error.to_string().replace("spec.ledger", path)))
}

fn check_labels(path: &str, labels: &Option<Labels>) -> Result<()> {
    let labels = Labels::of(labels);
    for name in ["name", "instance", "component", "part-of", "managed-by"] {
        let key = format!("app.kubernetes.io/{name}");
        ensure!(
            !labels.contains_key(&key),
            "{path}: the operator sets {key}"
        );
    }
    Ok(())
}

fn check_resources(path: &str, resources: Option<&ResourceRequirements>) -> Result<()> {
    let Some(ResourceRequirements {
        limits, requests, ..
    }) = resources
    else {
        return Ok(());
    };
    for (part, quantities) in [("limits", limits), ("requests", requests)] {
        for (name, quantity) in quantities.iter().flatten() {
            let path = format!("{path}.{part}.{name}");
            ensure!(
                matches!(&**name, "cpu" | "memory" | "ephemeral-storage")
                    || name.starts_with("hugepages-")
                    || name.contains('/'),
                "{path} is not a resource such as cpu or memory"
            );
            let amount = parse_millis(&quantity.0)
                .with_context(|| format!("{path} must be a quantity such as 500m, 2 or 1Gi"))?;
            let limit = limits
                .as_ref()
                .and_then(|it| parse_millis(&it.get(name)?.0));
            ensure!(
                limit.is_none_or(|limit| amount <= limit),
                "{path} must be at most its limit"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str = "s3://b/{namespace}/{name}";

    fn read(defaults: &Value, installation: &str) -> Result<ClusterDefaults> {
        let flags = DefaultsFlags {
            cluster_defaults: Some(defaults.to_string()),
            installation_name: Some(installation.to_owned()),
        };
        flags.read()
    }

    #[test]
    fn the_empty_values_of_a_chart_are_no_defaults() {
        let empty = json!({"backup": {"url": "", "env": []}, "storage": {}, "resources": null});
        assert!(read(&empty, "").unwrap().is_empty());
        assert!(DefaultsFlags::default().read().unwrap().is_empty());
    }

    #[test]
    fn values_are_read_as_in_a_spec() {
        let defaults = json!({
            "backup": {
                "url": "s3://b/{installation}/{namespace}/{name}", "retention": "30d",
                "keySecretRef": {"name": "key"}, "env": [{"name": "A", "value": ""}],
            },
            "storage": {"maxSize": 1 << 30},
            "bootstrap": {"backup": {"ifMissing": "StartEmpty"}},
            "ledger": {
                "mongodb": {"uriSecretRef": {"name": "a", "key": "b"}, "requireTLS": false},
                "retention": "30d", "whenFull": "DropOldest",
            },
            "resources": {"requests": {"cpu": 0.5}, "limits": {"cpu": 1, "memory": "1Gi"}},
            "monitoring": {"enabled": false, "labels": {"example.com/team": "a"}},
        });
        let read = json!(read(&defaults, "eu-1").unwrap());
        assert_eq!(read["backup"]["url"], "s3://b/eu-1/{namespace}/{name}");
        for section in ["bootstrap", "ledger", "monitoring"] {
            assert_eq!(read[section], defaults[section]);
        }
    }

    #[test]
    fn a_bad_default_is_refused_with_its_path() {
        let url = |url: &str| json!({"backup": {"url": url}});
        let backup = |key: &str, value: Value| json!({"backup": {"url": URL, key: value}});
        let requests = |it: Value| json!({"resources": {"requests": it, "limits": {"cpu": 1}}});
        for (defaults, message) in [
            (
                json!({"backups": 1}),
                "clusterDefaults.backups is not one of",
            ),
            (
                json!({"storage": {"size": "1Gi"}}),
                "storage.size is not one of",
            ),
            (
                json!({"storage": {"maxSize": "1GB"}}),
                "maxSize must be a size",
            ),
            (
                json!({"storage": {"storageClassName": "A"}}),
                "Name must be a name",
            ),
            (
                json!({"monitoring": {"enabled": "yes"}}),
                "enabled must be of the type",
            ),
            (
                json!({"monitoring": {"labels": {"a b": "c"}}}),
                "the key \"a b\"",
            ),
            (json!({"backup": {"interval": "5s"}}), "url is required"),
            (json!({"bootstrap": {"backup": {}}}), "StartEmpty or Fail"),
            (
                json!({"bootstrap": {"backup": {"ifMissing": "Fail", "url": URL}}}),
                "bootstrap.backup.url is not one of",
            ),
            (
                json!({"ledger": {"mongodb": {"managed": {}}}}),
                "must have uriSecretRef",
            ),
            (
                json!({"ledger": {"mongodb": {"uriSecretRef": {"name": "a"}}, "retention": "1m"}}),
                "clusterDefaults.ledger.retention",
            ),
            (url("s3://b/{namespace}-{name}"), "a place of its own"),
            (
                url("s3://b/{team}/{namespace}/{name}"),
                "unknown placeholder",
            ),
            (
                url("s3://{installation}/{namespace}/{name}"),
                "--installation-name",
            ),
            (url("ftp://b/{namespace}/{name}"), "url must be s3://"),
            (url("file:///backup/{namespace}/{name}"), "volumeClaimName"),
            (backup("interval", json!("2h")), "between 1s and 1h"),
            (
                backup("env", json!([{"name": "A"}])),
                "env[0].value is required",
            ),
            (
                backup("keySecretRef", json!({"name": "a", "namespace": "b"})),
                "keySecretRef.namespace is not one of",
            ),
            (requests(json!({"cpu": 2})), "cpu must be at most its limit"),
            (
                requests(json!({"memory": "1GB"})),
                "memory must be a quantity",
            ),
            (requests(json!({"mem": "1Gi"})), "mem is not a resource"),
        ] {
            let error = read(&defaults, "").unwrap_err().to_string();
            assert!(error.contains(message), "{defaults}: {error}");
        }
    }
}
