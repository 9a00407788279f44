use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, Response};
use futures::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use raftery_config::NodeConfig;
use tokio::sync::watch;
use tokio::time::timeout;

use super::*;
use crate::server::connection::http_server;
use crate::testing::run_for;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let head = Head {
        payload_bytes: payload.len(),
        kind,
        flags,
        stream: stream.to_be_bytes(),
    };
    [&head.encode(), payload].concat()
}

type Streams = BTreeMap<[u8; 4], Vec<u8>>;

/// Returns what each stream has got in which order, and the order of the frames that aren't data.
fn meaning(mut bytes: &[u8]) -> (Streams, Vec<Vec<u8>>) {
    let (mut streams, mut others) = (Streams::new(), Vec::new());
    let mut is_within_headers = false;
    while let Some(head) = Head::read(bytes) {
        let frame = bytes.split_off(..HEAD_BYTES + head.payload_bytes).unwrap();
        assert_eq!(is_within_headers, head.kind == CONTINUATION);
        is_within_headers = head.kind == HEADERS && head.flags & END_HEADERS == 0;
        let is_data = (head.kind, head.flags) == (DATA, 0);
        let kept = if is_data { &frame[HEAD_BYTES..] } else { frame };
        streams.entry(head.stream).or_default().extend(kept);
        others.extend((!is_data).then(|| frame.to_vec()));
    }
    assert!(bytes.is_empty());
    (streams, others)
}

#[test]
fn the_gate_keeps_the_meaning_of_random_frames() {
    for seed in 0..100 {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut sent = Vec::new();
        for _ in 0..3_000 {
            let (stream, size) = (rng.u32(1..5), [20, 20, 20, 300, 9_000][rng.usize(..5)]);
            let payload = vec![rng.u8(..); rng.usize(1..size)];
            sent.extend(match rng.u8(..20) {
                0 => frame(DATA, END_STREAM, stream, &payload),
                1 => frame(HEADERS, END_HEADERS, stream, &payload),
                2 => [HEADERS, CONTINUATION]
                    .map(|kind| frame(kind, u8::from(kind != HEADERS) * END_HEADERS, stream, b"h"))
                    .concat(),
                _ => frame(DATA, 0, stream, &payload),
            });
        }
        let (mut gate, mut passed, mut rounds) = (Gate::new(), Vec::new(), 0);
        let all = [&PREFACE[..], &sent].concat();
        let mut rest = &all[..];
        while !(rest.is_empty() && gate.input.is_empty() && gate.merged.is_empty()) {
            let arriving = rng.usize(..2_000).min(rest.len());
            (gate.input).extend_from_slice(rest.split_off(..arriving).unwrap());
            passed.extend_from_slice(&gate.next_bytes().unwrap());
            if !gate.is_open() && !gate.is_within_headers && rng.u8(..100) == 0 {
                gate.reopen();
                rounds += 1;
            }
        }
        assert!(rounds > 0, "seed {seed}");
        let is_equal = meaning(&passed[PREFACE.len()..]) == meaning(&sent);
        assert!(is_equal, "seed {seed}");
    }
}

#[tokio::test]
async fn a_client_waits_for_a_service_that_reads_nothing() {
    const MESSAGES: usize = 400_000;
    const MESSAGE: &[u8] = b"fifteen bytes..";
    let (client, server) = tokio::io::duplex(64 << 10);
    let (may_read, is_reading) = watch::channel(false);
    let bodies = RequestBodies::default();
    let server = TokioIo::new(Paced::new(server, Some(bodies.clone())));
    let service = service_fn(move |request: Request<_>| {
        let is_stalled = request.uri().path() == "/stalled";
        let (body, mut is_reading) = (bodies.add(request.into_body()), is_reading.clone());
        async move {
            drop(is_reading.wait_for(|it| *it || !is_stalled).await);
            let bytes = body.collect().await.unwrap().to_bytes();
            Ok::<_, Infallible>(Response::new(Body::from(bytes)))
        }
    });
    let http = http_server(&NodeConfig::default());
    tokio::spawn(async move { http.serve_connection(server, service).await });
    let handshake =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(client));
    let (mut client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);

    let (count, mut sent) = watch::channel(0);
    let messages = stream::iter(1..=MESSAGES).map(move |number| {
        count.send_replace(number);
        Ok::<_, Infallible>(Bytes::from_static(MESSAGE))
    });
    let post = |path, body| Request::post(format!("http://a{path}")).body(body).unwrap();
    let burst = client.send_request(post("/stalled", Body::from_stream(messages)));
    let limit = Duration::from_secs(60);
    let window_is_full = sent.wait_for(|sent| *sent >= (1 << 20) / MESSAGE.len());
    drop(timeout(limit, window_is_full).await.unwrap().unwrap());
    while sent.has_changed().unwrap_or(false) {
        sent.mark_unchanged();
        run_for(Duration::from_millis(200)).await;
    }
    let bytes = *sent.borrow() * MESSAGE.len();
    assert!(bytes < 3 << 20, "the server has taken {bytes} bytes");
    let other = client.send_request(post("/other", Body::empty()));
    timeout(limit, other).await.unwrap().unwrap();

    may_read.send_replace(true);
    let echo = timeout(limit, burst).await.unwrap().unwrap();
    let echo = echo.into_body().collect().await.unwrap().to_bytes();
    assert!(echo == MESSAGE.repeat(MESSAGES));
}
