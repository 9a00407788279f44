use std::io::Write as _;
use std::time::Duration;

use super::*;
use crate::values::LogLevel;

fn run_with(args: &[&str], variables: &[(&str, &str)]) -> Result<NodeConfig, UsageError> {
    let args = std::iter::once("raftery-node")
        .chain(args.iter().copied())
        .map(OsString::from);
    let variables = variables
        .iter()
        .map(|(k, v)| (OsString::from(k), OsString::from(v)));
    match parse(args, variables, &|_, _| false)? {
        Invocation::Run { config, .. } => Ok(*config),
        Invocation::Print(text) => panic!("printed {text}"),
    }
}

fn printed(args: &[&str]) -> String {
    let args = std::iter::once("raftery-node")
        .chain(args.iter().copied())
        .map(OsString::from);
    match parse(args, [], &|_, _| false).expect("prints") {
        Invocation::Print(text) => text,
        Invocation::Run { config, .. } => panic!("ran {config:?}"),
    }
}

fn error_of(args: &[&str], variables: &[(&str, &str)]) -> String {
    let message = run_with(args, variables)
        .expect_err("must be an error")
        .to_string();
    assert_eq!(message.lines().count(), 1, "one line: {message:?}");
    message
}

fn file(text: &str) -> tempfile::NamedTempFile {
    let mut file = tempfile::NamedTempFile::new().expect("temporary file");
    file.write_all(text.as_bytes()).expect("written");
    file
}

#[test]
fn flags_take_values_after_a_space_or_an_equals_sign_and_one_dash_or_two() {
    for args in [
        &["--name=a", "--heartbeat-interval=50"][..],
        &["--name", "a", "--heartbeat-interval", "50ms"],
        &["-name=a", "-heartbeat-interval", "50"],
    ] {
        let config = run_with(args, &[]).expect("valid");
        assert_eq!(config.name, "a");
        assert_eq!(config.heartbeat_interval, Duration::from_millis(50));
    }
}

#[test]
fn last_of_repeated_flags_counts() {
    assert_eq!(
        run_with(&["--name=a", "--name=b"], &[])
            .expect("valid")
            .name,
        "b"
    );
}

#[test]
fn flag_beats_variable_beats_file_beats_default() {
    let file = file("name: file\ndata-dir: /file\nlog-level: warn\nelection-timeout: 3s\n");
    let path = file.path().to_str().expect("UTF-8");
    let config = run_with(
        &["--name=flag", "--config-file", path],
        &[("ETCD_NAME", "variable"), ("ETCD_DATA_DIR", "/variable")],
    )
    .expect("valid");
    assert_eq!(config.name, "flag");
    assert_eq!(config.data_dir, PathBuf::from("/variable"));
    assert_eq!(config.log.level, LogLevel::Warn);
    assert_eq!(config.election_timeout, Duration::from_secs(3));
    assert_eq!(config.heartbeat_interval, Duration::from_millis(100));
}

#[test]
fn a_variable_may_set_the_config_file() {
    let file = file("name: file\n");
    let path = file.path().to_str().expect("UTF-8");
    assert_eq!(
        run_with(&[], &[("ETCD_CONFIG_FILE", path)])
            .expect("valid")
            .name,
        "file"
    );
}

#[test]
fn unknown_and_empty_variables_are_ignored() {
    let config = run_with(
        &[],
        &[
            ("ETCD_ON_K8S", "yes"),
            ("ETCD_ROOT_PASSWORD", "secret"),
            ("ETCD_VERSION", "3.5.1"),
            ("ETCD_NAME", ""),
            ("PATH", "/bin"),
        ],
    );
    assert_eq!(config.expect("valid"), NodeConfig::default());
}

#[test]
fn switches_take_the_spellings_of_go() {
    let with = |managed: &'static str| {
        run_with(&[managed, "--listen-admin-urls=http://127.0.0.1:2382"], &[])
            .expect("valid")
            .start
    };
    assert_eq!(with("--managed"), crate::ClusterStart::Managed);
    assert_eq!(with("--managed=true"), crate::ClusterStart::Managed);
    assert_eq!(with("--managed=1"), crate::ClusterStart::Managed);
    assert_ne!(with("--managed=false"), crate::ClusterStart::Managed);
}

#[test]
fn only_the_default_election_timeout_adapts_by_default() {
    let with = |flags: &[&'static str], variables| {
        run_with(flags, variables).expect("valid").adaptive_timers
    };
    assert!(with(&[], &[]));
    assert!(with(&["--election-timeout=1000"], &[]));
    assert!(!with(&["--election-timeout=5000"], &[]));
    assert!(!with(&["--election-timeout=500"], &[]));
    assert!(with(&["--election-timeout=5s", "--adaptive-timers"], &[]));
    assert!(!with(&["--adaptive-timers=false"], &[]));
    assert!(!with(&[], &[("ETCD_ADAPTIVE_TIMERS", "false")]));
}

