//! The cases that restore a snapshot or a backup.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use raftery_proto::etcdserverpb::{CompactionRequest, RangeRequest};
use raftery_rig::launcher::Server;
use raftery_rig::process::Process;
use rustix::fs::{Advice, fadvise};

use super::bare::write_sequentially;
use super::trial::{STEP_TIMEOUT, Trial, read_through, wait_until_listening};
use super::volume::Volume;
use crate::case::Column;
use crate::cluster::{Cluster, ClusterSettings};
use crate::programs::tool;
use crate::readings::Unit;
use crate::wire::Connection;

const SNAPSHOT: &str = "snapshot.db";
const SNAPSHOT_VALUE_BYTES: u64 = 4_000;
const BACKUP_VALUE_BYTES: u64 = 20_000;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy)]
enum Method {
    ImportFile,
    /// These arguments of `raftery` send the data to waiting members.
    Command(&'static str),
    Etcdutl,
}

/// The cost of a restore.
struct Restored {
    seconds: f64,
    /// The most bytes that one member wrote.
    written_bytes: u64,
    member_mib: u64,
    command: Peaks,
}

/// The most memory and scratch space that a command used.
#[derive(Default)]
struct Peaks {
    mib: u64,
    scratch_bytes: u64,
}

impl Trial<'_> {
    pub(super) async fn write_snapshot(&self, source: &Path) -> Result<()> {
        self.ensure_room(800)?;
        let cluster = self.start_single().await?;
        let url = &cluster.endpoints()[0];
        self.write_values(
            url,
            self.bytes() / SNAPSHOT_VALUE_BYTES,
            SNAPSHOT_VALUE_BYTES,
        )
        .await?;
        self.save_snapshot(source, url).await
    }

    pub(super) async fn write_backup(&self, source: &Path) -> Result<()> {
        self.ensure_room(450)?;
        let cluster = self.start_single().await?;
        let (url, keys) = (&cluster.endpoints()[0], self.backup_keys());
        self.write_values(url, keys, BACKUP_VALUE_BYTES).await?;
        let backup = self.raftery(source, url, "backup run ./bucket")?;
        let wait = async || {
            self.progress.print("  waiting for the backup");
            let wait = self.raftery(source, url, "backup wait ./bucket --timeout=1h")?;
            finish(wait, source)
                .await
                .with_context(|| backup.last_log_lines())
        };
        wait().await?;
        self.write_values(url, keys / 10, BACKUP_VALUE_BYTES)
            .await?;
        wait().await?;
        drop(backup);
        // A restore from a backup drops the history, so etcd's snapshot must not contain it either.
        let mut connection = Connection::open(url, None).await?;
        let header = connection.status().await?.header.unwrap_or_default();
        let compaction = CompactionRequest {
            revision: header.revision,
            physical: false,
        };
        connection.compact(&compaction).await?;
        self.save_snapshot(source, url).await
    }

    pub(super) async fn restore_snapshot(&mut self, source: &Path) -> Result<()> {
        let (parent, keys) = (
            self.programs.directory(),
            self.bytes() / SNAPSHOT_VALUE_BYTES,
        );
        let restore = async |method| {
            rustix::fs::syncfs(File::open(parent)?)?;
            read_through(&source.join(SNAPSHOT))?;
            let (_, it) = self.restore(self.settings(3), source, method, keys).await?;
            anyhow::Ok((it.seconds, it.written_bytes))
        };
        let costs = match self.column {
            Column::Limit => {
                [(
                    write_sequentially(parent, 3, self.bytes()).await?,
                    self.bytes(),
                ); 2]
            }
            Column::Etcd | Column::TunedEtcd => [restore(Method::Etcdutl).await?; 2],
            Column::Raftery | Column::Baseline => [
                restore(Method::ImportFile).await?,
                restore(Method::Command("import snapshot.db --keep-revision")).await?,
            ],
        };
        for (title, (seconds, bytes)) in ["`--import-file`", "`raftery import`"].iter().zip(costs) {
            self.note(&format!("{title}: time"), seconds, Unit::Seconds);
            self.note_share(&format!("{title}: a member's writes"), bytes);
        }
        Ok(())
    }

