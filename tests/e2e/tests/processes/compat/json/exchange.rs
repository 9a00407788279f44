//! HTTP/1 by hand, so that tests see the chunks of an answer and can send anything.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::side_by_side::System;
use raftery_e2e::wait;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tonic::Status;

/// A request whose answer has begun.
pub(super) struct Exchange {
    pub(super) status: u16,
    /// With names in lower case.
    pub(super) headers: BTreeMap<String, String>,
    stream: BufReader<TcpStream>,
}

/// What is compared of a whole answer.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) documents: Vec<Value>,
}

impl Exchange {
    /// `head` is the request line, and any headers, one a line.
    pub(super) async fn send(url: &str, head: &str, body: &[u8]) -> Result<Self> {
        let address = url.trim_start_matches("http://");
        let mut stream = BufReader::new(TcpStream::connect(address).await?);
        let host = if head.contains("Host:") {
            String::new()
        } else {
            format!("Host: {address}\n")
        };
        let head =
            format!("{head}\n{host}Content-Length: {}\n\n", body.len()).replace('\n', "\r\n");
        stream.write_all(&[head.as_bytes(), body].concat()).await?;
        let mut exchange = Self {
            status: 0,
            headers: BTreeMap::new(),
            stream,
        };
        exchange.status = exchange
            .line()
            .await?
            .split(' ')
            .nth(1)
            .context("no status")?
            .parse()?;
        while let Some((name, value)) = exchange.line().await?.trim_end().split_once(": ") {
            exchange
                .headers
                .insert(name.to_lowercase(), value.to_owned());
        }
        Ok(exchange)
    }

    pub(super) async fn post(url: &str, route: &str, body: &str) -> Result<Self> {
        Self::send(url, &format!("POST /v3/{route} HTTP/1.1"), body.as_bytes()).await
    }

    pub(super) async fn line(&mut self) -> Result<String> {
        let mut line = String::new();
        self.stream.read_line(&mut line).await?;
        Ok(line)
    }

    /// Returns the next chunk. The last one is empty.
    pub(super) async fn chunk(&mut self) -> Result<Vec<u8>> {
        let size = usize::from_str_radix(self.line().await?.trim_end(), 16);
        let mut chunk = vec![0; size.context("the answer was broken off")?];
        self.stream.read_exact(&mut chunk).await?;
        self.line().await?;
        Ok(chunk)
    }

    /// Returns the next message of a stream, which must be exactly one chunk.
    pub(super) async fn message(&mut self) -> Result<Value> {
        loop {
            let chunk = self.chunk().await?;
            // After a large message, etcd sends the newline in a chunk of its own.
            if chunk != b"\n" {
                return Ok(comparable(serde_json::from_slice(&chunk)?));
            }
        }
    }

    /// Reads the rest of the answer. A body that is no JSON has no documents.
    pub(super) async fn finish(mut self) -> Result<Answer> {
        let mut body = Vec::new();
        if let Some(length) = self.headers.get("content-length") {
            body.resize(length.parse()?, 0);
            self.stream.read_exact(&mut body).await?;
        } else if self.headers.contains_key("transfer-encoding") {
            while let chunk @ [_, ..] = &self.chunk().await?[..] {
                body.extend_from_slice(chunk);
            }
        } else {
            self.stream.read_to_end(&mut body).await?;
        }
        let mut documents = Vec::new();
        if self
            .headers
            .get("content-type")
            .is_some_and(|kind| kind == "application/json")
        {
            for document in serde_json::Deserializer::from_slice(&body).into_iter() {
                documents.push(comparable(document?));
            }
        }
        let is_compared = |name: &str| {
            name.starts_with("access-") || ["location", "www-authenticate"].contains(&name)
        };
        self.headers.retain(|name, _| is_compared(name));
        Ok(Answer {
            status: self.status,
            headers: self.headers,
            documents,
        })
    }
}

/// Removes what differs between any two clusters or builds.
pub(super) fn comparable(value: Value) -> Value {
    match value {
        Value::Object(mut fields) => {
            for name in ["cluster_id", "member_id", "raft_term"] {
                fields
                    .entry(name)
                    .and_modify(|value| *value = value.is_string().into());
            }
            fields.sort_keys();
            fields
                .into_iter()
                .map(|(name, value)| (name, comparable(value)))
                .collect()
        }
        // Some builds of Go's protobuf library have another kind of space in their errors.
        Value::String(text) if text.starts_with("proto:") => text.replace('\u{a0}', " ").into(),
        other => other,
    }
}

/// Waits until a new cluster has the version that users need.
pub(super) async fn wait_for_users(cluster: &Cluster) -> Result<()> {
    wait::until(
        "the cluster can have users",
        Duration::from_secs(30),
        async || {
            let version = cluster.nodes[0].admin()?.status().await?.cluster_version;
            ensure!(version >= 4, "the cluster version is {version}");
            Ok(())
        },
    )
    .await?;
    Ok(())
}

pub(super) fn url(system: &System) -> String {
    system.cluster.nodes[system.asked].client_url()
}

/// Sends a request to a system, and returns its whole answer.
pub(super) async fn ask(system: &System, head: &str, body: &[u8]) -> Result<Answer, Status> {
    let answer = async {
        Exchange::send(&url(system), head, body)
            .await?
            .finish()
            .await
    };
    Ok(answer
        .await
        .unwrap_or_else(|error| panic!("{head}: {error:#}")))
}
