//! ConfigMap `<name>-config-<hash>`: the configuration file of the nodes that run one template, and
//! the inputs from which the operator can render that template again.

use k8s_openapi::api::core::v1::ConfigMap;
use raftery_config::{CompactionMode, CompactionRetention, Interval, Options, TimeSpan};

use super::etc_volume::{
    ADMIN_DIR, CLIENT_CA_DIR, MONGODB_DIR, NODE_YAML, PEER_DIR, SERVER_DIR, etc_file,
};
use super::names::{
    ADMIN_PORT, CA_KEY, CERTIFICATE_KEY, CLIENT_CA_KEY, CLIENT_PORT, COMPONENT_NODE, METRICS_PORT,
    MONGODB_CLIENT_KEY, MONGODB_URI_KEY, PEER_CA_KEY, PEER_PORT, PRIVATE_KEY_KEY, PROBES_PORT,
    config_map_name, metadata,
};
use super::pod::DATA_MOUNT_PATH;
use crate::api::{
    AutoCompaction, ClientAccess, DesiredCluster, DurationText, OptionsSpec, Size,
    UpgradeDelayText, V0_3, is_at_least,
};
use crate::template::{Inputs, Template};

const INPUTS_KEY: &str = "inputs.json";
/// Nodes only take segments that are multiples of this.
const SEGMENT_ALIGNMENT_BYTES: u64 = 4096;
/// The largest response that etcd's clients accept: one byte less than 2Gi.
const RESPONSE_BYTES_MAX: u64 = (2 << 30) - 1;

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
        leader_placement: options.leader_placement,
        upgrade_delay: options.upgrade_delay.as_ref().map(UpgradeDelayText::delay),
        shed_clients: options.shed_clients.map(|mode| mode.0),
        log_level: options
            .log_level
            .as_ref()
            .and_then(|level| level.parse().ok()),
        quota_backend_bytes: inputs.quota_bytes,
        listen_client_urls: everywhere(
            inputs.client_access.unwrap_or_default().scheme(),
            CLIENT_PORT,
        ),
        listen_peer_urls: everywhere("https", PEER_PORT),
        listen_probe_urls: everywhere("http", PROBES_PORT),
        listen_admin_urls: everywhere("https", ADMIN_PORT),
        listen_metrics_urls: everywhere("https", METRICS_PORT),
        managed: Some(true),
        ledger_retention: interval(&inputs.retention),
        ledger_drop_oldest: inputs.ledger_drops_oldest,
        probe_metrics: inputs.plain_metrics,
        ..credentials(inputs)
    }
    .or(compaction(inputs))
    .or(limits(options))
    .to_yaml()
}

/// The default is not among the inputs. Members whose template has a version before 0.3 keep their whole
/// history, whatever their image contains.
fn compaction(inputs: &Inputs) -> Options {
    let (mode, retention) = match &inputs.options.auto_compaction {
        None if is_at_least(&inputs.version, V0_3) => (Some(CompactionMode::Quota), None),
        None | Some(AutoCompaction::Off) => (None, None),
        Some(AutoCompaction::Revisions(count)) => (
            Some(CompactionMode::Revision),
            Some(CompactionRetention::Number(*count)),
        ),
        Some(AutoCompaction::Time(time)) => (
            Some(CompactionMode::Periodic),
            time.parse().map(CompactionRetention::Duration),
        ),
    };
    Options {
        auto_compaction_mode: mode,
        auto_compaction_retention: retention,
        ..Options::default()
    }
}

fn limits(options: &OptionsSpec) -> Options {
    fn bytes<T: TryFrom<i64>, const MIN: i64, const MAX: i64>(
        size: &Option<Size<MIN, MAX>>,
    ) -> Option<T> {
        size.as_ref()?.bytes()?.try_into().ok()
    }
    fn count<T: TryFrom<i32>>(count: Option<i32>) -> Option<T> {
        count?.try_into().ok()
    }
    let span = |text: &Option<DurationText>| text.as_ref()?.parse().map(TimeSpan);
    Options {
        max_request_bytes: bytes(&options.max_request_bytes),
        max_response_bytes: bytes(&options.max_response_bytes)
            .map(|bytes: u64| bytes.min(RESPONSE_BYTES_MAX)),
        max_txn_ops: count(options.max_txn_ops),
        max_txn_keys: count(options.max_txn_keys),
        max_concurrent_streams: count(options.max_concurrent_streams),
        watch_progress_notify_interval: span(&options.watch_progress_notify_interval),
        corrupt_check_time: span(&options.corrupt_check_time),
        grpc_keepalive_min_time: span(&options.grpc_keepalive_min_time),
        grpc_keepalive_interval: span(&options.grpc_keepalive_interval),
        pool_memory_bytes: bytes(&options.pool_memory_bytes),
        segment_bytes: bytes(&options.segment_bytes)
            .map(|bytes: u64| bytes - bytes % SEGMENT_ALIGNMENT_BYTES),
        lease_reads: options.lease_reads,
        ..Options::default()
    }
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
    // With plaintext for clients, the CA still protects the metrics port.
    let asks_for_certificates = inputs.client_access != Some(ClientAccess::Tls);
    Options {
        cert_file: server(CERTIFICATE_KEY),
        key_file: server(PRIVATE_KEY_KEY),
        trusted_ca_file: client_ca
            .or(admin(CLIENT_CA_KEY))
            .filter(|_| asks_for_certificates),
        peer_cert_file: peer(CERTIFICATE_KEY),
        peer_key_file: peer(PRIVATE_KEY_KEY),
        peer_trusted_ca_file: peer(CA_KEY).or(admin(PEER_CA_KEY)),
        peer_skip_client_san_verification: inputs.skips_peer_addresses,
        admin_cert_file: admin(CERTIFICATE_KEY),
        admin_key_file: admin(PRIVATE_KEY_KEY),
        admin_trusted_ca_file: admin(PEER_CA_KEY),
        ledger_mongodb_uri_file: inputs.mongodb_uri.as_ref().and(mongodb(MONGODB_URI_KEY)),
        ledger_mongodb_tls: (inputs.mongodb_uri.is_some() && inputs.mongodb_tls_optional.is_none())
            .then_some(true),
        ledger_mongodb_ca_file: inputs.mongodb_ca.as_ref().and(mongodb(CA_KEY)),
        ledger_mongodb_cert_key_file: mounted(
            &inputs.mongodb_client_secret,
            MONGODB_DIR,
            MONGODB_CLIENT_KEY,
        ),
        ..Options::default()
    }
}
