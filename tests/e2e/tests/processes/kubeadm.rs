//! The file operations of a failed `kubeadm upgrade` (`rollbackEtcdData`), without kubeadm itself.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::checkout;
use raftery_e2e::etcd::unpackable;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process;
use tokio::process::Command;

use crate::data_directory::exit_code;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn a_rolled_back_member_names_the_backup_that_starts() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("segment-bytes", "1048576");
    let host = cluster.directory().join("kubernetes");
    let backup = host.join("tmp/kubeadm-backup-etcd-2026-01-01-10-00-00");
    let as_etcd = ["bash", "-c", r#"exec -a etcd "$@""#, "bash"];
    cluster.nodes[0].launcher = as_etcd.map(String::from).into();
    cluster.start().await?;
    let node = &mut cluster.nodes[0];
    node.client().await?.put("old", "", None).await?;
    // `cp` fails if the member renames a file that it has listed.
    node.freeze()?;
    copy_over(&node.data, &backup).await?;
    node.kill()?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    for _ in 0..8 {
        let value = unpackable(512 << 10);
        node.client().await?.put("new", value, None).await?;
    }
    node.kill()?;
    fs::remove_dir_all(node.data.join("member"))?;
    copy_over(&backup, &node.data).await?;

    assert_eq!(exit_code(node).await?, Some(12));
    let log = node.log();
    assert!(log.contains("tmp/kubeadm-backup-etcd-*"), "{log}");

    // Each further attempt of kubeadm leaves an empty directory.
    fs::create_dir(host.join("tmp/kubeadm-backup-etcd-2026-01-01-11-00-00"))?;
    fs::create_dir(host.join("manifests"))?;
    fs::write(host.join("manifests/etcd.yaml"), "")?;
    let guide = fs::read_to_string(checkout("docs/guides/kubeadm.md"))?;
    let block = guide.split_once("block recover -->\n```sh\n");
    let (commands, _) = (block.and_then(|it| it.1.split_once("```"))).context("no commands")?;
    // Other tests run programs of that name.
    let commands = (commands.replace("pgrep -x etcd", "false"))
        .replace("/etc/kubernetes", &host.to_string_lossy())
        .replace("/var/lib/etcd", &node.data.to_string_lossy());
    process::run(Command::new("sh").args(["-ec", &commands])).await?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    assert_eq!(node.client().await?.get("old", None).await?.count(), 1);
    Ok(())
}

/// Overwrites files in place, and leaves the others.
async fn copy_over(source: &Path, target: &Path) -> Result<()> {
    fs::create_dir_all(target)?;
    process::run(
        Command::new("cp")
            .arg("-r")
            .arg(source.join("."))
            .arg(target),
    )
    .await?;
    Ok(())
}
