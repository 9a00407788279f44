use std::convert::Infallible;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures::{FutureExt, StreamExt};
use tonic::Code;

use super::*;

const BYTES_MAX: usize = 100 << 10;

fn frame(flag: u8, content: &[u8]) -> Vec<u8> {
    [&[flag][..], &(content.len() as u32).to_be_bytes(), content].concat()
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

/// Returns messages whose bytes arrive in pieces of `size`.
fn arriving(bytes: &[u8], size: usize, ends: bool) -> Messages {
    let pieces = bytes.chunks(size).map(Bytes::copy_from_slice);
    let pieces: Vec<_> = pieces.map(Ok::<_, Infallible>).collect();
    let body = match ends {
        true => Body::from_stream(stream::iter(pieces)),
        false => Body::from_stream(stream::iter(pieces).chain(stream::pending())),
    };
    let memory = Pool::shared("requests", 1 << 20, &Metrics::new());
    Reception::new(memory.into(), &Metrics::new()).messages(Caller::unique(), body, BYTES_MAX, true)
}

#[tokio::test]
async fn messages_arrive_whole_and_unpacked_wherever_they_are_split() {
    let contents = [&b"small"[..], b"", &[7; BYTES_MAX]];
    let sent = contents.map(|content| [frame(0, content), frame(1, &gzip(content))].concat());
    let expected = contents.map(|content| frame(0, content).repeat(2));
    for size in [3, 7, 1_000, usize::MAX] {
        let body = arriving(&sent.concat(), size, true).into_stream();
        assert!(body.collect().await.unwrap().to_bytes() == expected.concat());
    }
}

#[tokio::test]
async fn a_unary_message_is_complete_only_when_its_request_has_ended() {
    let sent = [frame(0, b"ab"), b"ignored".to_vec()].concat();
    assert!(arriving(&sent, 3, false).only().now_or_never().is_none());
    let message = arriving(&sent, 3, true).only().await.unwrap();
    assert_eq!(message.content(), b"ab");
}

#[tokio::test]
async fn bad_messages_are_refused_with_their_reason() {
    let packed = gzip(b"content");
    let mut wrong_sum = packed.clone();
    wrong_sum[packed.len() - 8] ^= 1;
    let too_large = gzip(&vec![0; BYTES_MAX + 1]);
    let halves = gzip(&vec![0; BYTES_MAX / 2 + 1]).repeat(2);
    for (sent, code, reason) in [
        (frame(1, &too_large), Code::ResourceExhausted, "max 102400"),
        (frame(1, &halves), Code::ResourceExhausted, "max 102400"),
        (frame(1, &wrong_sum), Code::Internal, "decompress"),
        (frame(1, &packed[..12]), Code::Internal, "decompress"),
        (frame(1, b"no gzip at all"), Code::Internal, "decompress"),
        (frame(2, b""), Code::Internal, "format 2"),
        (frame(0, b"ab")[..6].to_vec(), Code::Internal, "ends within"),
    ] {
        let refused = arriving(&sent, 9, true).only().await.err().unwrap();
        assert_eq!(refused.code(), code, "{refused}");
        assert!(refused.message().contains(reason), "{refused}");
    }
}

#[tokio::test]
async fn a_stream_may_be_idle_between_its_messages_but_not_within_one() {
    let message = frame(0, &[7, 7]);
    for sent in 0..=2 * message.len() {
        let body = arriving(&message.repeat(2)[..sent], 3, false).into_stream();
        let ended = tokio::time::timeout(2 * REQUEST_STALL_MAX, body.collect()).await;
        let is_idle = sent % message.len() == 0;
        assert_eq!(ended.is_err(), is_idle, "after {sent} bytes");
    }
}
