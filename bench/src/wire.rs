//! A gRPC connection to a member, implemented directly on the `h2` crate.
//!
//! The load generator shares the cores with the measured servers, so it must use little CPU time. A
//! unary call through tonic and hyper costs about twice as much: it adds tasks and a queue between
//! caller and connection, and two buffers of 8 KiB for a message of 300 bytes. Servers see no
//! difference: headers, length prefix and trailers are the same.

use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};

use anyhow::{Context as _, Result};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Uri};
use prost::Message;
use raftery_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, LeaseGrantRequest, LeaseGrantResponse,
    LeaseKeepAliveRequest, PutRequest, PutResponse, RangeRequest, RangeResponse, StatusRequest,
    StatusResponse, TxnRequest, TxnResponse, WatchRequest,
};
use raftery_tls::{Http, Tls};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Length of the prefix of each gRPC message: one byte for the compression flag and four for the
/// message's length.
const MESSAGE_PREFIX_BYTES: usize = 5;
/// HTTP/2 window size, large enough for a burst of answers without a window update.
const FLOW_CONTROL_WINDOW_BYTES: u32 = 4 << 20;

/// Why a gRPC call failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct CallError(String);

impl CallError {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        to.write_str(&self.0)
    }
}

impl std::error::Error for CallError {}

impl From<h2::Error> for CallError {
    fn from(error: h2::Error) -> Self {
        Self(format!("connection failed: {error}"))
    }
}

/// URLs of the gRPC methods.
struct MethodPaths {
    put: Uri,
    range: Uri,
    range_stream: Uri,
    txn: Uri,
    compact: Uri,
    status: Uri,
    grant: Uri,
    keep_alive: Uri,
    watch: Uri,
}

/// A connection that multiplexes any number of concurrent calls. Clones share it. After the
/// connection has closed, all calls fail.
#[derive(Clone)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    paths: Rc<MethodPaths>,
    /// Sent with each call.
    pub(crate) token: Option<HeaderValue>,
}

