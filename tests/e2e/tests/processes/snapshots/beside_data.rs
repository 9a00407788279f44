//! A member with data of its own imports nothing. It refuses a restored directory, and warns of an older one.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;

use super::etcds::Etcd;
use super::refusals::{check_start_fails, save_random};
use super::view::{Digest, View};
use super::{TIMEOUT, start, text};
use crate::data_directory::tree;

const REFUSAL: &str = "has appeared";
const WARNING: &str = "nothing was imported";
/// Earlier releases don't write this file.
const NOTE: &str = "etcd-seen";
/// The times of files advance in ticks of the kernel.
const TICK: Duration = Duration::from_millis(50);

/// A stopped member that has imported a snapshot, and has then taken another write.
struct Stage {
    cluster: Cluster,
    snapshot: PathBuf,
    /// The directory `member` that etcdutl has made of the snapshot, before the member's first start.
    restored: PathBuf,
    saved: View,
    later: Digest,
    _source: Cluster,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_directory_is_refused_until_it_is_alone() -> Outcome {
    let mut it = Stage::new().await?;
    let node = &mut it.cluster.nodes[0];
    let (data, member) = (node.data.clone(), node.data.join("member"));
    fs::rename(&it.restored, &member)?;
    let before = tree(&data)?;
    check_start_fails(node, REFUSAL).await?;
    assert_eq!(tree(&data)?, before);
    fs::remove_file(data.join(NOTE))?;
    check_start_fails(node, REFUSAL).await?;

    // The message advises these two ways.
    fs::rename(&member, &it.restored)?;
    start(&mut it.cluster).await?;
    it.later.check(&it.cluster.nodes).await?;
    it.cluster.nodes[0].kill()?;
    fs::remove_dir_all(&data)?;
    fs::create_dir(&data)?;
    fs::rename(&it.restored, &member)?;
    start(&mut it.cluster).await?;
    it.saved.check(&it.cluster.nodes).await?;

    // The imported directory itself comes back.
    let node = &mut it.cluster.nodes[0];
    wait_for_line(node, 0, "no longer needed").await?;
    node.kill()?;
    fs::remove_file(&member)?;
    fs::rename(data.join("member.imported"), &member)?;
    Ok(check_start_fails(node, REFUSAL).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leftover_and_an_import_file_cause_only_warnings() -> Outcome {
    let mut it = Stage::new().await?;
    it.cluster.set("import-file", &text(&it.snapshot));
    it.check_warns().await?;
    it.cluster.nodes[0].unset("import-file");

    // An earlier release has started beside the directory.
    let data = it.cluster.nodes[0].data.clone();
    fs::rename(&it.restored, data.join("member"))?;
    tokio::time::sleep(TICK).await;
    fs::remove_file(data.join(NOTE))?;
    fs::write(data.join("boots"), fs::read(data.join("boots"))?)?;
    it.check_warns().await?;

    // The kubelet sets the modes of a volume's files when it mounts it.
    for path in tree(&data)?.keys() {
        fs::set_permissions(path, path.metadata()?.permissions())?;
    }
    it.check_warns().await?;
    let (node, database) = (&mut it.cluster.nodes[0], data.join("member/snap/db"));
    assert!(database.is_file() && !node.log().contains("no longer needed"));

    fs::copy(&it.snapshot, database)?;
    Ok(check_start_fails(node, REFUSAL).await?)
}

impl Stage {
    async fn new() -> Result<Self> {
        let (etcd, source) = (Etcd::pinned()?, Cluster::started(1).await?);
        let (snapshot, saved) = save_random(&etcd, &source, "saved.db", 1).await?;
        let (mut cluster, restored) = (Cluster::new(1)?, source.directory().join("member"));
        etcd.restore(&snapshot, &cluster, &[]).await?;
        fs::rename(cluster.nodes[0].data.join("member"), &restored)?;
        cluster.set("import-file", &text(&snapshot));
        start(&mut cluster).await?;
        let node = &mut cluster.nodes[0];
        node.client().await?.put("later", "", None).await?;
        let later = Digest::of(node).await?;
        node.kill()?;
        node.unset("import-file");
        ensure!(!node.log().contains(WARNING), "{}", node.log());
        tokio::time::sleep(TICK).await;
        Ok(Self {
            cluster,
            snapshot,
            restored,
            saved,
            later,
            _source: source,
        })
    }

    /// Starts the member, which must warn and serve its own data, and stops it.
    async fn check_warns(&mut self) -> Result<()> {
        let earlier = self.cluster.nodes[0].log().len();
        start(&mut self.cluster).await?;
        wait_for_line(&self.cluster.nodes[0], earlier, WARNING).await?;
        self.later.check(&self.cluster.nodes).await?;
        self.cluster.nodes[0].kill()
    }
}

async fn wait_for_line(node: &Node, after: usize, line: &str) -> Result<()> {
    let is_logged = async || {
        ensure!(node.log()[after..].contains(line), "{}", node.log());
        Ok(())
    };
    wait::until(line, TIMEOUT, is_logged).await.map(drop)
}
