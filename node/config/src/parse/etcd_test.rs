//! Flags, variables and files of etcd 3.7.3.

mod older;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::time::Duration;

use super::*;
use crate::{AutoCompaction, LogLevel, LogOutput};

/// All flags of etcd 3.7.3, from its embed/config.go and etcdmain/config.go.
const FLAGS: &str = "
    advertise-client-urls auth-token auth-token-ttl auto-compaction-mode auto-compaction-retention auto-tls
    backend-batch-interval backend-batch-limit backend-bbolt-freelist-type bcrypt-cost
    bootstrap-defrag-threshold-megabytes cert-file cipher-suites client-cert-allowed-hostname
    client-cert-auth client-cert-file client-crl-file client-key-file compact-hash-check-time
    compaction-batch-limit compaction-sleep-interval config-file corrupt-check-time cors data-dir
    discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints discovery-fallback
    discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time
    discovery-keepalive-timeout discovery-key discovery-password discovery-request-timeout discovery-srv
    discovery-srv-name discovery-token discovery-user distributed-tracing-address
    distributed-tracing-instance-id distributed-tracing-sampling-rate distributed-tracing-service-name
    downgrade-check-time election-timeout enable-distributed-tracing enable-grpc-gateway
    enable-log-rotation enable-pprof feature-gates force-new-cluster grpc-keepalive-interval
    grpc-keepalive-min-time grpc-keepalive-timeout heartbeat-interval host-whitelist
    initial-advertise-peer-urls initial-cluster initial-cluster-state initial-cluster-token
    initial-election-tick-advance key-file listen-client-http-urls listen-client-urls listen-metrics-urls
    listen-peer-urls log-format log-level log-outputs log-rotation-config-json logger
    max-concurrent-streams max-learners max-request-bytes max-snapshots max-txn-ops max-wals memory-mlock
    metrics name peer-auto-tls peer-cert-allowed-cn peer-cert-allowed-hostname peer-cert-file
    peer-client-cert-auth peer-client-cert-file peer-client-key-file peer-crl-file peer-key-file
    peer-skip-client-san-verification peer-trusted-ca-file pre-vote quota-backend-bytes raft-read-timeout
    raft-write-timeout self-signed-cert-validity snapshot-catchup-entries snapshot-count
    socket-reuse-address socket-reuse-port strict-reconfig-check tls-max-version tls-min-version
    trusted-ca-file unsafe-no-fsync v2-deprecation version wal-dir warning-apply-duration
    warning-unary-request-duration watch-progress-notify-interval
    cluster-active-size cluster-remove-delay cluster-sync-interval config force max-result-buffer
    max-retry-attempts peer-election-timeout peer-heartbeat-interval retry-interval snapshot
    test.coverprofile test.outputdir v vv";

/// The flags that end the node unless they have etcd's default.
const UNSUPPORTED: &str = "
    discovery-cacert discovery-cert discovery-dial-timeout discovery-endpoints
    discovery-insecure-skip-tls-verify discovery-insecure-transport discovery-keepalive-time
    discovery-keepalive-timeout discovery-key discovery-password discovery-request-timeout
    discovery-token discovery-user";

/// The keys and values of etcd's sample file.
const SAMPLE: &str = "
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
client-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
peer-transport-security:
  cert-file:
  key-file:
  client-cert-auth: false
  trusted-ca-file:
  auto-tls: false
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
force-new-cluster: false
auto-compaction-mode: periodic
auto-compaction-retention: \"1\"
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
";

fn run(
    args: &[String],
    variables: &[(&str, &str)],
) -> Result<(NodeConfig, Vec<String>), UsageError> {
    let args = std::iter::once("etcd".into()).chain(args.iter().map(OsString::from));
    let variables = variables.iter().map(|(k, v)| (k.into(), v.into()));
    match parse(args, variables, &|_, _| false)? {
        Invocation::Run { config, ignored } => Ok((*config, ignored)),
        Invocation::Print(text) => panic!("printed {text}"),
    }
}

