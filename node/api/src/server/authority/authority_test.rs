//! Tests of what the HTTP/2 library gets in place of a client's frames.

use loona_hpack::{Decoder, Encoder};

use super::*;
use crate::server::frame_head::{CONTINUATION, END_HEADERS, HEADERS, PADDED, PRIORITY};

const DATA: u8 = 0;
const END_STREAM: u8 = 1;
/// Three requests to `www.example.com` with Huffman's code, from RFC 7541, C.4. They refer to each other.
const EXAMPLES: [&[u8]; 3] = [
    b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff",
    b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf",
    b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x89\x25\xa8\x49\xe9\x5b\xb8\xe8\xb4\xbf",
];
/// The authority `/`, which enters the table.
const INVALID: &[u8] = b"\x41\x01/";
const REPLACED: &[u8] = b"\0\x0a:authority\x07invalid";

type Field = (Vec<u8>, Vec<u8>);

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let [_, a, b, c] = (payload.len() as u32).to_be_bytes();
    [&[a, b, c, kind, flags, 0, 0, 0, 1][..], payload].concat()
}

fn headers(fields: &[u8]) -> Vec<u8> {
    frame(HEADERS, END_HEADERS, fields)
}

/// Returns what the library gets if `sent` arrives in pieces of this size, and whether the repair has finished.
fn repaired(sent: &[u8], size: usize) -> io::Result<(Vec<u8>, bool)> {
    let (mut repair, mut passed) = (AuthorityRepair::default(), Vec::new());
    let mut pieces = sent.chunks(size);
    loop {
        match repair.advance()? {
            Next::Pass(bytes) => passed.extend_from_slice(&bytes),
            Next::Finish(bytes) => {
                passed.extend_from_slice(&bytes);
                passed.extend(pieces.flatten());
                return Ok((passed, true));
            }
            Next::Read => match pieces.next() {
                Some(piece) => repair.push(piece),
                None => return Ok((passed, false)),
            },
            Next::Yield => {}
        }
    }
}

/// Decodes frames that contain only headers.
fn decode(mut bytes: &[u8]) -> Vec<Vec<Field>> {
    let (mut decoder, mut blocks) = (Decoder::new(), Vec::new());
    while let Frame::Headers(block) = frames::first(bytes) {
        blocks.push(decoder.decode(&block.fields).unwrap());
        bytes = &bytes[block.frame_bytes..];
    }
    assert!(bytes.is_empty());
    blocks
}

#[test]
fn a_valid_or_malformed_first_request_is_left_alone() {
    for first in [EXAMPLES[0], b"\x83\x86", b"\x41\x7f", b"\xff\x7f"] {
        let sent = [frame(4, 0, &[]), headers(first), headers(INVALID)].concat();
        for size in [1, 7, sent.len()] {
            assert_eq!(repaired(&sent, size).unwrap(), (sent.clone(), true));
        }
    }
}

#[test]
fn the_authorities_of_real_clients_are_replaced() {
    for authority in [
        "10.0.0.1:2379,10.0.0.2:2379",
        "tmp%2Fetcd.sock",
        "/run/etcd.sock",
        "http://10.0.0.1:2379",
        "#initially=[10.0.0.1:2379]",
        "",
    ] {
        let fields = Encoder::new().encode([(&b":authority"[..], authority.as_bytes())]);
        let passed = repaired(&headers(&fields), 100).unwrap();
        assert_eq!(passed, (headers(REPLACED), false), "{authority}");
    }
}

#[test]
fn later_requests_keep_their_headers() {
    let large = vec![b'x'; 20 << 10];
    let large = Encoder::new().encode([(&b"token"[..], &large[..])]);
    let later = [EXAMPLES.map(headers).concat(), headers(&large)].concat();
    let (passed, _) = repaired(&[&headers(INVALID)[..], &later[..]].concat(), 5).unwrap();
    assert_eq!(decode(&passed)[1..], decode(&later)[..]);
}

#[test]
fn padded_and_continued_headers_are_joined() {
    let flags = END_STREAM | PADDED | PRIORITY;
    let sent = [
        frame(HEADERS, flags, b"\x02prio.\x41\x01\0\0"),
        frame(CONTINUATION, END_HEADERS, b"/"),
        frame(DATA, 0, &headers(INVALID)),
        // The same authority, from the table.
        headers(b"\xbe"),
    ];
    let expected = [
        frame(HEADERS, END_STREAM | END_HEADERS, REPLACED),
        frame(DATA, 0, &headers(INVALID)),
        headers(REPLACED),
    ];
    for size in [1, 10, 1_000] {
        assert_eq!(repaired(&sent.concat(), size).unwrap().0, expected.concat());
    }
}

#[test]
fn headers_that_would_take_much_memory_end_the_connection() {
    let endless = [
        frame(HEADERS, 0, &[]),
        frame(CONTINUATION, 0, &[]).repeat(100),
    ];
    for (sent, case) in [
        (headers(&vec![0x82; 1 << 20])[..9].to_vec(), "a large frame"),
        (endless.concat(), "many frames"),
        (headers(&[0xbe; 2_000]), "many headers from the table"),
        (headers(b"\x3f\xe1\xff\x03\x82"), "a large table"),
    ] {
        let sent = [headers(INVALID), sent].concat();
        assert!(repaired(&sent, 100).is_err(), "{case}");
    }
}

#[test]
fn damaged_frames_cause_no_panic() {
    let valid = [headers(INVALID), EXAMPLES.map(headers).concat()].concat();
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..5_000 {
        let mut sent = valid.clone();
        for _ in 0..3 {
            sent[random.usize(..valid.len())] = random.u8(..);
        }
        let _ = repaired(&sent, random.usize(1..100));
    }
}
