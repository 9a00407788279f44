//! A gRPC client that reads and sends only when it is told to, and never cancels a call by itself.

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use hyper::{HeaderMap, Request};
use raftery_e2e::bare::Node;
use tokio::net::TcpStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

/// One connection. Dropping it closes the connection.
pub(crate) struct RawClient {
    url: String,
    calls: SendRequest<Bytes>,
    _connection: AbortOnDropHandle<Result<(), h2::Error>>,
}

/// The end of a call.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: Status,
    /// The size of all messages.
    pub(crate) bytes: usize,
}

impl Answer {
    pub(crate) fn is_ok(&self) -> bool {
        self.status.code() == Code::Ok
    }
}

/// Returns a message with gRPC's head.
pub(crate) fn frame(message: &impl prost::Message) -> Bytes {
    let length = (message.encoded_len() as u32).to_be_bytes();
    [&[0][..], &length, &message.encode_to_vec()]
        .concat()
        .into()
}

pub(crate) async fn connect_socket(node: &Node) -> Result<TcpStream> {
    connect_to(&node.client_url()).await
}

async fn connect_to(url: &str) -> Result<TcpStream> {
    let socket = TcpStream::connect(url.trim_start_matches("http://")).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

impl RawClient {
    pub(crate) async fn connect(node: &Node) -> Result<Self> {
        Self::connect_url(node.client_url()).await
    }

    pub(crate) async fn connect_url(url: String) -> Result<Self> {
        let mut settings = h2::client::Builder::new();
        // The largest window of Go's clients.
        settings.initial_connection_window_size(16 << 20);
        let (calls, connection) = settings.handshake(connect_to(&url).await?).await?;
        Ok(Self {
            url,
            calls,
            _connection: AbortOnDropHandle::new(tokio::spawn(connection)),
        })
    }

    /// Begins a call. Its request ends after `bytes` if `is_last` is set.
    pub(crate) async fn send(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        bytes: Bytes,
        is_last: bool,
    ) -> Result<(ResponseFuture, SendStream<Bytes>)> {
        let mut request = Request::post(format!("{}{path}", self.url));
        for (name, value) in [("content-type", "application/grpc")].iter().chain(headers) {
            request = request.header(*name, *value);
        }
        let mut calls = self.calls.clone().ready().await?;
        let (answer, mut stream) = calls.send_request(request.body(())?, false)?;
        // Servers take many empty frames for an attack.
        if is_last || !bytes.is_empty() {
            // The server may have refused the call already. Then the answer says so.
            if let Err(error) = stream.send_data(bytes, is_last) {
                eprintln!("a request was not sent: {error}");
            }
        }
        Ok((answer, stream))
    }

    pub(crate) async fn call(&self, path: &str, message: Bytes) -> Result<Answer> {
        let (answer, _) = self.send(path, &[], message, true).await?;
        read(answer, Duration::ZERO).await
    }
}

/// Reads an answer to its end, with a pause after each frame.
pub(crate) async fn read(answer: ResponseFuture, pause: Duration) -> Result<Answer> {
    let (head, mut body) = answer.await?.into_parts();
    let mut bytes = 0;
    while let Some(data) = body.data().await.transpose()? {
        bytes += data.len();
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
        body.flow_control().release_capacity(data.len())?;
    }
    let trailers: HeaderMap = body.trailers().await?.unwrap_or(head.headers);
    let status = Status::from_header_map(&trailers).context("the answer has no status")?;
    Ok(Answer { status, bytes })
}