fn run_with_file(text: &str) -> Result<(NodeConfig, Vec<String>), UsageError> {
    let mut file = tempfile::NamedTempFile::new().expect("temporary file");
    file.write_all(text.as_bytes()).expect("written");
    run(&[format!("--config-file={}", file.path().display())], &[])
}

#[test]
fn every_flag_of_etcd_is_known() {
    let command = command();
    let known: BTreeSet<&str> = command.get_arguments().filter_map(Arg::get_long).collect();
    let unknown: Vec<&str> = FLAGS
        .split_whitespace()
        .filter(|flag| !known.contains(flag))
        .collect();
    assert_eq!(unknown, [""; 0]);
}

#[test]
fn flags_that_can_not_be_obeyed_end_the_node_and_others_are_listed() {
    let unsupported: BTreeSet<&str> = UNSUPPORTED.split_whitespace().collect();
    for (flag, is_switch) in other_settings::flags() {
        let value = match flag {
            "discovery-insecure-transport" => "false",
            _ if is_switch => "true",
            _ => "something",
        };
        let result = run(&[format!("--{flag}={value}")], &[]);
        if unsupported.contains(flag) {
            let message = result.expect_err(flag).to_string();
            let start = format!("--{flag} is not supported yet: this version has no ");
            assert!(message.starts_with(&start), "{message}");
        } else if flag != other_settings::INITIAL_CORRUPT_CHECK {
            assert_eq!(result.expect(flag).1, [flag]);
        }
    }
}

#[test]
fn defaults_of_etcd_are_accepted_everywhere() {
    let flags = "--client-cert-auth=false --auto-tls=0 --cert-file= --auth-token=simple \
                 --auth-token-ttl=300 --bcrypt-cost=10 --host-whitelist=* --discovery-dial-timeout=2s";
    let flags: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
    let (config, ignored) = run(&flags, &[("ETCD_PEER_AUTO_TLS", "false")]).expect("defaults");
    assert_eq!(config, NodeConfig::default());
    assert_eq!(ignored, ["discovery-dial-timeout"]);
}

#[test]
fn settings_that_can_not_be_obeyed_are_named_by_their_origin() {
    let message = run(&[], &[("ETCD_DISCOVERY_TOKEN", "a")])
        .expect_err("unsupported")
        .to_string();
    assert_eq!(
        message,
        "ETCD_DISCOVERY_TOKEN is not supported yet: this version has no discovery through another etcd; \
         use --initial-cluster or --discovery-srv"
    );
    for (text, end) in [
        ("discovery-token: a", ": discovery-token is not"),
        (
            "peer-transport-security: {ca-file: /x}",
            "ca-file no longer exists; rename it to trusted-ca-file",
        ),
        ("discovery: http://a", ": discovery is not"),
        (
            "discovery-config: {endpoints: [a]}",
            ": discovery-config is not",
        ),
        (
            "client-transport-security: {trusted-ca: /x}",
            ": unknown key \"client-transport-security.trusted-ca\"",
        ),
        ("hartbeat: 1", ": unknown key \"hartbeat\""),
        ("wal_dir: /x", ": unknown key \"wal_dir\""),
    ] {
        let message = run_with_file(text).expect_err(text).to_string();
        assert!(message.starts_with("--config-file="), "{message}");
        assert!(message.contains(end), "{message}");
    }
}

#[test]
fn the_sample_file_of_etcd_is_accepted() {
    let (config, ignored) = run_with_file(SAMPLE).expect("the sample");
    let hour = Duration::from_secs(3_600);
    let expected = NodeConfig {
        strict_reconfig_check: false,
        auto_compaction: Some(AutoCompaction::Periodic(hour)),
        tls: crate::TlsConfig {
            min_version: Some("TLS1.2".into()),
            max_version: Some("TLS1.3".into()),
            cipher_suites: vec![
                "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".into(),
                "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384".into(),
            ],
            ..crate::TlsConfig::default()
        },
        log: crate::LogConfig {
            level: LogLevel::Debug,
            ..NodeConfig::default().log
        },
        ..NodeConfig::default()
    };
    assert_eq!(config, expected);
    assert!(
        ignored.contains(&"proxy-dial-timeout".to_owned()),
        "{ignored:?}"
    );
}

