use std::time::Duration;

use super::*;
use crate::durations::Interval;

/// Returns the settings, the ignored keys and the warnings, or the error without the name of the file.
fn read(content: impl AsRef<[u8]>) -> Result<(Options, Vec<String>, Vec<String>), String> {
    let file = tempfile::NamedTempFile::new().expect("temporary file");
    std::fs::write(&file, content).expect("written");
    let prefix = format!("--config-file={}", file.path().display());
    let short = |text: &str| text.strip_prefix(&prefix).expect(text).to_owned();
    let mut warnings = Vec::new();
    let parsed = parse_file(file.path(), &mut warnings);
    let (options, others) = parsed.map_err(|error| short(&error.to_string()))?;
    let ignored = others.check().map_err(|error| short(&error.to_string()))?;
    Ok((
        options,
        ignored,
        warnings.iter().map(|w| short(w)).collect(),
    ))
}

fn options(content: impl AsRef<[u8]>) -> Options {
    read(content).expect("valid").0
}

#[test]
fn encodings_and_framing_make_no_difference() {
    let text = "name: zürich\r\nlog-level: warn\r\n";
    let expected = options(text);
    assert_eq!(expected.name.as_deref(), Some("zürich"));
    let marked = format!("\u{feff}{text}");
    let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect();
    for content in [
        marked.clone().into_bytes(),
        format!("\u{feff}---\n{text}").into_bytes(),
        format!("{text}---\n# nothing\n").into_bytes(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        assert_eq!(options(&content), expected, "{content:?}");
    }
}

#[test]
fn values_have_the_spellings_of_yaml_1_1() {
    let text = "
strict-reconfig-check: no
force-new-cluster: On
peer-transport-security: {auto-tls: y}
discovery-insecure-transport: yes
quota-backend-bytes: 4.294967296e+09
max-request-bytes: 2_000_000
max-txn-ops: '256'
segment-bytes: 0x100000
election-timeout: 2e3
auto-compaction-retention: ''
log-level: ''
listen-client-urls: ''";
    let expected = Options {
        strict_reconfig_check: Some(false),
        force_new_cluster: Some(true),
        peer_auto_tls: Some(true),
        quota_backend_bytes: Some(4 << 30),
        max_request_bytes: Some(2_000_000),
        max_txn_ops: Some(256),
        segment_bytes: Some(1 << 20),
        election_timeout: Some(Interval(Duration::from_secs(2))),
        ..Options::default()
    };
    assert_eq!(options(text), expected);
}

#[test]
fn text_stays_as_it_is_written() {
    for text in ["no", "007", "1.10", "0x10", "1e3", "true"] {
        let read = options(format!("name: {text}\ndata-dir: {text}"));
        assert_eq!(
            (read.name, read.data_dir),
            (Some(text.into()), Some(text.into()))
        );
    }
    let token = options("initial-cluster-token: ''").initial_cluster_token;
    assert_eq!(token.as_deref(), Some(""));
}

#[test]
fn the_last_of_repeated_keys_counts_with_a_warning() {
    let text = "name: a\npeer-transport-security: {key-file: a}\nname: b\n\
                peer-transport-security: {cert-file: b}\npeer-cert-file: c";
    let (read, _, warnings) = read(text).expect("valid");
    assert_eq!(read, options("name: b\npeer-cert-file: c"));
    let expected = [
        " has name more than once; the last one counts",
        " has peer-transport-security more than once; the last one counts",
        ": peer-cert-file overrides its key in a section",
    ];
    assert_eq!(warnings, expected);
}

#[test]
fn a_section_may_take_in_the_other_one() {
    let text = "client-transport-security: &tls {cert-file: a, key-file: b, trusted-ca-file: c}\n\
                peer-transport-security: {cert-file: d, <<: *tls, key-file: e}";
    let flat = "{cert-file: a, key-file: b, trusted-ca-file: c, \
                 peer-cert-file: d, peer-key-file: e, peer-trusted-ca-file: c}";
    assert_eq!(read(text), read(flat));
}

#[test]
fn old_keys_are_ignored_where_that_is_safe() {
    let text = "gone:\nclient-transport-security: {ca-file: '', client-key-file: a}\n\
                peer-transport-security: {ca-file: a, trusted-ca-file: a}";
    let expected = [
        "client-transport-security.ca-file",
        "client-transport-security.client-key-file",
        "gone",
        "peer-transport-security.ca-file",
    ];
    assert_eq!(read(text).expect("valid").1, expected);
}

#[test]
fn doubtful_content_is_refused_with_its_place() {
    for (content, message) in [
        (
            &b"max-txn-ops: 010"[..],
            "max-txn-ops: \"010\" could be octal or decimal; remove the leading zero at line 1 column 14",
        ),
        (
            b"\nquota-backend-bytes: 8GB",
            "quota-backend-bytes: \"8GB\" is not a whole number without a unit at line 2 column 22",
        ),
        (
            b"max-txn-ops: 1.5",
            "max-txn-ops: 1.5 is not an exact whole number at line 1 column 14",
        ),
        (
            b"peer-transport-security:\n  auto-tls: maybe",
            "peer-transport-security.auto-tls: \"maybe\" is not one of true, false at line 2 column 13",
        ),
        (
            b"name: a\n# Z\xfcrich",
            "line 2 is not UTF-8; save the file as UTF-8",
        ),
        (b"\xff\xfea", "line 1 is not UTF-8; save the file as UTF-8"),
        (
            b"name: a\n---\nname: b",
            "the file has more than one YAML document; remove the line \"---\" between them",
        ),
        (
            b"ETCD_NAME=a",
            "invalid type: string \"ETCD_NAME=a\", expected lines of the form \"key: value\"",
        ),
    ] {
        assert_eq!(read(content).expect_err(message), format!(": {message}"));
    }
}

#[test]
fn damage_from_copying_is_named() {
    for (content, end) in [
        (
            "log-outputs:\n\t- stderr",
            "(line 2 is indented with a tab; use spaces)",
        ),
        (
            "name:\u{a0}a\nmanaged: no",
            "(line 1 has a no-break space; use an ordinary one)",
        ),
        (
            "```yaml\nname: a\n```",
            "(line 1 is a Markdown code fence; remove it)",
        ),
    ] {
        let message = read(content).expect_err(content);
        assert!(message.ends_with(end), "{message}");
    }
}

#[test]
fn absurd_files_are_refused_with_their_limit() {
    let aliases = |name: &str, count| vec![format!("*{name}"); count].join(",");
    let level = |at: usize| format!("a{}: &a{0} [{}]\n", at + 1, aliases(&format!("a{at}"), 9));
    let bomb = format!("a0: &a0 x\n{}", String::from_iter((0..12).map(level)));
    let long = "x".repeat(100_000);
    for (content, limit) in [
        ("#".repeat(2 << 20), "limit of 1 MiB"),
        (
            format!("cors: {}", "[".repeat(500_000)),
            "1000 opening brackets",
        ),
        (format!("cors:\n{}x", "- ".repeat(100_000)), "32 levels"),
        ("cors: &a !tag [*a]".to_owned(), "32 levels"),
        ("<<: &a {<<: *a}".to_owned(), "32 levels"),
        (bomb, "expand to 1 MiB"),
        (
            format!("name: &a {long}\ncors: [{}]", aliases("a", 100_000)),
            "expand to 1 MiB",
        ),
    ] {
        let error = read(content).expect_err(limit);
        assert!(error.contains(limit) && error.len() < 300, "{error}");
    }
    let large = format!(
        "name: &a {long}\ninitial-cluster-token: *a\n#{}",
        long.repeat(9)
    );
    assert_eq!(options(large).name, Some(long));
}
