//! Volumes of the members and of a managed MongoDB.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::invalid::{InvalidSpec, require};

/// The volume of each member.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("has(self.storageClassName) == has(oldSelf.storageClassName) && (!has(self.storageClassName) || self.storageClassName == oldSelf.storageClassName)")
        .message("spec.storage.storageClassName is immutable"),
    validation = Rule::new("!quantity(self.size).isGreaterThan(quantity('1Ei'))")
        .message("spec.storage.size must be at most 1Ei"),
    validation = Rule::new("!has(self.quota) || !quantity(self.quota).isGreaterThan(quantity(self.size))")
        .message("spec.storage.quota must be at most spec.storage.size")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StorageSpec {
    /// Size of each member's volume, for example 8Gi. Volumes can grow if their storage class
    /// allows it. The size must not be lowered below their present capacity.
    #[serde(default = "default_volume_size")]
    #[schemars(regex(pattern = "^[1-9][0-9]*(\\.[0-9]+)?([KMGTPE]i|[kMGTPE])?$"))]
    #[schemars(length(max = 32))]
    pub(crate) size: String,
    /// Storage class of the volumes. Default: the default storage class of the Kubernetes cluster.
    /// Immutable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub(crate) storage_class_name: Option<String>,
    /// What happens to the volumes when the RaftCluster is deleted. Retain keeps them, and a new
    /// RaftCluster with the same name reuses them. Delete deletes them. A change to Retain also
    /// takes effect while the cluster is paused.
    #[serde(default)]
    pub(crate) when_deleted: WhenDeleted,
    /// The cluster refuses writes once its data has reached this size. At most size; leave room for
    /// the Raft log. Default: 2Gi. A change restarts the pods one at a time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = "^[1-9][0-9]*(\\.[0-9]+)?([KMGTPE]i|[kMGTPE])?$"))]
    #[schemars(length(max = 32))]
    pub(crate) quota: Option<String>,
}

/// What happens to the volumes when the RaftCluster is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum WhenDeleted {
    /// Keep the volumes.
    #[default]
    Retain,
    /// Delete the volumes.
    Delete,
}

/// The volume of a managed MongoDB.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MongodbStorage {
    /// Size of the volume, for example 8Gi.
    #[serde(default = "default_volume_size")]
    #[schemars(regex(pattern = "^[1-9][0-9]*(\\.[0-9]+)?([KMGTPE]i|[kMGTPE])?$"))]
    #[schemars(length(max = 32))]
    pub(crate) size: String,
    /// Storage class of the volume. Default: the default storage class of the Kubernetes cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    #[schemars(regex(pattern = "^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub(crate) storage_class_name: Option<String>,
}

impl StorageSpec {
    pub(super) fn validate(&self) -> Result<(), InvalidSpec> {
        let parse = |text, field| {
            parse_bytes(text).ok_or_else(|| InvalidSpec::new(field, "must be a quantity below 8Ei"))
        };
        let size = parse(&self.size, "spec.storage.size")?;
        let Some(quota) = &self.quota else {
            return Ok(());
        };
        let field = "spec.storage.quota";
        require(
            parse(quota, field)? <= size,
            field,
            "must be at most spec.storage.size",
        )
    }
}

impl Default for StorageSpec {
    fn default() -> Self {
        Self {
            size: default_volume_size(),
            storage_class_name: None,
            when_deleted: WhenDeleted::Retain,
            quota: None,
        }
    }
}

impl Default for MongodbStorage {
    fn default() -> Self {
        Self {
            size: default_volume_size(),
            storage_class_name: None,
        }
    }
}

fn default_volume_size() -> String {
    "8Gi".to_owned()
}

/// Returns the bytes in a Kubernetes quantity, rounded up.
pub(crate) fn parse_bytes(text: &str) -> Option<i64> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit = &text[number.len()..];
    let power = |units: [&str; 6], base: u128| {
        let (_, exponent) = units
            .into_iter()
            .zip(1..)
            .find(|(known, _)| *known == unit)?;
        Some(base.pow(exponent))
    };
    let factor = match unit {
        "" | "m" => 1,
        _ => power(["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"], 1024)
            .or(power(["k", "M", "G", "T", "P", "E"], 1000))?,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    // The API server writes a size such as 1.1Gi in thousandths of a byte.
    let decimals = fraction.len() + if unit == "m" { 3 } else { 0 };
    let divisor = 10u128.checked_pow(decimals.try_into().ok()?)?;
    digits
        .checked_mul(factor)?
        .div_ceil(divisor)
        .try_into()
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_are_converted_to_bytes() {
        for (text, bytes) in [
            ("8Gi", Some(8 << 30)),
            ("1.5k", Some(1500)),
            ("1.1Gi", Some(1_181_116_007)),
            ("1181116006400m", Some(1_181_116_007)),
            ("8Ei", None),
            ("8GB", None),
            ("", None),
        ] {
            assert_eq!(parse_bytes(text), bytes, "{text}");
        }
    }
}
