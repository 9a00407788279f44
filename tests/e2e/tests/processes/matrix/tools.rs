//! An administrator's work during the event: a continuous backup, a snapshot and its import, and a new member.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_client::GetOptions;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::raftery;
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::process::{Process, run};
use raftery_e2e::wait;
use serde_json::Value;

use super::TIMEOUT;
use super::clients::ALL;
use super::stage::Stage;
use crate::snapshots::{isolated, start_waiting};

/// `raftery backup run`.
pub(super) struct Backup {
    process: Process,
    directory: PathBuf,
}

impl Backup {
    pub(super) async fn start(stage: &Stage) -> Result<Self> {
        let directory = stage.cluster.directory().join("backup");
        std::fs::create_dir(&directory)?;
        let mut command = stage.command(&raftery()?, ALL);
        command.args(["backup", "run", "--interval=200ms"]);
        let log = directory.with_extension("log");
        let process = Process::start("backup", command.arg(&directory), &log)?;
        let backup = Self { process, directory };
        backup.wait(&[]).await?;
        Ok(backup)
    }

    pub(super) async fn wait_for(&self, revision: i64) -> Result<()> {
        self.wait(&[&format!("--revision={revision}")]).await
    }

    /// Fails unless the backup can restore every revision since its start.
    pub(super) async fn verify(mut self) -> Result<()> {
        let log = self.process.output();
        println!("The log of the backup:\n{log}");
        ensure!(
            self.process.exit_status()?.is_none(),
            "the backup has exited"
        );
        let list: Value = serde_json::from_str(&self.run(&["list", "-o", "json"]).await?)?;
        let histories = &list["histories"];
        let is_whole = histories[1].is_null()
            && histories[0]["spans"][1].is_null()
            && histories[0]["flaws"][0].is_null();
        ensure!(is_whole, "the backup is interrupted: {list}");
        self.run(&["verify"]).await.map(drop)
    }

    async fn wait(&self, flags: &[&str]) -> Result<()> {
        let timeout = format!("--timeout={}s", TIMEOUT.as_secs());
        let waited = self.run(&[&["wait", &timeout], flags].concat()).await;
        waited.map(drop).with_context(|| self.process.output())
    }

    async fn run(&self, arguments: &[&str]) -> Result<String> {
        let mut command = isolated(&raftery()?);
        command.arg("backup").args(arguments).arg(&self.directory);
        run(&mut command.into()).await
    }
}

/// The commands that run once. One that fails is repeated, and its error is judged like those of the applications.
pub(super) struct Tools {
    environment: Vec<(String, String)>,
    etcdctl: Etcdctl,
    snapshot: PathBuf,
    newcomer: Node,
    errors: Vec<String>,
}

impl Tools {
    pub(super) fn new(stage: &mut Stage) -> Result<Self> {
        stage.cluster.add_node();
        let newcomer = stage.cluster.nodes.pop().context("no new node")?;
        Ok(Self {
            environment: stage.environment(ALL),
            etcdctl: stage.cluster.etcdctl(),
            snapshot: stage.cluster.directory().join("snapshot.db"),
            newcomer,
            errors: Vec::new(),
        })
    }

    pub(super) async fn run(&mut self) -> Result<()> {
        self.save_snapshot().await?;
        self.add_member().await?;
        self.import_snapshot().await
    }

    pub(super) fn errors(&self) -> &[String] {
        &self.errors
    }

    async fn save_snapshot(&mut self) -> Result<()> {
        wait::until("the snapshot is saved", TIMEOUT, async || {
            let mut command = self.raftery(&["snapshot", "save"])?;
            command.envs(self.environment.clone());
            let saved = run(&mut command.into()).await;
            saved.inspect_err(|error| self.errors.push(format!("{error:#}")))
        })
        .await?;
        Ok(())
    }

    /// The new member stays a learner, so that the event never costs the quorum.
    async fn add_member(&mut self) -> Result<()> {
        let (name, url) = (self.newcomer.name.clone(), self.newcomer.peer_url());
        let (peer_urls, timeout) = (format!("--peer-urls={url}"), "--command-timeout=30s");
        let etcdctl = self.etcdctl.clone();
        wait::until("the member is added", TIMEOUT, async || {
            let add = async {
                // A request that has failed may have taken effect.
                if !etcdctl
                    .run(&["member", "list", timeout])
                    .await?
                    .contains(&url)
                {
                    etcdctl
                        .run(&["member", "add", &name, &peer_urls, "--learner", timeout])
                        .await?;
                }
                anyhow::Ok(())
            };
            add.await
                .inspect_err(|error| self.errors.push(format!("{error:#}")))
        })
        .await?;
        self.newcomer.start()?;
        let has_data = async || has_quiet_key(&self.newcomer).await;
        let joined = wait::until("the new member has the data", TIMEOUT, has_data).await;
        joined.map(drop).with_context(|| self.newcomer.log())
    }

    async fn import_snapshot(&self) -> Result<()> {
        let mut cluster = Cluster::new(1)?;
        start_waiting(&mut cluster).await?;
        let url = cluster.nodes[0].client_url();
        run(&mut self.raftery(&["import", "--endpoint", &url])?.into()).await?;
        cluster.wait_until_all_ready(TIMEOUT).await?;
        has_quiet_key(&cluster.nodes[0]).await
    }

    /// Returns a command whose last argument is the snapshot.
    fn raftery(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = isolated(&raftery()?);
        command.args(arguments).arg(&self.snapshot);
        Ok(command)
    }
}

async fn has_quiet_key(node: &Node) -> Result<()> {
    let options = GetOptions::new().with_serializable();
    let response = node.client().await?.get("quiet", Some(options)).await?;
    ensure!(response.count() == 1, "{} lacks the quiet key", node.name);
    Ok(())
}
