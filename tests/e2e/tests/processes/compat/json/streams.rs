//! Streams of the gateway: their chunks, their ends, and clients that don't read.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{SideBySide, System};
use raftery_e2e::wait;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::exchange::{Exchange, comparable, url};

const WATCH: &str = r#"{"create_request":{"key":"YQ==","prev_kv":true}}"#;
const TIMEOUT: Duration = Duration::from_secs(90);

async fn put(url: &str, bytes: usize) -> Result<()> {
    let body = json!({"key": "YQ==", "value": "AAAA".repeat(bytes / 3)});
    let answer = Exchange::post(url, "kv/put", &body.to_string()).await?;
    ensure!(answer.status == 200, "{:?}", answer.finish().await);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_is_one_chunk_as_in_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    let answers = both.compare("streams", async |system| {
        Ok(watches(system).await.expect("streams"))
    });
    assert_eq!(answers.await.raftery?.len(), 12);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_unary_answer_is_one_chunk_if_memory_allows() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("pool-memory-bytes", &(16 << 20).to_string());
    cluster.start().await?;
    let url = cluster.nodes[0].client_url();
    for (bytes, is_whole) in [(7_500, true), (100_000, true), (1_500_000, false)] {
        put(&url, bytes).await?;
        for (route, request) in [
            ("kv/range", r#"{"key":"YQ=="}"#),
            (
                "kv/txn",
                r#"{"success":[{"request_range":{"key":"YQ=="}}]}"#,
            ),
        ] {
            let mut answer = Exchange::post(&url, route, request).await?;
            let mut chunks = Vec::new();
            while let chunk @ [_, ..] = &answer.chunk().await?[..] {
                chunks.push(chunk.to_vec());
            }
            serde_json::from_slice::<Value>(&chunks.concat())?;
            assert_eq!(chunks.len() == 1, is_whole, "{route} of {bytes} bytes");
        }
    }
    Ok(())
}

async fn watches(system: &System) -> Result<Vec<Value>> {
    let url = &url(system);
    let mut watch = Exchange::post(url, "watch", WATCH).await?;
    let mut told = vec![watch.message().await?];
    let mut old = Exchange::send(url, "POST /v3beta/watch HTTP/1.0", WATCH.as_bytes()).await?;
    told.push(comparable(serde_json::from_str(&old.line().await?)?));
    for bytes in [3, 133_000, 1_500_000] {
        put(url, bytes).await?;
        told.push(watch.message().await?);
        told.push(comparable(serde_json::from_str(&old.line().await?)?));
    }
    Exchange::post(url, "kv/compaction", r#"{"revision":4,"physical":true}"#).await?;
    let from_compacted =
        r#"{"createRequest":{"key":"YQ==","startRevision":2,"filters":["NODELETE"]}}"#;
    let two_documents = format!("{WATCH}\n{{\"cancel_request\":{{}}}}");
    // On a connection that stays open, etcd discards the unread part of the body when it sends its first message.
    let head = "POST /v3/watch HTTP/1.1\nConnection: close";
    for body in [from_compacted, &two_documents] {
        let mut watch = Exchange::send(url, head, body.as_bytes()).await?;
        told.extend([watch.message().await?, watch.message().await?]);
    }
    Ok(told)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_outlives_unfinished_requests_and_ends_with_the_member() -> Outcome {
    let mut cluster = Cluster::started(1).await?;
    let url = &cluster.nodes[0].client_url();
    let mut watch = Exchange::post(url, "watch", WATCH).await?;
    assert_eq!(watch.message().await?["result"]["created"], true);
    // The member closes this later connection once its head has been unfinished for too long.
    let mut slow = TcpStream::connect(url.trim_start_matches("http://")).await?;
    slow.write_all(b"POST /v3/kv/range HTTP/1.1\r\nHost: a\r\n")
        .await?;
    tokio::time::timeout(TIMEOUT, slow.read_to_end(&mut Vec::new())).await??;
    put(url, 3).await?;
    assert_eq!(
        watch.message().await?["result"]["events"][0]["kv"]["value"],
        "AAAA"
    );

    let snapshot = Exchange::post(url, "maintenance/snapshot", "")
        .await?
        .finish()
        .await?;
    let blobs = snapshot
        .documents
        .iter()
        .filter_map(|line| line["result"]["blob"].as_str());
    let bytes: usize = blobs
        .map(|blob| blob.trim_end_matches('=').len() * 3 / 4)
        .sum();
    assert_eq!(bytes % 512, 32, "a snapshot file with its checksum");

    cluster.nodes[0]
        .process()?
        .signal(rustix::process::Signal::TERM)?;
    assert_eq!(watch.message().await?["error"]["code"], 14);
    assert!(watch.chunk().await?.is_empty());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watcher_that_reads_nothing_gives_way_to_another() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("pool-memory-bytes", &(32 << 20).to_string());
    cluster.start().await?;
    let (node, url) = (&cluster.nodes[0], &cluster.nodes[0].client_url());
    let answers = async |node: &Node, metric| {
        node.metric(&format!("raftery_pool_{metric}{{pool=\"answers\"}}"))
            .await
    };
    let _silent = Exchange::post(url, "watch", WATCH).await?;
    let mut reading = Exchange::post(url, "watch", WATCH).await?;
    reading.message().await?;
    // The buffers of the sockets take the first events.
    for version in 1..=8 {
        put(url, 1_200_000).await?;
        let message = reading.message().await?;
        assert_eq!(
            message["result"]["events"][0]["kv"]["version"],
            version.to_string(),
            "{}",
            message["error"]
        );
    }
    wait::until("the silent watcher loses its memory", TIMEOUT, async || {
        ensure!(answers(node, "dropped_total").await? == 1 && answers(node, "used").await? == 0);
        Ok(())
    })
    .await?;
    Ok(())
}
