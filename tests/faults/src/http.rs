//! A minimal HTTP client for `GET` requests.

use std::time::Duration;

use anyhow::{Context, Result};
use raftery_tls::{Http, Tls};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Sends `GET url` and returns the status and the body. `url` has the form `http://host:port/path`.
pub async fn get(url: &str) -> Result<(u16, String)> {
    get_with(url, None).await
}

/// Like [`get`]. An `https` URL needs the client's TLS and the name that the server must have.
pub async fn get_with(url: &str, tls: Option<(&Tls, &str)>) -> Result<(u16, String)> {
    let scheme = if tls.is_some() { "https://" } else { "http://" };
    let rest = url
        .strip_prefix(scheme)
        .with_context(|| format!("{url} must begin with {scheme}"))?;
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    // With HTTP/1.0 the body isn't chunked and ends with the connection.
    let request = format!("GET /{path} HTTP/1.0\r\nHost: {authority}\r\nConnection: close\r\n\r\n");
    let answer = tokio::time::timeout(REQUEST_TIMEOUT, async {
        let stream = TcpStream::connect(authority).await?;
        match tls {
            Some((tls, name)) => {
                exchange(tls.connect(stream, name, Http::V1).await?.0, &request).await
            }
            None => exchange(stream, &request).await,
        }
    })
    .await
    .with_context(|| format!("GET {url}: no answer within {REQUEST_TIMEOUT:?}"))?
    .with_context(|| format!("GET {url}"))?;
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .context("the answer has no end of headers")?;
    let status = head
        .split_whitespace()
        .nth(1)
        .context("the answer has no status line")?
        .parse()
        .context("the status isn't a number")?;
    Ok((status, body.to_owned()))
}

async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
) -> Result<String> {
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}