impl Connection {
    /// Connects to `http://host:port`, or with `tls` to `https://host:port`. Must be called inside a
    /// `LocalSet`, where it spawns the connection's task.
    pub(crate) async fn open(endpoint: &str, tls: Option<&Tls>) -> Result<Self> {
        let origin: Uri = endpoint
            .parse()
            .with_context(|| format!("{endpoint} isn't a URL"))?;
        let address = origin
            .authority()
            .with_context(|| format!("{endpoint} has no host and port"))?;
        let stream = TcpStream::connect(address.as_str())
            .await
            .with_context(|| format!("cannot connect to {endpoint}"))?;
        stream.set_nodelay(true)?;
        let (scheme, sender) = match tls {
            Some(tls) => {
                let secured = tls.connect(stream, address.host(), Http::V2).await;
                let (stream, _) =
                    secured.with_context(|| format!("TLS handshake with {endpoint} failed"))?;
                ("https", start_http2(stream).await)
            }
            None => ("http", start_http2(stream).await),
        };
        let sender = sender.with_context(|| format!("HTTP/2 handshake with {endpoint} failed"))?;
        let path = |path: &'static str| -> Result<Uri> {
            let url = Uri::builder().scheme(scheme).authority(address.clone());
            Ok(url.path_and_query(path).build()?)
        };
        Ok(Self {
            sender,
            token: None,
            paths: Rc::new(MethodPaths {
                put: path("/etcdserverpb.KV/Put")?,
                range: path("/etcdserverpb.KV/Range")?,
                range_stream: path("/etcdserverpb.KV/RangeStream")?,
                txn: path("/etcdserverpb.KV/Txn")?,
                compact: path("/etcdserverpb.KV/Compact")?,
                status: path("/etcdserverpb.Maintenance/Status")?,
                grant: path("/etcdserverpb.Lease/LeaseGrant")?,
                keep_alive: path("/etcdserverpb.Lease/LeaseKeepAlive")?,
                watch: path("/etcdserverpb.Watch/Watch")?,
            }),
        })
    }

    pub(crate) async fn put(&mut self, request: &PutRequest) -> Result<PutResponse, CallError> {
        let url = self.paths.put.clone();
        self.call(url, request).await
    }

    pub(crate) async fn range(
        &mut self,
        request: &RangeRequest,
    ) -> Result<RangeResponse, CallError> {
        let url = self.paths.range.clone();
        self.call(url, request).await
    }

    pub(crate) async fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse, CallError> {
        let url = self.paths.txn.clone();
        self.call(url, request).await
    }

    pub(crate) async fn compact(
        &mut self,
        request: &CompactionRequest,
    ) -> Result<CompactionResponse, CallError> {
        let url = self.paths.compact.clone();
        self.call(url, request).await
    }

    pub(crate) async fn status(&mut self) -> Result<StatusResponse, CallError> {
        let url = self.paths.status.clone();
        self.call(url, &StatusRequest {}).await
    }

    pub(crate) async fn grant(
        &mut self,
        request: &LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, CallError> {
        let url = self.paths.grant.clone();
        self.call(url, request).await
    }

    /// Calls a method of the Auth service.
    pub(crate) async fn call_auth<A: Message + Default>(
        &mut self,
        method: &str,
        request: &impl Message,
    ) -> Result<A> {
        self.call_method("etcdserverpb.Auth", method, request).await
    }

    /// Calls any unary method.
    pub(crate) async fn call_method<A: Message + Default>(
        &mut self,
        service: &str,
        method: &str,
        request: &impl Message,
    ) -> Result<A> {
        let mut url = self.paths.put.clone().into_parts();
        url.path_and_query = Some(format!("/{service}/{method}").parse()?);
        let answer = self.call(url.try_into()?, request).await;
        answer.with_context(|| format!("{method} failed"))
    }

    /// Reads a range as a stream of parts.
    pub(crate) async fn range_stream(
        &mut self,
        request: &RangeRequest,
    ) -> Result<MessageStream, CallError> {
        let url = self.paths.range_stream.clone();
        let mut stream = self.open_stream(url).await?;
        stream.sending.send_data(encode_frame(request), true)?;
        Ok(stream)
    }

    /// Reads a snapshot as a stream of parts.
    pub(crate) async fn snapshot(&mut self) -> Result<MessageStream> {
        let mut url = self.paths.put.clone().into_parts();
        url.path_and_query = Some("/etcdserverpb.Maintenance/Snapshot".parse()?);
        let mut stream = self.open_stream(url.try_into()?).await?;
        stream.sending.send_data(encode_frame(&()), true)?;
        Ok(stream)
    }

    /// Opens a stream that renews leases, and renews the first one.
    pub(crate) async fn keep_alive(
        &mut self,
        first: &LeaseKeepAliveRequest,
    ) -> Result<MessageStream, CallError> {
        let url = self.paths.keep_alive.clone();
        let mut stream = self.open_stream(url).await?;
        stream.send(first)?;
        Ok(stream)
    }

    /// Opens a stream with one watcher.
    pub(crate) async fn watch(
        &mut self,
        request: &WatchRequest,
    ) -> Result<MessageStream, CallError> {
        let url = self.paths.watch.clone();
        let mut stream = self.open_stream(url).await?;
        stream.send(request)?;
        Ok(stream)
    }

    async fn open_stream(&mut self, url: Uri) -> Result<MessageStream, CallError> {
        let (response, sending) = self.send_head(url).await?;
        Ok(MessageStream {
            sending,
            state: StreamState::Opening(response),
            received: BytesMut::new(),
        })
    }

    async fn call<A: Message + Default>(
        &mut self,
        url: Uri,
        request: &impl Message,
    ) -> Result<A, CallError> {
        let (response, mut sending) = self.send_head(url).await?;
        sending.send_data(encode_frame(request), true)?;
        let mut body = open_body(response).await?;
        let message = read_body(&mut body).await?;
        let trailers = body.trailers().await?;
        check_status(&trailers.unwrap_or_default())?;
        decode_frame(message)
    }

    /// Starts a call. Its messages follow.
    async fn send_head(
        &mut self,
        url: Uri,
    ) -> Result<(ResponseFuture, SendStream<Bytes>), CallError> {
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let mut head = Request::new(());
        *head.method_mut() = Method::POST;
        *head.uri_mut() = url;
        let headers = head.headers_mut();
        headers.insert(TE, HeaderValue::from_static("trailers"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        if let Some(token) = &self.token {
            headers.insert(HeaderName::from_static("token"), token.clone());
        }
        Ok(self.sender.send_request(head, false)?)
    }
}

/// A call whose answer has many messages.
pub(crate) struct MessageStream {
    sending: SendStream<Bytes>,
    state: StreamState,
    /// The received bytes of an incomplete message.
    received: BytesMut,
}

enum StreamState {
    Opening(ResponseFuture),
    Open(RecvStream),
}

impl MessageStream {
    /// Sends another message.
    pub(crate) fn send(&mut self, message: &impl Message) -> Result<(), CallError> {
        Ok(self.sending.send_data(encode_frame(message), false)?)
    }

    /// Returns the next message, or `None` at the end of the stream.
    pub(crate) async fn next<A: Message + Default>(&mut self) -> Result<Option<A>, CallError> {
        loop {
            if let Some(frame) = split_frame(&mut self.received) {
                return decode_frame(frame).map(Some);
            }
            let body = match &mut self.state {
                StreamState::Opening(response) => {
                    self.state = StreamState::Open(open_body(response).await?);
                    continue;
                }
                StreamState::Open(body) => body,
            };
            let Some(chunk) = body.data().await else {
                let trailers = body.trailers().await?;
                check_status(&trailers.unwrap_or_default())?;
                return Ok(None);
            };
            let chunk = chunk?;
            body.flow_control().release_capacity(chunk.len())?;
            self.received.extend_from_slice(&chunk);
        }
    }
}

async fn open_body(
    response: impl Future<Output = Result<http::Response<RecvStream>, h2::Error>>,
) -> Result<RecvStream, CallError> {
    let response = response.await?;
    if response.headers().contains_key("grpc-status") {
        check_status(response.headers())?;
    }
    Ok(response.into_body())
}

async fn read_body(body: &mut RecvStream) -> Result<Bytes, CallError> {
    // Most answers are a single frame, which is returned without copying.
    let mut first = Bytes::new();
    let mut rest: Option<BytesMut> = None;
    while let Some(chunk) = body.data().await {
        let chunk = chunk?;
        body.flow_control().release_capacity(chunk.len())?;
        if first.is_empty() {
            first = chunk;
        } else {
            rest.get_or_insert_with(|| BytesMut::from(&first[..]))
                .extend_from_slice(&chunk);
        }
    }
    Ok(rest.map_or(first, BytesMut::freeze))
}

/// Encodes a message with gRPC's prefix.
fn encode_frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut frame = BytesMut::with_capacity(MESSAGE_PREFIX_BYTES + length);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(length).expect("keys and values are far below 4 GiB"));
    message.encode_raw(&mut frame);
    frame.freeze()
}

