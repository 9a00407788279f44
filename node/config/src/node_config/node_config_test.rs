use std::collections::BTreeMap;

use super::*;
use crate::durations::Interval;
use crate::log::{LogOutput, LogRotation};
use crate::values::ClusterState;

fn error_of(options: Options) -> String {
    NodeConfig::from_options(options)
        .expect_err("must be an error")
        .to_string()
}

fn first_start_error_of(options: Options) -> String {
    let config = NodeConfig::from_options(options).expect("valid for a node with data");
    let checked = config.check_first_start_with(&lookup);
    checked.expect_err("must be an error").to_string()
}

fn lookup(host: &str) -> std::io::Result<Vec<std::net::IpAddr>> {
    let addresses: &[&str] = match host {
        "a" | "alias" => &["2001:db8::1", "192.0.2.1"],
        "b" => &["192.0.2.2"],
        "unknown" => return Err(std::io::Error::other("no such host")),
        address => &[address],
    };
    Ok(addresses.iter().map(|a| a.parse().expect(a)).collect())
}

fn list<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> Option<T> {
    Some(text.parse().expect("parses"))
}

fn millis(millis: u64) -> Option<Interval> {
    Some(Interval(Duration::from_millis(millis)))
}

fn managed() -> Options {
    Options {
        managed: Some(true),
        listen_admin_urls: list("http://127.0.0.1:2382"),
        ..Options::default()
    }
}

#[test]
fn the_defaults_are_valid() {
    let config = NodeConfig::from_options(Options::default()).expect("valid");
    assert_eq!(config, NodeConfig::default());
    assert_eq!(config.data_dir, PathBuf::from("default.etcd"));
    assert_eq!(config.validate(), Ok(()));
}

#[test]
fn the_name_determines_data_directory_and_initial_cluster() {
    let options = Options {
        name: Some("a".into()),
        listen_peer_urls: list("http://127.0.0.1:1"),
        initial_advertise_peer_urls: list("http://127.0.0.1:1"),
        ..Options::default()
    };
    let config = NodeConfig::from_options(options).expect("valid");
    assert_eq!(config.data_dir, PathBuf::from("a.etcd"));
    let ClusterStart::Static {
        initial_cluster,
        state,
        token,
    } = config.start
    else {
        panic!("static")
    };
    assert_eq!(
        initial_cluster,
        BTreeMap::from([("a".into(), vec!["http://127.0.0.1:1".into()])])
    );
    assert_eq!((state, token.as_str()), (ClusterState::New, "etcd-cluster"));
}

#[test]
fn contradicting_timers_are_rejected_with_both_values() {
    let options = Options {
        heartbeat_interval: millis(300),
        election_timeout: millis(1_000),
        ..Options::default()
    };
    assert_eq!(
        error_of(options),
        "--election-timeout=1s must be at least five times --heartbeat-interval=300ms"
    );
    let options = Options {
        election_timeout: millis(60_000),
        ..Options::default()
    };
    assert_eq!(
        error_of(options),
        "--election-timeout=1m must be at most 50s"
    );
    let options = Options {
        heartbeat_interval: millis(0),
        ..Options::default()
    };
    assert_eq!(
        error_of(options),
        "--heartbeat-interval=0s must be at least 1ms"
    );
    let exactly_five = Options {
        heartbeat_interval: millis(100),
        election_timeout: millis(500),
        ..Options::default()
    };
    assert!(NodeConfig::from_options(exactly_five).is_ok());
}

#[test]
fn name_must_be_in_the_initial_cluster() {
    let options = Options {
        name: Some("c".into()),
        initial_cluster: list("a=http://a:1,b=http://b:1"),
        ..Options::default()
    };
    assert_eq!(
        first_start_error_of(options),
        "--name=\"c\" is not in --initial-cluster (which has [\"a\", \"b\"])"
    );
}

#[test]
fn advertised_peer_urls_must_be_those_of_the_initial_cluster() {
    let options = Options {
        name: Some("a".into()),
        initial_advertise_peer_urls: list("http://a:1,http://a:2"),
        initial_cluster: list("a=http://a:1,b=http://b:1"),
        ..Options::default()
    };
    assert_eq!(
        first_start_error_of(options.clone()),
        "--initial-advertise-peer-urls=http://a:1,http://a:2 differs from a's entry in \
         --initial-cluster, http://a:1"
    );
    let in_another_order = Options {
        initial_cluster: list("a=http://a:2,b=http://b:1,a=http://a:1"),
        ..options
    };
    let config = NodeConfig::from_options(in_another_order).expect("valid");
    assert_eq!(config.check_first_start_with(&lookup), Ok(()));
}

