//! Reads the backup of a RaftCluster from its backup pod, which has the credentials or the volume.
//!
//! The command runs through a WebSocket of the API server. The first byte of a message is its channel.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use raftery_backup::excerpt::Query;
use raftery_config::shell_quote;
use serde_json::Value;
use tokio::time::timeout;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::api::ClusterApi;
use super::evidence::CLUSTER_LABEL;
use super::resource::RaftCluster;
use crate::args::{KubeArgs, LocationArgs};
use crate::output::printable_lines;
use crate::progress::Progress;

const CONTAINER: &str = "backup";
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const RESULT: u8 = 3;
/// The limit for a whole listing, and for the silence of any command.
const TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) struct BackupPod {
    api: ClusterApi,
    name: String,
    pub(crate) url: String,
    /// The way to do without the pod.
    remedy: String,
}

/// Runs a subcommand of `raftery backup` in the pod of the named RaftCluster, and prints its output. `words` are the
/// subcommand and its flags, `what` continues "cannot", and `wait` is the subcommand's own timeout.
pub(crate) async fn run(
    args: &LocationArgs,
    what: &str,
    words: &[String],
    wait: Duration,
) -> Result<()> {
    let name = &args.url;
    let (api, cluster) = connect(name, &args.kube).await.with_context(|| {
        format!("cannot read RaftCluster {name} (for a backup, write ./{name} or a URL such as s3://BUCKET/PREFIX)")
    })?;
    let backup = super::backup::of(&cluster).with_context(|| {
        format!("{cluster} has no backup, neither in spec.backup nor from the chart's defaults")
    })?;
    let mut arguments = Vec::from_iter(words.iter().map(String::as_str));
    let mut quoted = Vec::from_iter(arguments.iter().copied().map(shell_quote));
    quoted.insert(1, shell_quote(&backup.url));
    let command = quoted.join(" ");
    let remedy = format!("with the backup's credentials or volume, run `raftery backup {command}`");
    let pod = BackupPod::find(api, &cluster, remedy).await?;
    arguments.extend(["--", pod.url.as_str()]);
    let text = |data: &[u8]| printable_lines(&String::from_utf8_lossy(data));
    let (mut output, limit) = (Vec::new(), TIMEOUT + wait);
    let run = pod.run(&arguments, &mut output, |data| {
        let _ = write!(io::stderr(), "{}", text(data));
    });
    let late = || format!("no result within {} s", limit.as_secs());
    let result = timeout(limit, run).await.with_context(late).flatten();
    result.with_context(|| format!("cannot {what} {} in pod {}", pod.url, pod.name))?;
    Ok(writeln!(io::stdout(), "{}", text(&output).trim_end())?)
}

async fn connect(name: &str, kube: &KubeArgs) -> Result<(ClusterApi, RaftCluster)> {
    let api = ClusterApi::connect(kube, false)?;
    let cluster = api.list().await?.0.into_cluster(name)?;
    Ok((api, cluster))
}

impl BackupPod {
    /// Returns `None` if the RaftCluster has no backup.
    pub(crate) async fn for_excerpt(name: &str, kube: &KubeArgs) -> Result<Option<Self>> {
        let (api, cluster) = connect(name, kube).await?;
        let Some(backup) = super::backup::of(&cluster) else {
            return Ok(None);
        };
        let remedy = format!(
            "with the backup's credentials or volume, add --backup {}",
            shell_quote(&backup.url)
        );
        Self::find(api, &cluster, remedy).await.map(Some)
    }

