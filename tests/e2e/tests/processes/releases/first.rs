//! Data of the first release, e2a9e84, is converted at the start.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::GetOptions;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::checkout;
use raftery_e2e::etcd::unpackable;
use raftery_e2e::mongo::MongodbServer;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::writer::{Record, Writer};
use raftery_e2e::{process, wait};
use serde_json::json;
use tokio::process::Command;

use super::{Sample, TIMEOUT, check_equal_hashes};
use crate::ledger_verified::verify;

const PUTS_PER_SECOND: u32 = 300;
/// More than two of the release's segments.
const FILLER_MIB: usize = 150;

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_cluster_of_e2a9e84_opens_whole() -> Outcome {
    let mut sample = Sample::unpack("e2a9e84/cluster", 3).await?;
    // As after a power failure, the last writes are only in this member's log.
    let segments = sample.cluster.nodes[0].data.join("store/0000000000000001");
    let newest = std::fs::read_dir(segments)?
        .flatten()
        .map(|it| it.path())
        .max();
    let newest = std::fs::File::options()
        .write(true)
        .open(newest.context("no segment")?)?;
    newest.set_len(newest.metadata()?.len() - 10_000)?;

    sample.start().await?;
    sample.check().await?;
    sample.check_during_and_after_the_trial().await?;
    check_equal_hashes(&mut sample.cluster).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds an earlier release: CASE=conversion make soak"]
async fn members_of_e2a9e84_that_were_killed_under_load_lose_nothing() -> Outcome {
    let mut cluster = old_cluster().await?;
    let mongodb = MongodbServer::start()?;
    cluster.export_to(&mongodb.uri())?;
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    let urls = cluster.client_urls();
    let writers =
        [0, 1].map(|at| Writer::start(vec![urls[at].clone()], &format!("w{at}"), PUTS_PER_SECOND));
    let mut client = cluster.nodes[0].client().await?;
    let mut compacted = 0;
    for round in 0..FILLER_MIB {
        let put = client.put("filler", unpackable(1 << 20), None).await?;
        if round % 70 == 69 {
            compacted = put.header().context("no header")?.revision();
            client.compact(compacted, None).await?;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    cluster.nodes[2].kill()?;
    let since = Instant::now();
    tokio::time::sleep(Duration::from_secs(4)).await;
    writers[0].wait_for_put_after(since, TIMEOUT).await?;
    cluster.nodes[..2].iter_mut().try_for_each(Node::kill)?;
    let records = futures::future::join_all(writers.map(Writer::stop)).await;

    let began = Instant::now();
    for node in &mut cluster.nodes {
        start_new_program(node)?;
    }
    cluster.wait_until_all_ready(TIMEOUT).await?;
    let took = began.elapsed();
    check_records(&cluster, &records).await?;
    check_equal_hashes(&mut cluster).await?;
    let etcdctl = cluster.etcdctl();
    let read_at = async |revision| {
        etcdctl
            .run(&["get", "w", &format!("--rev={revision}")])
            .await
    };
    assert!(read_at(compacted).await.is_ok() && read_at(compacted - 1).await.is_err());

    let (leader, status) = cluster.leader(TIMEOUT).await?;
    let (leader, until) = (&cluster.nodes[leader], status.applied_index);
    wait::until("new batches are exported", TIMEOUT, async || {
        let ledger = leader.admin()?.status().await?.ledger.unwrap_or_default();
        ensure!(ledger.exported_index > until, "{ledger:?}");
        Ok(())
    })
    .await?;
    let uri_file = cluster.directory().join("uri-to-verify");
    std::fs::write(&uri_file, mongodb.uri())?;
    let report = verify(leader, &uri_file).await?;
    assert_eq!(report["differences"], json!([]), "{report:#}");
    assert!(report["batches"].as_u64() > Some(15), "{report:#}");
    let puts: usize = records.iter().map(|it| it.acknowledged.len()).sum();
    println!(
        "figure: {puts} puts and {} batches kept; ready after {took:.1?}",
        report["batches"]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds an earlier release: CASE=conversion make soak"]
async fn members_of_e2a9e84_and_new_ones_leave_each_other_alone() -> Outcome {
    let mut cluster = old_cluster().await?;
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    let mut records = Vec::new();
    // First the old members have the quorum, then the new ones.
    for (replaced, serving, waiting) in [(0, 1, 0), (1, 0, 2)] {
        cluster.nodes[replaced].kill()?;
        start_new_program(&mut cluster.nodes[replaced])?;
        wait::until("the new member names the reason", TIMEOUT, async || {
            ensure!(
                cluster.nodes[replaced]
                    .log()
                    .contains("runs a release before 0.11.0")
            );
            Ok(())
        })
        .await?;
        let url = cluster.nodes[serving].client_url();
        let writer = Writer::start(vec![url], &format!("w{replaced}"), PUTS_PER_SECOND);
        writer.wait_for_put_after(Instant::now(), TIMEOUT).await?;
        tokio::time::sleep(Duration::from_secs(5)).await;
        records.push(writer.stop().await);
        let waiting = &mut cluster.nodes[waiting];
        assert!(waiting.serves(Duration::from_secs(2)).await.is_err());
        assert!(waiting.process()?.exit_status()?.is_none());
    }
    cluster.nodes[2].kill()?;
    start_new_program(&mut cluster.nodes[2])?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    check_records(&cluster, &records).await?;
    check_equal_hashes(&mut cluster).await?;
    Ok(())
}

/// Returns three nodes of e2a9e84 that haven't started.
async fn old_cluster() -> Result<Cluster> {
    let mut build = Command::new(checkout("hack/released-node.sh"));
    let released = PathBuf::from(process::run(build.arg("e2a9e84")).await?.trim());
    let mut cluster = Cluster::new(3)?;
    for node in &mut cluster.nodes {
        node.executable = Some(released.clone());
        node.unset("runtime-threads");
        node.unset("segment-bytes");
    }
    Ok(cluster)
}

fn start_new_program(node: &mut Node) -> Result<()> {
    node.executable = None;
    node.start()
}

/// Checks that each member has every acknowledged write, with its value and revision.
async fn check_records(cluster: &Cluster, records: &[Record]) -> Result<()> {
    for node in &cluster.nodes {
        for record in records {
            record.check_member(&node.client_url()).await?;
        }
        let all = Some(GetOptions::new().with_prefix().with_keys_only());
        let found = node.client().await?.get("w", all).await?;
        let found = found.kvs().iter().map(|it| (it.key(), it.mod_revision()));
        let found: BTreeSet<_> = found.collect();
        for put in records.iter().flat_map(|record| &record.acknowledged) {
            let is_kept = found.contains(&(put.key.as_bytes(), put.revision));
            ensure!(is_kept, "{}: {} has another revision", node.name, put.key);
        }
    }
    Ok(())
}
