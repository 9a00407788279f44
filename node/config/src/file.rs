//! Parses the configuration file: etcd's format, in which most keys are the names of flags.

mod keys;

use std::io;
use std::path::Path;

use raftery_fs::Text;
use serde_yaml::Value;

use self::keys::Keys;
use crate::error::UsageError;
use crate::old_settings;
use crate::old_urls::warn_of_old_urls;
use crate::options::Options;
use crate::other_settings::{self, OtherSettings};
use crate::yaml_limits;

impl Options {
    /// Parses a YAML file, which may be empty. Skips keys that aren't fields.
    pub fn from_yaml(text: &str) -> Result<Self, serde_yaml::Error> {
        Ok(Keys::parse(text)?.options())
    }
}

/// Reads a file, and adds to `warnings`. Unlike etcd, this refuses unknown keys that have a value: a
/// misspelt `quota-backend-bytes` would otherwise go unnoticed. Keys that earlier versions of etcd knew are
/// accepted.
pub(crate) fn parse_file(
    path: &Path,
    warnings: &mut Vec<String>,
) -> Result<(Options, OtherSettings), UsageError> {
    let text = read(path).map_err(|error| UsageError::ReadFile {
        path: path.to_owned(),
        error,
    })?;
    let keys = Keys::parse(&text).map_err(|error| UsageError::ParseFile {
        path: path.to_owned(),
        error,
        hint: paste_damage(&text).unwrap_or_default(),
    })?;
    let file = format!("--config-file={}", path.display());
    for key in &keys.repeated {
        warnings.push(format!(
            "{file} has {key} more than once; the last one counts"
        ));
    }
    for name in keys.flat.differing(&keys.in_sections()) {
        warnings.push(format!("{file}: {name} overrides its key in a section"));
    }
    warn_of_old_urls(&file, &text, warnings);
    let mut options = keys.options();
    let mut others = OtherSettings::default();
    for (key, value) in keys.others {
        let is_empty = matches!(value, Value::Null) || value.as_str() == Some("");
        if !is_empty {
            check_key(path, &key, &options)?;
        }
        let origin = format!("{file}: {key}");
        others.add(&key, origin, other_settings::to_text(&value));
    }
    old_settings::translate(&mut options, &mut others, warnings)?;
    Ok((options, others))
}

/// Names a line with what editors and web pages leave in copied text. YAML's errors don't explain these.
fn paste_damage(text: &str) -> Option<String> {
    (1..).zip(text.lines()).find_map(|(number, line)| {
        let line = line.split('#').next()?.trim_start_matches(' ');
        let what = match line {
            _ if line.starts_with('\t') => "is indented with a tab; use spaces",
            _ if line.contains('\u{a0}') => "has a no-break space; use an ordinary one",
            _ if line.starts_with("```") => "is a Markdown code fence; remove it",
            _ => return None,
        };
        Some(format!(" (line {number} {what})"))
    })
}

/// Checks that it is safe to accept a key that isn't a field of [`Options`].
fn check_key(path: &Path, key: &str, options: &Options) -> Result<(), UsageError> {
    let trusted_ca_file = match key {
        "client-transport-security.ca-file" => &options.trusted_ca_file,
        "peer-transport-security.ca-file" => &options.peer_trusted_ca_file,
        "force-new-cluster-bump-amount" => return Err(UsageError::BumpAmount(path.to_owned())),
        _ if old_settings::flags().any(|(name, _)| name == key) => return Ok(()),
        _ if other_settings::is_key(key) => return Ok(()),
        _ => {
            let (path, key) = (path.to_owned(), key.to_owned());
            return Err(UsageError::UnknownKey { path, key });
        }
    };
    // Old versions of etcd asked for client certificates because of this key.
    match trusted_ca_file {
        Some(_) => Ok(()),
        None => Err(UsageError::OldCaFile {
            path: path.to_owned(),
            key: key.to_owned(),
        }),
    }
}

/// Refuses invalid bytes, which could be part of a name or a path.
fn read(path: &Path) -> io::Result<String> {
    let Text { text, is_lossy } = Text::read(path, yaml_limits::MIB_MAX)?;
    let mut lines = (1..).zip(text.lines());
    match lines.find(|(_, line)| is_lossy && line.contains(char::REPLACEMENT_CHARACTER)) {
        Some((number, _)) => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("line {number} is not UTF-8; save the file as UTF-8"),
        )),
        None => Ok(text),
    }
}

#[cfg(test)]
mod file_test;