    pub(super) async fn restore_backup(&mut self, source: &Path) -> Result<()> {
        const TIME: &str = "Restore time";
        let volume = self.backup_volume().await?;
        let method = match self.column {
            Column::Limit => {
                let seconds = write_sequentially(&volume.path, 1, self.bytes()).await?;
                self.note(TIME, seconds, Unit::Seconds);
                return Ok(());
            }
            Column::Etcd | Column::TunedEtcd => Method::Etcdutl,
            Column::Raftery | Column::Baseline => Method::Command("backup restore ./bucket"),
        };
        let (mut cluster, cost) = self.restore_on(&volume, source, method).await?;
        self.note(TIME, cost.seconds, Unit::Seconds);
        self.note(
            "Peak memory of the command",
            cost.command.mib as f64,
            Unit::Mebibytes,
        );
        self.note(
            "Peak memory of the member",
            cost.member_mib as f64,
            Unit::Mebibytes,
        );
        self.note_share("Peak scratch space", cost.command.scratch_bytes);
        self.note_share("The member's writes", cost.written_bytes);
        // etcd reads all its data at a start, which would add minutes to the run.
        if self.system.is_raftery() {
            cluster.stop_member(0).await?;
            evict(cluster.directory())?;
            let (began, member) = (Instant::now(), &mut cluster.members()[0]);
            member.start()?;
            member.wait_until_ready_within(STEP_TIMEOUT).await?;
            self.note(
                "Restart with an empty page cache",
                began.elapsed().as_secs_f64(),
                Unit::Seconds,
            );
            drop((cluster, volume));
            let volume = self.backup_volume().await?;
            let method = Method::Command("backup restore ./bucket --keep-revision");
            let (_, cost) = self.restore_on(&volume, source, method).await?;
            self.note(
                "Restore time with `--keep-revision`",
                cost.seconds,
                Unit::Seconds,
            );
        }
        Ok(())
    }

    async fn backup_volume(&self) -> Result<Volume> {
        Volume::create(self.programs.directory(), self.megabytes * 3 + 2_000).await
    }

    async fn restore_on(
        &self,
        volume: &Volume,
        source: &Path,
        method: Method,
    ) -> Result<(Cluster, Restored)> {
        evict(source)?;
        let settings = ClusterSettings {
            parent: &volume.path,
            arguments: &[&self.quota_flag()],
            ..self.settings(1)
        };
        self.restore(settings, source, method, self.backup_keys())
            .await
    }

    /// Measures from empty data directories until all members serve reads. Fails unless each has all `keys`.
    async fn restore(
        &self,
        settings: ClusterSettings<'_>,
        source: &Path,
        method: Method,
        keys: u64,
    ) -> Result<(Cluster, Restored)> {
        let mut cluster = Cluster::prepare(settings).await?;
        let (urls, began) = (cluster.endpoints(), Instant::now());
        let (mut command, mut copied_bytes) = (Peaks::default(), 0);
        if let Method::Etcdutl = method {
            // The counters of a process include the children that it has waited for.
            let before = written_bytes(std::process::id())?;
            let members = cluster.members().iter();
            let peaks = try_join_all(members.map(|member| run_etcdutl(member, source))).await?;
            command = peaks
                .into_iter()
                .max_by_key(|it| it.mib)
                .unwrap_or_default();
            copied_bytes = (written_bytes(std::process::id())? - before) / urls.len() as u64;
        }
        for member in cluster.members() {
            match method {
                Method::ImportFile => {
                    member.set("import-file", &source.join(SNAPSHOT).to_string_lossy());
                }
                Method::Command(_) => member.set("wait-for-import", "true"),
                Method::Etcdutl => {}
            }
            member.start()?;
        }
        if let Method::Command(words) = method {
            wait_until_listening(&urls).await?;
            command = finish(self.raftery(source, &urls.join(","), words)?, source).await?;
        }
        // A member that restores less than 4 MB a second is stuck.
        let timeout = Duration::from_secs(120 + self.megabytes / 4);
        for member in cluster.members() {
            member.wait_until_ready_within(timeout).await?;
        }
        let mut cost = Restored {
            seconds: began.elapsed().as_secs_f64(),
            written_bytes: 0,
            member_mib: 0,
            command,
        };
        for member in cluster.members() {
            let found = count_keys(&member.client_url()).await?;
            ensure!(
                found == keys,
                "member {} has {found} of {keys} keys after the restore",
                member.name
            );
            let process = member.process()?;
            cost.written_bytes = cost
                .written_bytes
                .max(copied_bytes + written_bytes(process.id())?);
            cost.member_mib = cost.member_mib.max(process.peak_memory_mib()?);
        }
        Ok((cluster, cost))
    }

    async fn write_values(&self, url: &str, keys: u64, value_bytes: u64) -> Result<()> {
        self.progress
            .print(&format!("  writing {} MB", keys * value_bytes / 1_000_000));
        self.load(
            url,
            "fill",
            &format!("-keys={keys} -value-bytes={value_bytes}"),
        )
        .await?;
        Ok(())
    }

    async fn save_snapshot(&self, source: &Path, url: &str) -> Result<()> {
        self.progress.print("  saving a snapshot");
        finish(
            self.raftery(source, url, &format!("snapshot save {SNAPSHOT}"))?,
            source,
        )
        .await?;
        let megabytes = file_bytes(&source.join(SNAPSHOT)) / 1_000_000;
        self.progress
            .print(&format!("  the snapshot has {megabytes} MB"));
        Ok(())
    }

