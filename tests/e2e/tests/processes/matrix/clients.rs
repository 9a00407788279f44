//! The applications that use one cluster. hack/tools/matrix-clients.sh provides their libraries.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use raftery_e2e::api_server::ApiServer;
use raftery_e2e::environment::{checkout, is_soak, python};
use raftery_e2e::process::{Process, run};
use raftery_e2e::wait;
use serde_json::Value;

use super::TIMEOUT;
use super::record::{Record, Report, Tolerance, Written};
use super::stage::Stage;

/// A client knows only the first member, which is the one that sheds, or all members.
pub(super) const FIRST: usize = 1;
pub(super) const ALL: usize = 3;
pub(super) const BOTH_KEYS: &[&str] = &["quiet", "busy"];

/// The requests that an application makes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// All that [`super::record`] describes.
    Full,
    /// It only watches both keys.
    Watcher,
    /// `etcdctl watch` for this key.
    Etcdctl(&'static str),
    /// It has keys of its own in kube-apiserver, and no lease.
    Kubernetes,
}

struct Client {
    name: String,
    kind: Kind,
    /// The keys for which it requests progress notifications.
    progress: &'static [&'static str],
    process: Process,
}

pub(super) struct Clients {
    all: Vec<Client>,
    api_server: Option<ApiServer>,
    programs: PathBuf,
    directory: PathBuf,
    /// The puts of the test.
    written: Written,
}

impl Clients {
    pub(super) async fn new(stage: &Stage) -> Result<Self> {
        let mut script = Command::new(checkout("hack/tools/matrix-clients.sh"));
        script.args(is_soak().then_some("soak"));
        Ok(Self {
            all: Vec::new(),
            api_server: None,
            programs: run(&mut script.into()).await?.trim().into(),
            directory: stage.cluster.directory().to_owned(),
            written: Written::new(),
        })
    }

    pub(super) async fn start_all(stage: &Stage) -> Result<Self> {
        let mut clients = Self::new(stage).await?;
        for (version, members, progress) in [
            ("3.7", FIRST, &[][..]),
            ("3.7", ALL, &[]),
            ("3.7", FIRST, BOTH_KEYS),
            // Both watches share one stream.
            ("3.7", FIRST, &["busy"]),
            ("3.5", FIRST, &[]),
            ("3.5", FIRST, BOTH_KEYS),
        ] {
            clients.start_go(stage, version, members, progress, None)?;
        }
        for key in BOTH_KEYS {
            let mut command = stage.command(&clients.programs.join("etcdctl-3.4"), FIRST);
            command.args(["watch", key, "--rev=1", "--write-out=json"]);
            let name = format!("etcdctl 3.4, watch of {key}");
            clients.start(&name, Kind::Etcdctl(key), &[], command)?;
        }
        for (name, file) in [("Python", "grpc_client.py"), ("JSON", "json_client.py")] {
            let mut command = stage.command(&python()?, FIRST);
            command.arg(source(file));
            clients.start(name, Kind::Full, &[], command)?;
        }
        if is_soak() {
            for (name, members) in [("Node, one endpoint", FIRST), ("Node", ALL)] {
                let mut command = stage.command("node".as_ref(), members);
                command.env("NODE_PATH", clients.programs.join("node/node_modules"));
                command.arg(source("node_client.js"));
                clients.start(name, Kind::Full, &[], command)?;
            }
            clients.start_kubernetes(stage).await?;
        }
        Ok(clients)
    }

