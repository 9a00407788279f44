use std::ffi::OsString;

use super::*;
use crate::{Invocation, parse};

const SECURE: &str = "
listen-client-urls: https://0.0.0.0:1,http://127.0.0.1:2
advertise-client-urls: https://a:1
listen-metrics-urls: https://0.0.0.0:3
listen-peer-urls: https://0.0.0.0:4
initial-advertise-peer-urls: https://a:4
initial-cluster: default=https://a:4
ledger-mongodb-uri-file: uri
ledger-mongodb-tls: true
client-transport-security: {cert-file: a, key-file: b, client-cert-auth: true}
peer-transport-security: {cert-file: a, key-file: b, client-cert-auth: true}
";

/// Returns the warnings, and why a first start is refused. `FILE` stands for the file in both.
fn outcome(
    file: &str,
    flags: &[&str],
    variables: &[(&str, &str)],
) -> (Vec<String>, Option<String>) {
    let path = tempfile::NamedTempFile::new().expect("temporary file");
    std::fs::write(&path, file).expect("written");
    let file_flag = format!("--config-file={}", path.path().display());
    let args = ["node", &file_flag]
        .into_iter()
        .chain(flags.iter().copied());
    let variables = variables.iter().map(|(k, v)| (k.into(), v.into()));
    let Invocation::Run { config, .. } = parse(args.map(OsString::from), variables).expect("valid")
    else {
        panic!("printed");
    };
    let short = |text: &String| text.replace(&file_flag, "FILE");
    let refusal = config.check_first_start().err();
    let warnings = config.warnings.iter().map(short).collect();
    (warnings, refusal.map(|error| short(&error.to_string())))
}

#[test]
fn each_override_is_reported_without_its_values() {
    let file = "name: a\ninitial-cluster-token: secret\nlog-level: warn\nmax-txn-ops: 1";
    let variables = [
        ("ETCD_NAME", "b"),
        ("ETCD_INITIAL_CLUSTER_TOKEN", "other-secret"),
        ("ETCD_LOG_LEVEL", "warn"),
        ("ETCD_MAX_LEARNERS", "2"),
    ];
    let (warnings, refusal) = outcome(file, &["--name=c"], &variables);
    let expected = [
        "--name overrides ETCD_NAME",
        "--name overrides name of FILE",
        "ETCD_INITIAL_CLUSTER_TOKEN overrides initial-cluster-token of FILE",
    ];
    assert_eq!(
        (warnings, refusal),
        (expected.map(String::from).into(), None)
    );
}

#[test]
fn a_variable_that_removes_protection_ends_a_first_start() {
    for (key, value, harm) in [
        (
            "listen-client-urls",
            "http://0.0.0.0:1",
            "turns off TLS with http://0.0.0.0:1",
        ),
        (
            "listen-metrics-urls",
            "http://0.0.0.0:3",
            "turns off TLS with http://0.0.0.0:3",
        ),
        (
            "listen-peer-urls",
            "https://0.0.0.0:4,http://[::]:5",
            "turns off TLS with http://[::]:5",
        ),
        (
            "initial-cluster",
            "default=https://a:4,b=http://b:4",
            "turns off TLS with http://b:4",
        ),
        ("client-cert-auth", "false", "turns off client certificates"),
        (
            "peer-client-cert-auth",
            "false",
            "turns off client certificates",
        ),
        (
            "ledger-mongodb-tls",
            "false",
            "permits connections to MongoDB without TLS",
        ),
    ] {
        let variable = variable_of(key);
        let expected = format!(
            "{variable} overrides {key} of FILE and {harm}; unset the environment variable, or make the file \
             agree with it"
        );
        assert_eq!(
            outcome(SECURE, &[], &[(&variable, value)]).1,
            Some(expected)
        );
        // A flag is the user's own choice.
        let flag = format!("--{key}={value}");
        assert_eq!(outcome(SECURE, &[&flag], &[(&variable, value)]).1, None);
    }
}

#[test]
fn a_variable_that_keeps_protection_only_warns() {
    let with_ca = format!("{SECURE}trusted-ca-file: c");
    for (file, variable) in [
        (
            SECURE,
            (
                "ETCD_LISTEN_CLIENT_URLS",
                "https://0.0.0.0:9,http://127.0.0.1:2",
            ),
        ),
        (&with_ca, ("ETCD_CLIENT_CERT_AUTH", "false")),
        (
            "listen-peer-urls: http://127.0.0.1:1",
            ("ETCD_LISTEN_PEER_URLS", "http://0.0.0.0:1"),
        ),
    ] {
        let (warnings, refusal) = outcome(file, &[], &[variable]);
        assert_eq!((warnings.len(), refusal), (1, None), "{variable:?}");
    }
}

#[test]
fn a_variable_that_leaves_data_behind_ends_a_first_start() {
    for key in ["data-dir", "wal-dir"] {
        let root = tempfile::tempdir().expect("temporary directory");
        let path = |name: &str| root.path().join(name).display().to_string();
        let create = |name| std::fs::create_dir_all(path(name)).expect("created");
        let file = format!("{key}: {}", path("chosen"));
        let refusal = |name| outcome(&file, &[], &[(&variable_of(key), &path(name))]).1;
        assert_eq!(refusal("other"), None);
        create("chosen/lost+found");
        assert_eq!(refusal("other"), None);
        create("chosen/inner");
        assert_eq!(refusal("chosen/inner"), None);

        create("chosen/wal");
        let message = refusal("other").expect("refused");
        let (chosen, other) = (path("chosen"), path("other"));
        let harm = format!("leaves the data in {chosen} behind, since the node uses {other};");
        assert!(message.contains(&harm), "{message}");
        std::os::unix::fs::symlink(chosen, path("link")).expect("linked");
        assert_eq!(refusal("link"), None);
    }
}

#[test]
fn another_name_may_leave_the_default_directory_behind() {
    let root = tempfile::tempdir().expect("temporary directory");
    std::fs::create_dir_all(root.path().join("a.etcd/wal")).expect("created");
    // A name with slashes keeps the test out of the working directory.
    let file = format!("name: {}/a", root.path().display());
    let message = outcome(&file, &[], &[("ETCD_NAME", "b")])
        .1
        .expect("refused");
    assert!(
        message.contains("a.etcd behind, since the node uses b.etcd"),
        "{message}"
    );
}

#[test]
fn a_variable_must_not_leave_the_default_directory_behind_either() {
    let root = tempfile::tempdir().expect("temporary directory");
    let name = root.path().join("member").display().to_string();
    let outcome = || outcome(&format!("name: {name}"), &[], &[("ETCD_DATA_DIR", "other")]);
    assert_eq!(outcome(), (Vec::new(), None));
    std::fs::create_dir_all(format!("{name}.etcd/member")).expect("created");
    let message = outcome().1.expect("refused");
    assert!(message.contains("member.etcd behind"), "{message}");
}