#[test]
fn a_name_and_its_address_are_the_same_peer() {
    let with = |advertised: &str, listed: &str| Options {
        initial_advertise_peer_urls: list(advertised),
        initial_cluster: list(&format!("default={listed}")),
        ..Options::default()
    };
    for (advertised, listed) in [
        ("http://192.0.2.1:1", "http://a:1"),
        ("http://a:1", "http://[2001:db8::1]:1"),
        ("http://alias:1", "http://a:1"),
        ("http://UNKNOWN:1", "http://unknown:1"),
    ] {
        let config = NodeConfig::from_options(with(advertised, listed)).expect("valid");
        assert_eq!(config.check_first_start_with(&lookup), Ok(()), "{listed}");
    }
    for (advertised, end) in [
        ("http://b:1", ", http://a:1"),
        ("http://192.0.2.1:2", ", http://a:1"),
        ("https://192.0.2.1:1", ", http://a:1"),
        ("http://unknown:1", "(cannot look up unknown: no such host)"),
    ] {
        let message = first_start_error_of(with(advertised, "http://a:1"));
        assert!(message.ends_with(end), "{message}");
    }
}

#[test]
fn an_empty_initial_cluster_suits_only_a_node_with_data() {
    let options = Options {
        initial_cluster: list(""),
        ..Options::default()
    };
    assert_eq!(
        first_start_error_of(options),
        "--name=\"default\" is not in --initial-cluster (which has [])"
    );
}

#[test]
fn a_wildcard_leaves_the_other_ip_version_to_other_urls() {
    for (clients, metrics, serves_both) in [
        ("http://0.0.0.0:1", "http://[::1]:2", true),
        ("http://[::]:1", "", true),
        ("http://0.0.0.0:0,http://[::]:0", "", true),
        ("http://0.0.0.0:1,http://[::]:1", "", false),
        ("http://[::]:1,http://127.0.0.1:1", "", false),
        ("http://0.0.0.0:1", "http://[::1]:1", false),
        ("http://127.0.0.1:1", "", false),
    ] {
        let options = Options {
            listen_client_urls: list(clients),
            advertise_client_urls: list("http://a:1"),
            listen_metrics_urls: list(metrics),
            ..Options::default()
        };
        let config = NodeConfig::from_options(options).expect("valid");
        let url = &config.listen_client_urls[0];
        assert_eq!(
            url.serves_both_ip_versions(),
            serves_both,
            "{clients} {metrics}"
        );
    }
}

#[test]
fn only_a_stored_name_may_be_unsafe_to_paste() {
    for name in ["db$(a)", "db`3", "it's", "a\"b", "a\\b", "a\u{1b}b"] {
        let options = Options {
            name: Some(name.to_owned()),
            ..Options::default()
        };
        NodeConfig::from_options(options).expect("valid for a node with data");
        assert!(check_new_name(name).is_err(), "{name}");
    }
    assert_eq!(check_new_name("zürich-1.example.com"), Ok(()));
}

#[test]
fn months_are_accepted_with_a_warning() {
    let warnings = |retention: &str| {
        let options = Options {
            auto_compaction_retention: list(retention),
            ..Options::default()
        };
        NodeConfig::from_options(options).expect("valid").warnings
    };
    assert_eq!(
        warnings("5M"),
        ["--auto-compaction-retention=5M is measured in months; for minutes, write 5m"]
    );
    for retention in ["5m", "1d", "720h", "0"] {
        assert_eq!(warnings(retention), [""; 0]);
    }
}

#[test]
fn each_peer_url_belongs_to_one_member() {
    let options = Options {
        name: Some("a".into()),
        initial_advertise_peer_urls: list("http://a:1"),
        initial_cluster: list("a=http://a:1,b=http://a:1"),
        ..Options::default()
    };
    assert_eq!(
        first_start_error_of(options),
        "--initial-cluster contains http://a:1 for both \"a\" and \"b\""
    );
}

#[test]
fn listen_client_urls_require_advertise_client_urls() {
    let options = Options {
        listen_client_urls: list("http://0.0.0.0:2379"),
        ..Options::default()
    };
    assert_eq!(
        error_of(options),
        "--advertise-client-urls is required when --listen-client-urls is set"
    );
}

#[test]
fn each_listen_address_is_used_once() {
    let options = Options {
        listen_metrics_urls: list("http://127.0.0.1:2379"),
        ..Options::default()
    };
    assert_eq!(
        error_of(options),
        "--listen-client-urls and --listen-metrics-urls both listen on http://127.0.0.1:2379"
    );
    let chosen_by_the_system = Options {
        listen_metrics_urls: list("http://127.0.0.1:0"),
        listen_admin_urls: list("http://127.0.0.1:0"),
        ..Options::default()
    };
    assert!(NodeConfig::from_options(chosen_by_the_system).is_ok());
}

