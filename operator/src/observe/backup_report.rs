//! Asks the pod `<name>-backup` for its status, or for an upload.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Bytes;
use hyper::Method;
use k8s_openapi::jiff::Timestamp;
use raftery_plan::{ClusterId, restore};
use serde::Deserialize;
use tokio::net::TcpStream;

use super::http::exchange;
use crate::api::BackupFork;
use crate::error::format_error_chain;

/// The pod answers from memory, after two round trips. The healing of members waits at most this long for it.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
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
    /// The answer to the order of a restore in place.
    pub(crate) order: Option<restore::Report>,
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
    exchange(TcpStream::connect(address).await?, address, method, path).await
}
