//! Opens a gRPC connection over a TCP stream, and asks who is at the other end.

use std::error::Error;
use std::future::ready;
use std::io;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use hyper::Uri;
use hyper_util::rt::TokioIo;
use raftery_proto::etcdserverpb::StatusRequest;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::imports::StepRequest;
use raftery_proto::imports::import_client::ImportClient;
use raftery_tls::{Http, Tls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

/// The time limit for the handshakes and the first answer.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// etcd drops clients that ping more often than every 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// What a connection is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Import,
    Snapshot,
}

/// A server that has answered.
pub(crate) struct Connection {
    /// It never connects again.
    pub(crate) channel: Channel,
    /// Whether the server has the service for the purpose.
    pub(crate) has_service: bool,
    /// The member's revision, if it says that it has no leader.
    pub(crate) leaderless_revision: Option<i64>,
}

impl Connection {
    /// With `tls`, the server's certificate must be valid for the host of `url`.
    pub(crate) async fn open(
        stream: TcpStream,
        url: &Uri,
        tls: Option<&Tls>,
        purpose: Purpose,
    ) -> Result<Self> {
        let greeting = async {
            stream.set_nodelay(true)?;
            let host = url.host().unwrap_or_default();
            let channel = match tls {
                Some(tls) => channel(tls.connect(stream, host, Http::V2).await?.0, url),
                None => channel(stream, url),
            };
            Self::greet(channel, purpose).await
        };
        let seconds = GREETING_TIMEOUT.as_secs();
        let answer = tokio::time::timeout(GREETING_TIMEOUT, greeting).await;
        answer.map_err(|_| anyhow!("no answer within {seconds} s"))?
    }

    /// Makes a call without an effect. With TLS 1.3, only this shows that a certificate is refused.
    async fn greet(channel: Channel, purpose: Purpose) -> Result<Self> {
        let answer = match purpose {
            // A server refuses a step without a source, which shows that it knows the call.
            Purpose::Import => {
                let mut client = ImportClient::new(channel.clone());
                client.step(StepRequest::default()).await.map(|_| None)
            }
            Purpose::Snapshot => {
                let mut client = MaintenanceClient::new(channel.clone());
                let answer = client.status(StatusRequest {}).await;
                answer.map(|answer| Some(answer.into_inner()))
            }
        };
        let (has_service, status) = match answer {
            Ok(status) => (true, status),
            Err(status) if status.source().is_some() => bail!(describe(&status)),
            Err(status) => (status.code() != Code::Unimplemented, None),
        };
        let leaderless = status.filter(|status| status.leader == 0);
        Ok(Self {
            channel,
            has_service,
            leaderless_revision: leaderless
                .map(|status| status.header.unwrap_or_default().revision),
        })
    }
}

/// Returns the server's message, or what has happened to the connection.
pub(crate) fn describe(status: &Status) -> String {
    match std::iter::successors(status.source(), |&error| error.source()).last() {
        // The HTTP/2 library also says this when it has given up on a ping.
        Some(cause) if cause.to_string().contains("broken pipe") => {
            "it has closed the connection, or stopped answering".to_owned()
        }
        Some(cause) => format!("the connection failed: {cause}"),
        None if status.message().is_empty() => status.code().description().to_owned(),
        None => status.message().to_owned(),
    }
}

fn channel(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, url: &Uri) -> Channel {
    let mut stream = Some(TokioIo::new(stream));
    let connector = tower::service_fn(move |_| {
        ready(
            stream
                .take()
                .ok_or_else(|| io::Error::other("it was closed")),
        )
    });
    let endpoint = Endpoint::from(url.clone())
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    Channel::new(connector, endpoint)
}
