//! Settings that are given in two places.
//!
//! etcd ignores variables if it has a configuration file. So images and systemd units set defaults in
//! variables, which here take precedence over what the user wrote into the file.

use std::io;
use std::path::Path;

use crate::error::HarmfulOverride;
use crate::listen_url::ListenUrls;
use crate::node_config::{NodeConfig, data_dir_of};
use crate::options::{Options, variable_of};
use crate::tls::PortTlsConfig;
use crate::url::has_tls;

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
                    variable: variable_of(&key),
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
    let both = [intended, actual];
    let listen = |urls: fn(&Options) -> &Option<ListenUrls>| {
        lost_tls(both.map(|options| {
            let urls = urls(options).iter().flat_map(|urls| &urls.0);
            urls.map(ToString::to_string).collect()
        }))
    };
    let lost_certificates = |was_on: Option<bool>, port: &Option<PortTlsConfig>| {
        let is_off = port
            .as_ref()
            .is_some_and(|port| !port.requires_client_certificate);
        (was_on == Some(true) && is_off).then(|| "turns off client certificates".to_owned())
    };
    match key {
        "listen-client-urls" => listen(|options| &options.listen_client_urls),
        "listen-client-http-urls" => listen(|options| &options.listen_client_http_urls),
        "listen-peer-urls" => listen(|options| &options.listen_peer_urls),
        "listen-metrics-urls" => listen(|options| &options.listen_metrics_urls),
        "listen-admin-urls" => listen(|options| &options.listen_admin_urls),
        "initial-cluster" => lost_tls(both.map(|options| {
            let members = options.initial_cluster.iter();
            members
                .flat_map(|members| members.0.values().flatten().cloned())
                .collect()
        })),
        "client-cert-auth" => lost_certificates(intended.client_cert_auth, &config.tls.client),
        "peer-client-cert-auth" => {
            lost_certificates(intended.peer_client_cert_auth, &config.tls.peer)
        }
        "ledger-mongodb-tls" => {
            let is_exported = config.ledger_mongodb_uri_file.is_some();
            (is_exported && !config.ledger_mongodb_tls)
                .then(|| "permits connections to MongoDB without TLS".to_owned())
        }
        "data-dir" => lost_data(&data_dir_of(intended), &config.data_dir),
        // The default data directory is named after the member.
        "name" if actual.data_dir.is_none() => lost_data(&data_dir_of(intended), &config.data_dir),
        "wal-dir" => lost_data(intended.wal_dir.as_ref()?, config.wal_dir.as_ref()?),
        _ => None,
    }
}

fn lost_tls([intended, actual]: [Vec<String>; 2]) -> Option<String> {
    let is_https = |url: &String| has_tls(url);
    let mut plain = actual.iter().filter(|url| !is_https(url));
    let new = plain.find(|url| !intended.contains(url))?;
    let had_tls = intended.iter().any(is_https);
    had_tls.then(|| format!("turns off TLS with {new}"))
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
