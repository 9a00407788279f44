use super::*;

const DEPLOYMENT: &[u8] = include_bytes!("../../testdata/deployment-3.pb");
const SECRET: &[u8] = include_bytes!("../../testdata/secret-1.pb");
const JSON_SECRET: &[u8] = include_bytes!("../../testdata/secret.json");

fn formatted(value: &[u8]) -> Value {
    Value::new(b"key", value, View::Formatted, false)
}

/// Returns a field of protobuf with a length.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let (mut bytes, mut length) = (vec![(number << 3) | 2], content.len());
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    [&bytes, content].concat()
}

fn envelope(object: &[u8]) -> Vec<u8> {
    let kind = [field(1, b"example/v1"), field(2, b"Widget")].concat();
    [b"k8s\0".to_vec(), field(1, &kind), field(2, object)].concat()
}

#[test]
fn json_keeps_its_numbers_its_order_and_its_strings() {
    let value =
        " {\"z\":18446744073709551617,\"a\":[1.10,1e999,{ },[]],\"z\":\"{\\\",\u{202e}\\\\\"}\n";
    let expected = r#"{
  "z": 18446744073709551617,
  "a": [
    1.10,
    1e999,
    {},
    []
  ],
  "z": "{\",\u202e\\"
}"#;
    assert_eq!(formatted(value.as_bytes()).text, expected);
}

#[test]
fn malformed_and_excessive_values_are_shown_raw() {
    let nested = |depth, inner: &str| "[".repeat(depth) + inner + &"]".repeat(depth);
    for value in [
        b"{\"a\": 1".to_vec(),
        b"{} {}".to_vec(),
        b"[\"\xff\"]".to_vec(),
        nested(100_000, "").into_bytes(),
        nested(DEPTH_MAX, &("0,".repeat(100_000) + "0")).into_bytes(),
        b"k8s\0".to_vec(),
        b"k8s\0\x0a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01".to_vec(),
        DEPLOYMENT[..DEPLOYMENT.len() / 2].to_vec(),
        envelope(b"\x0a\x05ab"),
        [envelope(b""), field(3, b"gzip")].concat(),
        envelope(&(1..DEPTH_MAX).fold(b"\x08\0".repeat(100_000), |it, _| field(2, &it))),
    ] {
        assert_eq!(formatted(&value), Value::new(b"", &value, View::Raw, true));
    }
}

#[test]
fn a_deployment_of_a_real_api_server_has_named_fields() {
    let Value { format, text, .. } = formatted(DEPLOYMENT);
    assert_eq!(format, Format::Kubernetes);
    for part in [
        "apiVersion: apps/v1\nkind: Deployment\nmetadata:\n  name: web\n  namespace: default\n",
        "\n  creationTimestamp: 20",
        "\n  labels:\n    app: web\nspec:\n  replicas: 3\n",
        "\n      containers:\n        - name: web\n          image: example/web:1.0\n",
        "\n            limits:\n              memory: 64Mi\n",
        "\n  paused: false\n",
    ] {
        assert!(text.contains(part), "{part:?} is not in\n{text}");
    }
}

#[test]
fn unknown_fields_are_a_tree_of_numbers() {
    let spec = [
        b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01".to_vec(),
        field(2, b"hi"),
        field(3, b"one\nkind: two"),
        field(4, b"\xff\x1b"),
    ];
    let object = [field(1, &field(1, b"name")), field(2, &spec.concat())].concat();
    let expected = r"apiVersion: example/v1
kind: Widget
metadata:
  name: name
2:
  1: -1
  2: hi
  3: |
    one
    kind: two
  4: \xff\x1b
";
    assert_eq!(formatted(&envelope(&object)).text, expected);
}

#[test]
fn decoding_stops_at_the_greatest_depth() {
    let object = (0..5_000).fold(Vec::new(), |it, _| field(2, &it));
    let text = formatted(&envelope(&object)).text;
    assert_eq!(
        text.lines().filter(|it| it.trim() == "2:").count(),
        DEPTH_MAX
    );
}

#[test]
fn no_damaged_byte_lets_a_control_character_through() {
    for (at, byte) in (0..DEPLOYMENT.len()).flat_map(|at| [(at, 0x1b), (at, 0xff)]) {
        let mut value = DEPLOYMENT.to_vec();
        value[at] = byte;
        let is_control = |c: char| c.is_control() && !matches!(c, '\n' | '\t');
        assert!(!formatted(&value).text.contains(is_control), "byte {at}");
    }
}

#[test]
fn a_secret_is_hidden_in_each_view_until_it_is_revealed() {
    let cases: [(&[u8], &[u8]); 7] = [
        (b"any", SECRET),
        (b"any", &SECRET[..40]),
        (b"any", JSON_SECRET),
        (b"any", &JSON_SECRET[..JSON_SECRET.len() / 2]),
        (b"any", br#"{"items": [{"data": {}, "kind" : "Secret"}]}"#),
        (b"any", b"data: {}\nkind: Secret"),
        (b"/other/secrets/default/name", b"\x01"),
    ];
    for (key, value) in cases {
        for view in [View::Formatted, View::Raw, View::Hex] {
            let hidden = Value::new(key, value, view, false);
            assert_eq!((hidden.format, &*hidden.text), (Format::Hidden, ""));
            assert_ne!(Value::new(key, value, view, true).text, "");
        }
    }
    let revealed = Value::new(b"any", SECRET, View::Formatted, true).text;
    assert!(revealed.contains("\ndata:\n  password: first-password\n"));
    assert_eq!(formatted(br#"{"kind":"SecretStore"}"#).format, Format::Json);
}

#[test]
fn the_hex_view_has_offsets_digits_and_characters() {
    let expected = "000000  3031 3233 3435 3637 3839 6162 6364 6566  0123456789abcdef\n\
                    000010  00ff 7e                                  ..~\n";
    assert_eq!(hex_dump(b"0123456789abcdef\0\xff~"), expected);
}
