//! `raftery move` follows etcd while both clusters go through the event, and switches afterwards.

use anyhow::{Context, Result, ensure};
use raftery_e2e::environment::{python, raftery};
use raftery_e2e::process::Process;
use raftery_e2e::wait;
use rustix::process::Signal;

use super::TIMEOUT;
use super::clients::source;
use super::stage::Stage;
use crate::snapshots::isolated;

/// The file with the process IDs of etcd, which change at each restart.
const PROCESS_IDS: &str = "process-ids";

pub(super) struct Migration(Process);

impl Migration {
    /// Returns once the copy is current, and the command waits for its confirmation.
    pub(super) async fn start(etcd: &Stage, target: &Stage) -> Result<Self> {
        let directory = etcd.cluster.directory();
        let mut command = isolated(&python()?);
        command.current_dir(directory);
        command.arg(source("terminal.py")).arg(raftery()?);
        command.args(["move", "--confirm", "--scratch-dir=."]);
        command.arg(format!("--switch=xargs kill -KILL < {PROCESS_IDS}"));
        for (side, stage) in [("from", etcd), ("to", target)] {
            command.arg(format!(
                "--{side}={}",
                stage.cluster.client_urls().join(",")
            ));
            if let Some(files) = stage.credentials() {
                for (flag, path) in [
                    ("cacert", files.ca),
                    ("cert", files.cert),
                    ("key", files.key),
                ] {
                    command.arg(format!("--{side}-{flag}")).arg(path);
                }
                // The two clusters have different CAs.
                command.args((side == "to").then_some("--skip-certificate-check"));
            }
        }
        let mut mover = Process::start("raftery move", &command, &directory.join("move.log"))?;
        wait::until("the migration waits for Enter", TIMEOUT, async || {
            let waits = mover.output().contains("Press Enter");
            ensure!(
                waits || mover.exit_status()?.is_some(),
                "{}",
                mover.output()
            );
            Ok(())
        })
        .await?;
        ensure!(mover.exit_status()?.is_none(), "{}", mover.output());
        Ok(Self(mover))
    }

    /// The command compares the hashes of both clusters before it opens the target.
    pub(super) async fn finish(self, mut etcd: Stage, mut target: Stage) -> Result<()> {
        let Self(mut mover) = self;
        let revision = etcd.put("last", "write").await?;
        let mut ids = String::new();
        for node in &mut etcd.cluster.nodes {
            ids += &format!("{}\n", node.process()?.id());
        }
        std::fs::write(etcd.cluster.directory().join(PROCESS_IDS), ids)?;
        mover.signal(Signal::USR1)?;
        let status = mover.ended(TIMEOUT).await?;
        println!("The output of the migration:\n{}", mover.output());
        ensure!(status.success(), "the migration has failed with {status}");

        target.cluster.wait_until_all_ready(TIMEOUT).await?;
        let mut client = target.cluster.nodes[1].client().await?;
        let response = client.get("last", None).await?;
        let last = response.kvs().first().context("the last write is lost")?;
        ensure!(last.mod_revision() == revision, "{last:?}");
        Ok(())
    }
}