#[test]
fn a_managed_node_requires_an_admin_service() {
    let config = NodeConfig::from_options(managed()).expect("valid");
    assert_eq!(config.start, ClusterStart::Managed);
    assert_eq!(
        error_of(Options {
            listen_admin_urls: None,
            ..managed()
        }),
        "--managed requires --listen-admin-urls, where the operator assigns the identity"
    );
    assert_eq!(
        error_of(Options {
            initial_cluster_token: Some("t".into()),
            ..managed()
        }),
        "--initial-cluster-token can't be used with --managed: the operator forms the cluster"
    );
    assert_eq!(
        error_of(Options {
            force_new_cluster: Some(true),
            ..managed()
        }),
        "--force-new-cluster can't be used with --managed: the operator forms the cluster"
    );
}

#[test]
fn a_reachable_admin_service_requires_tls() {
    assert_eq!(
        error_of(Options {
            listen_admin_urls: list("http://0.0.0.0:2382"),
            ..managed()
        }),
        "--listen-admin-urls=http://0.0.0.0:2382 is reachable from other hosts: use https:// \
         with --admin-cert-file, --admin-key-file and --admin-trusted-ca-file"
    );
    let with_tls = Options {
        listen_admin_urls: list("https://0.0.0.0:2382"),
        admin_cert_file: list("tls.crt"),
        admin_key_file: list("tls.key"),
        admin_trusted_ca_file: list("ca.crt"),
        ..managed()
    };
    assert!(NodeConfig::from_options(with_tls).is_ok());
}

#[test]
fn names_that_are_invalid_in_the_initial_cluster_are_rejected() {
    for name in ["", "a=b", "a,b", "a b"] {
        let options = Options {
            name: Some(name.into()),
            ..managed()
        };
        assert_eq!(
            error_of(options),
            format!("--name={name:?} must not be empty nor contain '=', ',' or white space")
        );
    }
}

#[test]
fn segments_have_whole_pages_and_a_limited_size() {
    let with = |bytes| Options {
        segment_bytes: Some(bytes),
        ..Options::default()
    };
    let config = NodeConfig::from_options(with(4 << 20)).expect("valid");
    assert_eq!(config.segment_bytes, 4 << 20);
    for bytes in [0, 1 << 19, (4 << 20) + 1, 2 << 30] {
        let message = error_of(with(bytes));
        assert!(
            message.starts_with(&format!("--segment-bytes={bytes} must be")),
            "{message}"
        );
    }
}

#[test]
fn quota_zero_is_the_default_and_a_negative_one_no_limit() {
    for (given, bytes) in [(0, 2 << 30), (5, 5), (-1, u64::MAX)] {
        let options = Options {
            quota_backend_bytes: Some(given),
            ..Options::default()
        };
        let config = NodeConfig::from_options(options).expect("valid");
        assert_eq!(config.quota_backend_bytes, bytes, "{given}");
    }
}

#[test]
fn the_limit_of_requests_is_capped_with_a_warning() {
    for (given, warnings) in [(10 << 20, 0), ((10 << 20) + 1, 1), (usize::MAX, 1)] {
        let options = Options {
            max_request_bytes: Some(given),
            ..Options::default()
        };
        let config = NodeConfig::from_options(options).expect("valid");
        assert_eq!(
            (config.max_request_bytes, config.warnings.len()),
            (10 << 20, warnings)
        );
    }
}

#[test]
fn compacted_data_is_compared_only_with_the_feature() {
    let with = |features: &str| {
        let options = Options {
            feature_gates: list(features),
            compact_hash_check_time: list("30s"),
            ..Options::default()
        };
        let config = NodeConfig::from_options(options).expect("valid");
        config.compact_hash_check_time
    };
    assert_eq!(with("InitialCorruptCheck=true"), None);
    assert_eq!(with("CompactHashCheck=true"), Some(Duration::from_secs(30)));
}

#[test]
fn a_log_file_is_rotated_only_if_switched_on() {
    let options = Options {
        log_outputs: list("/var/log/a.log"),
        log_rotation_config_json: list("{\"maxsize\": 5}"),
        ..Options::default()
    };
    let config = NodeConfig::from_options(options.clone()).expect("valid");
    assert_eq!(
        config.log.outputs,
        [LogOutput::File("/var/log/a.log".into())]
    );
    assert_eq!(config.log.rotation, None);
    let rotated = Options {
        enable_log_rotation: Some(true),
        ..options
    };
    let config = NodeConfig::from_options(rotated).expect("valid");
    let rotation = LogRotation {
        size_mib_max: 5,
        ..LogRotation::default()
    };
    assert_eq!(config.log.rotation, Some(rotation));
}