#[test]
fn shedding_and_placement_are_on_unless_switched_off() {
    use crate::ShedClients::{Goaway, Hold, Off};
    let with = |flags: &[&'static str]| {
        let config = run_with(flags, &[]).expect("valid");
        (config.shed_clients, config.leader_placement)
    };
    assert_eq!(with(&[]), (Goaway, true));
    let flags = ["--shed-clients=hold", "--leader-placement=false"];
    assert_eq!(with(&flags), (Hold, false));
    for file in ["shed-clients: off", "shed-clients: false"] {
        let options = crate::Options::from_yaml(file).expect("valid");
        assert_eq!(options.shed_clients, Some(Off));
    }
}

#[test]
fn lease_reads_are_off_unless_switched_on() {
    let with =
        |flags: &[&'static str], variables| run_with(flags, variables).expect("valid").lease_reads;
    assert!(!with(&[], &[]));
    assert!(with(&[], &[("ETCD_LEASE_READS", "true")]));
    assert!(with(&["--lease-reads"], &[("ETCD_LEASE_READS", "false")]));
    assert!(!with(&["--lease-reads=false"], &[]));
    assert!(!with(&[], &[("ETCD_LEASE_READS", "false")]));
}

#[test]
fn all_flags_of_a_static_member_are_used() {
    let config = run_with(
        &[
            "--name=a",
            "--data-dir=/data",
            "--listen-client-urls=http://127.0.0.1:1,http://127.0.0.1:2",
            "--advertise-client-urls=http://node-a:1",
            "--listen-peer-urls=http://127.0.0.1:3",
            "--initial-advertise-peer-urls=http://node-a:3",
            "--initial-cluster=a=http://node-a:3,b=http://node-b:3",
            "--initial-cluster-state=existing",
            "--initial-cluster-token=t",
            "--heartbeat-interval=20",
            "--election-timeout=200",
            "--log-level=debug",
            "--log-format=console",
            "--listen-metrics-urls=http://127.0.0.1:4",
            "--listen-admin-urls=http://127.0.0.1:5",
            "--ledger-mongodb-ca-file=/ca",
            "--ledger-mongodb-uri-file=/uri",
            "--ledger-retention=720h",
        ],
        &[],
    )
    .expect("valid");
    let listens =
        |url: &crate::ListenUrl| -> String { url.to_string().split_off("http://127.0.0.1:".len()) };
    assert_eq!(
        config
            .listen_client_urls
            .iter()
            .map(listens)
            .collect::<String>(),
        "12"
    );
    assert_eq!(config.advertise_client_urls, ["http://node-a:1"]);
    assert_eq!(
        config
            .listen_peer_urls
            .iter()
            .map(listens)
            .collect::<String>(),
        "3"
    );
    assert_eq!(config.initial_advertise_peer_urls, ["http://node-a:3"]);
    assert_eq!(
        config
            .listen_metrics_urls
            .iter()
            .map(listens)
            .collect::<String>(),
        "4"
    );
    assert_eq!(
        config
            .listen_admin_urls
            .iter()
            .map(listens)
            .collect::<String>(),
        "5"
    );
    let crate::ClusterStart::Static {
        state,
        token,
        initial_cluster,
    } = config.start
    else {
        panic!("static")
    };
    assert_eq!(
        (state, token.as_str()),
        (crate::ClusterState::Existing, "t")
    );
    assert_eq!(initial_cluster["b"], ["http://node-b:3"]);
    assert_eq!(config.election_timeout, Duration::from_millis(200));
    assert_eq!(config.log.level, LogLevel::Debug);
    assert_eq!(config.log.format, crate::LogFormat::Console);
    assert!(config.ledger_mongodb_tls, "implied by the CA file");
    assert_eq!(config.ledger_mongodb_uri_file, Some("/uri".into()));
    let month = Duration::from_secs(720 * 3_600);
    assert_eq!(config.ledger_retention, Some(month));
}

#[test]
fn the_retention_is_unlimited_or_at_least_an_hour() {
    let config = run_with(&["--ledger-retention=0"], &[]).expect("valid");
    assert_eq!(config.ledger_retention, None);
    let reported = run_with(&["--ledger-retention=59m"], &[]).expect_err("too short");
    assert_eq!(
        reported.to_string(),
        "--ledger-retention=59m must be 0 (no limit), or from 1h to 68years"
    );
}

#[test]
fn errors_name_flag_and_value_in_one_line() {
    for (args, message) in [
        (
            &["--nam=a"][..],
            "unknown flag --nam (did you mean --name?); see --help",
        ),
        (&["--zzz=1"], "unknown flag --zzz; see --help"),
        (&["run"], "\"run\" is not a flag; see --help"),
        (&["--name"], "--name requires a value"),
        (
            &["--heartbeat-interval=soon"],
            "--heartbeat-interval: \"soon\" is neither a number of milliseconds (100) nor a \
             duration (100ms)",
        ),
        (
            &["--grpc-keepalive-interval=5"],
            "--grpc-keepalive-interval: \"5\" is not a duration such as 5s or 10m",
        ),
        (
            &[
                "--listen-client-urls=",
                "--advertise-client-urls=http://a:1",
            ],
            "--listen-client-urls requires at least one URL",
        ),
        (
            &["--listen-client-urls=localhost:2379"],
            "--listen-client-urls: cannot listen on \"localhost:2379\": it doesn't start with \
             http://, https://, unix:// or unixs://",
        ),
        (
            &["--initial-cluster-state=old"],
            "--initial-cluster-state: \"old\" is not one of new, existing",
        ),
        (
            &["--managed=maybe"],
            "--managed: \"maybe\" is not one of true, false",
        ),
        (
            &["--heartbeat-interval=300", "--election-timeout=1000"],
            "--election-timeout=1s must be at least five times --heartbeat-interval=300ms",
        ),
    ] {
        assert_eq!(error_of(args, &[]), message, "{args:?}");
    }
}

#[test]
fn flags_for_tests_are_refused_outside_of_tests() {
    let file = file("test-cluster-version-max: 2\n");
    let path = file.path().to_str().expect("UTF-8");
    let flag = "--test-cluster-version-max=2";
    for (args, variables) in [
        (&[flag][..], &[][..]),
        (&[flag], &[("RAFTERY_ALLOW_TEST_FLAGS", "0")]),
        (&[], &[("ETCD_TEST_CLUSTER_VERSION_MAX", "2")]),
        (&["--config-file", path], &[]),
    ] {
        assert_eq!(
            error_of(args, variables),
            "--test-cluster-version-max can make a cluster unusable and is only for tests, which set \
             RAFTERY_ALLOW_TEST_FLAGS=1"
        );
    }
    let config = run_with(&[flag], &[("RAFTERY_ALLOW_TEST_FLAGS", "1")]).expect("valid");
    assert_eq!(config.cluster_version_max, Some(2));
}

#[test]
fn an_error_in_a_variable_names_the_variable() {
    assert_eq!(
        error_of(&[], &[("ETCD_LOG_LEVEL", "loud")]),
        "ETCD_LOG_LEVEL: \"loud\" is not one of debug, info, warn, error"
    );
}

#[test]
fn an_error_in_the_file_names_file_and_position() {
    let file = file("name: a\nelection-timeout: soon\n");
    let path = file.path().to_str().expect("UTF-8");
    let message = error_of(&["--config-file", path], &[]);
    assert!(message.starts_with(&format!("--config-file={path}: election-timeout: \"soon\"")));
    assert!(message.ends_with("at line 2 column 19"), "{message}");
    assert_eq!(
        error_of(&["--config-file=/no/such/file"], &[]),
        "--config-file=/no/such/file: No such file or directory (os error 2)"
    );
}

#[test]
fn the_version_is_readable_for_etcds_scripts() {
    assert_eq!(
        printed(&["--version"]),
        format!("etcd Version: {ETCD_VERSION}\nraftery-node Version: {VERSION}\n")
    );
    assert_eq!(printed(&["-version"]), printed(&["--version"]));
}

#[test]
fn the_help_has_examples_variables_and_exit_codes() {
    for flag in ["--help", "-h", "-help"] {
        let help = printed(&[flag]);
        for part in [
            "--initial-cluster-state",
            "Examples:",
            "ETCD_DATA_DIR",
            "Exit codes:",
        ] {
            assert!(help.contains(part), "{part} in\n{help}");
        }
    }
}

#[test]
fn help_names_the_flags_without_effect() {
    // etcd's and Kubernetes' test tools look for these in the output.
    let help = printed(&["--help"]);
    for flag in [
        "--snapshot-catchup-entries",
        "--unsafe-no-fsync",
        "--cert-file",
    ] {
        assert!(help.contains(flag), "{flag} in\n{help}");
    }
}
