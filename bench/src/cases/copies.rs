//! The case in which large data is copied in every way, and then compacted. Each copy must have the original's hash.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use raftery_rig::ports::free_port;
use raftery_rig::process::{Process, run};
use raftery_rig::wait;
use serde_json::Value;

use super::kubernetes::file_bytes;
use super::rented::Limit;
use super::restores::finish;
use super::trial::{STEP_TIMEOUT, Trial, wait_until_listening};
use crate::programs::tool;
use crate::readings::Unit;

/// A member beside the measured cluster.
struct Newcomer {
    process: Process,
    url: String,
    _limits: [Limit; 2],
    _directory: tempfile::TempDir,
}

impl Trial<'_> {
    pub(super) async fn large_copies(&mut self) -> Result<()> {
        self.ensure_room(480)?;
        let mut cluster = self.start(1, None).await?;
        let (url, directory) = (&cluster.endpoints()[0], &cluster.directory().to_owned());
        self.load(url, "large-fill", &self.large_pods()).await?;
        let (_, _limits) = self.reboot(&mut cluster).await?;

        let began = Instant::now();
        let (revision, hash) = hash_at(url, 0).await?;
        self.note("hash", began.elapsed().as_secs_f64(), Unit::Seconds);
        let is_same = async |copy: &Newcomer| {
            ensure!(
                hash_at(&copy.url, revision).await?.1 == hash,
                "the copy has other data"
            );
            Ok(())
        };
        let save = self.raftery(directory, url, "snapshot save saved.db")?;
        self.measure("snapshot save", save, directory).await?;
        fs::remove_file(directory.join("saved.db"))?;

        let backup = self.raftery(directory, url, "backup run ./bucket")?;
        let wait = self.raftery(directory, url, "backup wait ./bucket --timeout=1h")?;
        let began = Instant::now();
        finish(wait, directory)
            .await
            .with_context(|| backup.last_log_lines())?;
        let seconds = began.elapsed().as_secs_f64();
        self.note_cost("first backup", seconds, backup.peak_memory_mib()?);
        drop(backup);
        let restored = self.newcomer(&loopback_url(), &["--wait-for-import"])?;
        wait_until_listening(std::slice::from_ref(&restored.url)).await?;
        let restore = self.raftery(
            directory,
            &restored.url,
            "backup restore ./bucket --keep-revision",
        )?;
        self.measure("restore", restore, directory).await?;
        fs::remove_dir_all(directory.join("bucket"))?;
        is_same(&restored).await?;
        drop(restored);
        let second = self.add_member(url).await?;
        is_same(&second).await?;

        // All pods but those of the namespaces that begin with 9.
        let (began, before) = (Instant::now(), file_bytes(&directory.join("m1/store")));
        let deleted = etcdctl(url, "del /registry/pods/ /registry/pods/namespace-9").await?;
        let compact = format!("compaction {}", deleted["header"]["revision"]);
        run(&mut command(&tool("etcdctl")?, url, &compact).into()).await?;
        wait::until("the files shrink", STEP_TIMEOUT, async || {
            let bytes = file_bytes(&directory.join("m1/store"));
            ensure!(
                bytes < (before / 4).max(100 << 20),
                "they have {bytes} bytes"
            );
            Ok(())
        })
        .await?;
        self.note(
            "compaction to a quarter of the files",
            began.elapsed().as_secs_f64(),
            Unit::Seconds,
        );
        Ok(())
    }

    /// Adds a voter while a client writes.
    async fn add_member(&mut self, url: &str) -> Result<Newcomer> {
        let (began, peer) = (Instant::now(), loopback_url());
        let list = etcdctl(url, "member list").await?;
        let first = list["members"][0]["peerURLs"][0]
            .as_str()
            .context("no member is listed")?;
        let revision = etcdctl(url, "get none").await?["header"]["revision"].take();
        etcdctl(url, &format!("member add new --learner --peer-urls={peer}")).await?;
        let all = format!("--initial-cluster=m1={first},new={peer}");
        let mut new = self.newcomer(&peer, &[&all, "--initial-cluster-state=existing"])?;
        let (read, mut p99) = (
            format!("get none --consistency=s --rev={revision} --command-timeout=200ms"),
            0.0,
        );
        while etcdctl(&new.url, &read).await.is_err() {
            let is_working = new.process.exit_status()?.is_none() && began.elapsed() < STEP_TIMEOUT;
            ensure!(
                is_working,
                "the new member has failed: {}",
                new.process.last_log_lines()
            );
            let puts = "-rate=200 -value-bytes=2000 -measured=2s -warm-up=0s";
            p99 = self.load(url, "paced-put", puts).await?.p99_us.max(p99);
        }
        self.note_cost(
            "new member",
            began.elapsed().as_secs_f64(),
            new.process.peak_memory_mib()?,
        );
        self.note(
            "worst p99 of 2 s of puts meanwhile",
            p99 / 1e3,
            Unit::Millis,
        );
        let list = etcdctl(url, "member list").await?;
        let mut members = list["members"].as_array().into_iter().flatten();
        let id = members.find_map(|it| it["ID"].as_u64().filter(|_| it["name"] == "new"));
        // A learner gives no hash.
        let promote = format!(
            "member promote {:x}",
            id.context("the new member isn't listed")?
        );
        wait::until("the learner is promoted", STEP_TIMEOUT, async || {
            etcdctl(url, &promote).await
        })
        .await?;
        Ok(new)
    }

    fn newcomer(&self, peer: &str, flags: &[&str]) -> Result<Newcomer> {
        let (directory, url) = (
            tempfile::tempdir_in(self.programs.directory())?,
            loopback_url(),
        );
        let mut command = Command::new(&self.program);
        command.args(["--name=new", &self.quota_flag()]).args(flags);
        command.arg("--data-dir").arg(directory.path().join("data"));
        command.args([
            "--listen-client-urls",
            &url,
            "--advertise-client-urls",
            &url,
        ]);
        command.args([
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls",
            peer,
        ]);
        let process = Process::start("the new member", &command, &directory.path().join("log"))?;
        Ok(Newcomer {
            _limits: self.rent(process.id())?,
            process,
            url,
            _directory: directory,
        })
    }

    /// Starts the command line in `directory`, with `scratch` below it for temporary files.
    pub(super) fn raftery(&self, directory: &Path, url: &str, words: &str) -> Result<Process> {
        let mut command = command(&self.programs.raftery(self.cli.as_deref())?, url, words);
        fs::create_dir_all(directory.join("scratch"))?;
        command
            .current_dir(directory)
            .env("TMPDIR", "scratch")
            .env_remove("RAFTERY_ENDPOINT");
        Process::start(
            words,
            &command,
            &directory.join(words.replace(['/', ' '], "-")),
        )
    }

    async fn measure(&mut self, work: &str, process: Process, directory: &Path) -> Result<()> {
        let began = Instant::now();
        let peaks = finish(process, directory).await?;
        self.note_cost(work, began.elapsed().as_secs_f64(), peaks.mib);
        Ok(())
    }

    fn note_cost(&mut self, work: &str, seconds: f64, mib: u64) {
        self.note(work, seconds, Unit::Seconds);
        self.note(&format!("{work}: peak memory"), mib as f64, Unit::Mebibytes);
    }
}

fn loopback_url() -> String {
    format!("http://127.0.0.1:{}", free_port())
}

fn command(program: &Path, url: &str, words: &str) -> Command {
    let mut command = Command::new(program);
    command.args(words.split(' ')).env("ETCDCTL_ENDPOINTS", url);
    command
}

async fn etcdctl(url: &str, words: &str) -> Result<Value> {
    let words = format!("--command-timeout=1h --write-out=json {words}");
    Ok(serde_json::from_str(
        &run(&mut command(&tool("etcdctl")?, url, &words).into()).await?,
    )?)
}

/// Returns the newest revision, and the hash up to `revision`.
async fn hash_at(url: &str, revision: u64) -> Result<(u64, u64)> {
    let all = etcdctl(url, &format!("endpoint hashkv --rev={revision}")).await?;
    let answer = &all[0]["HashKV"];
    let found = answer["header"]["revision"]
        .as_u64()
        .zip(answer["hash"].as_u64());
    found.with_context(|| format!("no hash in {all}"))
}