    /// `login` has fields of the client's configuration. A client with a fixed token only watches.
    pub(super) fn start_go(
        &mut self,
        stage: &Stage,
        version: &str,
        members: usize,
        progress: &'static [&'static str],
        login: Option<&Value>,
    ) -> Result<()> {
        let mut command = stage.command(&self.programs.join(format!("go-{version}")), members);
        command.arg(format!("--progress={}", progress.join(",")));
        command.args(login.map(|login| format!("--login={login}")));
        let mut name = format!("Go {version}, {members} of {ALL} endpoints, progress {progress:?}");
        let mut kind = Kind::Full;
        if login.is_some_and(|login| login.get("token").is_some()) {
            command.arg("--watches-only");
            name += ", fixed token";
            kind = Kind::Watcher;
        }
        self.start(&name, kind, progress, command)
    }

    /// kube-apiserver has a client for each kind of object. With one endpoint, all of them meet the event.
    async fn start_kubernetes(&mut self, stage: &Stage) -> Result<()> {
        let (directory, urls) = (
            self.directory.join("kubernetes"),
            stage.cluster.client_urls(),
        );
        let credentials = stage.credentials();
        let server =
            ApiServer::start_with(&directory, &urls[..FIRST], credentials.as_ref()).await?;
        let config = server.kubeconfig();
        self.api_server = Some(server);
        let mut command = Command::new(python()?);
        command.arg(source("kubernetes_client.py"));
        for field in [
            "/clusters/0/cluster/server",
            "/clusters/0/cluster/certificate-authority",
            "/users/0/user/token",
        ] {
            command.arg(
                config
                    .pointer(field)
                    .and_then(Value::as_str)
                    .context(field)?,
            );
        }
        self.start("kube-apiserver", Kind::Kubernetes, &[], command)
    }

    fn start(
        &mut self,
        name: &str,
        kind: Kind,
        progress: &'static [&'static str],
        mut command: Command,
    ) -> Result<()> {
        command.env("MATRIX_WRITES", self.directory.join("writes"));
        let log = format!("client-{}.log", fastrand::u64(..));
        self.all.push(Client {
            name: name.to_owned(),
            kind,
            progress,
            process: Process::start(name, &command, &self.directory.join(log))?,
        });
        Ok(())
    }

    pub(super) fn start_writing(&self) -> Result<()> {
        Ok(std::fs::write(self.directory.join("writes"), "")?)
    }

    pub(super) fn all_run(&mut self) -> Result<bool> {
        for client in &mut self.all {
            if client.process.exit_status()?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Puts a key, and waits until all its watchers have seen that. After a put of `busy`, each application must also
    /// have completed a put and a get. Returns the revision.
    pub(super) async fn catch_up(&mut self, stage: &Stage, key: &'static str) -> Result<i64> {
        let revision = stage.put(key, "test").await?;
        self.written.entry(key).or_default().push(revision);
        let what = format!("revision {revision} of {key} has reached");
        self.wait_for_each(&what, |kind, before, now| {
            let has_seen = now.last_event(key) >= revision;
            match (kind, key) {
                (Kind::Full | Kind::Kubernetes, "busy") => has_seen && now.gets > before.gets,
                (Kind::Kubernetes, _) => now.last_event(key) > 0,
                (Kind::Etcdctl(watched), _) => has_seen || watched != key,
                (Kind::Full | Kind::Watcher, _) => has_seen,
            }
        })
        .await?;
        Ok(revision)
    }

    /// Waits until each application has renewed its lease, or has lost it. Before the applications write, any earlier
    /// renewal counts.
    pub(super) async fn wait_for_renewals(&mut self) -> Result<()> {
        self.wait_for_each("a renewal has reached", |kind, before, now| {
            let earlier = if now.puts.is_empty() {
                0
            } else {
                before.renewals
            };
            kind != Kind::Full || now.has_lost_lease || now.renewals > earlier
        })
        .await
    }

    /// `is_done` gets the record from the start of the wait, and the present one. The report names the applications
    /// that have exited.
    async fn wait_for_each(
        &mut self,
        what: &str,
        is_done: impl Fn(Kind, &Record, &Record) -> bool,
    ) -> Result<()> {
        let before = self.records()?;
        for (client, before) in self.all.iter_mut().zip(before) {
            wait::until(&format!("{what} {}", client.name), TIMEOUT, async || {
                let has_exited = client.process.exit_status()?.is_some();
                let is_done = has_exited || is_done(client.kind, &before, &client.record()?);
                ensure!(is_done, "{}", client.process.last_log_lines());
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    pub(super) fn report(&mut self, tolerance: &Tolerance) -> Result<Report> {
        let (records, mut report) = (self.records()?, Report::default());
        let mut shared = self.written.clone();
        for (client, record) in self.all.iter().zip(&records) {
            if client.kind != Kind::Kubernetes {
                shared.entry("busy").or_default().extend(&record.puts);
            }
        }
        for (client, record) in self.all.iter_mut().zip(&records) {
            let own = Written::from([("busy", record.puts.clone())]);
            let written = if client.kind == Kind::Kubernetes {
                &own
            } else {
                &shared
            };
            let mut faults = record.faults(written, client.progress);
            if let Some(status) = client.process.exit_status()? {
                let output = client.process.output();
                let last = output.lines().last().unwrap_or_default();
                faults.push(format!("exited ({status}): {last}"));
            }
            report.add(&client.name, record, &faults, tolerance);
        }
        Ok(report)
    }

    fn records(&self) -> Result<Vec<Record>> {
        self.all.iter().map(Client::record).collect()
    }
}

impl Client {
    fn record(&self) -> Result<Record> {
        let output = self.process.output();
        match self.kind {
            Kind::Etcdctl(key) => Record::parse_etcdctl(&output, key),
            Kind::Full | Kind::Watcher | Kind::Kubernetes => Record::parse(&output),
        }
    }
}

pub(super) fn source(name: &str) -> PathBuf {
    checkout("tests/e2e/tests/processes/matrix").join(name)
}
