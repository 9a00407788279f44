//! A rolling upgrade from a release under load, which is taken back once before its last member.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, PutOptions};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::checkout;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process;
use raftery_e2e::writer::{Record, Writer};
use raftery_state::ClusterVersion;
use rustix::process::Signal;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{
    SEGMENT_BYTES, TIMEOUT, WITHOUT_TRIAL, check_equal_hashes, wait_for_held_version,
    wait_for_version,
};

/// The commit of 0.12.0.
const PREVIOUS_RELEASE: &str = "63ef9bf";
const PUTS_PER_SECOND: u32 = 100;
/// How long the cluster works with each mix of builds, and with each leader.
const SETTLING: Duration = Duration::from_secs(1);
/// Time to live of the lease that is renewed throughout.
const TTL_S: i64 = 10;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds an earlier release: CASE=upgrade make soak"]
async fn members_are_upgraded_one_by_one_and_back() -> Outcome {
    Ok(upgrade_from(PREVIOUS_RELEASE, None).await?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds an earlier release: CASE=upgrade make soak"]
async fn members_at_a_held_version_are_upgraded_one_by_one_and_back() -> Outcome {
    Ok(upgrade_from(PREVIOUS_RELEASE, Some("7")).await?)
}

/// With `held`, the release keeps this cluster version by a trial without end.
async fn upgrade_from(release: &str, held: Option<&str>) -> Result<()> {
    let mut build = Command::new(checkout("hack/released-node.sh"));
    let released = PathBuf::from(process::run(build.arg(release)).await?.trim());
    let mut cluster = Cluster::new(3)?;
    for node in &mut cluster.nodes {
        node.executable = Some(released.clone());
        node.set("segment-bytes", &SEGMENT_BYTES.to_string());
    }
    if let Some(held) = held {
        cluster.set("test-cluster-version-max", held);
        cluster.start().await?;
        wait_for_version(&cluster, ClusterVersion(held.parse()?)).await?;
        for node in &mut cluster.nodes {
            node.kill()?;
            node.unset("test-cluster-version-max");
            node.set("upgrade-delay", "never");
        }
    }
    cluster.start().await?;
    // Meanwhile the leader raises the cluster version to the highest one of the release.
    tokio::time::sleep(5 * SETTLING).await;
    let version = cluster.nodes[0].metric("raftery_cluster_version").await?;
    let mut client = cluster.nodes[0].client().await?;
    let lease = client.lease_grant(TTL_S, None).await?.id();
    client
        .put("held", "", Some(PutOptions::new().with_lease(lease)))
        .await?;

    let (old, new) = (Some(released.as_path()), None);
    let steps = [
        (0, new),
        (1, new),
        (1, old),
        (0, old),
        (2, new),
        (0, new),
        (1, new),
    ];
    let mut records = Vec::new();
    for (step, (index, executable)) in steps.into_iter().enumerate() {
        wait_for_version(&cluster, ClusterVersion(version.try_into()?)).await?;
        let load = Load::start(&cluster, index, step, lease).await?;
        replace(&mut cluster, index, executable).await?;
        records.extend(load.stop().await.with_context(|| format!("step {step}"))?);
    }
    wait_for_held_version(&cluster, WITHOUT_TRIAL).await?;
    assert_eq!(client.get("held", None).await?.count(), 1);

    // The data is also whole after the trial, and after a start from the files that both builds have written.
    cluster.set("upgrade-delay", "0s");
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    wait_for_version(&cluster, ClusterVersion::HIGHEST).await?;
    for (record, url) in records
        .iter()
        .flat_map(|it| cluster.client_urls().into_iter().map(move |url| (it, url)))
    {
        record.check_member(&url).await?;
    }
    check_equal_hashes(&mut cluster).await?;

    let puts: usize = records.iter().map(|record| record.acknowledged.len()).sum();
    let gap = records
        .iter()
        .map(|record| record.longest_gap())
        .max()
        .unwrap_or_default();
    println!(
        "figure: from {release} at cluster version {version}: {puts} puts during {} restarts, none failed; longest gap {gap:.2?}",
        steps.len()
    );
    Ok(())
}

/// Restarts a member with another build. It leads before and afterwards, so both builds lead each other.
async fn replace(cluster: &mut Cluster, index: usize, executable: Option<&Path>) -> Result<()> {
    lead(cluster, index).await?;
    let node = &mut cluster.nodes[index];
    node.process()?.signal(Signal::TERM)?;
    let status = node.process()?.ended(TIMEOUT).await?;
    ensure!(status.success(), "{} ended with {status}", node.name);
    tokio::time::sleep(SETTLING).await;
    node.executable = executable.map(Path::to_owned);
    node.start()?;
    node.serves(TIMEOUT).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    lead(cluster, index).await
}

async fn lead(cluster: &Cluster, index: usize) -> Result<()> {
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    if leader != index {
        let id = cluster.nodes[index].admin()?.status().await?.member_id;
        cluster.nodes[leader].admin()?.transfer(id).await?;
    }
    tokio::time::sleep(SETTLING).await;
    Ok(())
}

/// Clients of the members that stay up. None of their requests may fail.
struct Load {
    writers: Vec<Writer>,
    others: JoinSet<Result<()>>,
    stop: CancellationToken,
}

impl Load {
    async fn start(cluster: &Cluster, restarted: usize, step: usize, lease: i64) -> Result<Self> {
        let (mut writers, mut others) = (Vec::new(), JoinSet::new());
        let stop = CancellationToken::new();
        let staying = cluster
            .nodes
            .iter()
            .enumerate()
            .filter(|(index, _)| *index != restarted);
        for (_, node) in staying {
            let prefix = format!("{step}-{}", node.name);
            writers.push(Writer::start(
                vec![node.client_url()],
                &prefix,
                PUTS_PER_SECOND,
            ));
            // Only one client compacts, since a revision can't be compacted twice.
            others.spawn(churn(
                node.client().await?,
                prefix,
                lease,
                others.is_empty(),
                stop.clone(),
            ));
        }
        Ok(Self {
            writers,
            others,
            stop,
        })
    }

    async fn stop(self) -> Result<Vec<Record>> {
        self.stop.cancel();
        self.others
            .join_all()
            .await
            .into_iter()
            .collect::<Result<()>>()?;
        let mut records = Vec::new();
        for writer in self.writers {
            let record = writer.stop().await;
            ensure!(
                record.failed.is_empty(),
                "puts have failed: {:?}",
                record.failed
            );
            records.push(record);
        }
        Ok(records)
    }
}

/// Renews the lease, and lets large keys come and go, so that both builds rewrite each other's segments.
async fn churn(
    mut client: Client,
    prefix: String,
    held: i64,
    compacts: bool,
    stop: CancellationToken,
) -> Result<()> {
    let (mut renewer, mut renewals) = client.lease_keep_alive(held).await?;
    for round in (0..).take_while(|_| !stop.is_cancelled()) {
        renewer.keep_alive().await?;
        let renewed = renewals
            .message()
            .await?
            .context("the renewals have ended")?;
        ensure!(
            renewed.ttl() > 0,
            "the lease has expired although it was held"
        );
        let lease = client.lease_grant(TTL_S, None).await?.id();
        let key = format!("passing/{prefix}/{round}");
        let options = PutOptions::new().with_lease(lease);
        client
            .put(key.clone(), vec![b'x'; 32 << 10], Some(options))
            .await?;
        ensure!(
            client.get(key.clone(), None).await?.count() == 1,
            "{key} is lost"
        );
        client.lease_revoke(lease).await?;
        let read = client.get(key.clone(), None).await?;
        ensure!(read.count() == 0, "{key} has outlived its lease");
        if compacts && round % 10 == 9 {
            client
                .compact(read.header().context("no header")?.revision(), None)
                .await?;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
