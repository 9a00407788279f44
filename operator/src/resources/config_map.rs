//! ConfigMap `<name>-config-<hash>`: the configuration file of the nodes that run one template, and
//! the inputs from which the operator can render that template again.

use k8s_openapi::api::core::v1::ConfigMap;
use raftery_config::{Interval, Options};

use super::names::{
    ADMIN_PORT, CLIENT_PORT, COMPONENT_NODE, METRICS_PORT, PEER_PORT, config_map_name, metadata,
};
use super::pod::{
    ADMIN_TOKEN_FILE, CONFIG_MOUNT_PATH, DATA_MOUNT_PATH, MONGODB_URI_FILE, NODE_YAML,
};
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
    let file = |name: &str| format!("{CONFIG_MOUNT_PATH}/{name}").into();
    let everywhere = |port: u16| {
        let url = format!("http://0.0.0.0:{port}");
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
        listen_client_urls: everywhere(CLIENT_PORT),
        listen_peer_urls: everywhere(PEER_PORT),
        listen_metrics_urls: everywhere(METRICS_PORT),
        listen_admin_urls: everywhere(ADMIN_PORT),
        managed: Some(true),
        admin_token_file: Some(file(ADMIN_TOKEN_FILE)),
        ledger_mongodb_uri_file: inputs.mongodb_uri.as_ref().map(|_| file(MONGODB_URI_FILE)),
        ledger_retention: interval(&inputs.retention),
        ..Options::default()
    }
    .to_yaml()
}
