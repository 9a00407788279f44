//! All members lose power while clients overwrite, delete and compact keys. They restart with what had reached
//! their devices.

use std::time::Duration;

use anyhow::{Context, Result};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::churn::{Churn, ChurnOptions};
use raftery_e2e::environment::{file_system, is_soak, slowfs};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::volume::{FileSystem, Volume};

const TIMEOUT: Duration = Duration::from_secs(60);
const VOLUME_BYTES: u64 = 128 << 20;
/// Number of transactions that are acknowledged before each power cut.
const WRITES_MIN: usize = 200;
const CHURN: ChurnOptions = ChurnOptions {
    keys: 2_000,
    pause: Duration::from_millis(10),
    compact_interval: Duration::from_secs(1),
};

#[tokio::test(flavor = "multi_thread")]
async fn no_acknowledged_write_is_lost_in_a_power_cut() -> Outcome {
    let (members, cuts) = match is_soak() {
        true => (3, std::env::var("CUTS").map_or(Ok(25), |it| it.parse())?),
        false => (1, 2),
    };
    Ok(cut_power(&file_system()?, members, cuts).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn fuse_in_direct_mode_keeps_acknowledged_writes() -> Outcome {
    Ok(cut_power(&FileSystem::Fuse(slowfs()?), 1, 2).await?)
}

async fn cut_power(file_system: &FileSystem, members: usize, cuts: usize) -> Result<()> {
    let mut cluster = Cluster::new(members)?;
    // Small segments are often sealed and rewritten when the power fails.
    cluster.set("segment-bytes", &(1 << 20).to_string());
    let directory = cluster.directory().to_owned();
    let mut volumes = Vec::new();
    for node in &mut cluster.nodes {
        let volume = Volume::mount_as(file_system.clone(), &directory, &node.name, VOLUME_BYTES)?;
        node.set_data_parent(volume.directory());
        volumes.push(volume);
    }
    cluster.start().await?;
    let endpoints = cluster.client_urls();
    let churn = Churn::start(endpoints.clone(), CHURN);
    for cut in 1..=cuts {
        churn.wait_for_writes(WRITES_MIN, TIMEOUT).await?;
        cluster.nodes.iter_mut().try_for_each(Node::kill)?;
        let restarted = volumes.into_iter().map(Volume::cut_power);
        volumes = restarted.collect::<Result<_>>()?;
        cluster.nodes.iter_mut().try_for_each(Node::start)?;
        let after = || format!("after power cut {cut}");
        let ready = cluster.wait_until_all_ready(TIMEOUT).await;
        ready.with_context(after)?;
        churn.check(&endpoints).await.with_context(after)?;
        churn.compare_hashes(&endpoints).await.with_context(after)?;
    }
    println!(
        "figure: {cuts} power cuts lost none of {} acknowledged transactions",
        churn.acknowledged()
    );
    Ok(())
}
