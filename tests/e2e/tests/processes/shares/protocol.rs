//! What HTTP/2 and gRPC promise to clients: GOAWAY, deadlines, and any `:authority`.

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_client::GetOptions;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb::PutRequest;
use raftery_proto::v3lockpb::LockRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;

use super::raw_client::{RawClient, connect_socket, frame, read};
use super::{ORDINARY_TIMEOUT, greed};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn http2_frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let length = payload.len() as u8;
    [&[0, 0, length, kind, flags, 0, 0, 0, stream][..], payload].concat()
}

/// Returns the kind and the payload of the next frame.
async fn read_frame(socket: &mut TcpStream) -> Result<(u8, Vec<u8>)> {
    let mut head = [0; 9];
    socket.read_exact(&mut head).await?;
    let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
    socket.read_exact(&mut payload).await?;
    Ok((head[3], payload))
}

/// Clients send all calls after the stream that GOAWAY names again, even writes.
#[tokio::test(flavor = "multi_thread")]
async fn goaway_after_too_many_pings_covers_the_open_calls() -> Outcome {
    const STREAM: u8 = 5;
    let cluster = Cluster::started(1).await?;
    let mut socket = connect_socket(&cluster.nodes[0]).await?;
    // POST and http from HPACK's static table, then the path.
    let path = greed::PUT.as_bytes();
    let headers = [&[0x83, 0x86, 0x04, path.len() as u8][..], path].concat();
    let opening = [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        http2_frame(SETTINGS, 0, 0, &[]),
        http2_frame(HEADERS, END_HEADERS, STREAM, &headers),
    ];
    socket.write_all(&opening.concat()).await?;
    for _ in 0..100 {
        socket.write_all(&http2_frame(PING, 0, 0, &[0; 8])).await?;
        loop {
            match read_frame(&mut socket).await? {
                (PING, _) => break,
                (GOAWAY, payload) => {
                    assert_eq!(payload[..4], [0, 0, 0, STREAM]);
                    assert_eq!(&payload[4..], b"\0\0\0\x0btoo_many_pings");
                    return Ok(());
                }
                _ => {}
            }
        }
    }
    panic!("the member accepts any number of pings");
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_and_streams_end_at_their_deadline() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let node = &cluster.nodes[0];
    let mut client = node.client().await?;
    client.lock("lock", None).await?;
    let lock = LockRequest {
        name: "lock".into(),
        lease: client.lease_grant(600, None).await?.id(),
    };
    let raw = RawClient::connect(node).await?;
    for (path, message, is_last) in [
        ("/v3lockpb.Lock/Lock", frame(&lock), true),
        (greed::WATCH, greed::watch("key", 0), false),
        (greed::KEEP_ALIVE, Bytes::new(), false),
        (greed::PUT, greed::put(9).slice(..7), false),
    ] {
        let timeout = [("grpc-timeout", "500m")];
        let (answer, _stream) = raw.send(path, &timeout, message, is_last).await?;
        let answer = tokio::time::timeout(ORDINARY_TIMEOUT, read(answer, Duration::ZERO)).await??;
        assert_eq!(answer.status.code(), Code::DeadlineExceeded, "{path}");
    }
    wait::until("key and watcher are gone", ORDINARY_TIMEOUT, async || {
        let queue = client.get("lock/", Some(GetOptions::new().with_prefix()));
        ensure!(queue.await?.count() == 1, "the waiter keeps its place");
        ensure!(node.metric("etcd_debugging_mvcc_watcher_total").await? == 0);
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_are_served_whatever_their_authority_is() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let mut client = cluster.nodes[0].client().await?;
    client.put("ready", "", None).await?;
    for authority in [
        "127.0.0.1:2379",
        "127.0.0.1:2379,127.0.0.2:2379",
        "tmp%2Fetcd.sock",
        "http://127.0.0.1:2379",
        "#initially=[127.0.0.1:2379]",
    ] {
        let mut socket = connect_socket(&cluster.nodes[0]).await?;
        socket
            .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            .await?;
        socket.write_all(&http2_frame(SETTINGS, 0, 0, &[])).await?;
        let path = greed::PUT.as_bytes();
        let start = [&[0x83, 0x86, 0x04, path.len() as u8][..], path].concat();
        // The first call adds the authority to HPACK's table, and the second one refers to it.
        let added = [&[0x41, authority.len() as u8][..], authority.as_bytes()].concat();
        let put = frame(&PutRequest {
            key: authority.into(),
            ..Default::default()
        });
        for (stream, field) in [(1, added), (3, vec![0xbe])] {
            let call = [
                http2_frame(
                    HEADERS,
                    END_HEADERS,
                    stream,
                    &[&start[..], &field[..]].concat(),
                ),
                http2_frame(DATA, END_STREAM, stream, &put),
            ];
            socket.write_all(&call.concat()).await?;
            loop {
                let next = tokio::time::timeout(ORDINARY_TIMEOUT, read_frame(&mut socket));
                match next.await??.0 {
                    DATA => break,
                    kind => assert!(kind != RESET && kind != GOAWAY, "{authority}: {kind}"),
                }
            }
        }
        let written = client.get(authority, None).await?;
        assert_eq!(written.kvs()[0].version(), 2, "{authority}");
    }
    Ok(())
}
