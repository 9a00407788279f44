//! Asks the pod `<name>-backup` for its status, or for an upload.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use hyper::client::conn::http1;
use hyper::{Method, Request, header};
use hyper_util::rt::TokioIo;
use k8s_openapi::jiff::Timestamp;
use raftery_plan::ClusterId;
use serde::Deserialize;
use tokio::net::TcpStream;

use crate::api::BackupFork;
use crate::error::format_error_chain;

/// The pod answers from memory, after two round trips. The healing of members waits at most this long for it.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// The recovery point may be two intervals and this much old.
const LAG_TOLERANCE: Duration = Duration::from_secs(60);

/// The answer to `GET /status`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BackupReport {
    pub(crate) history: Option<String>,
    pub(crate) revision: Option<i64>,
    pub(crate) recoverable_from: Option<Timestamp>,
    pub(crate) recoverable_until: Option<Timestamp>,
    pub(crate) verified_at: Option<Timestamp>,
    /// The age of the recovery point by the pod's clock, which may differ from the operator's.
    pub(crate) lag_seconds: Option<f64>,
    pub(crate) phase: String,
    pub(crate) errors: Vec<String>,
    /// Whether a restore now gives `revision`, without errors or lag. Pods before 0.10.0 don't say.
    pub(crate) current: Option<bool>,
    pub(crate) fork: Option<BackupFork>,
    /// The URL that a finished restore has read.
    pub(crate) restored_from: Option<String>,
}

impl BackupReport {
    /// Returns whether the backup follows this cluster, whose changes it stores every `interval`.
    pub(crate) fn is_current(&self, cluster: Option<ClusterId>, interval: Duration) -> bool {
        let follows = self.phase == "Following"
            && (self.lag_behind(cluster)).is_some_and(|lag| lag <= Self::lag_seconds_max(interval));
        self.errors.is_empty() && self.current.unwrap_or(follows)
    }

    /// While a restored cluster is unreachable, the pod describes the history of its predecessor.
    pub(crate) fn lag_behind(&self, cluster: Option<ClusterId>) -> Option<f64> {
        let writer = (self.history.as_ref()).and_then(|it| it.split_once('-')?.1.parse().ok());
        self.lag_seconds.filter(|_| writer == cluster)
    }

    pub(crate) fn lag_seconds_max(interval: Duration) -> f64 {
        (interval * 2 + LAG_TOLERANCE).as_secs_f64()
    }
}

pub(super) async fn ask(address: SocketAddr) -> Result<Box<BackupReport>, String> {
    let body = call(address, Method::GET, "/status").await?;
    serde_json::from_slice(&body).map_err(|error| error.to_string())
}

/// Asks for an upload now. A later status shows the result.
pub(crate) async fn flush_backup(address: SocketAddr) -> Result<(), String> {
    call(address, Method::POST, "/flush").await.map(drop)
}

async fn call(address: SocketAddr, method: Method, path: &str) -> Result<Bytes, String> {
    match tokio::time::timeout(ANSWER_TIMEOUT, send(address, method, path)).await {
        Ok(answer) => answer.map_err(|error| format_error_chain(&*error)),
        Err(_) => Err(format!("no answer within {ANSWER_TIMEOUT:?}")),
    }
}

async fn send(address: SocketAddr, method: Method, path: &str) -> anyhow::Result<Bytes> {
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = http1::handshake(stream).await?;
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::HOST, address.to_string());
    // The connection ends once this future has dropped the sender and the body.
    let exchange = async move {
        let response = sender.send_request(request.body(Body::empty())?).await?;
        let status = response.status();
        anyhow::ensure!(status.is_success(), "the answer is {status}");
        Ok(to_bytes(Body::new(response.into_body()), ANSWER_BYTES_MAX).await?)
    };
    tokio::join!(connection, exchange).1
}
