//! Processes are killed during an import, and data changes during a snapshot.

mod members;
mod steps;
mod trial;

use std::num::NonZeroU64;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node, found};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::proxy::{Link, Network, Shape};
use raftery_e2e::{http, wait};
use raftery_proto::admin::{AwaitImportRequest, OpenRequest};
use raftery_proto::etcdserverpb::SnapshotRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;

use super::etcds::Etcd;
use super::history::{compact, write_large, write_random};
use super::refusals::check_serves_nobody;
use super::view::{Digest, View};
use super::{TIMEOUT, channel, import, import_status, importer, start_waiting, text};

/// The import has 48 MiB. Over the slow links it would take twelve seconds, which leaves time for all kills.
const LARGE_VALUES: usize = 96;
const LINK_BYTES_PER_SECOND: u64 = 4 << 20;

/// Three members that aren't started yet, and a file for them.
struct SlowImport {
    cluster: Cluster,
    network: Network,
    file: PathBuf,
    digest: Digest,
    done_bytes: u64,
}

impl SlowImport {
    async fn new() -> Result<Self> {
        let mut cluster = Cluster::new(3)?;
        let (etcd, file) = (Etcd::pinned()?, cluster.directory().join("snapshot.db"));
        let source = etcd.single(None).await?;
        write_random(&source.nodes[0], 1).await?;
        write_large(&source.nodes[0], "large", LARGE_VALUES).await?;
        etcd.save(&source.nodes[0], &file).await?;
        let (network, doors) = Network::between(cluster.node_addresses()).await?;
        cluster.advertise(&doors);
        let slow = Self {
            digest: Digest::of(&source.nodes[0]).await?,
            cluster,
            network,
            file,
            done_bytes: 0,
        };
        slow.limit_links(NonZeroU64::new(LINK_BYTES_PER_SECOND));
        Ok(slow)
    }

    fn limit_links(&self, bytes_per_second: Option<NonZeroU64>) {
        let shape = Shape {
            bytes_per_second,
            ..Shape::default()
        };
        (0..3).for_each(|node| self.network.set_inbound(node, Link::Shaped(shape)));
    }

    /// Waits until the import has come further than at the last call. Returns the leader.
    async fn advances(&mut self) -> Result<usize> {
        let ((leader, status), _) = wait::until("the import advances", TIMEOUT, async || {
            let (leader, status) = self.cluster.leader(TIMEOUT).await?;
            let import = status.import.context("no import has begun")?;
            ensure!(
                status.open || import.done_bytes > self.done_bytes,
                "{import:?}"
            );
            Ok((leader, status))
        })
        .await?;
        ensure!(!status.open, "the import has ended before the fault");
        self.done_bytes = status.import.unwrap_or_default().done_bytes;
        Ok(leader)
    }

    /// Kills the leader, later all members, and lets the rest of the import pass at full speed.
    async fn kill_members(&mut self) -> Result<()> {
        let leader = self.advances().await?;
        self.cluster.nodes[leader].kill()?;
        self.advances().await?;
        self.cluster.nodes[leader].start()?;
        self.advances().await?;
        self.cluster.nodes.iter_mut().try_for_each(Node::kill)?;
        self.limit_links(None);
        self.cluster.nodes.iter_mut().try_for_each(Node::start)
    }

