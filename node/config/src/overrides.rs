//! Settings that are given in two places.
//!
//! etcd ignores flags and variables if it has a configuration file. So images and systemd units set defaults in
//! them, which here take precedence over what the user wrote into the file, unless they weaken its TLS.

use std::io;
use std::path::Path;

use crate::error::HarmfulOverride;
use crate::node_config::{NodeConfig, data_dir_of};
use crate::options::{Options, variable_of};
use crate::weakening::weakening_keys;

/// Removes the flags and variables that weaken the file's TLS, with a warning. Returns those that stay.
pub(crate) fn remove_weakening(
    (flags, variables): (&mut Options, &mut Options),
    (path, file): (&Path, &Options),
    is_kept: &dyn Fn(&Path, &str) -> bool,
    warnings: &mut Vec<String>,
) -> Vec<HarmfulOverride> {
    let given = flags.clone().or(variables.clone());
    let data_dir = data_dir_of(&given.clone().or(file.clone()));
    let mut kept = Vec::new();
    for key in weakening_keys(&given, file) {
        let origin = match flags.clone().remove(&key) {
            true => format!("--{key}"),
            false => variable_of(&key),
        };
        if is_kept(&data_dir, &key) {
            kept.push(HarmfulOverride {
                origin,
                key,
                file: path.to_owned(),
                harm: "weakens its TLS".to_owned(),
            });
        } else {
            flags.remove(&key);
            variables.remove(&key);
            warnings.push(format!(
                "{origin} is ignored, because it weakens the TLS of --config-file={}; to use its value, set {key} \
                 in that file",
                path.display()
            ));
        }
    }
    kept
}

/// The settings by their origin, in the order of precedence.
pub(crate) struct Origins<'a> {
    pub(crate) flags: &'a Options,
    pub(crate) variables: &'a Options,
    pub(crate) file: Option<(&'a Path, &'a Options)>,
}

impl Origins<'_> {
    /// Adds each override to the warnings of `config`, or to its harmful overrides. Warnings contain no
    /// values, so that no secret gets into the log.
    pub(crate) fn report(&self, config: &mut NodeConfig) {
        for name in self.flags.differing(self.variables) {
            let variable = variable_of(&name);
            config
                .warnings
                .push(format!("--{name} overrides {variable}"));
        }
        let Some((path, file)) = self.file else {
            return;
        };
        let overrides = |winner: String, key: &str| {
            format!(
                "{winner} overrides {key} of --config-file={}",
                path.display()
            )
        };
        for key in self.flags.differing(file) {
            config.warnings.push(overrides(format!("--{key}"), &key));
        }
        let intended = self.flags.clone().or(file.clone());
        let actual = self
            .flags
            .clone()
            .or(self.variables.clone())
            .or(file.clone());
        let differing = actual.differing(&intended);
        // A file that names no directory means the default one, which a variable changes, too.
        let defaults = [
            (
                "data-dir",
                intended.data_dir.is_none() && actual.data_dir.is_some(),
            ),
            ("name", intended.name.is_none() && actual.name.is_some()),
        ];
        let defaults = defaults.iter().filter(|(_, is_changed)| *is_changed);
        let defaults = defaults.map(|(key, _)| (*key).to_owned());
        for key in defaults.chain(differing.iter().cloned()) {
            match harm(&key, &intended, &actual, config) {
                Some(harm) => config.harmful_overrides.push(HarmfulOverride {
                    origin: variable_of(&key),
                    key,
                    file: path.to_owned(),
                    harm,
                }),
                None if differing.contains(&key) => {
                    config.warnings.push(overrides(variable_of(&key), &key));
                }
                None => {}
            }
        }
    }
}

/// Returns the harm that the variable of `key` does, as the end of a sentence. `intended` are the
/// settings without any variable.
fn harm(key: &str, intended: &Options, actual: &Options, config: &NodeConfig) -> Option<String> {
    match key {
        "data-dir" => lost_data(&data_dir_of(intended), &config.data_dir),
        // The default data directory is named after the member.
        "name" if actual.data_dir.is_none() => lost_data(&data_dir_of(intended), &config.data_dir),
        "wal-dir" => lost_data(intended.wal_dir.as_ref()?, config.wal_dir.as_ref()?),
        _ => None,
    }
}

fn lost_data(intended: &Path, actual: &Path) -> Option<String> {
    // A directory that can't be read may hold data.
    let is_lost = holds_other_files(intended, actual)
        .unwrap_or_else(|error| error.kind() != io::ErrorKind::NotFound);
    is_lost.then(|| {
        let (intended, actual) = (intended.display(), actual.display());
        format!("leaves the data in {intended} behind, since the node uses {actual}")
    })
}

/// Returns whether `directory` holds anything but the way to `used`, and isn't the same directory.
fn holds_other_files(directory: &Path, used: &Path) -> io::Result<bool> {
    let (directory, used) = (directory.canonicalize()?, used.canonicalize().ok());
    if used.as_ref() == Some(&directory) {
        return Ok(false);
    }
    for entry in directory.read_dir()? {
        let path = entry?.path();
        let is_used = used.as_ref().is_some_and(|used| used.starts_with(&path));
        if !is_used && !path.ends_with("lost+found") {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod overrides_test;
