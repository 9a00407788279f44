//! Random and damaged documents for every method, for two seconds or for `RAFTERY_FUZZ_SECONDS`.

use std::time::{Duration, Instant};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use bytes::Bytes;
use fastrand::Rng;
use serde_json::Value;

use super::answers::line;
use super::boundary::Boundary;
use super::decode::{LIST_ITEMS_MAX, decode};
use super::encode::{Encoder, Pause};
use super::schema::{Field, FieldKind, MessageType, Signature};
use super::syntax::Reader;
use crate::methods::METHODS;

/// The largest document that a node takes by default.
const DOCUMENT_BYTES_MAX: usize = 6 << 20;
/// Twice the memory that the test itself needs for its copies of the largest document.
const PEAK_GROWTH_MIB_MAX: u64 = 128;
/// Documents up to this size are also compared with what serde_json reads.
const COMPARED_BYTES_MAX: usize = 16 << 10;
#[rustfmt::skip]
const FRAGMENTS: [&[u8]; 30] = [
    b"{", b"}", b"[", b"]", b",", b":", b"\"", b"\\", b"\\u", b"\\ud800", b"\\ud83d\\ude00", b"\\/", b"null", b"true",
    b"-", b"0", b"1e", b"e-", b".", b"99999999999999999999", b"e2147483647", b"=", b" ", b"\n", b"\xff", b"\xc3\xa9",
    b"{},", b"-1,", b"\"\",", b"{\"success\":[{\"request_txn\":",
];

#[test]
fn no_json_document_harms_the_decoder() {
    let setting = |name| {
        std::env::var(name)
            .ok()
            .map(|text| text.parse::<u64>().expect("a number"))
    };
    let seed = setting("SEED").unwrap_or_else(|| fastrand::u64(..));
    let duration = Duration::from_secs(setting("RAFTERY_FUZZ_SECONDS").unwrap_or(2));
    println!("SEED={seed}");
    let signatures = METHODS
        .iter()
        .filter_map(|method| Signature::of(method.path));
    let types: Vec<_> = signatures
        .flat_map(|types| [types.request, types.answer])
        .collect();
    let (rng, began, peak_before) = (&mut Rng::with_seed(seed), Instant::now(), peak_memory_mib());
    let (mut documents, mut accepted) = (0_u64, 0_u64);
    while documents < 1_000 || began.elapsed() < duration {
        let message = types[rng.usize(..types.len())];
        let mut document = random_message(rng, message, 8).into_bytes();
        let damages = rng.usize(..4);
        for _ in 0..damages {
            damage(rng, &mut document);
        }
        let is_accepted = check(rng, message, &document);
        assert!(is_accepted || damages > 0, "{}", document.escape_ascii());
        documents += 1;
        accepted += u64::from(is_accepted);
    }
    let growth = peak_memory_mib() - peak_before;
    println!(
        "figure: {documents} documents, {accepted} accepted; the peak of memory grew by {growth} MiB"
    );
    assert!(growth <= PEAK_GROWTH_MIB_MAX && accepted < documents);
}

/// Returns true if the decoder accepts the document.
fn check(rng: &mut Rng, message: MessageType, document: &[u8]) -> bool {
    let mut encoded = Vec::new();
    let result = decode(message, document, &mut encoded);
    // A negative number takes eleven bytes, and no text is shorter than three.
    assert!(encoded.len() <= 2 * document.len() + 11 * LIST_ITEMS_MAX);
    let is_compared = document.len() <= COMPARED_BYTES_MAX;
    if is_compared && serde_json::from_slice::<Value>(document).is_ok() {
        assert_eq!(
            Reader::new(document).skip_value(),
            Ok(()),
            "{}",
            document.escape_ascii()
        );
    }
    if let Err(error) = result {
        assert!(error.0.len() < 512, "{error}");
        return false;
    }
    let (mut boundary, cut) = (Boundary::default(), rng.usize(..=document.len()));
    let end = boundary
        .find(&document[..cut])
        .or_else(|| Some(cut + boundary.find(&document[cut..])?));
    let mut again = Vec::new();
    decode(
        message,
        &document[..end.expect("an object ends")],
        &mut again,
    )
    .expect("the same document");
    assert!(again == encoded);
    if is_compared {
        serde_json::from_slice::<serde::de::IgnoredAny>(&document[..end.unwrap()])
            .expect("valid JSON");
        let json = encode_in_pieces(rng, message, &encoded);
        let whole = line(message, encoded.clone().into()).expect("a message");
        assert_eq!(whole, [b"{\"result\":", &json[..], b"}\n"].concat());
        again.clear();
        decode(message, &json, &mut again).expect("what the encoder writes");
        assert_eq!(again, encoded, "{}", document.escape_ascii());
    }
    true
}

