//! Go's client keeps a watch although a pool refuses its stream for a while.

use anyhow::{Result, ensure};
use bytes::Bytes;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use tonic::{Code, Status};

use super::raw_client::RawClient;
use super::{TIMEOUT, greed};

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_of_go_outlasts_a_full_pool() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("pool-memory-bytes", &(16 << 20).to_string());
    cluster.start().await?;
    let (node, etcdctl) = (&cluster.nodes[0], cluster.etcdctl());
    etcdctl.run(&["put", "key", "awaited"]).await?;

    // Each connection takes its share, until a new one gets nothing.
    let mut others = Vec::new();
    loop {
        let (client, mut streams) = (RawClient::connect(node).await?, Vec::new());
        let refusal = loop {
            let (answer, requests) = (client.send(greed::WATCH, &[], Bytes::new(), false)).await?;
            let answer = answer.await?;
            match Status::from_header_map(answer.headers()) {
                Some(refusal) => break refusal,
                None => streams.push((answer, requests)),
            }
        };
        assert_eq!(refusal.code(), Code::Unavailable, "{refusal}");
        if streams.is_empty() {
            break;
        }
        others.push((client, streams));
    }

    let before = refusals(node).await?;
    let log = cluster.directory().join("watch.log");
    let watch = etcdctl.start(&["watch", "key", "--rev=1"], &log)?;
    wait::until("etcdctl is refused twice", TIMEOUT, async || {
        ensure!(refusals(node).await? >= before + 2, "{}", watch.output());
        Ok(())
    })
    .await?;
    drop(others);
    wait::until("the watch delivers", TIMEOUT, async || {
        ensure!(watch.output().contains("awaited"), "{}", watch.output());
        Ok(())
    })
    .await?;
    Ok(())
}

async fn refusals(node: &Node) -> Result<u64> {
    node.metric("raftery_pool_refused_total{pool=\"streams\"}")
        .await
}
