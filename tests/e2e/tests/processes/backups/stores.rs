//! Backups in each kind of store, and in stores that are strict, slow or wrongly configured.
//!
//! [`servers`] starts the stores, and [`gate`] changes their answers. The other modules are tests.

mod directories;
mod downloads;
mod each;
mod faults;
mod gate;
mod servers;
mod settings;
mod versions;

use anyhow::{Result, ensure};
use raftery_e2e::bare::Cluster;

use super::program::Backup;
use super::single;
use super::state::State;
use crate::snapshots::history::write_large;

/// A valid name in a history that no test writes.
const BASE: &str = "0007-00000000000000aa/base-000000000002-20260101T000000.000Z.zst";

/// Returns a member whose base has two parts. Its large values are only in its history.
async fn with_large_base() -> Result<Cluster> {
    let cluster = single().await?;
    for _ in 0..17 {
        write_large(&cluster.nodes[0], "large", 1).await?;
    }
    cluster.nodes[0]
        .client()
        .await?
        .put("large/0", "small", None)
        .await?;
    Ok(cluster)
}

async fn check_restore(backup: &Backup, cluster: &Cluster) -> Result<()> {
    let (restored, live) = (
        backup.restore(&[]).await?.1,
        State::of_cluster(cluster).await?,
    );
    ensure!(restored == live, "restored {restored:?}, not {live:?}");
    Ok(())
}

async fn delete_all(backup: &Backup) -> Result<String> {
    Ok(backup.run("delete", None, &["--all", "--yes"]).await?.0)
}

async fn start_empty(backup: &Backup, target: &Cluster) -> Result<()> {
    backup
        .run("restore", Some(target), &["--start-empty"])
        .await
        .map(drop)
}
