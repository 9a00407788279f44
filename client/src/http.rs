//! Sends GET requests over a TCP stream, with or without TLS.

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::{Fuse, LocalBoxFuture};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use raftery_tls::Http;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::endpoint::Endpoint;

const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// A connection of HTTP/1.1, without time limits. Drop it after a failure.
pub struct HttpConnection {
    url: Uri,
    sender: SendRequest<Empty<Bytes>>,
    /// Reads and writes the stream while it is polled.
    driver: Fuse<LocalBoxFuture<'static, hyper::Result<()>>>,
}

impl HttpConnection {
    /// `stream` must lead to `endpoint`.
    pub async fn open(stream: TcpStream, endpoint: &Endpoint) -> Result<Self> {
        let (url, host) = (&endpoint.url, endpoint.url.host().unwrap_or_default());
        match &endpoint.tls {
            Some(tls) => Self::over(tls.connect(stream, host, Http::V1).await?.0, url).await,
            None => Self::over(stream, url).await,
        }
    }

    /// Returns the body of a successful response. `path` is appended to that of the endpoint.
    pub async fn get(&mut self, path: &str) -> Result<Bytes> {
        let authority = self.url.authority().context("the URL contains no host")?;
        let request = Request::get(format!("{}{path}", self.url.path().trim_end_matches('/')))
            .header("host", authority.as_str())
            .body(Empty::new())?;
        let exchange = async {
            self.sender.ready().await?;
            let response = self.sender.send_request(request).await?;
            let status = response.status();
            let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect();
            let body = body.await.map_err(|error| anyhow!(error))?;
            anyhow::Ok((status, body.to_bytes()))
        };
        let mut exchange = std::pin::pin!(exchange);
        let (status, body) = tokio::select! {
            response = &mut exchange => response?,
            // If the server refuses the certificate before the request is sent, only the driver knows why.
            closed = &mut self.driver => exchange.await.map_err(|error| closed.err().map_or(error, Into::into))?,
        };
        ensure!(
            status == StatusCode::OK,
            "{status}: {}",
            String::from_utf8_lossy(&body).trim()
        );
        Ok(body)
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + 'static,
        url: &Uri,
    ) -> Result<Self> {
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        Ok(Self {
            url: url.clone(),
            sender,
            driver: driver.boxed_local().fuse(),
        })
    }
}
