//! Opens a gRPC connection over a TCP stream, and asks who is at the other end.

use std::error::Error;
use std::future::ready;
use std::io;
use std::time::Duration;

use anyhow::{Result, anyhow, bail};
use hyper_util::rt::TokioIo;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::{AuthStatusRequest, StatusRequest};
use raftery_proto::imports::StepRequest;
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::{Failure, QUARANTINED};
use raftery_tls::{Http, Tls};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic::{Code, Status};

use crate::login::{Token, User, is_denial, with_advice};

/// The largest answer. A list of a million leases fits, and a value of the largest size.
pub const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The time limit for the handshakes and the first answer.
const GREETING_TIMEOUT: Duration = Duration::from_secs(10);
/// etcd drops clients that ping more often than every 5 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// A member that sheds its clients keeps the connections with this name.
const USER_AGENT: &str = "raftery";

/// What a connection is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Raftery's service for imports.
    Import,
    /// Snapshots, and all other calls of etcd.
    Snapshot,
}

/// A channel whose calls carry the token of the connection's login.
pub type Authorized = InterceptedService<Channel, Token>;

/// A server that has answered.
#[derive(Clone)]
pub struct Connection {
    /// It never connects again.
    channel: Channel,
    token: Token,
    /// Whether the server has the service for the purpose.
    pub has_service: bool,
    /// The member's revision, if it says that it has no leader.
    pub leaderless_revision: Option<i64>,
    /// Whether the member says that its history has diverged from the cluster's.
    pub is_quarantined: bool,
    /// Set if the server has refused the greeting because of who made it.
    pub denial: Option<Status>,
}

impl Connection {
    /// With `tls`, the server's certificate must be valid for the host of `url`.
    pub async fn open(
        stream: TcpStream,
        url: &Uri,
        tls: Option<&Tls>,
        purpose: Purpose,
    ) -> Result<Self> {
        within_greeting_timeout(async {
            stream.set_nodelay(true)?;
            let host = url.host().unwrap_or_default();
            let channel = match tls {
                Some(tls) => channel(tls.connect(stream, host, Http::V2).await?.0, url),
                None => channel(stream, url),
            };
            let connection = Self {
                channel,
                token: Token::default(),
                has_service: false,
                leaderless_revision: None,
                is_quarantined: false,
                denial: None,
            };
            connection.greet(purpose, None).await
        })
        .await
    }

    /// Repeats a denied greeting as `user`.
    pub async fn log_in_if_denied(self, purpose: Purpose, user: Option<&User>) -> Result<Self> {
        match self.denial.is_some() && user.is_some() {
            true => within_greeting_timeout(self.greet(purpose, user)).await,
            false => Ok(self),
        }
    }

    /// Makes a call without an effect. With TLS 1.3, only this shows that a certificate is refused.
    async fn greet(mut self, purpose: Purpose, user: Option<&User>) -> Result<Self> {
        let greeting = async |channel: Authorized| match purpose {
            // A server refuses a step without a source, which shows that it knows the call.
            Purpose::Import => {
                let mut client = ImportClient::new(channel);
                client.step(StepRequest::default()).await.map(|_| None)
            }
            Purpose::Snapshot => {
                let answer = MaintenanceClient::new(channel)
                    .status(StatusRequest {})
                    .await;
                answer.map(|answer| Some(answer.into_inner()))
            }
        };
        let (status, refusal) = match self.call(user, greeting).await {
            Ok(status) => (status, None),
            Err(status) if status.source().is_some() => bail!(describe(&status)),
            Err(status) => (None, Some(status)),
        };
        let mut errors = status.iter().flat_map(|status| &status.errors);
        let is_quarantined = errors.any(|error| error.contains(QUARANTINED));
        let leaderless = status.filter(|status| status.leader == 0);
        Ok(Self {
            has_service: refusal
                .as_ref()
                .is_none_or(|it| it.code() != Code::Unimplemented),
            leaderless_revision: leaderless
                .map(|status| status.header.unwrap_or_default().revision),
            is_quarantined,
            denial: refusal.filter(is_denial),
            ..self
        })
    }