    async fn check_finished(&mut self) -> Result<()> {
        self.cluster.wait_until_all_ready(TIMEOUT).await?;
        self.digest.check(&self.cluster.nodes).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_continues_after_importer_and_members_are_killed() -> Outcome {
    let mut slow = SlowImport::new().await?;
    start_waiting(&mut slow.cluster).await?;
    let (leader, _) = slow.cluster.leader(TIMEOUT).await?;
    // The importer uses a follower, so it has a connection while the leader is down.
    let command = importer(&slow.cluster.nodes[(leader + 1) % 3], &slow.file, &[])?;
    let log = slow.cluster.directory().join("import.log");
    let mut first = Process::start("the first importer", &command, &log)?;
    slow.advances().await?;
    first.kill()?;
    check_serves_nobody(&slow.cluster.nodes[leader]).await?;

    // The default would bump the revision, which the begun import cannot do any more.
    let mut bumping = super::isolated(&raftery_e2e::environment::raftery()?);
    bumping.arg("import").arg(&slow.file);
    let output =
        (bumping.args(["--endpoint", &slow.cluster.nodes[leader].client_url()])).output()?;
    let refusal = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && refusal.contains("add --keep-revision"),
        "{refusal}"
    );

    let mut second = Process::start("the second importer", &command, &log)?;
    slow.kill_members().await?;
    assert!(second.ended(TIMEOUT).await?.success());
    slow.check_finished().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn old_members_continue_their_own_import_after_they_are_killed() -> Outcome {
    let mut slow = SlowImport::new().await?;
    // Without stages, the records cross the slow links in the Raft log.
    slow.cluster.set("test-cluster-version-max", "9");
    slow.cluster.set("import-file", &text(&slow.file));
    slow.cluster.nodes.iter_mut().try_for_each(Node::start)?;
    slow.kill_members().await?;
    slow.check_finished().await?;

    // The file is no longer needed.
    std::fs::remove_file(&slow.file)?;
    slow.cluster.nodes[0].kill()?;
    slow.cluster.nodes[0].start()?;
    slow.check_finished().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn managed_nodes_wait_for_an_import_across_restarts() -> Outcome {
    let (etcd, mut cluster) = (Etcd::pinned()?, Cluster::new(3)?);
    let (source, file) = (
        etcd.single(None).await?,
        cluster.directory().join("snapshot.db"),
    );
    write_random(&source.nodes[0], 1).await?;
    etcd.save(&source.nodes[0], &file).await?;
    cluster.start_blank()?;
    found(&cluster.nodes).await?;
    let (mut admin, _) = wait::until("the leader waits for an import", TIMEOUT, async || {
        let mut admin = cluster.nodes[cluster.leader(TIMEOUT).await?.0]
            .admin()?
            .client();
        admin.await_import(AwaitImportRequest {}).await?;
        Ok(admin)
    })
    .await?;
    assert!(admin.open(OpenRequest {}).await.is_err());

    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.start_blank()?;
    for node in &cluster.nodes {
        wait::until("the pod would be ready", TIMEOUT, async || {
            import_status(node).await?;
            let (status, page) = http::get(&format!("{}/readyz", node.metrics_url())).await?;
            ensure!(status == 200, "{page}");
            Ok(())
        })
        .await?;
        check_serves_nobody(node).await?;
    }
    import(&cluster.nodes[2], &file, &[]).await?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    let view = View::of(&source.nodes[0]).await?;
    view.check(&cluster.nodes).await?;
    assert_eq!(
        import_status(&cluster.nodes[0]).await?.revision,
        view.digest.revision
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_snapshot_keeps_its_revision_while_files_are_rewritten() -> Outcome {
    const VALUES: usize = 64;
    let (etcd, mut cluster) = (Etcd::pinned()?, Cluster::new(1)?);
    cluster.set("segment-bytes", &(2 << 20).to_string());
    cluster.start().await?;
    let [slow, later] = ["slow.db", "later.db"].map(|name| cluster.directory().join(name));
    let node = &cluster.nodes[0];
    let mut client = node.client().await?;
    // Each segment gets a key that lasts, so it must be rewritten and can't just be deleted.
    for number in 0..VALUES {
        write_large(node, "large", 1).await?;
        client.put(format!("lasting/{number}"), "x", None).await?;
    }
    let before = Digest::of(node).await?;
    let mut snapshots = MaintenanceClient::new(channel(node)?);
    let mut stream = snapshots.snapshot(SnapshotRequest {}).await?.into_inner();
    let mut bytes = stream
        .message()
        .await?
        .context("the snapshot is empty")?
        .blob
        .to_vec();

    client.lease_grant(3_600, None).await?;
    compact(&mut client, write_large(node, "large", 1).await?).await?;
    wait::until("the store has rewritten its files", TIMEOUT, async || {
        let file_bytes = node.admin()?.status().await?.store_file_bytes;
        ensure!(file_bytes < 16 << 20, "they have {file_bytes} bytes");
        Ok(())
    })
    .await?;
    let rest = async {
        while let Some(message) = stream.message().await? {
            bytes.extend(message.blob);
        }
        anyhow::Ok(())
    };
    // A second snapshot waits for the first.
    tokio::try_join!(etcd.save(node, &later), rest)?;

    std::fs::write(&slow, bytes)?;
    let restored = etcd.single(Some(&slow)).await?;
    before.check(&restored.nodes).await?;
    assert!(
        restored.nodes[0]
            .client()
            .await?
            .leases()
            .await?
            .leases()
            .is_empty()
    );
    View::of(node)
        .await?
        .check(&etcd.single(Some(&later)).await?.nodes)
        .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_a_quorum_gives_a_snapshot() -> Outcome {
    let (etcd, mut cluster) = (Etcd::pinned()?, Cluster::started(3).await?);
    let file = cluster.directory().join("snapshot.db");
    write_random(&cluster.nodes[1], 1).await?;
    let view = View::of(&cluster.nodes[0]).await?;
    cluster.nodes[1..].iter_mut().try_for_each(Node::kill)?;
    let survivor = &cluster.nodes[0];
    wait::until("the survivor has no leader", TIMEOUT, async || {
        ensure!(survivor.admin()?.status().await?.leader_id == 0);
        Ok(())
    })
    .await?;
    etcd.save(survivor, &file).await?;
    view.check(&etcd.single(Some(&file)).await?.nodes).await?;
    Ok(())
}