    /// Starts the command line in `directory`, with `scratch` below it for temporary files.
    fn raftery(&self, directory: &Path, url: &str, words: &str) -> Result<Process> {
        fs::create_dir_all(directory.join("scratch"))?;
        let mut command = Command::new(self.programs.raftery()?);
        command
            .args(words.split(' '))
            .current_dir(directory)
            .env("ETCDCTL_ENDPOINTS", url)
            .env("TMPDIR", "scratch")
            .env_remove("RAFTERY_ENDPOINT");
        let log = directory.join(words.replace(['/', ' '], "-"));
        Process::start(words, &command, &log)
    }

    fn bytes(&self) -> u64 {
        self.megabytes * 1_000_000
    }

    fn backup_keys(&self) -> u64 {
        self.bytes() / BACKUP_VALUE_BYTES
    }

    fn note_share(&mut self, title: &str, bytes: u64) {
        self.note(
            &format!("{title} / data"),
            bytes as f64 / self.bytes() as f64,
            Unit::Number,
        );
    }
}

async fn run_etcdutl(member: &Server, source: &Path) -> Result<Peaks> {
    let mut command = Command::new(tool("etcdutl")?);
    command
        .args(["snapshot", "restore"])
        .arg(source.join(SNAPSHOT));
    for flag in [
        "name",
        "data-dir",
        "initial-cluster",
        "initial-cluster-token",
        "initial-advertise-peer-urls",
    ] {
        command.args(member.flag(flag).map(|value| format!("--{flag}={value}")));
    }
    finish(
        Process::start("etcdutl", &command, &source.join("etcdutl.log"))?,
        source,
    )
    .await
}

/// Waits until a command that was started in `directory` has succeeded.
async fn finish(mut process: Process, directory: &Path) -> Result<Peaks> {
    let (began, mut peaks, scratch) = (
        Instant::now(),
        Peaks::default(),
        directory.canonicalize()?.join("scratch"),
    );
    let left_over = file_bytes(&scratch);
    while process.exit_status()?.is_none() && began.elapsed() < STEP_TIMEOUT {
        peaks.mib = process.peak_memory_mib().unwrap_or(peaks.mib);
        let bytes =
            file_bytes(&scratch).saturating_sub(left_over) + unlinked_bytes(process.id(), &scratch);
        peaks.scratch_bytes = peaks.scratch_bytes.max(bytes);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    ensure!(
        process.exit_status()?.is_some_and(|it| it.success()),
        "{}",
        process.last_log_lines()
    );
    Ok(peaks)
}

/// Returns the size of the files without a name that a process has open in `directory`.
fn unlinked_bytes(id: u32, directory: &Path) -> u64 {
    let open = fs::read_dir(format!("/proc/{id}/fd"))
        .into_iter()
        .flatten()
        .flatten();
    let inside = open.filter(|it| {
        it.path()
            .read_link()
            .is_ok_and(|path| path.starts_with(directory))
    });
    let files = inside.filter_map(|it| it.path().metadata().ok());
    let sizes = files
        .filter(|it| it.nlink() == 0)
        .map(|it| (it.ino(), it.len()));
    BTreeMap::from_iter(sizes).values().sum()
}

/// A file that is deleted meanwhile counts as empty.
fn file_bytes(path: &Path) -> u64 {
    match path.read_dir() {
        Ok(entries) => entries.flatten().map(|it| file_bytes(&it.path())).sum(),
        Err(_) => path.metadata().map_or(0, |it| it.len()),
    }
}

/// Drops all files below `path` from the page cache, as a reboot does.
fn evict(path: &Path) -> Result<()> {
    if path.is_dir() {
        return path.read_dir()?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = File::open(path)?;
    file.sync_data()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}

fn written_bytes(id: u32) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{id}/io"))?;
    let bytes = text
        .lines()
        .find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
    bytes.with_context(|| format!("/proc/{id}/io has no write_bytes"))
}

async fn count_keys(url: &str) -> Result<u64> {
    let request = RangeRequest {
        key: "bench/".into(),
        range_end: "bench0".into(),
        count_only: true,
        ..RangeRequest::default()
    };
    Ok(Connection::open(url, None)
        .await?
        .range(&request)
        .await?
        .count as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scratch_files_without_a_name_count_once() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let (inside, outside) = (tempfile::tempfile_in(&directory)?, tempfile::tempfile()?);
        let _twin = inside.try_clone()?;
        inside.set_len(700)?;
        outside.set_len(50)?;
        assert_eq!(
            unlinked_bytes(std::process::id(), &directory.path().canonicalize()?),
            700
        );
        Ok(())
    }
}
