//! The two sections in which etcd's configuration file has its TLS settings.

use std::path::PathBuf;

use serde::Deserialize;

use crate::names::Names;
use crate::options::Options;

pub(super) const KEYS: [&str; 2] = ["client-transport-security", "peer-transport-security"];

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Sections {
    client_transport_security: Option<Section>,
    peer_transport_security: Option<Section>,
}

/// Unknown keys are refused, since a misspelt one could leave a port open.
#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct Section {
    cert_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
    client_cert_auth: Option<bool>,
    trusted_ca_file: Option<PathBuf>,
    auto_tls: Option<bool>,
    allowed_cn: Option<Names>,
    allowed_hostname: Option<Names>,
    // These have an effect only for peers.
    client_cert_file: Option<PathBuf>,
    client_key_file: Option<PathBuf>,
    skip_client_san_verification: Option<bool>,
}

/// Returns the settings in the two sections of a file.
pub(super) fn parse(text: &str) -> Result<Options, serde_yaml::Error> {
    let sections = serde_yaml::from_str::<Option<Sections>>(text)?.unwrap_or_default();
    let client = sections.client_transport_security.unwrap_or_default();
    let peer = sections.peer_transport_security.unwrap_or_default();
    Ok(Options {
        cert_file: client.cert_file,
        key_file: client.key_file,
        client_cert_auth: client.client_cert_auth,
        trusted_ca_file: client.trusted_ca_file,
        auto_tls: client.auto_tls,
        client_cert_allowed_cn: client.allowed_cn,
        client_cert_allowed_hostname: client.allowed_hostname,
        peer_cert_file: peer.cert_file,
        peer_key_file: peer.key_file,
        peer_client_cert_auth: peer.client_cert_auth,
        peer_trusted_ca_file: peer.trusted_ca_file,
        peer_auto_tls: peer.auto_tls,
        peer_cert_allowed_cn: peer.allowed_cn,
        peer_cert_allowed_hostname: peer.allowed_hostname,
        peer_client_cert_file: peer.client_cert_file,
        peer_client_key_file: peer.client_key_file,
        peer_skip_client_san_verification: peer.skip_client_san_verification,
        ..Options::default()
    })
}
