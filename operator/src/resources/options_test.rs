//! Tests that the nodes accept the configuration file, and read from it what the spec means.

use std::time::Duration;

use raftery_config::{AutoCompaction, NodeConfig, Options, ShedClients};
use serde_json::{Value, json};

use super::config_map;
use crate::api::DesiredCluster;
use crate::template::Template;

fn node_config(inputs: Value) -> NodeConfig {
    let template = Template::new(serde_json::from_value(inputs).unwrap());
    let desired = DesiredCluster::example(json!({})).unwrap();
    let data = config_map(&desired, &template, None).data.unwrap();
    let mut options = Options::from_yaml(&data["node.yaml"]).unwrap();
    options.advertise_client_urls = Some("https://demo-0:2379".parse().unwrap());
    NodeConfig::from_options(options).unwrap()
}

#[test]
fn templates_before_0_3_never_get_the_default_compaction() {
    let week = Duration::from_hours(7 * 24);
    for (version, setting, expected) in [
        ("0.2.0", json!(null), None),
        ("0.3.0", json!(null), Some(AutoCompaction::Quota)),
        ("0.3.0", json!(false), None),
        ("0.1.0", json!("7d"), Some(AutoCompaction::Periodic(week))),
        ("0.3.0", json!(1000), Some(AutoCompaction::Revision(1000))),
    ] {
        let inputs = json!({"version": version, "options": {"autoCompaction": setting}});
        assert_eq!(node_config(inputs).auto_compaction, expected, "{setting}");
    }
}

#[test]
fn every_option_reaches_the_node() {
    let options = json!({
        "maxRequestBytes": "10Mi", "maxResponseBytes": "2Gi", "maxTxnOps": 500, "maxTxnKeys": 7,
        "maxConcurrentStreams": 64, "watchProgressNotifyInterval": "5s", "corruptCheckTime": "1.5h",
        "grpcKeepaliveMinTime": "1s", "grpcKeepaliveInterval": "30s", "poolMemoryBytes": "16Mi",
        "segmentBytes": "10M", "leaseReads": true, "shedClients": "hold", "leaderPlacement": false,
    });
    let config =
        node_config(json!({"options": options, "plainMetrics": true, "ledgerDropsOldest": true}));
    let expected = NodeConfig {
        max_request_bytes: 10 << 20,
        max_response_bytes: (2 << 30) - 1,
        max_txn_ops: 500,
        max_txn_keys: 7,
        max_concurrent_streams: 64,
        watch_progress_notify_interval: Duration::from_secs(5),
        corrupt_check_time: Some(Duration::from_mins(90)),
        grpc_keepalive_min_time: Duration::from_secs(1),
        grpc_keepalive_interval: Duration::from_secs(30),
        pool_memory_bytes: 16 << 20,
        segment_bytes: 9_998_336,
        is_segment_size_given: true,
        lease_reads: true,
        shed_clients: ShedClients::Hold,
        leader_placement: false,
        probe_metrics: true,
        ledger_drop_oldest: true,
        ..node_config(json!({}))
    };
    assert_eq!(config, expected);
}

#[test]
fn the_way_for_clients_leaves_peers_and_admin_alone() {
    let default = node_config(json!({}));
    for (access, is_https, asks_for_certificates) in [
        (json!(null), true, true),
        (json!("TLS"), true, false),
        // The certificates are for the metrics port.
        (json!("Plaintext"), false, true),
    ] {
        let config = node_config(json!({"clientAccess": access}));
        assert_eq!(config.listen_client_urls[0].is_https(), is_https);
        assert_eq!(
            config.tls.client.unwrap().requires_client_certificate,
            asks_for_certificates
        );
        assert_eq!(config.tls.peer, default.tls.peer);
        assert_eq!(config.tls.admin, default.tls.admin);
    }
}

#[test]
fn nodes_find_their_cluster_name_in_their_peer_url() {
    let desired = DesiredCluster::example(json!({})).unwrap();
    let name =
        raftery_config::ClusterStart::Managed.cluster_name(&[super::names::peer_url(&desired, 1)]);
    assert_eq!(
        name,
        Some(format!("{}/{}", desired.namespace(), desired.name()))
    );
}
