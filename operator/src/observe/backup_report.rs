//! Asks the pod `<name>-backup` for its status.

use std::net::SocketAddr;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use hyper::client::conn::http1;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;
use tokio::net::TcpStream;

use crate::error::format_error_chain;

/// The pod answers from memory. The healing of members waits at most this long for it.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
const ANSWER_BYTES_MAX: usize = 1 << 20;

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
}

pub(super) async fn ask(address: SocketAddr) -> Result<BackupReport, String> {
    match tokio::time::timeout(ANSWER_TIMEOUT, get_status(address)).await {
        Ok(answer) => answer.map_err(|error| format_error_chain(&*error)),
        Err(_) => Err(format!("no answer within {ANSWER_TIMEOUT:?}")),
    }
}

async fn get_status(address: SocketAddr) -> anyhow::Result<BackupReport> {
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = http1::handshake(stream).await?;
    let request = Request::get("/status").header(header::HOST, address.to_string());
    // The connection ends once this future has dropped the sender and the body.
    let exchange = async move {
        let response = sender.send_request(request.body(Body::empty())?).await?;
        let status = response.status();
        anyhow::ensure!(status.is_success(), "the answer is {status}");
        let body = to_bytes(Body::new(response.into_body()), ANSWER_BYTES_MAX).await?;
        Ok(serde_json::from_slice(&body)?)
    };
    tokio::join!(connection, exchange).1
}
