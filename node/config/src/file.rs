//! Parses the configuration file: etcd's format, in which most keys are the names of flags.

mod transport_security;

use std::collections::BTreeMap;
use std::path::Path;

use serde_yaml::Value;

use crate::error::UsageError;
use crate::options::Options;
use crate::other_settings::{self, OtherSettings};

/// Reads a file. Unlike etcd, this refuses unknown keys: a misspelt `quota-backend-bytes` would
/// otherwise go unnoticed. Keys that earlier versions of etcd knew are accepted.
pub(crate) fn parse_file(path: &Path) -> Result<(Options, OtherSettings), UsageError> {
    let parse_error = |error| UsageError::ParseFile {
        path: path.to_owned(),
        error,
    };
    let text = std::fs::read_to_string(path).map_err(|error| UsageError::ReadFile {
        path: path.to_owned(),
        error,
    })?;
    // Its errors name the position, which is lost in the map below.
    let options = Options::from_yaml(&text).map_err(parse_error)?;
    let options = options.or(transport_security::parse(&text).map_err(parse_error)?);
    let keys: Option<BTreeMap<String, Value>> = serde_yaml::from_str(&text).map_err(parse_error)?;
    let mut others = OtherSettings::default();
    for (key, value) in keys.unwrap_or_default() {
        if Options::has(&key) || transport_security::KEYS.contains(&key.as_str()) {
            continue;
        }
        if !other_settings::is_key(&key) {
            let path = path.to_owned();
            return Err(UsageError::UnknownKey { path, key });
        }
        let origin = format!("--config-file={}: {key}", path.display());
        others.add(&key, origin, other_settings::to_text(&value));
    }
    Ok((options, others))
}
