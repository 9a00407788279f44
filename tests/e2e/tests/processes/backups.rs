//! Continuous backups, with the program `raftery` and real servers.
//!
//! [`program`] runs the commands, [`state`] reads what they restore, [`model`] writes random data, and [`story`]
//! records a small backup. The other modules are tests.

mod copies;
mod current;
mod damage;
mod defaults;
mod etcd;
mod following;
mod forks;
mod histories;
mod interruptions;
mod kills;
mod listings;
mod memory;
mod model;
mod orders;
mod outages;
mod past;
mod program;
mod released;
mod rollback;
mod running;
mod samples;
mod state;
mod stores;
mod story;

use std::net::Ipv4Addr;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::ports::free_port;
use raftery_e2e::s3::S3Server;
use raftery_proto::imports::MoveRequest;
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::move_state::Phase;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);
const BUMP: i64 = 1_000_000_000;
/// The interval of most tests.
const QUICK: &str = "--interval=200ms";

/// Creates members that hash passwords quickly.
fn quick_cluster(size: usize) -> Result<Cluster> {
    let mut cluster = Cluster::new(size)?;
    cluster.set("bcrypt-cost", "4");
    Ok(cluster)
}

async fn single() -> Result<Cluster> {
    let mut cluster = quick_cluster(1)?;
    cluster.start().await?;
    Ok(cluster)
}

/// Returns one member that waits for an import.
async fn waiting() -> Result<Cluster> {
    let mut cluster = quick_cluster(1)?;
    crate::snapshots::start_waiting(&mut cluster).await?;
    Ok(cluster)
}

/// The server must be dropped before its directory, as it is when both are bound by one `let`.
async fn s3() -> Result<(TempDir, S3Server)> {
    let directory = tempfile::tempdir()?;
    let address = (Ipv4Addr::LOCALHOST, free_port()).into();
    let server = S3Server::start(address, directory.path()).await?;
    Ok((directory, server))
}

/// Puts one key for each number, and returns the last revision.
async fn put(cluster: &Cluster, numbers: Range<u32>) -> Result<i64> {
    let (mut client, mut revision) = (cluster.nodes[0].client().await?, 0);
    for number in numbers {
        let answer = client
            .put(format!("key/{number}"), number.to_string(), None)
            .await?;
        revision = answer.header().context("no header")?.revision();
    }
    Ok(revision)
}

/// Backs up the cluster as it is, and then these puts.
async fn back_up(backup: &program::Backup, cluster: &Cluster, keys: Range<u32>) -> Result<i64> {
    let runner = backup.follow(cluster, &[QUICK]).await?;
    let revision = put(cluster, keys).await?;
    runner.stop().await?;
    Ok(revision)
}

/// Fails if a member serves clients, or if its cluster would refuse another source.
async fn check_unbound(cluster: &Cluster) -> Result<()> {
    let mut client = ImportClient::connect(cluster.nodes[0].client_url()).await?;
    let state = client.r#move(MoveRequest::default()).await?.into_inner();
    ensure!(
        state.phase() == Phase::Waiting && state.import.is_none(),
        "{state:?}"
    );
    ensure!(state::State::of_cluster(cluster).await.is_err());
    Ok(())
}

/// Fails unless a command has failed with all these texts in its message.
#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T>, texts: &[&str]) {
    let error = format!("{:#}", result.expect_err("the command has succeeded"));
    assert!(
        texts.iter().all(|text| error.contains(text)),
        "expected {texts:?} in: {error}"
    );
}
