//! Settings of etcd that aren't [`Options`](crate::Options): most have no effect in this node, and some
//! it can't obey yet.
//!
//! Ignoring a setting must be safe. So one that decides which cluster the node joins ends the process,
//! unless it has the value that etcd uses anyway.

use std::collections::BTreeMap;

use serde_yaml::Value;

use crate::error::UsageError;
use crate::values::yaml_switch;

/// Flags without effect. They take a value.
const IGNORED: [&str; 23] = [
    "backend-batch-interval",
    "backend-batch-limit",
    "backend-bbolt-freelist-type",
    "bootstrap-defrag-threshold-megabytes",
    // etcd's JSON gateway connects to its own client port with these. This node's makes no connection.
    "client-cert-file",
    "client-key-file",
    // Compaction takes effect at once, and space is freed in steps of bounded duration.
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "discovery-fallback",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "logger",
    "max-snapshots",
    "max-wals",
    "metrics",
    "raft-read-timeout",
    "raft-write-timeout",
    "snapshot-catchup-entries",
    "snapshot-count",
    "v2-deprecation",
];

/// Flags without effect that may stand without a value.
const IGNORED_SWITCHES: [&str; 8] = [
    "enable-distributed-tracing",
    "enable-pprof",
    "initial-election-tick-advance",
    "memory-mlock",
    "pre-vote",
    "socket-reuse-address",
    "socket-reuse-port",
    // Everything is synced all the same.
    "unsafe-no-fsync",
];

/// Flags of earlier versions that etcd ignores, too. They may have any value, or none.
const OBSOLETE: [&str; 15] = [
    "cluster-active-size",
    "cluster-remove-delay",
    "cluster-sync-interval",
    "config",
    "force",
    "max-result-buffer",
    "max-retry-attempts",
    "peer-election-timeout",
    "peer-heartbeat-interval",
    "retry-interval",
    "snapshot",
    "test.coverprofile",
    "test.outputdir",
    "v",
    "vv",
];

/// The name of the feature gate `InitialCorruptCheck` before etcd 3.6. This check is always on.
pub(crate) const INITIAL_CORRUPT_CHECK: &str = "experimental-initial-corrupt-check";

pub(crate) const DISCOVERY: &str =
    "discovery through another etcd; use --initial-cluster or --discovery-srv";

/// Flags that this node can't obey yet: the missing feature, and the value that etcd uses by default. A
/// default of true or false means that the flag may stand without a value.
const UNSUPPORTED: [(&str, &str, &str); 13] = [
    ("discovery-cacert", DISCOVERY, ""),
    ("discovery-cert", DISCOVERY, ""),
    ("discovery-dial-timeout", DISCOVERY, "2s"),
    ("discovery-endpoints", DISCOVERY, ""),
    ("discovery-insecure-skip-tls-verify", DISCOVERY, "false"),
    ("discovery-insecure-transport", DISCOVERY, "true"),
    ("discovery-keepalive-time", DISCOVERY, "2s"),
    ("discovery-keepalive-timeout", DISCOVERY, "6s"),
    ("discovery-key", DISCOVERY, ""),
    ("discovery-password", DISCOVERY, ""),
    ("discovery-request-timeout", DISCOVERY, "5s"),
    ("discovery-token", DISCOVERY, ""),
    ("discovery-user", DISCOVERY, ""),
];

/// Keys of files without effect that aren't flags.
const IGNORED_KEYS: [&str; 6] = [
    "client-transport-security.client-cert-file",
    "client-transport-security.client-key-file",
    "client-transport-security.skip-client-san-verification",
    // Only with a value that is neither true nor false.
    "enable-grpc-gateway",
    "grpc-additional-server-options",
    "socket-options",
];
/// etcd ignores the keys with this prefix, since the settings have got other names.
const IGNORED_KEY_PREFIX: &str = "experimental-";

/// Keys of files that this node can't obey yet and that aren't flags of etcd 3.7. They must be empty.
const UNSUPPORTED_KEYS: [(&str, &str); 3] = [
    ("discovery", DISCOVERY),
    ("discovery-config", DISCOVERY),
    ("discovery-proxy", DISCOVERY),
];

