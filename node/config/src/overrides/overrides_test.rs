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

const STRICT: &str = "
listen-admin-urls: https://0.0.0.0:5
admin-cert-file: a
admin-key-file: b
admin-trusted-ca-file: c
trusted-ca-file: c
peer-trusted-ca-file: c
ledger-mongodb-ca-file: c
client-crl-file: d
peer-crl-file: d
client-cert-allowed-cn: a,b
client-cert-allowed-hostname: a
peer-cert-allowed-cn: a
peer-cert-allowed-hostname: a
cipher-suites: a
tls-min-version: TLS1.3
";

/// Returns the settings, and the flag that names the file.
fn parsed(
    file: &str,
    flags: &[&str],
    variables: &[(&str, &str)],
    is_kept: bool,
) -> (NodeConfig, String) {
    let path = tempfile::NamedTempFile::new().expect("temporary file");
    std::fs::write(&path, file).expect("written");
    let file_flag = format!("--config-file={}", path.path().display());
    let args = ["node", &file_flag]
        .into_iter()
        .chain(flags.iter().copied());
    let variables = variables.iter().map(|(k, v)| (k.into(), v.into()));
    let parsed = parse(args.map(OsString::from), variables, &|_, _| is_kept);
    let Invocation::Run { config, .. } = parsed.expect("valid") else {
        panic!("printed");
    };
    (*config, file_flag)
}

/// Returns the warnings, and why a first start is refused. `FILE` stands for the file in both.
fn outcome(
    file: &str,
    flags: &[&str],
    variables: &[(&str, &str)],
) -> (Vec<String>, Option<String>) {
    let (config, file_flag) = parsed(file, flags, variables, false);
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
fn no_flag_or_variable_weakens_the_tls_of_the_file() {
    let strict = format!("{SECURE}{STRICT}");
    let managed = "{managed: true, listen-admin-urls: 'http://127.0.0.1:5', listen-peer-urls: 'https://0.0.0.0:4'}";
    for (file, key, value) in [
        (SECURE, "listen-client-urls", "http://0.0.0.0:1"),
        (SECURE, "listen-client-http-urls", "http://0.0.0.0:9"),
        (SECURE, "listen-metrics-urls", "http://0.0.0.0:3"),
        (
            SECURE,
            "listen-peer-urls",
            "https://0.0.0.0:4,http://[::]:5",
        ),
        (SECURE, "advertise-client-urls", "http://a:1"),
        (SECURE, "initial-advertise-peer-urls", "http://a:4"),
        (
            SECURE,
            "initial-cluster",
            "default=https://a:4,b=http://b:4",
        ),
        (SECURE, "client-cert-auth", "false"),
        (SECURE, "peer-client-cert-auth", "false"),
        (SECURE, "peer-skip-client-san-verification", "true"),
        (SECURE, "ledger-mongodb-tls", "false"),
        (SECURE, "tls-max-version", "TLS1.2"),
        (SECURE, "cert-file", ""),
        (SECURE, "peer-key-file", ""),
        (&strict, "listen-admin-urls", "http://127.0.0.1:5"),
        (&strict, "trusted-ca-file", ""),
        (&strict, "trusted-ca-file", "other"),
        (&strict, "peer-trusted-ca-file", "other"),
        (&strict, "admin-trusted-ca-file", "other"),
        (&strict, "ledger-mongodb-ca-file", "other"),
        (&strict, "client-crl-file", "other"),
        (&strict, "peer-crl-file", ""),
        (&strict, "client-cert-allowed-cn", "a,c"),
        (&strict, "client-cert-allowed-hostname", ""),
        (&strict, "peer-cert-allowed-cn", "b"),
        (&strict, "peer-cert-allowed-hostname", "b"),
        (&strict, "cipher-suites", "a,b"),
        (&strict, "tls-min-version", "TLS1.2"),
        (managed, "peer-auto-tls", "true"),
    ] {
        let (variable, flag) = (variable_of(key), format!("--{key}={value}"));
        let (expected, _) = parsed(file, &[], &[], false);
        let variables = [(variable.as_str(), value)];
        // An empty variable counts as missing.
        let skipped = usize::from(value.is_empty());
        for (origin, flags) in [(&variable, &[][..]), (&format!("--{key}"), &[&*flag])]
            .into_iter()
            .skip(skipped)
        {
            let (mut config, _) = parsed(file, flags, &variables, false);
            let warning = config.warnings.pop().unwrap_or_default();
            assert!(
                warning.starts_with(&format!("{origin} is ignored")),
                "{flag}"
            );
            assert_eq!(config, expected, "{flag}");
        }
    }
}

#[test]
fn the_old_name_of_a_variable_is_ignored_too() {
    let variable = (
        "ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION",
        "true",
    );
    let (config, _) = parsed(SECURE, &[], &[variable], false);
    assert!(config.tls.peer.expect("has TLS").verifies_client_address);
}

#[test]
fn a_kept_variable_is_used_and_reported() {
    let (config, _) = parsed(SECURE, &[], &[("ETCD_CLIENT_CERT_AUTH", "false")], true);
    assert_eq!(config.kept_overrides[0].key, "client-cert-auth");
    assert_eq!(config.check_first_start(), Ok(()));
    assert!(
        !config
            .tls
            .client
            .expect("has TLS")
            .requires_client_certificate
    );
}

#[test]
fn a_variable_that_keeps_protection_only_warns() {
    let with_ca = format!("{SECURE}{STRICT}");
    for (file, variable) in [
        (
            SECURE,
            (
                "ETCD_LISTEN_CLIENT_URLS",
                "https://0.0.0.0:9,http://127.0.0.1:2",
            ),
        ),
        (&with_ca, ("ETCD_CLIENT_CERT_AUTH", "false")),
        (&with_ca, ("ETCD_CLIENT_CERT_ALLOWED_CN", "a")),
        (&with_ca, ("ETCD_CERT_FILE", "other")),
        (
            "listen-peer-urls: http://127.0.0.1:1",
            ("ETCD_LISTEN_PEER_URLS", "http://0.0.0.0:1"),
        ),
    ] {
        let (warnings, refusal) = outcome(file, &[], &[variable]);
        assert_eq!((warnings.len(), refusal), (1, None), "{variable:?}");
        assert!(warnings[0].contains(" overrides "), "{warnings:?}");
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
