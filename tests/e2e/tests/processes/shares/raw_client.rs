//! Clients that read and send only when they are told to, and never cancel a call by themselves.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use h2::SendStream;
use h2::client::{ResponseFuture, SendRequest};
use hyper::{HeaderMap, Request};
use raftery_e2e::bare::{LOOPBACK, Node};
use raftery_tls::{Http, Tls};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

/// Thousands of larger buffers would reach the machine's limit on TCP memory, which also slows the member's sockets.
const RECEIVE_BUFFER_BYTES: u32 = 32 << 10;
const LARGE_WINDOW_BYTES: u32 = 1 << 30;

// The frame types and flags of HTTP/2.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

/// One gRPC connection. Dropping it closes the connection.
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

pub(super) fn client_address(node: &Node) -> Result<SocketAddr> {
    let url = node.client_url();
    let (_, address) = url.split_once("://").context("the URL has no scheme")?;
    Ok(address.parse()?)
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

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// A connection for JSON over HTTP/1.1, or for gRPC. Unlike [`RawClient`], it has no task that empties its socket, and
/// its HTTP/2 windows never hold the member back.
pub(super) struct SocketClient {
    stream: Box<dyn Stream>,
    http: Http,
    requests: u32,
}

/// One request in both protocols.
pub(super) struct DualRequest {
    pub(super) grpc_path: &'static str,
    pub(super) message: Bytes,
    /// Whether the gRPC request stays open after its message.
    pub(super) is_stream: bool,
    pub(super) json_path: &'static str,
    pub(super) json: &'static str,
}

impl SocketClient {
    pub(super) async fn connect(node: &Node, tls: Option<&Tls>, http: Http) -> Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        let socket = socket.connect(client_address(node)?).await?;
        socket.set_nodelay(true)?;
        let stream: Box<dyn Stream> = match tls {
            Some(tls) => Box::new(tls.connect(socket, LOOPBACK, http).await?.0),
            None => Box::new(socket),
        };
        Ok(Self {
            stream,
            http,
            requests: 0,
        })
    }

    pub(super) async fn send(&mut self, request: &DualRequest) -> Result<()> {
        let bytes = match self.http {
            Http::V1 => request.as_http1(),
            Http::V2 if self.requests == 0 => [http2_preface(), request.as_http2(1)].concat(),
            Http::V2 => request.as_http2(2 * self.requests + 1),
        };
        self.requests += 1;
        self.stream.write_all(&bytes).await?;
        Ok(self.stream.flush().await?)
    }

    /// Reads as much of the first response as carries `bytes` of values. Fails if the member refuses the request.
    pub(super) async fn receive(&mut self, bytes: usize) -> Result<()> {
        match self.http {
            Http::V1 => self.receive_json(bytes).await,
            Http::V2 => self.receive_grpc(bytes).await,
        }
    }

    async fn receive_json(&mut self, bytes: usize) -> Result<()> {
        let mut status = [0; 12];
        self.stream.read_exact(&mut status).await?;
        let status = String::from_utf8_lossy(&status);
        ensure!(status == "HTTP/1.1 200", "the response is {status}");
        let mut base64 = vec![0; bytes / 3 * 4];
        self.stream.read_exact(&mut base64).await?;
        Ok(())
    }

    async fn receive_grpc(&mut self, mut bytes: usize) -> Result<()> {
        while bytes > 0 {
            let mut head = [0; 9];
            self.stream.read_exact(&mut head).await?;
            let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
            let (kind, flags, mut payload) = (head[3], head[4], vec![0; length]);
            self.stream.read_exact(&mut payload).await?;
            let has_ended = kind == HEADERS && flags & END_STREAM != 0;
            ensure!(
                !has_ended && kind != RST_STREAM && kind != GOAWAY,
                "the member ended the request with a frame of type {kind}"
            );
            if kind == DATA {
                bytes = bytes.saturating_sub(length);
            }
        }
        Ok(())
    }
}

impl DualRequest {
    fn as_http1(&self) -> Vec<u8> {
        let (path, json, length) = (self.json_path, self.json, self.json.len());
        let head = format!("POST {path} HTTP/1.1\r\nHost: {LOOPBACK}\r\nContent-Length: {length}");
        format!("{head}\r\n\r\n{json}").into_bytes()
    }

    fn as_http2(&self, stream: u32) -> Vec<u8> {
        let mut headers = Vec::new();
        for (name, value) in [
            (":method", "POST"),
            (":scheme", "http"),
            (":authority", LOOPBACK),
            (":path", self.grpc_path),
            ("content-type", "application/grpc"),
        ] {
            // In HPACK, a literal field that isn't indexed.
            headers.push(0);
            for text in [name, value] {
                headers.push(text.len() as u8);
                headers.extend_from_slice(text.as_bytes());
            }
        }
        let flags = if self.is_stream { 0 } else { END_STREAM };
        [
            http2_frame(HEADERS, END_HEADERS, stream, &headers),
            http2_frame(DATA, flags, stream, &self.message),
        ]
        .concat()
    }
}

fn http2_preface() -> Vec<u8> {
    let window = LARGE_WINDOW_BYTES.to_be_bytes();
    let initial_window_size = [&[0, 4][..], &window[..]].concat();
    [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        http2_frame(SETTINGS, 0, 0, &initial_window_size),
        http2_frame(SETTINGS, ACK, 0, &[]),
        http2_frame(WINDOW_UPDATE, 0, 0, &window),
    ]
    .concat()
}

fn http2_frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let (length, stream) = ((payload.len() as u32).to_be_bytes(), stream.to_be_bytes());
    [&length[1..], &[kind, flags][..], &stream[..], payload].concat()
}
