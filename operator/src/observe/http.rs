//! Makes one HTTP request to a pod.

use std::net::SocketAddr;

use axum::body::{Body, Bytes, to_bytes};
use hyper::client::conn::http1;
use hyper::{Method, Request, header};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

const ANSWER_BYTES_MAX: usize = 1 << 20;

/// `stream` is a new connection to `address`.
pub(super) async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    address: SocketAddr,
    method: Method,
    path: &str,
) -> anyhow::Result<Bytes> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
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
