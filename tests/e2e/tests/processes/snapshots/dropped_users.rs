//! Users that a cluster can't take are refused before anything is imported, unless `--drop-users` is given.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use raftery_etcd_file::{Contents, SnapshotWriter};
use raftery_proto::authpb::User;
use raftery_proto::imports::Users;

use super::refusals::{check_import_fails, check_start_fails};
use super::{TIMEOUT, import, import_status, start, start_waiting, text};

#[tokio::test(flavor = "multi_thread")]
async fn too_many_users_are_imported_only_when_dropped() -> Outcome {
    let (mut blank, mut waiting) = (Cluster::new(1)?, Cluster::new(1)?);
    let file = write_snapshot(blank.directory(), 25_000, true)?;
    let cause = "more than 4 MiB. Delete some in the source, or add --drop-users";
    blank.set("import-file", &text(&file));
    check_start_fails(&mut blank.nodes[0], cause).await?;
    blank.set("drop-users", "true");
    start(&mut blank).await?;
    check_has_no_users(&blank).await?;

    start_waiting(&mut waiting).await?;
    check_dropped_only_on_request(&waiting, &file, cause).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn founders_must_agree_on_the_users() -> Outcome {
    let mut cluster = Cluster::new(2)?;
    for count in [1, 2] {
        let file = write_snapshot(cluster.directory(), count, false)?;
        cluster.nodes[count - 1].set("import-file", &text(&file));
    }
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    wait::until("the node names the difference", TIMEOUT, async || {
        let log = cluster.nodes[0].log();
        ensure!(
            log.contains("but this node imports") && log.contains(",users="),
            "{log}"
        );
        Ok(())
    })
    .await?;

    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.set("drop-users", "true");
    start(&mut cluster).await?;
    check_has_no_users(&cluster).await?;
    Ok(())
}

async fn check_dropped_only_on_request(waiting: &Cluster, file: &Path, cause: &str) -> Result<()> {
    let node = &waiting.nodes[0];
    check_import_fails(node, file, cause).await?;
    ensure!(
        import_status(node).await?.revision == 0,
        "the import has begun"
    );
    import(node, file, &["--drop-users"]).await?;
    check_has_no_users(waiting).await
}

async fn check_has_no_users(cluster: &Cluster) -> Result<()> {
    let users = cluster.nodes[0].client().await?.user_list().await?;
    ensure!(users.users().is_empty(), "{users:?}");
    Ok(())
}

/// Writes a snapshot with this many users, and without keys.
fn write_snapshot(directory: &Path, count: usize, is_enabled: bool) -> Result<PathBuf> {
    let user = |number| User {
        name: format!("{number:08}").into(),
        password: vec![b'x'; 60].into(),
        ..User::default()
    };
    let contents = Contents {
        compact_revision: -1,
        index: 1,
        term: 1,
        leases: Vec::new(),
        users: Users {
            is_enabled,
            revision: 9,
            users: (0..count).map(user).collect(),
            roles: Vec::new(),
        },
    };
    let (layout, ..) = SnapshotWriter::measuring().finish(&contents);
    let (_, pages, checksum) = SnapshotWriter::new(layout).finish(&contents);
    let file = directory.join(format!("{count}.db"));
    std::fs::write(&file, [&pages[..], &checksum].concat())?;
    Ok(file)
}
