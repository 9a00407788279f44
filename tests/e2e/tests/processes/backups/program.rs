//! Runs the commands of `raftery backup` on one URL.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use age::secrecy::ExposeSecret;
use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use raftery_e2e::bare::Cluster;
use raftery_e2e::ports::free_port;
use raftery_e2e::process::Process;
use raftery_e2e::s3::S3Server;
use raftery_e2e::{environment, http, wait};
use rustix::process::Signal;
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;

use super::TIMEOUT;
use super::state::State;

/// Base backups and test restores run at a low priority, so they get a tenth of the CPU time that other tests get.
const WORK_TIMEOUT: Duration = Duration::from_secs(240);

/// The URL of a backup, with the settings of its commands.
pub(super) struct Backup {
    pub(super) url: String,
    /// Later ones replace earlier ones.
    pub(super) variables: Vec<(&'static str, String)>,
    pub(super) key_file: Option<PathBuf>,
    /// Permissions hold for the commands, even if the test runs as root.
    pub(super) is_unprivileged: bool,
    /// The binary to run instead of this build's, such as an earlier release.
    pub(super) executable: Option<PathBuf>,
    directory: TempDir,
}

/// One history as `list` prints it.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct History {
    pub(super) id: String,
    pub(super) spans: Vec<Span>,
    pub(super) flaws: Vec<String>,
    pub(super) recovery_point: Option<Timestamp>,
    pub(super) verified_at: Option<Timestamp>,
    pub(super) bytes: u64,
}

#[derive(Clone, Copy, Deserialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct Span {
    pub(super) first_revision: i64,
    pub(super) last_revision: i64,
    pub(super) from: Timestamp,
    pub(super) until: Timestamp,
}

/// The output of `restore`.
#[derive(Deserialize, Debug)]
#[serde(rename_all = "camelCase")]
pub(super) struct Restored {
    pub(super) history: String,
    pub(super) revision: i64,
    pub(super) new_revision: i64,
    pub(super) time: Timestamp,
    /// Its standard error.
    #[serde(skip)]
    pub(super) notes: String,
}

/// A process of `raftery backup run`, or of `restore --listen`.
pub(super) struct Runner {
    pub(super) process: Process,
    address: String,
}

