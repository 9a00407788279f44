//! The real etcd, and its clients: etcdctl and the Rust client.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{
    Certificate, Client, ConnectOptions, GetOptions, Identity, KeyValue, TlsOptions, Txn, TxnOp,
};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::process::Command;

use crate::pki::Credentials;
use crate::process::Process;
use crate::{environment, process, wait};

/// Keys per request, chosen so that an answer stays well below the client's message limit.
const PAGE_KEYS: i64 = 1000;

/// Returns a value that takes its whole size on disk. It is the same for each call.
#[must_use]
pub fn unpackable(bytes: usize) -> String {
    // LZ4 looks back by less than this.
    static PART: LazyLock<String> = LazyLock::new(|| {
        let mut rng = fastrand::Rng::with_seed(1);
        (0..80_000).map(|_| rng.alphanumeric()).collect()
    });
    PART.repeat(bytes / PART.len()) + &PART[..bytes % PART.len()]
}

/// Returns a client of these members, which connects when it is first used.
pub async fn client<E: AsRef<str>>(endpoints: &[E]) -> Result<Client> {
    client_with(endpoints, None).await
}

/// Like [`client`]. `https` endpoints need TLS options.
pub async fn client_with<E: AsRef<str>>(
    endpoints: &[E],
    tls: Option<TlsOptions>,
) -> Result<Client> {
    let mut options = ConnectOptions::new()
        .with_connect_timeout(Duration::from_secs(1))
        .with_timeout(Duration::from_secs(10));
    if let Some(tls) = tls {
        options = options.with_tls(tls);
    }
    Ok(Client::connect(endpoints, Some(options)).await?)
}

/// Returns the options with which the Rust client uses the present content of these files.
pub fn tls_options(files: &Credentials) -> Result<TlsOptions> {
    let [ca, cert, key] = [&files.ca, &files.cert, &files.key].map(std::fs::read);
    Ok(TlsOptions::new()
        .ca_certificate(Certificate::from_pem(ca?))
        .identity(Identity::from_pem(cert?, key?)))
}

/// Sends `put(0)` to `put(count - 1)` in transactions of `per_txn` puts, of which `in_flight` run
/// at a time. Returns the highest revision.
pub async fn fill(
    client: &Client,
    count: usize,
    per_txn: usize,
    in_flight: usize,
    mut put: impl FnMut(usize) -> TxnOp,
) -> Result<i64> {
    let send = |first| {
        let puts = Vec::from_iter((first..count).take(per_txn).map(&mut put));
        let mut client = client.kv_client();
        async move {
            let answer = client.txn(Txn::new().and_then(puts)).await?;
            anyhow::Ok(answer.header().context("no header")?.revision())
        }
    };
    let txns = stream::iter((0..count).step_by(per_txn)).map(send);
    let revisions: Result<Vec<i64>> = txns.buffer_unordered(in_flight).try_collect().await;
    Ok(revisions?.into_iter().max().unwrap_or_default())
}

/// Reads all keys with this prefix from one member, without asking the leader.
pub async fn read_locally(endpoint: &str, prefix: &str) -> Result<BTreeMap<String, String>> {
    read_texts(client(&[endpoint]).await?, prefix).await
}

pub(crate) async fn read_texts(member: Client, prefix: &str) -> Result<BTreeMap<String, String>> {
    texts(&read_pairs(member, prefix).await?)
}

pub(crate) fn texts(pairs: &[KeyValue]) -> Result<BTreeMap<String, String>> {
    let text = |pair: &KeyValue| Ok((pair.key_str()?.to_owned(), pair.value_str()?.to_owned()));
    pairs.iter().map(text).collect()
}

/// Like [`read_locally`], with revisions.
pub async fn read_pairs_locally(endpoint: &str, prefix: &str) -> Result<Vec<KeyValue>> {
    read_pairs(client(&[endpoint]).await?, prefix).await
}

async fn read_pairs(mut client: Client, prefix: &str) -> Result<Vec<KeyValue>> {
    let mut pairs = Vec::new();
    let mut from = prefix.as_bytes().to_vec();
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().context("the prefix is empty")? += 1;
    loop {
        let options = GetOptions::new()
            .with_range(end.clone())
            .with_limit(PAGE_KEYS)
            .with_serializable();
        let mut answer = client.get(from.clone(), Some(options)).await?;
        pairs.append(&mut answer.take_kvs());
        match pairs.last() {
            Some(last) if answer.more() => {
                from = last.key().to_vec();
                from.push(0);
            }
            _ => return Ok(pairs),
        }
    }
}

