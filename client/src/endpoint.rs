//! The rules for addresses: lists, schemes, ports and the files for TLS.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_tls::{Identity, Settings, Source, Tls, Trust};
use tokio::net::TcpStream;
use tonic::transport::Uri;

use crate::connection::{Connection, Purpose};

/// The port of an endpoint that names none.
pub const CLIENT_PORT: u16 = 2379;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const GENERAL_ADVICE: Advice = Advice {
    unreachable: "check that it is the client URL of a running member",
    with_tls: "check the CA, the client's certificate and key, and that the port has TLS",
    without_tls: "check that this is a client port. A port with TLS needs https:// and certificates",
};

/// The client URL of a member.
#[derive(Clone)]
pub struct Endpoint {
    /// It has a host. The default port is 2379.
    pub url: Uri,
    /// Set for `https`.
    pub tls: Option<Tls>,
}

/// The TLS options of etcdctl.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// Without it, the CAs of the system are trusted.
    pub cacert: Option<PathBuf>,
    /// The client's certificate.
    pub cert: Option<PathBuf>,
    /// The key of `cert`.
    pub key: Option<PathBuf>,
    /// Any certificate of the server is accepted.
    pub skips_verification: bool,
}

/// What to check after a failure, in terms of the options that have named the endpoint.
pub struct Advice {
    /// There is no TCP connection.
    pub unreachable: &'static str,
    /// An `https` endpoint gives no usable answer.
    pub with_tls: &'static str,
    /// An `http` endpoint gives no usable answer.
    pub without_tls: &'static str,
}

impl Endpoint {
    /// Parses addresses that are separated by commas. The result may be empty.
    pub fn parse_list(list: &str, files: &TlsFiles) -> Result<Vec<Self>> {
        let addresses = list.split(',').map(str::trim).filter(|it| !it.is_empty());
        addresses.map(|it| Self::parse(it, files)).collect()
    }

    /// Checks an address, and loads the certificates for it.
    pub fn parse(address: &str, files: &TlsFiles) -> Result<Self> {
        let url = parse_url(address, files)?;
        let tls = (url.scheme_str() == Some("https")).then(|| files.load());
        Ok(Self {
            url,
            tls: tls.transpose()?,
        })
    }

    /// Returns the URL without a final slash.
    pub fn name(&self) -> String {
        self.url.to_string().trim_end_matches('/').to_owned()
    }

    /// Opens a gRPC connection.
    pub async fn connect(&self, purpose: Purpose) -> Result<Connection> {
        self.reach(&GENERAL_ADVICE, async |stream| {
            self.greet(stream, purpose).await
        })
        .await
    }

    /// Like [`Endpoint::connect`], over a stream that leads to this endpoint.
    pub async fn greet(&self, stream: TcpStream, purpose: Purpose) -> Result<Connection> {
        Connection::open(stream, &self.url, self.tls.as_ref(), purpose).await
    }

    /// Passes a new stream to `open`. Reads the certificates again first, since they may have been renewed.
    pub async fn reach<T>(
        &self,
        advice: &Advice,
        open: impl AsyncFnOnce(TcpStream) -> Result<T>,
    ) -> Result<T> {
        let stream = self.dial().await;
        let stream = stream.map_err(|error| anyhow!("{error}; {}", advice.unreachable))?;
        let advice = match &self.tls {
            Some(tls) => {
                tls.reload();
                advice.with_tls
            }
            None => advice.without_tls,
        };
        open(stream).await.map_err(|error| {
            // That hint is meant for servers. Here, the URL does begin so.
            let cause =
                format!("{error:#}").replace("; check that its URL begins with https://", "");
            anyhow!("{cause}; {advice}. A member at its connection limit also closes new connections, and logs that")
        })
    }

    /// Opens a TCP connection.
    pub async fn dial(&self) -> io::Result<TcpStream> {
        let host = self.url.host().unwrap_or_default().trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, self.url.port_u16().unwrap_or(CLIENT_PORT)));
        tokio::time::timeout(CONNECT_TIMEOUT, stream).await?
    }
}

impl TlsFiles {
    /// Fails if only one of `cert` and `key` is set.
    pub fn identity(&self) -> Result<Option<Identity>> {
        match [&self.cert, &self.key].map(|path| path.clone().map(Source::File)) {
            [Some(certificate), Some(key)] => Ok(Some(Identity { certificate, key })),
            [None, None] => Ok(None),
            _ => bail!("--cert and --key must be set together"),
        }
    }

    fn load(&self) -> Result<Tls> {
        let trust = match self.cacert.clone().map(Source::File) {
            _ if self.skips_verification => Trust::Anyone,
            authorities => authorities.map_or(Trust::System, Trust::Authorities),
        };
        Ok(Tls::new(Settings {
            identity: self.identity()?,
            trust,
            ..Settings::default()
        })?)
    }
}

/// As in etcdctl, an address without a scheme uses TLS if a certificate is given.
fn parse_url(address: &str, files: &TlsFiles) -> Result<Uri> {
    ensure!(
        !address.starts_with("unix:/") && !address.starts_with("unixs:/"),
        "the endpoint {address:?} is a Unix socket, which raftery can't use; name an http:// or https:// URL"
    );
    let scheme = match address.split_once("://") {
        Some(("http" | "https", _)) => "",
        Some(_) => bail!("the endpoint {address} must start with https:// or http://"),
        None if files.cacert.is_some() || files.cert.is_some() => "https://",
        None => "http://",
    };
    let invalid =
        || format!("the endpoint {address:?} is invalid; write it like https://node-1:2379");
    let url: Uri = format!("{scheme}{address}")
        .parse()
        .ok()
        .with_context(invalid)?;
    let host = url.host().filter(|host| !host.is_empty());
    let (host, authority) = host.zip(url.authority()).with_context(invalid)?;
    // A mistyped port must not turn into the default, where another cluster may listen.
    ensure!(
        url.port_u16().is_some() || authority.as_str() == host,
        "the endpoint {address:?} is invalid: its port must be a number up to 65535"
    );
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_selects_the_missing_scheme() {
        for (address, cacert, expected) in [
            ("c:1", None, "http://c:1/"),
            ("c:1", Some("ca"), "https://c:1/"),
            ("http://c:1/", Some("ca"), "http://c:1/"),
            ("https://c", None, "https://c/"),
        ] {
            let files = TlsFiles {
                cacert: cacert.map(Into::into),
                ..TlsFiles::default()
            };
            assert_eq!(parse_url(address, &files).unwrap().to_string(), expected);
        }
    }

    #[test]
    fn a_mistyped_port_is_not_the_default_port() {
        let parse = |url| parse_url(url, &TlsFiles::default());
        for url in ["http://a", "http://a:1", "https://[::1]", "http://[::1]:2"] {
            assert!(parse(url).is_ok(), "{url}");
        }
        for url in ["http://a:99999", "http://a:x", "http://:1", "http://a b"] {
            assert!(parse(url).is_err(), "{url}");
        }
    }
}