    /// Makes a call. If it is denied, logs in as `user` and repeats it. That also replaces an expired token,
    /// and no cluster gets a password that it doesn't need.
    pub async fn call<T>(
        &mut self,
        user: Option<&User>,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let answer = match (call(self.authorized()).await, user) {
            (Err(status), Some(user)) if self.needs_login(&status) => {
                self.token = user
                    .log_in(self.channel.clone())
                    .await
                    .map_err(with_advice)?;
                call(self.authorized()).await
            }
            (answer, _) => answer,
        };
        answer.map_err(with_advice)
    }

    /// Makes a call with the rights of `user`, also if the certificate has others. It logs in first, as etcdctl does.
    pub async fn call_as<T>(
        &mut self,
        user: Option<&User>,
        call: impl AsyncFn(Authorized) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let Some(user) = user else {
            return call(self.authorized()).await;
        };
        if self.token.is_set() {
            match call(self.authorized()).await {
                Err(status) if self.needs_login(&status) => {}
                answer => return answer,
            }
        }
        self.token = match user.log_in(self.channel.clone()).await {
            Err(status) if Failure::of(&status) == Failure::AuthDisabled => Token::default(),
            token => token?,
        };
        call(self.authorized()).await
    }

    /// A new token does not help a user who is logged in but lacks the permission.
    fn needs_login(&self, status: &Status) -> bool {
        is_denial(status)
            && !(self.token.is_set() && Failure::of(status) == Failure::PermissionDenied)
    }

    /// Returns the channel with the present token. A denied call on it causes no login.
    pub fn authorized(&self) -> Authorized {
        InterceptedService::new(self.channel.clone(), self.token.clone())
    }

    /// Returns true if the member serves clients. It answers this call only then, but needs no login for it.
    pub async fn serves_clients(&self) -> bool {
        let mut client = AuthClient::new(self.channel.clone());
        within_greeting_timeout(async { Ok(client.auth_status(AuthStatusRequest {}).await?) })
            .await
            .is_ok()
    }
}

async fn within_greeting_timeout<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let answer = tokio::time::timeout(GREETING_TIMEOUT, work).await;
    answer.map_err(|_| anyhow!("no answer within {} s", GREETING_TIMEOUT.as_secs()))?
}

/// Returns the server's message, or what has happened to the connection.
pub fn describe(status: &Status) -> String {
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

/// Limits the unread bytes of each stream, and so the memory of a connection.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
/// The HTTP/2 library closes a connection whose unread small frames cost more than half of this, at up to 256 bytes
/// each. etcd sends a frame for each event, so this must cover full stream windows of them.
const CONNECTION_WINDOW_BYTES: u32 = 1 << 30;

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
        .user_agent(USER_AGENT)
        .expect("a valid header")
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    Channel::new(connector, endpoint)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tonic::codegen::http::Request;
    use tower::{Service, ServiceExt};

    use super::*;

    const HEADERS: u8 = 1;
    const PING: u8 = 6;

    /// Skips frames up to one of this kind, and fails at GOAWAY.
    async fn read_until(server: &mut DuplexStream, kind: u8) {
        loop {
            let mut head = [0; 9];
            server.read_exact(&mut head).await.unwrap();
            let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
            server.read_exact(&mut payload).await.unwrap();
            assert_ne!(head[3], 7, "{}", String::from_utf8_lossy(&payload));
            if head[3] == kind {
                return;
            }
        }
    }

    #[tokio::test]
    async fn a_full_window_of_unread_small_events_keeps_the_connection() {
        let (near, mut server) = duplex(8 << 20);
        let mut channel = channel(near, &Uri::from_static("http://etcd"));
        let ready = channel.ready().await.unwrap();
        let _unread = ready.call(Request::new(tonic::body::Body::empty()));
        server.read_exact(&mut [0; 24]).await.unwrap();
        server.write_all(b"\0\0\0\x04\0\0\0\0\0").await.unwrap();
        read_until(&mut server, HEADERS).await;
        let event = [&b"\0\0\x20\0\0\0\0\0\x01"[..], &[0; 32]].concat();
        let frames = [
            &b"\0\0\x01\x01\x04\0\0\0\x01\x88"[..],
            &event.repeat(STREAM_WINDOW_BYTES as usize / 32),
            b"\0\0\x08\x06\0\0\0\0\0any ping",
        ];
        server.write_all(&frames.concat()).await.unwrap();
        read_until(&mut server, PING).await;
    }
}
