//! One member is upgraded in a cluster whose release is older than 0.11.0.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::checkout;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{process, wait};
use tokio::process::Command;

use super::{SUPPORTED, TIMEOUT, wait_for_version};

/// The highest cluster version of release 0.10.0.
const OLD: u32 = 7;

async fn released(commit: &str) -> Result<Option<PathBuf>> {
    let mut build = Command::new(checkout("hack/released-node.sh"));
    Ok(Some(process::run(build.arg(commit)).await?.trim().into()))
}

fn restart(node: &mut Node, executable: Option<PathBuf>) -> Result<()> {
    node.kill()?;
    node.unset(SUPPORTED);
    node.executable = executable;
    node.start()
}

async fn put(node: &Node, key: &str) -> Result<()> {
    let put = async || Ok(node.client().await?.put(key, "", None).await?);
    wait::until("a put works", TIMEOUT, put).await.map(drop)
}

/// Upgrades the first member. It must name the way forward and keep running, while the others serve.
async fn upgrade_one(cluster: &mut Cluster) -> Result<()> {
    cluster.start().await?;
    wait_for_version(cluster, OLD).await?;
    put(&cluster.nodes[0], "before").await?;
    restart(&mut cluster.nodes[0], None)?;
    wait::until(
        "the new member names the way forward",
        TIMEOUT,
        async || {
            let log = cluster.nodes[0].log();
            ensure!(log.contains("Stop all members") && log.contains("every member to 0.12.0"));
            Ok(())
        },
    )
    .await?;
    put(&cluster.nodes[1], "during").await?;
    let refused = &mut cluster.nodes[0];
    ensure!(refused.serves(Duration::from_secs(1)).await.is_err());
    ensure!(refused.process()?.exit_status()?.is_none());
    Ok(())
}

async fn check_upgraded(cluster: &mut Cluster) -> Result<()> {
    cluster.wait_until_all_ready(TIMEOUT).await?;
    wait_for_version(cluster, 10).await?;
    for key in ["before", "during"] {
        let found = cluster.nodes[0].client().await?.get(key, None).await?;
        ensure!(found.count() == 1, "{key} is lost");
    }
    Ok(())
}

/// A lower limit of the cluster version stands in for the old release.
#[tokio::test(flavor = "multi_thread")]
async fn old_peers_are_refused_until_all_members_are_upgraded() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.set(SUPPORTED, &OLD.to_string());
    upgrade_one(&mut cluster).await?;
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    (cluster.nodes.iter_mut()).try_for_each(|it| restart(it, None))?;
    Ok(check_upgraded(&mut cluster).await?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds earlier releases: CASE=upgrade-too-old make soak"]
async fn members_of_2722d14_take_either_way_forward() -> Outcome {
    let (oldest, between) = (released("2722d14").await?, released("63ef9bf").await?);
    for stops_all in [true, false] {
        let mut cluster = Cluster::new(3)?;
        for node in &mut cluster.nodes {
            node.executable.clone_from(&oldest);
        }
        upgrade_one(&mut cluster).await?;
        if stops_all {
            cluster.nodes.iter_mut().try_for_each(Node::kill)?;
            (cluster.nodes.iter_mut()).try_for_each(|it| restart(it, None))?;
        } else {
            for executable in [between.clone(), None] {
                for node in &mut cluster.nodes {
                    restart(node, executable.clone())?;
                    node.serves(TIMEOUT).await?;
                }
            }
        }
        check_upgraded(&mut cluster).await?;
    }
    println!("figure: both ways lead from 0.10.0 to this release");
    Ok(())
}