/// Removes the first message, with its prefix. Returns `None` if it isn't complete.
fn split_frame(received: &mut BytesMut) -> Option<Bytes> {
    let mut length = received.get(1..MESSAGE_PREFIX_BYTES)?;
    let bytes = MESSAGE_PREFIX_BYTES + length.get_u32() as usize;
    (received.len() >= bytes).then(|| received.split_to(bytes).freeze())
}

/// Decodes the single message of an answer.
fn decode_frame<A: Message + Default>(mut frame: Bytes) -> Result<A, CallError> {
    if frame.len() < MESSAGE_PREFIX_BYTES {
        return Err(CallError::new("the answer contains no message"));
    }
    let is_compressed = frame.get_u8() != 0;
    let length = frame.get_u32() as usize;
    if is_compressed || length != frame.len() {
        return Err(CallError::new(
            "the answer isn't a single uncompressed message",
        ));
    }
    A::decode(frame).map_err(|error| CallError(format!("cannot decode the answer: {error}")))
}

fn check_status(headers: &HeaderMap) -> Result<(), CallError> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    match text("grpc-status") {
        Some("0") => Ok(()),
        Some(code) => {
            let message = text("grpc-message").unwrap_or_default();
            Err(CallError(format!("gRPC status {code}: {message}")))
        }
        None => Err(CallError::new("the answer has no grpc-status")),
    }
}

async fn start_http2(
    stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
) -> Result<SendRequest<Bytes>> {
    let (sender, connection) = h2::client::Builder::new()
        .initial_window_size(FLOW_CONTROL_WINDOW_BYTES)
        .initial_connection_window_size(FLOW_CONTROL_WINDOW_BYTES)
        .handshake(NonVectoredStream(stream))
        .await?;
    // Ignore the connection's error: every call on the connection fails with the same error.
    tokio::task::spawn_local(async { drop(connection.await) });
    Ok(sender)
}

/// A stream without vectored writes. With vectored writes, `h2` would send every payload of 256
/// bytes or more with a system call of its own, instead of collecting frames in one buffer.
struct NonVectoredStream<S>(S);

impl<S: AsyncRead + Unpin> AsyncRead for NonVectoredStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, to)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for NonVectoredStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<std::io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, from)
    }

    fn poll_flush(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<std::io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_survives_its_frame() {
        let request = PutRequest {
            key: "k".into(),
            value: "v".into(),
            ..Default::default()
        };
        let frame = encode_frame(&request);
        assert_eq!(&frame[..MESSAGE_PREFIX_BYTES], [0, 0, 0, 0, 6]);
        assert_eq!(decode_frame::<PutRequest>(frame), Ok(request));
    }

    #[test]
    fn messages_of_a_stream_are_split() {
        let request = PutRequest {
            key: "k".into(),
            ..Default::default()
        };
        let frame = encode_frame(&request);
        let mut received = BytesMut::from(&[&frame[..], &frame[..4]].concat()[..]);
        assert_eq!(split_frame(&mut received), Some(frame.clone()));
        assert_eq!(split_frame(&mut received), None);
        received.extend_from_slice(&frame[4..]);
        assert_eq!(split_frame(&mut received), Some(frame));
        assert!(received.is_empty());
    }

    #[test]
    fn invalid_messages_are_refused() {
        for bad in [&b""[..], &[0, 0, 0], &[1, 0, 0, 0, 0], &[0, 0, 0, 0, 9, 1]] {
            assert!(decode_frame::<PutRequest>(Bytes::copy_from_slice(bad)).is_err());
        }
    }

    #[test]
    fn a_status_other_than_ok_is_an_error_with_its_words() {
        let mut headers = HeaderMap::new();
        assert!(check_status(&headers).is_err());
        headers.insert("grpc-status", HeaderValue::from_static("0"));
        assert_eq!(check_status(&headers), Ok(()));
        headers.insert("grpc-status", HeaderValue::from_static("14"));
        headers.insert("grpc-message", HeaderValue::from_static("no leader"));
        let error = check_status(&headers).unwrap_err();
        assert_eq!(error.to_string(), "gRPC status 14: no leader");
    }
}