fn encode_in_pieces(rng: &mut Rng, message: MessageType, mut rest: &[u8]) -> Vec<u8> {
    let (mut json, mut input) = (Vec::new(), Bytes::new());
    let mut encoder = Encoder::begin(message, rest.len(), &mut json);
    loop {
        let bytes_max = json.len() + rng.usize(1..40);
        match encoder
            .write(&mut input, &mut json, bytes_max)
            .expect("a message")
        {
            Pause::NeedsInput => {
                let next = rest.split_off(..rng.usize(1..=rest.len().min(40))).unwrap();
                input = [&input[..], next].concat().into();
            }
            Pause::OutputIsFull => {}
            Pause::Done => return json,
        }
    }
}

fn random_message(rng: &mut Rng, message: MessageType, depth: usize) -> String {
    let mut members = Vec::new();
    let mut has_oneof = false;
    for field in message.fields() {
        if depth == 0
            || rng.bool()
            || (field.oneof.is_some() && std::mem::replace(&mut has_oneof, true))
        {
            continue;
        }
        let name = if rng.bool() {
            &field.name
        } else {
            &field.camel_case_name
        };
        let value = if field.is_list {
            let items: Vec<_> = (0..rng.usize(..4))
                .map(|_| random_value(rng, field, depth))
                .collect();
            format!("[{}]", items.join(","))
        } else {
            random_value(rng, field, depth)
        };
        members.push(format!("\"{name}\":{value}"));
    }
    if rng.u8(..8) == 0 {
        members.push(r#" "unknown" : [ {"a":null}, -1.5E+3, "}\"" ] "#.to_owned());
    }
    rng.shuffle(&mut members);
    format!("{{{}}}", members.join(","))
}

fn random_value(rng: &mut Rng, field: &Field, depth: usize) -> String {
    match &field.kind {
        FieldKind::Bool => rng.bool().to_string(),
        FieldKind::Int64 => (rng.i64(..) >> rng.u32(..64)).to_string(),
        FieldKind::Uint32 => format!("{}.0e1", rng.u16(..)),
        FieldKind::Uint64 => format!("\"{}\"", rng.u64(..)),
        FieldKind::String => {
            let characters = (0..rng.usize(..20)).map(|_| rng.char(..'\u{100}'));
            Value::from(characters.collect::<String>()).to_string()
        }
        FieldKind::Bytes => {
            let bytes: Vec<u8> = (0..rng.usize(..50)).map(|_| rng.u8(..)).collect();
            let engine = if rng.bool() {
                BASE64_STANDARD
            } else {
                BASE64_URL_SAFE_NO_PAD
            };
            format!("\"{}\"", engine.encode(bytes))
        }
        FieldKind::Enum(values) if rng.bool() => {
            format!("\"{}\"", values[rng.usize(..values.len())].0)
        }
        FieldKind::Enum(_) => rng.i32(-1..9).to_string(),
        FieldKind::Message(message) => random_message(rng, *message, depth - 1),
    }
}

fn damage(rng: &mut Rng, document: &mut Vec<u8>) {
    let start = rng.usize(..=document.len());
    let end = document.len().min(start + rng.usize(..40));
    let fragment = FRAGMENTS[rng.usize(..FRAGMENTS.len())];
    let part = if rng.bool() {
        fragment
    } else {
        &document[start..end]
    };
    let (replaced, inserted) = match rng.u32(..1_000) {
        0 => (
            start..start,
            part.repeat(rng.usize(..DOCUMENT_BYTES_MAX) / part.len().max(1)),
        ),
        1..50 => (start..start, part.repeat(rng.usize(..2 * LIST_ITEMS_MAX))),
        50..500 => (start..start, part.to_vec()),
        500..750 => (start..end, fragment.to_vec()),
        _ => (start..end.min(start + 1), vec![rng.u8(..)]),
    };
    document.splice(replaced, inserted);
    document.truncate(DOCUMENT_BYTES_MAX);
}

fn peak_memory_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.expect("the peak").trim_end_matches("kB").trim();
    kib.parse::<u64>().expect("a number") >> 10
}