    /// Copies an excerpt to `out`, and shows the pod's progress and warnings.
    pub(crate) async fn excerpt(
        &self,
        query: &Query,
        out: &mut impl Write,
        progress: &Progress,
    ) -> Result<()> {
        let (name, url) = (&self.name, &self.url);
        let mut errors = Vec::new();
        let show = |data: &[u8]| {
            errors.extend_from_slice(data);
            // The message of a failure comes last, and stays in the buffer.
            while !errors.starts_with(b"raftery: ")
                && !errors.starts_with(b"error: ")
                && let Some(end) = errors.iter().position(|byte| *byte == b'\n')
            {
                progress.note(&String::from_utf8_lossy(&errors[..end]));
                errors.drain(..=end);
            }
        };
        progress.wait("Reading the backup in its pod");
        let query = serde_json::to_string(query)?;
        let Err(error) = self.run(&["excerpt", "--", url, &query], out, show).await else {
            return Ok(());
        };
        match String::from_utf8_lossy(&errors)
            .trim()
            .trim_start_matches("raftery: ")
        {
            "" => bail!("cannot read {url} in pod {name}: {error:#}"),
            text => bail!("pod {name}: {text}"),
        }
    }

    async fn find(api: ClusterApi, cluster: &RaftCluster, remedy: String) -> Result<Self> {
        let name = &cluster.metadata.name;
        let selector = encode(&format!(
            "{CLUSTER_LABEL}={name},raftery.dev/component=backup"
        ));
        let pods = api
            .read("api/v1", &format!("pods?labelSelector={selector}"))
            .await?;
        let pods: Value = serde_json::from_str(&pods).context("cannot parse the list of pods")?;
        let (pod, url) = (pods["items"].as_array().into_iter().flatten())
            .find_map(name_and_url)
            .with_context(|| format!("{cluster} has no running backup pod; {remedy}"))?;
        Ok(Self {
            api,
            name: pod.to_owned(),
            url,
            remedy,
        })
    }

    /// Runs `raftery backup` with these arguments.
    async fn run(
        &self,
        arguments: &[&str],
        out: &mut impl Write,
        on_stderr: impl FnMut(&[u8]),
    ) -> Result<()> {
        let words = ["/raftery", "backup"].iter().chain(arguments);
        let command = Vec::from_iter(words.map(|it| encode(it))).join("&command=");
        let query = format!("container={CONTAINER}&stdout=true&stderr=true&command={command}");
        let socket = self
            .api
            .open_socket(&self.name, "exec", &query, &self.remedy);
        relay(socket.await?, out, on_stderr).await
    }
}

/// The pod runs `backup run URL` or `backup restore URL`. Its arguments have `$$` for each `$`.
fn name_and_url(pod: &Value) -> Option<(&str, String)> {
    let metadata = &pod["metadata"];
    if pod["status"]["phase"] != "Running" || !metadata["deletionTimestamp"].is_null() {
        return None;
    }
    let mut containers = pod["spec"]["containers"].as_array()?.iter();
    let url = containers.find(|it| it["name"] == CONTAINER)?["args"][2].as_str()?;
    Some((metadata["name"].as_str()?, url.replace("$$", "$")))
}

/// Fails unless the kubelet reports that the command has succeeded.
async fn relay(
    socket: Upgraded,
    out: &mut impl Write,
    mut on_stderr: impl FnMut(&[u8]),
) -> Result<()> {
    let mut socket =
        WebSocketStream::from_raw_socket(TokioIo::new(socket), Role::Client, None).await;
    let result: Value = loop {
        match timeout(TIMEOUT, socket.next())
            .await
            .context("the pod has stopped responding")?
        {
            Some(Ok(Message::Binary(message))) => match &message[..] {
                [STDOUT, data @ ..] => out
                    .write_all(data)
                    .context("cannot write to --scratch-dir")?,
                [STDERR, data @ ..] => on_stderr(data),
                [RESULT, data @ ..] if !data.is_empty() => break serde_json::from_slice(data)?,
                _ => {}
            },
            Some(Ok(_)) => {}
            Some(Err(_)) | None => bail!("the connection was closed early; run the command again"),
        }
    };
    ensure!(
        result["status"] == "Success",
        "{}",
        result["message"].as_str().unwrap_or("the command failed")
    );
    Ok(())
}

/// Encodes the value of a query parameter.
fn encode(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-./:".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}