/// Waits until a member has applied this revision.
pub async fn wait_for_revision(endpoint: &str, revision: i64, limit: Duration) -> Result<()> {
    wait_until_applied(client(&[endpoint]).await?, revision, limit).await
}

pub(crate) async fn wait_until_applied(
    mut member: Client,
    revision: i64,
    limit: Duration,
) -> Result<()> {
    let check = async || {
        let options = GetOptions::new().with_serializable();
        let answer = member.get("x", Some(options)).await?;
        let applied = answer.header().map_or(0, |header| header.revision());
        ensure!(
            applied >= revision,
            "the member has applied revision {applied} of {revision}"
        );
        Ok(())
    };
    wait::until("the member catches up", limit, check).await?;
    Ok(())
}

/// The real etcdctl.
#[derive(Clone)]
pub struct Etcdctl {
    endpoints: String,
    credentials: Option<Credentials>,
}

impl Etcdctl {
    /// Returns an etcdctl that uses these endpoints.
    pub fn new<E: AsRef<str>>(endpoints: &[E]) -> Self {
        let endpoints: Vec<&str> = endpoints.iter().map(AsRef::as_ref).collect();
        Self {
            endpoints: endpoints.join(","),
            credentials: None,
        }
    }

    /// Makes etcdctl use these files for TLS.
    #[must_use]
    pub fn with_credentials(self, credentials: Option<Credentials>) -> Self {
        Self {
            credentials,
            ..self
        }
    }

    /// Runs etcdctl and returns its standard output. If it fails, the error contains its standard
    /// error.
    pub async fn run(&self, arguments: &[&str]) -> Result<String> {
        process::run(&mut self.command(arguments)?).await
    }

    /// Like `run`, with this text as standard input.
    pub async fn run_with_input(&self, arguments: &[&str], input: &str) -> Result<String> {
        process::run(self.command(arguments)?.stdin(input_file(input)?)).await
    }

    /// Runs etcdctl and returns its exit code, standard output and standard error as one text, without
    /// the log of its client.
    pub async fn output(&self, arguments: &[String], input: &str) -> Result<String> {
        let mut command = self.command(arguments)?;
        let output = command
            .stdin(input_file(input)?)
            .kill_on_drop(true)
            .output()
            .await?;
        let code = output.status.code().context("etcdctl was killed")?;
        let errors = String::from_utf8_lossy(&output.stderr);
        let errors = errors
            .lines()
            .filter(|line| !line.starts_with("{\"level\":"));
        let errors: String = errors.map(|line| format!("{line}\n")).collect();
        let answer = String::from_utf8_lossy(&output.stdout);
        Ok(format!("exit code {code}\n{answer}{errors}"))
    }

    /// Starts a command that doesn't end by itself. Its output goes to this file.
    pub fn start(&self, arguments: &[&str], log: &Path) -> Result<Process> {
        let command = self.command(arguments)?;
        Process::start("etcdctl", command.as_std(), log)
    }

    /// Like `run`, but returns the output as JSON.
    pub async fn json(&self, arguments: &[&str]) -> Result<serde_json::Value> {
        let mut all = arguments.to_vec();
        all.push("--write-out=json");
        Ok(serde_json::from_str(&self.run(&all).await?)?)
    }

    fn command(&self, arguments: &[impl AsRef<str>]) -> Result<Command> {
        let mut command = Command::new(environment::tool("etcdctl")?);
        // Ignore settings for other clusters in the caller's environment.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("ETCDCTL_") {
                command.env_remove(name);
            }
        }
        command.envs(self.credentials.iter().flat_map(Credentials::environment));
        command.arg("--endpoints").arg(&self.endpoints);
        let arguments = arguments.iter().map(AsRef::as_ref);
        // A password is hashed at a low priority, which takes longer than etcdctl's timeouts on a busy machine. A
        // timeout among the arguments overrides these.
        if (arguments.clone()).any(|it| it == "user" || it.starts_with("--user")) {
            command.args(["--dial-timeout=1m", "--command-timeout=1m"]);
        }
        command.args(arguments);
        Ok(command)
    }
}

fn input_file(input: &str) -> Result<std::fs::File> {
    let mut file = tempfile::tempfile()?;
    std::io::Write::write_all(&mut file, input.as_bytes())?;
    std::io::Seek::rewind(&mut file)?;
    Ok(file)
}