impl Backup {
    /// The objects are in [`Backup::objects_directory`].
    pub(super) fn in_directory() -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let url = format!("file://{}/objects", directory.path().display());
        Ok(Self {
            url,
            variables: Vec::new(),
            key_file: None,
            is_unprivileged: false,
            executable: None,
            directory,
        })
    }

    pub(super) fn in_bucket(server: &S3Server, prefix: &str) -> Result<Self> {
        Ok(Self {
            url: server.url(prefix),
            variables: server.variables().into(),
            ..Self::in_directory()?
        })
    }

    /// Gives all further commands a new key.
    #[expect(
        deprecated,
        reason = "most versions of age-keygen write this kind of key"
    )]
    pub(super) fn use_new_key(&mut self) -> Result<()> {
        let (path, key) = (
            self.path(&format!("key-{}", fastrand::u32(..))),
            age::x25519::Identity::generate(),
        );
        std::fs::write(&path, format!("{}\n", key.to_string().expose_secret()))?;
        self.key_file = Some(path);
        Ok(())
    }

    /// Returns a path that is removed with this value.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub(super) fn objects_directory(&self) -> PathBuf {
        self.path("objects")
    }

    /// Returns the sorted paths of a directory's objects whose names begin like this.
    pub(super) fn objects(&self, start: &str) -> Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for history in self.objects_directory().read_dir()? {
            for object in history?.path().read_dir()? {
                let object = object?;
                let name = object.file_name().to_string_lossy().into_owned();
                // The name of a file that is being written has a `#`.
                paths.extend(
                    (name.starts_with(start) && !name.contains('#')).then(|| object.path()),
                );
            }
        }
        paths.sort();
        Ok(paths)
    }

    /// Returns all objects but the labels, which never expire and whose contents mean nothing.
    pub(super) fn objects_with_contents(&self) -> Result<Vec<PathBuf>> {
        let mut all = self.objects("")?;
        all.retain(|it| it.to_string_lossy().contains(".zst"));
        Ok(all)
    }

    /// Starts `run`, and doesn't wait for it.
    pub(super) fn start(&self, cluster: &Cluster, flags: &[&str]) -> Result<Runner> {
        self.listen("run", cluster, flags)
    }

    /// Starts a command that serves `/status`.
    pub(super) fn listen(&self, verb: &str, cluster: &Cluster, flags: &[&str]) -> Result<Runner> {
        let address = format!("127.0.0.1:{}", free_port());
        let mut command = self.command(verb, Some(cluster))?;
        command.args(["--listen", &address]).args(flags);
        let log = self.path(&format!("{address}.log"));
        Ok(Runner {
            process: Process::start(&format!("raftery backup {verb}"), &command, &log)?,
            address,
        })
    }

    /// Starts `run`, and waits until all earlier writes can be restored from a verified base.
    pub(super) async fn follow(&self, cluster: &Cluster, flags: &[&str]) -> Result<Runner> {
        let since = Timestamp::now();
        let runner = self.start(cluster, flags)?;
        runner.until_later("recoverableUntil", since).await?;
        runner.until_later("verifiedAt", Timestamp::MIN).await?;
        Ok(runner)
    }

    /// Runs a command, and returns its standard output and its standard error. An error has both.
    pub(super) async fn run(
        &self,
        verb: &str,
        cluster: Option<&Cluster>,
        flags: &[&str],
    ) -> Result<(String, String)> {
        let mut command = tokio::process::Command::from(self.command(verb, cluster)?);
        let output = tokio::time::timeout(
            WORK_TIMEOUT,
            command.args(flags).kill_on_drop(true).output(),
        );
        let output = output
            .await
            .with_context(|| format!("{verb} doesn't end"))??;
        let [out, notes] =
            [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into_owned());
        assert!(
            matches!(output.status.code(), Some(0 | 1)),
            "{verb} has ended with {}: {notes}",
            output.status
        );
        ensure!(output.status.success(), "{notes}{out}");
        Ok((out, notes))
    }

    /// Runs a command that must succeed, and returns its peak memory as last seen.
    pub(super) async fn peak_memory_mib(&self, verb: &str, flags: &[&str]) -> Result<u64> {
        let log = self.path(&format!("{verb}.log"));
        let mut process = Process::start(verb, self.command(verb, None)?.args(flags), &log)?;
        let mut peak = 0;
        let has_ended = async || {
            peak = process.peak_memory_mib().unwrap_or(peak);
            process.exit_status()?.context("it still runs")
        };
        let (status, _) = wait::until("the command ends", 5 * TIMEOUT, has_ended).await?;
        ensure!(status.success(), "{}", process.output());
        Ok(peak)
    }

    pub(super) async fn list(&self) -> Result<Vec<History>> {
        let (out, _) = self.run("list", None, &["-o", "json"]).await?;
        Ok(serde_json::from_value(
            serde_json::from_str::<Value>(&out)?["histories"].take(),
        )?)
    }

    /// Returns the only span of the only history, which has no flaw.
    pub(super) async fn only_span(&self) -> Result<Span> {
        let all = self.list().await?;
        ensure!(
            all.len() == 1 && all[0].spans.len() == 1 && all[0].flaws.is_empty(),
            "the backup has {all:?}"
        );
        Ok(all[0].spans[0])
    }

    /// Returns the number of restores that had the cluster's hash.
    pub(super) async fn verify(&self, flags: &[&str]) -> Result<u64> {
        let (out, _) = self
            .run("verify", None, &[&["-o", "json"], flags].concat())
            .await?;
        let verdicts: Vec<Value> = serde_json::from_str(&out)?;
        Ok(verdicts
            .iter()
            .filter_map(|it| it["equalHashes"].as_u64())
            .sum())
    }

    /// Waits until all earlier writes can be restored.
    pub(super) async fn wait(&self) -> Result<()> {
        self.run("wait", None, &[]).await.map(drop)
    }

    /// Restores into a temporary file, and reads it. A failure must leave no file.
    pub(super) async fn restore(&self, flags: &[&str]) -> Result<(Restored, State)> {
        let directory = tempfile::tempdir_in(self.directory.path())?;
        let file = directory.path().join("restored.db");
        let restored = self.restore_into_file(&file, flags).await;
        assert_eq!(
            directory.path().read_dir()?.count(),
            usize::from(restored.is_ok()),
            "{restored:?}"
        );
        Ok((restored?, State::of_file(&file)?))
    }

    pub(super) async fn restore_into_file(&self, file: &Path, flags: &[&str]) -> Result<Restored> {
        let file = file.display().to_string();
        Restored::parse(
            self.run("restore", None, &[&["--json", "-o", &file], flags].concat())
                .await?,
        )
    }

    pub(super) async fn restore_into(&self, cluster: &Cluster, flags: &[&str]) -> Result<Restored> {
        Restored::parse(
            self.run("restore", Some(cluster), &[&["--json"], flags].concat())
                .await?,
        )
    }

    pub(super) fn command(&self, verb: &str, cluster: Option<&Cluster>) -> Result<Command> {
        let program = self
            .executable
            .clone()
            .map_or_else(environment::raftery, Ok)?;
        let mut command = Command::new(&program);
        if self.is_unprivileged && rustix::process::geteuid().is_root() {
            command = Command::new("setpriv");
            command.args(["--bounding-set=-all", "--inh-caps=-all", "--"]);
            command.arg(program);
        }
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy().to_uppercase();
            if [
                "ETCDCTL_",
                "AWS_",
                "AZURE_",
                "GOOGLE_",
                "SSL_CERT_",
                "RAFTERY_BACKUP_",
            ]
            .iter()
            .any(|it| text.starts_with(it))
                || text.ends_with("_PROXY")
            {
                command.env_remove(name);
            }
        }
        command
            .args(["backup", verb, &self.url])
            .envs(self.variables.clone());
        command.envs(
            self.key_file
                .iter()
                .map(|path| ("RAFTERY_BACKUP_KEY_FILE", path)),
        );
        command.envs(cluster.map(|it| ("ETCDCTL_ENDPOINTS", it.client_urls().join(","))));
        Ok(command)
    }
}

