//! A connection for unary gRPC calls to a member, implemented directly on the `h2` crate.
//!
//! The writer of the fault cases shares the cores with the measured servers, so it must use little CPU time. A
//! unary call through tonic and hyper costs about twice as much: it adds tasks and a queue between
//! caller and connection, and two buffers of 8 KiB for a message of 300 bytes. Servers see no
//! difference: headers, length prefix and trailers are the same.

use std::pin::Pin;
use std::task::{Context, Poll};

use anyhow::{Context as _, Result, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::RecvStream;
use h2::client::SendRequest;
use http::header::{CONTENT_TYPE, TE};
use http::{HeaderMap, HeaderValue, Method, Request, Uri};
use prost::Message;
use raftery_proto::etcdserverpb::{
    CompactionRequest, CompactionResponse, LeaseGrantRequest, LeaseGrantResponse,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, StatusRequest, StatusResponse,
};
use raftery_tls::{Http, Tls};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Length of the prefix of each gRPC message: one byte for the compression flag and four for the
/// message's length.
const MESSAGE_PREFIX_BYTES: usize = 5;
/// HTTP/2 window size, large enough for a burst of answers without a window update.
const FLOW_CONTROL_WINDOW_BYTES: u32 = 4 << 20;

/// Clones share the connection. After it has closed, all calls fail.
#[derive(Clone)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    /// The URL of `Put`, which is prepared because the writer calls it at a high rate.
    put: Uri,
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
        let put = Uri::builder()
            .scheme(scheme)
            .authority(address.clone())
            .path_and_query("/etcdserverpb.KV/Put")
            .build()?;
        Ok(Self { sender, put })
    }

    pub(crate) async fn put(&mut self, request: &PutRequest) -> Result<PutResponse> {
        self.call(self.put.clone(), request).await
    }

    pub(crate) async fn range(&mut self, request: &RangeRequest) -> Result<RangeResponse> {
        self.call_method("KV", "Range", request).await
    }

    pub(crate) async fn compact(
        &mut self,
        request: &CompactionRequest,
    ) -> Result<CompactionResponse> {
        self.call_method("KV", "Compact", request).await
    }

    pub(crate) async fn status(&mut self) -> Result<StatusResponse> {
        self.call_method("Maintenance", "Status", &StatusRequest {})
            .await
    }

    pub(crate) async fn grant(
        &mut self,
        request: &LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse> {
        self.call_method("Lease", "LeaseGrant", request).await
    }

    /// Renews a lease on a stream with only this request.
    pub(crate) async fn keep_alive(
        &mut self,
        request: &LeaseKeepAliveRequest,
    ) -> Result<LeaseKeepAliveResponse> {
        self.call_method("Lease", "LeaseKeepAlive", request).await
    }

    /// Calls a method of the package `etcdserverpb` that responds with one message.
    pub(crate) async fn call_method<A: Message + Default>(
        &mut self,
        service: &str,
        method: &str,
        request: &impl Message,
    ) -> Result<A> {
        let mut url = self.put.clone().into_parts();
        url.path_and_query = Some(format!("/etcdserverpb.{service}/{method}").parse()?);
        let answer = self.call(url.try_into()?, request).await;
        answer.with_context(|| format!("{method} failed"))
    }

    async fn call<A: Message + Default>(&mut self, url: Uri, request: &impl Message) -> Result<A> {
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let mut head = Request::new(());
        *head.method_mut() = Method::POST;
        *head.uri_mut() = url;
        let headers = head.headers_mut();
        headers.insert(TE, HeaderValue::from_static("trailers"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        let (response, mut sending) = self.sender.send_request(head, false)?;
        sending.send_data(encode_frame(request), true)?;
        let response = response.await?;
        if response.headers().contains_key("grpc-status") {
            check_status(response.headers())?;
        }
        let mut body = response.into_body();
        let message = read_body(&mut body).await?;
        check_status(&body.trailers().await?.unwrap_or_default())?;
        decode_frame(message)
    }
}

async fn read_body(body: &mut RecvStream) -> Result<Bytes> {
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

/// Decodes the single message of an answer.
fn decode_frame<A: Message + Default>(mut frame: Bytes) -> Result<A> {
    ensure!(
        frame.len() >= MESSAGE_PREFIX_BYTES,
        "the answer contains no message"
    );
    let is_compressed = frame.get_u8() != 0;
    let length = frame.get_u32() as usize;
    ensure!(
        !is_compressed && length == frame.len(),
        "the answer isn't a single uncompressed message"
    );
    A::decode(frame).context("cannot decode the answer")
}

fn check_status(headers: &HeaderMap) -> Result<()> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    match text("grpc-status") {
        Some("0") => Ok(()),
        Some(code) => {
            let message = text("grpc-message").unwrap_or_default();
            bail!("gRPC status {code}: {message}")
        }
        None => bail!("the answer has no grpc-status"),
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
        assert_eq!(decode_frame::<PutRequest>(frame).unwrap(), request);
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
        check_status(&headers).unwrap();
        headers.insert("grpc-status", HeaderValue::from_static("14"));
        headers.insert("grpc-message", HeaderValue::from_static("no leader"));
        let error = check_status(&headers).unwrap_err();
        assert_eq!(error.to_string(), "gRPC status 14: no leader");
    }
}
