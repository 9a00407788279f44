//! Tests of RangeStream: it returns the same as Range, and needs little memory even if the client stops
//! reading.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Txn, TxnOp};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::procfs;
use raftery_e2e::report::judge_memory;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::{RangeRequest, RangeResponse};
use tonic::transport::Channel;
use tonic::{Code, Streaming};

const KEYS: usize = 100_000;
const VALUE_BYTES: usize = 1 << 10;
const PUTS_PER_TXN: usize = 125;
/// Number of streams of all keys that aren't read.
const UNREAD_STREAMS: usize = 20;
/// Memory that these streams may take together: some chunks of each.
const UNREAD_BYTES_MAX: u64 = 64 << 20;
const PAGE_KEYS: i64 = 500;
/// Memory that listing all keys in pages or as a stream may take.
const LIST_GROWTH_MIB: u64 = 64;

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_has_the_keys_of_a_range_and_takes_little_memory() -> Outcome {
    let mut cluster = Cluster::started(1).await?;
    let node = &mut cluster.nodes[0];
    let client = node.client().await?;
    let value = "x".repeat(VALUE_BYTES);
    for batch in 0..KEYS / PUTS_PER_TXN {
        let key = |at| format!("key-{:08}", batch * PUTS_PER_TXN + at);
        let puts = (0..PUTS_PER_TXN).map(|at| TxnOp::put(key(at), &*value, None));
        let txn = Txn::new().and_then(puts.collect::<Vec<_>>());
        client.kv_client().txn(txn).await?;
    }

    let mut kv = kv(node).await?;
    let all = RangeRequest {
        key: "key-".into(),
        range_end: "key.".into(),
        ..Default::default()
    };
    judge_memory_of_lists(node, &all).await?;
    let limited = RangeRequest {
        limit: 1_000,
        keys_only: true,
        ..all.clone()
    };
    let counted = RangeRequest {
        count_only: true,
        ..all.clone()
    };
    for request in [all.clone(), limited, counted] {
        let whole = kv.range(request.clone()).await?.into_inner();
        let stream = kv.range_stream(request).await?.into_inner();
        let (streamed, parts) = merge(stream).await?;
        // The member's Raft term and revision didn't change in the meantime.
        assert!(streamed == whole, "the stream differs from the range");
        println!("{} keys in {parts} parts", whole.kvs.len());
    }

    let id = node.process()?.id();
    let before = procfs::resident_bytes(&[id])?;
    let mut unread = Vec::new();
    for _ in 0..UNREAD_STREAMS {
        // Unread streams of one connection would keep each other waiting.
        let mut kv = self::kv(node).await?;
        let mut stream = kv.range_stream(all.clone()).await?.into_inner();
        stream.message().await?.context("the stream is empty")?;
        unread.push(stream);
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    let grown = procfs::resident_bytes(&[id])?.saturating_sub(before);
    println!("{UNREAD_STREAMS} unread streams take {grown} bytes");
    assert!(grown < UNREAD_BYTES_MAX, "{grown} bytes");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_would_have_to_be_sorted_is_unimplemented() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let mut kv = kv(&cluster.nodes[0]).await?;
    for request in [
        RangeRequest {
            sort_order: 2,
            ..Default::default()
        },
        RangeRequest {
            min_mod_revision: 1,
            ..Default::default()
        },
    ] {
        let request = RangeRequest {
            key: "k".into(),
            ..request
        };
        let refused = kv.range_stream(request).await.expect_err("not streamable");
        assert_eq!(refused.code(), Code::Unimplemented, "{refused}");
    }
    Ok(())
}

/// Lists all keys as a stream and in pages, and reports how much the node's memory grew.
async fn judge_memory_of_lists(node: &mut Node, all: &RangeRequest) -> Result<()> {
    let mut kv = kv(node).await?;
    let process = node.process()?;
    process.reset_peak_memory()?;
    let before = process.peak_memory_mib()?;
    let (streamed, _) = merge(kv.range_stream(all.clone()).await?.into_inner()).await?;
    ensure!(streamed.kvs.len() == KEYS);
    for expected in streamed.kvs.chunks(PAGE_KEYS as usize) {
        let request = RangeRequest {
            key: expected[0].key.clone(),
            limit: PAGE_KEYS,
            ..all.clone()
        };
        let page = kv.range(request).await?.into_inner();
        ensure!(page.kvs == expected, "a page differs from the stream");
    }
    let grown = process.peak_memory_mib()?.saturating_sub(before);
    judge_memory("growth during a stream and pages", grown, LIST_GROWTH_MIB);
    Ok(())
}

async fn kv(node: &Node) -> Result<KvClient<Channel>> {
    let client = KvClient::connect(node.client_url()).await?;
    Ok(client.max_decoding_message_size(usize::MAX))
}

/// Merges the parts of a streamed answer, as etcd's clients do. Returns the number of parts, too.
async fn merge(
    mut stream: Streaming<raftery_proto::etcdserverpb::RangeStreamResponse>,
) -> Result<(RangeResponse, usize)> {
    let (mut whole, mut parts) = (RangeResponse::default(), 0);
    while let Some(part) = stream.message().await? {
        let part = part.range_response.context("the part is empty")?;
        ensure!(whole.header.is_none(), "a part follows the last one");
        parts += 1;
        whole.kvs.extend(part.kvs);
        (whole.header, whole.more, whole.count) = (part.header, part.more, part.count);
    }
    Ok((whole, parts))
}