/// Returns the names of all flags in this module, each with true if it is on or off.
pub(crate) fn flags() -> impl Iterator<Item = (&'static str, bool)> {
    let is_switch = |default: &str| default.parse::<bool>().is_ok();
    let unsupported = UNSUPPORTED
        .into_iter()
        .map(move |(name, _, default)| (name, is_switch(default)));
    IGNORED
        .into_iter()
        .chain(OBSOLETE)
        .map(|name| (name, false))
        .chain(IGNORED_SWITCHES.map(|name| (name, true)))
        .chain([(INITIAL_CORRUPT_CHECK, true)])
        .chain(unsupported)
}

/// Returns true if this flag may stand without a value although it is no switch.
pub(crate) fn is_obsolete(name: &str) -> bool {
    OBSOLETE.contains(&name)
}

/// Lists the flags in this module for the output of --help.
pub(crate) fn help() -> String {
    let ignored = IGNORED.into_iter().chain(IGNORED_SWITCHES);
    let unsupported = UNSUPPORTED.into_iter().map(|(name, ..)| name);
    format!(
        "etcd flags that are accepted but have no effect:\n{}\n\n\
         etcd flags that are rejected unless they have etcd's default value, because \
         discovery\nthrough another etcd cluster is not supported:\n{}",
        wrap(ignored),
        wrap(unsupported)
    )
}

/// Joins names of flags to indented lines.
fn wrap(names: impl Iterator<Item = &'static str>) -> String {
    const COLUMNS: usize = 100;
    let (mut text, mut column) = (String::from(" "), 1);
    for name in names {
        if column + name.len() + " --".len() > COLUMNS {
            text.push_str("\n ");
            column = 1;
        }
        text.push_str(" --");
        text.push_str(name);
        column += " --".len() + name.len();
    }
    text
}

/// The given settings among those of this module.
#[derive(Clone, Debug, Default)]
pub(crate) struct OtherSettings(BTreeMap<String, GivenSetting>);

#[derive(Clone, Debug)]
pub(crate) struct GivenSetting {
    /// The flag, the variable, or the file with the key.
    pub(crate) origin: String,
    pub(crate) value: String,
}

impl OtherSettings {
    /// Adds a setting, unless one of this name was added before.
    pub(crate) fn add(&mut self, name: &str, origin: String, value: String) {
        self.0
            .entry(name.to_owned())
            .or_insert(GivenSetting { origin, value });
    }

    /// Adds the settings from `other` whose names are missing here.
    pub(crate) fn or(mut self, other: Self) -> Self {
        for (name, given) in other.0 {
            self.0.entry(name).or_insert(given);
        }
        self
    }

    pub(crate) fn get(&self, name: &str) -> Option<&GivenSetting> {
        self.0.get(name)
    }

    /// Removes a setting, and returns its value.
    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).map(|given| given.value)
    }

    /// Returns the names of the given settings, which have no effect.
    ///
    /// # Errors
    /// If this node can't obey one of them.
    pub(crate) fn check(self) -> Result<Vec<String>, UsageError> {
        let keys = UNSUPPORTED_KEYS.map(|(name, feature)| (name, feature, ""));
        for (name, feature, default) in UNSUPPORTED.into_iter().chain(keys) {
            if let Some(GivenSetting { origin, value }) = self.0.get(name)
                && !value.is_empty()
                && value != default
            {
                let origin = origin.clone();
                return Err(UsageError::Unsupported { origin, feature });
            }
        }
        Ok(self.0.into_keys().collect())
    }
}

/// Returns true if a file may contain this key although it isn't a field of `Options`.
pub(crate) fn is_key(name: &str) -> bool {
    name.starts_with(IGNORED_KEY_PREFIX)
        || IGNORED_KEYS.contains(&name)
        || UNSUPPORTED_KEYS.iter().any(|(known, _)| *known == name)
        || flags().any(|(known, _)| known == name)
}

/// Converts a value in a file to the text that a flag would have. Text is empty if nothing is set.
pub(crate) fn to_text(value: &Value) -> String {
    let join = |values: Vec<String>| values.join(",");
    match value {
        Value::Null => String::new(),
        Value::Bool(value) => value.to_string(),
        Value::Number(value) => value.to_string(),
        Value::String(text) => yaml_switch(text).map_or_else(|| text.clone(), |on| on.to_string()),
        Value::Sequence(items) => join(items.iter().map(to_text).collect()),
        Value::Mapping(fields) => {
            let texts = fields.values().map(to_text);
            join(texts.filter(|t| !t.is_empty() && t != "false").collect())
        }
        Value::Tagged(tagged) => to_text(&tagged.value),
    }
}
