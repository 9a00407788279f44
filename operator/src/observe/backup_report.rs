//! Asks the pod `<name>-backup` for its status, or for an upload.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Bytes;
use hyper::Method;
use raftery_plan::restore;
use tokio::net::TcpStream;

use super::http::exchange;
use crate::error::format_error_chain;

/// The pod answers from memory, after two round trips. The healing of members waits at most this long for it.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The response to `GET /status`.
pub(crate) type BackupReport = raftery_status::BackupReport<restore::Report>;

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
