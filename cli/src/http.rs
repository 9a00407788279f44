//! Sends HTTP requests to a node, with or without TLS.

use anyhow::{Context, Result, anyhow, bail, ensure};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http1;
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use raftery_tls::{HandshakeError, Http, Identity, Settings, Source, Tls, Trust};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::args::NodeArgs;

/// Maximum size of the node's HTTP response.
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The port if the endpoint contains none.
pub(crate) const CLIENT_PORT: u16 = 2379;
/// The second choice. It is the only port on which release e2a9e84 serves the ledger, so scripts for
/// that release forward no other.
const METRICS_PORT: u16 = 2381;

/// The client port or the metrics port of a node.
#[derive(Debug)]
pub(crate) struct Endpoint {
    pub(crate) url: String,
    pub(crate) tls: Option<Tls>,
}

impl Endpoint {
    /// Returns the endpoint that the arguments select, and the one to try if it has no ledger.
    pub(crate) fn with_fallback(args: &NodeArgs) -> Result<(Self, Option<Self>)> {
        let etcdctl_endpoints = std::env::var("ETCDCTL_ENDPOINTS").ok();
        let (url, fallback) = choose_urls(args, etcdctl_endpoints.as_deref());
        let fallback = fallback.map(|url| Self::new(url, args));
        Ok((Self::new(url, args)?, fallback.transpose()?))
    }

    pub(crate) fn new(url: String, args: &NodeArgs) -> Result<Self> {
        let tls = match url.split_once("://") {
            Some(("https", _)) => Some(load_tls(args)?),
            Some(("http", _)) => None,
            _ => bail!("the endpoint {url} must start with https:// or http://"),
        };
        Ok(Self { url, tls })
    }

    /// Returns the body of a successful response. Has no time limit.
    pub(crate) async fn get(&self, path: &str) -> Result<Bytes> {
        let url = format!("{}{path}", self.url);
        self.connect_and_get(&url).await.map_err(|error| {
            let advice = if HandshakeError::caused(error.as_ref()) {
                "check --cacert, --cert and --key. For a RaftCluster, get the current files with \
                 `eval \"$(kubectl raftery env)\"`"
            } else {
                "check that --endpoint is the client URL of a node. A port with TLS needs https://, \
                 --cacert, --cert and --key. From outside Kubernetes, forward the port as --help shows"
            };
            anyhow!("cannot read {url}: {error:#}; {advice}")
        })
    }

    pub(crate) async fn connect_and_get(&self, url: &str) -> Result<Bytes> {
        let uri: Uri = url.parse().context("invalid URL")?;
        let authority = uri.authority().context("the URL contains no host")?;
        let request = Request::get(uri.path_and_query().map_or("/", |path| path.as_str()))
            .header("host", authority.as_str())
            .body(Empty::new())?;
        let host = authority.host().trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, uri.port_u16().unwrap_or(CLIENT_PORT))).await?;
        match &self.tls {
            Some(tls) => send(tls.connect(stream, host, Http::V1).await?.0, request).await,
            None => send(stream, request).await,
        }
    }
}

/// Returns the URL of the node, and a fallback if the user has named no port.
fn choose_urls(args: &NodeArgs, etcdctl_endpoints: Option<&str>) -> (String, Option<String>) {
    let first = etcdctl_endpoints.and_then(|list| list.split_terminator(',').next());
    let local = format!("127.0.0.1:{CLIENT_PORT}");
    let named = args.endpoint.as_deref().or(first);
    let url = with_scheme(named.unwrap_or(&local), args);
    let fallback = with_metrics_port(named.map_or("http://127.0.0.1", |_| &url));
    (url, fallback)
}

/// As in etcdctl, an endpoint without a scheme uses TLS if a certificate is given.
pub(crate) fn with_scheme(endpoint: &str, args: &NodeArgs) -> String {
    let scheme = if endpoint.contains("://") {
        ""
    } else if args.cacert.is_some() || args.cert.is_some() {
        "https://"
    } else {
        "http://"
    };
    format!("{scheme}{}", endpoint.trim_end_matches('/'))
}

/// Returns `None` if the URL has a port, or asks for TLS.
fn with_metrics_port(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let (host, path) = (uri.host()?, uri.path().trim_end_matches('/'));
    (uri.scheme_str() == Some("http") && uri.port().is_none())
        .then(|| format!("http://{host}:{METRICS_PORT}{path}"))
}

fn load_tls(args: &NodeArgs) -> Result<Tls> {
    let authorities = args.cacert.clone().map(Source::File);
    Ok(Tls::new(Settings {
        identity: load_identity(args)?,
        trust: authorities.map_or(Trust::System, Trust::Authorities),
        ..Settings::default()
    })?)
}

pub(crate) fn load_identity(args: &NodeArgs) -> Result<Option<Identity>> {
    match [&args.cert, &args.key].map(|path| path.clone().map(Source::File)) {
        [Some(certificate), Some(key)] => Ok(Some(Identity { certificate, key })),
        [None, None] => Ok(None),
        _ => bail!("--cert and --key must be set together"),
    }
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Empty<Bytes>>,
) -> Result<Bytes> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // `exchange` drops the sender when it is done. That closes the connection, so both futures end.
    let exchange = async move {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect();
        let body = body.await.map_err(|error| anyhow!(error))?;
        anyhow::Ok((status, body.to_bytes()))
    };
    let (closed, response) = tokio::join!(connection, exchange);
    // If the node refuses the certificate before the request is sent, only the connection knows why.
    let (status, body) = response.map_err(|error| closed.err().map_or(error, Into::into))?;
    ensure!(
        status == StatusCode::OK,
        "{status}: {}",
        String::from_utf8_lossy(&body).trim()
    );
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(endpoint: Option<&str>, cacert: Option<&str>) -> NodeArgs {
        NodeArgs {
            endpoint: endpoint.map(Into::into),
            cacert: cacert.map(Into::into),
            cert: None,
            key: None,
        }
    }

    #[test]
    fn the_endpoint_defaults_to_that_of_etcdctl() {
        for (endpoint, etcdctl, cacert, expected) in [
            (None, None, None, "http://127.0.0.1:2379"),
            (None, Some(""), Some("ca"), "https://127.0.0.1:2379"),
            (None, Some("https://a:1,https://b:1"), None, "https://a:1"),
            (Some("c:1"), Some("http://a:1"), Some("ca"), "https://c:1"),
            (Some("http://c:1/"), None, Some("ca"), "http://c:1"),
        ] {
            assert_eq!(choose_urls(&args(endpoint, cacert), etcdctl).0, expected);
        }
    }

    #[test]
    fn the_metrics_port_is_the_fallback_unless_a_port_is_named() {
        for (endpoint, etcdctl, cacert, expected) in [
            (None, None, None, Some("http://127.0.0.1:2381")),
            (None, Some(""), Some("ca"), Some("http://127.0.0.1:2381")),
            (Some("http://c/"), None, None, Some("http://c:2381")),
            (
                Some("http://[::1]/a"),
                None,
                None,
                Some("http://[::1]:2381/a"),
            ),
            (Some("http://127.0.0.1:2379"), None, None, None),
            (None, Some("http://a:1"), None, None),
            (Some("https://c"), None, None, None),
            (Some("c"), None, Some("ca"), None),
        ] {
            let (_, fallback) = choose_urls(&args(endpoint, cacert), etcdctl);
            assert_eq!(fallback.as_deref(), expected, "{endpoint:?} {etcdctl:?}");
        }
    }
}
