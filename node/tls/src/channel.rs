//! gRPC connections. The TLS of tonic can't replace its certificates.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt, MaybeDone, maybe_done};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::ServiceExt;

use crate::error::HandshakeError;
use crate::tls::{Http, Tls, TlsStream};

/// Time in which the requests to a server may finish after it has become distrusted.
const DISTRUST_GRACE_PERIOD: Duration = Duration::from_secs(5);

impl Tls {
    /// Returns a channel that connects when it is used, always with the present certificates. The server
    /// must have `server_name`, or else the host of the URL. The connect timeout of the endpoint is divided
    /// among the addresses of the host, and applies again to the handshake.
    #[must_use]
    pub fn channel(&self, endpoint: Endpoint, server_name: Option<&str>) -> Channel {
        let limit = endpoint.get_connect_timeout().unwrap_or(Duration::MAX);
        let (tls, server_name) = (self.clone(), server_name.map(str::to_owned));
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(endpoint.get_connect_timeout());
        let connector = tower::service_fn(move |url: Uri| {
            let host = url.host().unwrap_or_default();
            let name = server_name.as_deref().unwrap_or(host).to_owned();
            let (tls, dialed) = (tls.clone(), tcp.clone().oneshot(url));
            async move {
                let stream = dialed.await.map_err(io::Error::other)?.into_inner();
                let opened = tokio::time::timeout(limit, Connection::open(tls, stream, name));
                let connection = opened.await.map_err(io::Error::from)??;
                Ok::<_, HandshakeError>(TokioIo::new(connection))
            }
        });
        Channel::new(connector, endpoint)
    }

    /// Like [`Tls::channel`], for a server on the Unix socket at `path`.
    #[must_use]
    pub fn unix_channel(&self, endpoint: Endpoint, path: &Path, server_name: &str) -> Channel {
        let limit = endpoint.get_connect_timeout().unwrap_or(Duration::MAX);
        let server = (self.clone(), path.to_owned(), server_name.to_owned());
        let connector = tower::service_fn(move |_: Uri| {
            let (tls, path, name) = server.clone();
            async move {
                let stream = UnixStream::connect(path).await?;
                let opened = tokio::time::timeout(limit, Connection::open(tls, stream, name));
                let connection = opened.await.map_err(io::Error::from)??;
                Ok::<_, HandshakeError>(TokioIo::new(connection))
            }
        });
        Channel::new(connector, endpoint)
    }
}

/// A connection that fails when its server is no longer trusted. It has no vectored writes, so the HTTP/2
/// library collects small messages into one TLS record.
struct Connection<S> {
    stream: TlsStream<S>,
    distrusted: MaybeDone<BoxFuture<'static, String>>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    async fn open(tls: Tls, stream: S, name: String) -> Result<Self, HandshakeError> {
        let (stream, server) = tls.connect(stream, &name, Http::V2).await?;
        let distrusted = async move {
            let reason = tls.distrusted(&server).await;
            tokio::time::sleep(DISTRUST_GRACE_PERIOD).await;
            reason
        };
        Ok(Self {
            stream,
            distrusted: maybe_done(distrusted.boxed()),
        })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let _ = self.distrusted.poll_unpin(cx);
        if let MaybeDone::Done(reason) = &self.distrusted {
            return Poll::Ready(Err(io::Error::other(reason.clone())));
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Connection<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
