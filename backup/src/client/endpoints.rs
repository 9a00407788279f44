//! Members that are reached at their client URLs.

use std::io;
use std::time::Duration;

use anyhow::{Result, anyhow};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use raftery_tls::Tls;
use tokio::net::TcpStream;
use tonic::transport::Uri;

use super::connection::{Connection, Purpose};
use super::login::User;
use super::session::Members;

const CLIENT_PORT: u16 = 2379;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The client URL of a member.
#[derive(Clone)]
pub struct Endpoint {
    /// It has a host. The default port is 2379.
    pub url: Uri,
    /// Set for `https`.
    pub tls: Option<Tls>,
}

/// The members of a cluster, with the user for it.
#[derive(Clone)]
pub struct Endpoints {
    /// There is at least one.
    pub all: Vec<Endpoint>,
    /// Logs in when a call is denied.
    pub user: Option<User>,
}

impl Endpoint {
    /// Opens a TCP connection.
    pub async fn dial(&self) -> io::Result<TcpStream> {
        let host = self.url.host().unwrap_or_default().trim_matches(['[', ']']);
        let stream = TcpStream::connect((host, self.url.port_u16().unwrap_or(CLIENT_PORT)));
        tokio::time::timeout(CONNECT_TIMEOUT, stream).await?
    }

    /// Reads the certificates again first, since they may have been renewed.
    pub async fn connect(&self, purpose: Purpose) -> Result<Connection> {
        let stream = self.dial().await.map_err(|error| {
            anyhow!("{error}; check that it is the client URL of a running member")
        })?;
        let advice = match &self.tls {
            Some(tls) => {
                tls.reload();
                "check the CA, the client's certificate and key, and that the port has TLS"
            }
            None => {
                "check that this is a client port. A port with TLS needs https:// and certificates"
            }
        };
        let opened = Connection::open(stream, &self.url, self.tls.as_ref(), purpose).await;
        opened.map_err(|error| anyhow!("{error:#}; {advice}"))
    }

    pub(crate) fn name(&self) -> String {
        self.url.to_string().trim_end_matches('/').to_owned()
    }
}

impl Members for Endpoints {
    fn count(&self) -> usize {
        self.all.len()
    }

    fn name(&self, member: usize) -> String {
        self.all[member].name()
    }

    fn user(&self) -> Option<&User> {
        self.user.as_ref()
    }

    fn connect(&self, member: usize) -> LocalBoxFuture<'_, Result<Connection, String>> {
        let opened = self.all[member].connect(Purpose::Snapshot);
        opened
            .map(move |opened| {
                opened.map_err(|error| format!("cannot use {}: {error:#}", self.name(member)))
            })
            .boxed_local()
    }
}