#[test]
fn tls_is_the_same_in_flags_variables_and_sections() {
    let file = "
listen-metrics-urls: https://0.0.0.0:1
client-transport-security:
  {cert-file: a, key-file: b, trusted-ca-file: c, allowed-cn: [d, e], allowed-hostname: f}
peer-transport-security:
  {cert-file: g, key-file: h, client-cert-file: i, client-key-file: j, trusted-ca-file: k,
   allowed-cn: l, allowed-hostname: [m], skip-client-san-verification: true}";
    let flags = "--listen-metrics-urls=https://0.0.0.0:1 --key-file=b --trusted-ca-file=c \
                 --client-cert-allowed-cn=d,e --client-cert-allowed-hostname=f --peer-cert-file=g \
                 --peer-key-file=h --peer-client-cert-file=i --peer-client-key-file=j \
                 --peer-trusted-ca-file=k --peer-cert-allowed-cn=l --peer-cert-allowed-hostname=m \
                 --peer-skip-client-san-verification";
    let flags: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
    let parsed = run(&flags, &[("ETCD_CERT_FILE", "a")]).expect("valid");
    assert_eq!(run_with_file(file).expect("valid"), parsed);
    let client = parsed.0.tls.client.expect("used for metrics");
    assert_eq!(client.allowed_common_names, ["d", "e"]);
}

#[test]
fn http_and_logins_are_the_same_in_flags_variables_and_files() {
    let settings = [
        ("enable-grpc-gateway", "false"),
        ("cors", "https://a:1,http://b"),
        ("host-whitelist", "a,b"),
        ("auth-token", "simple"),
        ("auth-token-ttl", "7"),
        ("bcrypt-cost", "4"),
    ];
    let expected = NodeConfig {
        enable_grpc_gateway: false,
        cors: vec!["https://a:1".into(), "http://b".into()],
        host_whitelist: vec!["a".into(), "b".into()],
        auth: crate::AuthConfig {
            token: crate::TokenKind::Simple,
            token_ttl: Duration::from_secs(7),
            bcrypt_cost: 4,
        },
        ..NodeConfig::default()
    };
    let flags = settings.map(|(flag, value)| format!("--{flag}={value}"));
    let file = settings.map(|(key, value)| format!("{key}: {value}\n"));
    let variables = settings.map(|(flag, value)| (variable_of(flag), value));
    let variables = variables.each_ref().map(|(name, value)| (&**name, *value));
    for parsed in [
        run(&flags, &[]),
        run(&[], &variables),
        run_with_file(&file.concat()),
    ] {
        assert_eq!(parsed.expect("valid"), (expected.clone(), Vec::new()));
    }
}

#[test]
fn the_key_for_a_bump_names_its_counterpart() {
    let refusal = run_with_file("force-new-cluster-bump-amount: 1000").expect_err("refused");
    assert!(
        refusal.to_string().ends_with("rename it to bump-revision"),
        "{refusal}"
    );
}

#[test]
fn values_that_released_nodes_ignored_still_start() {
    let flags = ["--cors=", "--host-whitelist=", "--discovery-srv="].map(str::to_owned);
    assert_eq!(run(&flags, &[]).expect("valid").0, NodeConfig::default());
    let file = "{cors: true, enable-grpc-gateway: maybe, host-whitelist: ['*'], bcrypt-cost: '10'}";
    let (config, ignored) = run_with_file(file).expect("valid");
    assert!(config.enable_grpc_gateway);
    assert_eq!(ignored, ["enable-grpc-gateway"]);
    assert!(config.warnings[0].contains("matches no page"), "{config:?}");
}

