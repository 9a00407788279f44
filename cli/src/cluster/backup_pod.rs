//! Lists the backup of a RaftCluster from its backup pod, which has the credentials or the volume.
//!
//! The command runs through a WebSocket of the API server. The first byte of a message is its channel.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

use super::api::ClusterApi;
use super::evidence::CLUSTER_LABEL;
use super::forward::PROTOCOL;
use super::screen::shell_quote;
use crate::args::{KubeArgs, Output};
use crate::output::printable_lines;

const CONTAINER: &str = "backup";
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
const RESULT: u8 = 3;
const LIST_TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) async fn list(name: &str, kube: &KubeArgs, output: Output) -> Result<()> {
    let find = async {
        let api = ClusterApi::connect(kube, false)?;
        let cluster = api.list().await?.0.into_cluster(name)?;
        anyhow::Ok((api, cluster))
    };
    let (api, cluster) = find.await.with_context(|| {
        format!("cannot read RaftCluster {name} (for a directory, write ./{name})")
    })?;
    let backup = super::backup::of(&cluster).with_context(|| {
        format!("{cluster} has no backup, neither in spec.backup nor from the chart's defaults")
    })?;
    let remedy = format!(
        "with the backup's credentials or volume, run `raftery backup list {}`",
        shell_quote(&backup.url)
    );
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
    let format = match output {
        Output::Table => "table",
        Output::Json => "json",
        Output::Yaml => "yaml",
    };
    let command = ["/raftery", "backup", "list", "-o", format, "--", &url];
    let command = command.map(encode).join("&command=");
    let query = format!("container={CONTAINER}&stdout=true&stderr=true&command={command}");
    let run = async {
        let socket = api
            .open_socket(pod, "exec", &query, PROTOCOL, &remedy)
            .await?;
        let relayed = tokio::time::timeout(LIST_TIMEOUT, relay(socket)).await;
        relayed.with_context(|| format!("no result within {} s", LIST_TIMEOUT.as_secs()))?
    };
    run.await
        .with_context(|| format!("cannot list {url} in pod {pod}"))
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

/// Prints the output of the command once it has succeeded.
async fn relay(socket: Upgraded) -> Result<()> {
    let mut socket =
        WebSocketStream::from_raw_socket(TokioIo::new(socket), Role::Client, None).await;
    let (mut output, mut errors) = (Vec::new(), Vec::new());
    let result: Value = loop {
        match socket.next().await {
            Some(Ok(Message::Binary(message))) => match &message[..] {
                [STDOUT, data @ ..] => output.extend_from_slice(data),
                [STDERR, data @ ..] => errors.extend_from_slice(data),
                [RESULT, data @ ..] if !data.is_empty() => break serde_json::from_slice(data)?,
                _ => {}
            },
            Some(Ok(_)) => {}
            Some(Err(_)) | None => bail!("the connection was closed early; run the command again"),
        }
    };
    let [output, errors] =
        [output, errors].map(|it| printable_lines(&String::from_utf8_lossy(&it)));
    if !errors.is_empty() {
        writeln!(io::stderr(), "{}", errors.trim_end())?;
    }
    ensure!(
        result["status"] == "Success",
        "{}",
        result["message"].as_str().unwrap_or("the command failed")
    );
    Ok(writeln!(io::stdout(), "{}", output.trim_end())?)
}

/// Encodes the value of a query parameter.
fn encode(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-./:".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}