impl Restored {
    fn parse((out, notes): (String, String)) -> Result<Self> {
        Ok(Self {
            notes,
            ..serde_json::from_str(&out).with_context(|| out.clone())?
        })
    }
}

impl Runner {
    pub(super) async fn get(&self, path: &str) -> Result<String> {
        let (code, page) = http::get(&format!("http://{}{path}", self.address)).await?;
        ensure!(code == 200, "{path} has the status {code}");
        Ok(page)
    }

    /// Waits until `/status` meets a condition, and returns it.
    pub(super) async fn until(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<Value> {
        let check = async || {
            let status = serde_json::from_str(&self.get("/status").await?)?;
            ensure!(holds(&status), "the status is {status}");
            Ok(status)
        };
        let waited = wait::until(what, WORK_TIMEOUT, check).await;
        Ok(waited.with_context(|| self.process.last_log_lines())?.0)
    }

    /// Waits until a time in `/status` is later than this one.
    pub(super) async fn until_later(&self, field: &str, time: Timestamp) -> Result<Value> {
        let is_later =
            |status: &Value| Timestamp::deserialize(&status[field]).is_ok_and(|it| it > time);
        self.until(&format!("{field} is after {time}"), is_later)
            .await
    }

    pub(super) async fn until_current(&self) -> Result<Value> {
        self.until("it is current", |status| status["current"] == true)
            .await
    }

    pub(super) fn flush(&self) -> Result<()> {
        let url = format!("http://{}/flush", self.address);
        ensure!(
            Command::new("curl")
                .args(["-fsS", "--noproxy", "*", "-XPOST", &url])
                .status()?
                .success()
        );
        Ok(())
    }

    /// Sends SIGTERM. Fails unless the process then exits with 0.
    pub(super) async fn stop(mut self) -> Result<()> {
        self.process.signal(Signal::TERM)?;
        let status = self.process.ended(TIMEOUT).await?;
        ensure!(
            status.success(),
            "{status}: {}",
            self.process.last_log_lines()
        );
        Ok(())
    }
}