#[test]
fn settings_of_common_manifests_have_an_effect() {
    let flags = "--wal-dir=/wal --listen-client-http-urls=http://127.0.0.1:2383 --max-txn-ops=1000 \
                 --max-request-bytes=10485760 --max-concurrent-streams=7 --grpc-keepalive-min-time=1s \
                 --grpc-keepalive-interval=2m --grpc-keepalive-timeout=3s --max-learners=2 \
                 --auto-compaction-mode=revision --auto-compaction-retention=1000 \
                 --watch-progress-notify-interval=5s --warning-apply-duration=1s \
                 --warning-unary-request-duration=2s --strict-reconfig-check=false \
                 --corrupt-check-time=240m --feature-gates=InitialCorruptCheck=true \
                 --log-outputs=stdout --force-new-cluster -quota-backend-bytes -1";
    let flags: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
    let (config, ignored) = run(&flags, &[]).expect("valid");
    let seconds = Duration::from_secs;
    let expected = NodeConfig {
        wal_dir: Some("/wal".into()),
        listen_client_http_urls: vec!["http://127.0.0.1:2383".parse().expect("a URL")],
        max_txn_ops: 1_000,
        max_request_bytes: 10 << 20,
        max_concurrent_streams: 7,
        grpc_keepalive_min_time: seconds(1),
        grpc_keepalive_interval: seconds(120),
        grpc_keepalive_timeout: seconds(3),
        max_learners: 2,
        auto_compaction: Some(AutoCompaction::Revision(1_000)),
        watch_progress_notify_interval: seconds(5),
        warning_apply_duration: seconds(1),
        warning_unary_request_duration: seconds(2),
        strict_reconfig_check: false,
        corrupt_check_time: Some(seconds(240 * 60)),
        log: crate::LogConfig {
            outputs: vec![LogOutput::Stdout],
            ..NodeConfig::default().log
        },
        force_new_cluster: true,
        quota_backend_bytes: u64::MAX,
        ..NodeConfig::default()
    };
    assert_eq!(config, expected);
    assert_eq!(ignored, [""; 0]);
}

#[test]
fn the_initial_corruption_check_is_always_on() {
    for is_on in [true, false] {
        for parsed in [
            run(
                &[format!("--feature-gates=InitialCorruptCheck={is_on}")],
                &[],
            ),
            run(
                &[format!("--experimental-initial-corrupt-check={is_on}")],
                &[],
            ),
            run_with_file(&format!("experimental-initial-corrupt-check: {is_on}")),
        ] {
            let (config, ignored) = parsed.expect("valid");
            assert_eq!(ignored, [""; 0]);
            let warnings = config.warnings.concat();
            assert_eq!(warnings.contains("is always on"), !is_on, "{warnings}");
        }
    }
    let (_, ignored) =
        run(&["--feature-gates=LeaseCheckpoint=true".to_owned()], &[]).expect("valid");
    assert_eq!(ignored, ["feature gate LeaseCheckpoint"]);
}

#[test]
fn flags_may_be_empty_as_in_etcd() {
    for flag in FLAGS_THAT_MAY_BE_EMPTY {
        let expected = NodeConfig {
            warnings: vec![format!("{flag} is empty, and therefore ignored")],
            ..NodeConfig::default()
        };
        for args in [&[format!("{flag}=")][..], &[flag.to_owned(), String::new()]] {
            assert_eq!(run(args, &[]).expect(flag).0, expected);
        }
        assert!(run(&[flag.to_owned()], &[]).is_err(), "{flag}");
    }
}

#[test]
fn odd_values_that_etcd_takes_are_accepted() {
    let flags = "--max-concurrent-streams=0 --log-level=INFO --peer-election-timeout=2000 -v";
    let flags: Vec<String> = flags.split_whitespace().map(str::to_owned).collect();
    let (config, ignored) = run(&flags, &[("ETCD_CONFIG", "/etc/other.conf")]).expect("valid");
    assert_eq!(config, NodeConfig::default());
    assert_eq!(ignored, ["config", "peer-election-timeout", "v"]);
}

#[test]
fn with_a_file_listen_urls_are_advertised_by_default() {
    let text = "listen-client-urls: http://192.0.2.1:1,http://0.0.0.0:2";
    let (config, _) = run_with_file(text).expect("valid");
    let urls = ["http://192.0.2.1:1", "http://localhost:2"];
    assert_eq!(config.advertise_client_urls, urls);
    assert!(config.warnings[0].ends_with(&urls.join(",")), "{config:?}");
}
