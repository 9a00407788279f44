use std::time::Duration;

use super::*;
use crate::listen_url::ListenUrl;

fn rendered() -> Options {
    Options {
        data_dir: Some("/data".into()),
        heartbeat_interval: Some(Interval(Duration::from_millis(100))),
        election_timeout: Some(Interval(Duration::from_secs(1))),
        listen_client_urls: Some(ListenUrls(vec![ListenUrl::any(2379)])),
        managed: Some(true),
        ledger_mongodb_uri_file: Some("/uri".into()),
        ..Options::default()
    }
}

#[test]
fn yaml_contains_only_the_given_settings() {
    assert_eq!(
        rendered().to_yaml(),
        "data-dir: /data\n\
         heartbeat-interval: 100ms\n\
         election-timeout: 1s\n\
         listen-client-urls: http://0.0.0.0:2379\n\
         managed: true\n\
         ledger-mongodb-uri-file: /uri\n"
    );
}

#[test]
fn yaml_is_parsed_as_written() {
    assert_eq!(
        Options::from_yaml(&rendered().to_yaml()).expect("rendered YAML is valid"),
        rendered()
    );
    let nothing = Options::default();
    assert_eq!(
        Options::from_yaml(&nothing.to_yaml()).expect("rendered YAML is valid"),
        nothing
    );
}

#[test]
fn empty_yaml_contains_no_settings() {
    for text in ["", "\n", "# nothing yet\n", "{}", "data-dir:\nname:"] {
        assert_eq!(
            Options::from_yaml(text).expect("an empty file is valid"),
            Options::default(),
            "{text:?}"
        );
    }
}

#[test]
fn yaml_accepts_milliseconds_as_numbers() {
    let options = Options::from_yaml("heartbeat-interval: 100\nelection-timeout: '2000'");
    let options = options.expect("valid");
    assert_eq!(
        options.heartbeat_interval,
        Some(Interval(Duration::from_millis(100)))
    );
    assert_eq!(
        options.election_timeout,
        Some(Interval(Duration::from_secs(2)))
    );
}

#[test]
fn yaml_errors_name_the_field_and_the_position() {
    let error_of = |text| Options::from_yaml(text).expect_err("bad").to_string();
    assert_eq!(
        error_of("name: a\nelection-timeout: soon"),
        "election-timeout: \"soon\" is neither a number of milliseconds (100) nor a \
         duration (100ms) at line 2 column 19"
    );
    assert_eq!(
        error_of("initial-cluster-state: old"),
        "initial-cluster-state: \"old\" is not one of new, existing at line 1 column 24"
    );
}
