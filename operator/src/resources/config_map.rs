//! ConfigMap `<name>-config-<hash>`: the configuration file of the nodes that run one template, and
//! the inputs from which the operator can render that template again.

use k8s_openapi::api::core::v1::ConfigMap;
use raftery_config::{Interval, Options};

use super::etc_volume::{
    ADMIN_DIR, CLIENT_CA_DIR, MONGODB_DIR, NODE_YAML, PEER_DIR, SERVER_DIR, etc_file,
};
use super::names::{
    ADMIN_PORT, CA_KEY, CERTIFICATE_KEY, CLIENT_CA_KEY, CLIENT_PORT, COMPONENT_NODE, METRICS_PORT,
    MONGODB_CLIENT_KEY, MONGODB_URI_KEY, PEER_CA_KEY, PEER_PORT, PRIVATE_KEY_KEY, PROBES_PORT,
    config_map_name, metadata,
};
use super::pod::DATA_MOUNT_PATH;
use crate::api::{DesiredCluster, DurationText};
use crate::template::{Inputs, Template};

const INPUTS_KEY: &str = "inputs.json";

/// Returns the ConfigMap of a template. The data of one that exists already never changes.
pub(crate) fn config_map(
    desired: &DesiredCluster,
    template: &Template,
    live: Option<&ConfigMap>,
) -> ConfigMap {
    let render = || {
        Some(
            [
                (NODE_YAML.to_owned(), node_yaml(&template.inputs)),
                (INPUTS_KEY.to_owned(), template.text.clone()),
            ]
            .into(),
        )
    };
    ConfigMap {
        metadata: metadata(
            desired,
            config_map_name(desired.name(), &template.hash),
            COMPONENT_NODE,
        ),
        immutable: Some(true),
        data: live.map_or_else(render, |live| live.data.clone()),
        ..ConfigMap::default()
    }
}

/// Returns the template in a ConfigMap, if it matches the hash in the name. Otherwise the right to
/// write ConfigMaps would be enough to choose the image of the pods.
pub(crate) fn stored_template(cluster: &str, map: &ConfigMap) -> Option<Template> {
    let template = Template::parse(map.data.as_ref()?.get(INPUTS_KEY)?)?;
    (map.metadata.name == Some(config_map_name(cluster, &template.hash))).then_some(template)
}

/// Returns the nodes' configuration file. Nodes refuse unknown options, so it must only contain
/// those that `inputs.version` knows.
fn node_yaml(inputs: &Inputs) -> String {
    let options = &inputs.options;
    let interval = |text: &Option<DurationText>| text.as_ref()?.parse().map(Interval);
    let everywhere = |scheme: &str, port: u16| {
        let url = format!("{scheme}://0.0.0.0:{port}");
        Some(
            url.parse()
                .expect("an address with a port is a URL to listen on"),
        )
    };
    Options {
        data_dir: Some(format!("{DATA_MOUNT_PATH}/data").into()),
        heartbeat_interval: interval(&options.heartbeat_interval),
        election_timeout: interval(&options.election_timeout),
        adaptive_timers: options.adaptive_timers,
        log_level: options
            .log_level
            .as_ref()
            .and_then(|level| level.parse().ok()),
        quota_backend_bytes: inputs.quota_bytes,
        listen_client_urls: everywhere("https", CLIENT_PORT),
        listen_peer_urls: everywhere("https", PEER_PORT),
        listen_probe_urls: everywhere("http", PROBES_PORT),
        listen_admin_urls: everywhere("https", ADMIN_PORT),
        listen_metrics_urls: everywhere("https", METRICS_PORT),
        managed: Some(true),
        ledger_retention: interval(&inputs.retention),
        ..credentials(inputs)
    }
    .to_yaml()
}

/// Returns the options for TLS and for the access to MongoDB. A port without a certificate file
/// gets its certificate from the operator.
fn credentials(inputs: &Inputs) -> Options {
    let admin = |name| Some(etc_file(ADMIN_DIR, name));
    let mongodb = |name| Some(etc_file(MONGODB_DIR, name));
    let mounted = |secret: &Option<String>, directory, name| {
        secret.as_ref().map(|_| etc_file(directory, name))
    };
    let peer = |name| mounted(&inputs.peer_secret, PEER_DIR, name);
    let server = |name| mounted(&inputs.server_secret, SERVER_DIR, name);
    let client_ca = mounted(&inputs.client_ca_secret, CLIENT_CA_DIR, CA_KEY);
    Options {
        cert_file: server(CERTIFICATE_KEY),
        key_file: server(PRIVATE_KEY_KEY),
        trusted_ca_file: client_ca.or(admin(CLIENT_CA_KEY)),
        peer_cert_file: peer(CERTIFICATE_KEY),
        peer_key_file: peer(PRIVATE_KEY_KEY),
        peer_trusted_ca_file: peer(CA_KEY).or(admin(PEER_CA_KEY)),
        peer_skip_client_san_verification: inputs.skips_peer_addresses,
        admin_cert_file: admin(CERTIFICATE_KEY),
        admin_key_file: admin(PRIVATE_KEY_KEY),
        admin_trusted_ca_file: admin(PEER_CA_KEY),
        ledger_mongodb_uri_file: inputs.mongodb_uri.as_ref().and(mongodb(MONGODB_URI_KEY)),
        ledger_mongodb_tls: inputs.mongodb_uri.as_ref().map(|_| true),
        ledger_mongodb_ca_file: inputs.mongodb_ca.as_ref().and(mongodb(CA_KEY)),
        ledger_mongodb_cert_key_file: mounted(
            &inputs.mongodb_client_secret,
            MONGODB_DIR,
            MONGODB_CLIENT_KEY,
        ),
        ..Options::default()
    }
}
