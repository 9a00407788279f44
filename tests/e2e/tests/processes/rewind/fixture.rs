//! A cluster, and the commands that rewind it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, DeleteOptions, GetOptions};
use raftery_e2e::bare::{Cluster, Program};
use raftery_e2e::environment;
use raftery_e2e::process::{self, Process};

use crate::snapshots::isolated;

pub(super) const PROGRAMS: [Program; 2] = [Program::Raftery, Program::Etcd];
pub(super) const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) type Data = BTreeMap<String, String>;

pub(super) struct Fixture {
    pub(super) cluster: Cluster,
    pub(super) client: Client,
}

impl Fixture {
    pub(super) async fn start(
        program: Program,
        size: usize,
        flags: &[(&str, &str)],
    ) -> Result<Self> {
        println!("{program:?}");
        let mut cluster = Cluster::running(program, size)?;
        for (flag, value) in flags {
            cluster.set(flag, value);
        }
        cluster.start().await?;
        let client = cluster.nodes[0].client().await?;
        Ok(Self { cluster, client })
    }

    /// Starts `raftery rewind` in the cluster's directory.
    pub(super) fn spawn(&self, endpoints: &str, line: &str) -> Result<Process> {
        let mut command = isolated(&environment::raftery()?);
        command.args(["rewind", "--endpoint", endpoints]);
        command
            .args(line.split(' '))
            .current_dir(self.cluster.directory());
        let log = self.cluster.directory().join("rewind.log");
        std::fs::write(&log, "")?;
        Process::start("raftery rewind", &command, &log)
    }

    /// Runs `raftery rewind`, which must exit with `code` and print `text`.
    pub(super) async fn expect(&self, line: &str, code: i32, text: &str) -> Result<String> {
        let mut process = self.spawn(&self.cluster.client_urls().join(","), line)?;
        let (status, output) = (process.ended(TIMEOUT).await?, process.output());
        ensure!(
            status.code() == Some(code) && output.contains(text),
            "`{line}` must exit with {code} and print {text:?}; {status}:\n{output}"
        );
        Ok(output)
    }

    /// Runs a printed command in a shell, and returns its standard output.
    pub(super) async fn paste(&self, line: &str) -> Result<String> {
        let mut shell = isolated("sh".as_ref());
        shell
            .args(["-c", &line.replacen("raftery", "\"$0\"", 1)])
            .arg(environment::raftery()?);
        shell.current_dir(self.cluster.directory());
        process::run(&mut shell.into()).await
    }

    pub(super) async fn history(&self, selection: &str) -> Result<String> {
        let endpoint = &self.cluster.client_urls()[0];
        self.paste(&format!(
            "raftery history '{selection}' --endpoint {endpoint}"
        ))
        .await
    }

    pub(super) async fn revision(&mut self) -> Result<i64> {
        let response = self.client.get("/app/", None).await?;
        Ok(response.header().context("no header")?.revision())
    }

    pub(super) async fn data(&mut self) -> Result<Data> {
        let response = self
            .client
            .get("/app/", Some(GetOptions::new().with_prefix()))
            .await?;
        let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
        Ok(response
            .kvs()
            .iter()
            .map(|it| (text(it.key()), text(it.value())))
            .collect())
    }

    pub(super) async fn set(&mut self, key: &str, value: Option<&str>) -> Result<()> {
        match value {
            Some(value) => drop(self.client.put(key, value, None).await?),
            None => drop(self.client.delete(key, None).await?),
        }
        Ok(())
    }

    /// Deletes the prefix, and returns the arguments that bring it back.
    pub(super) async fn delete_all(&mut self) -> Result<String> {
        let revision = self.revision().await?;
        self.client
            .delete("/app/", Some(DeleteOptions::new().with_prefix()))
            .await?;
        Ok(format!("--prefix /app/ --revision {revision}"))
    }

    pub(super) async fn compact(&mut self) -> Result<()> {
        for _ in 0..2 {
            self.set("other", Some("")).await?;
        }
        let revision = self.revision().await?;
        self.client.compact(revision, None).await?;
        Ok(())
    }
}
