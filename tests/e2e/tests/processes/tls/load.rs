//! Clients that write and read through every member, and record each failure.

use std::error::Error;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::{PutRequest, RangeRequest};
use raftery_rig::writer::{Pace, Protocol, Put, Settings, Writer};
use raftery_tls::Tls;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::port::TIMEOUT;

/// Time limit of a connection, a write and a read together. It is that of etcdctl.
const ROUND_TIMEOUT: Duration = Duration::from_secs(5);
/// Keeps the clients that always reconnect from using up the local ports.
const RECONNECT_PAUSE: Duration = Duration::from_millis(10);

/// Two clients for each member: one keeps its connection, the other opens a new one for each write.
pub(super) struct Load {
    /// The TLS of all clients.
    pub(super) tls: Tls,
    clients: usize,
    writer: Writer,
}

impl Load {
    pub(super) async fn start(cluster: &Cluster) -> Result<Self> {
        let (tls, urls) = (cluster.pki().user().tls()?, cluster.client_urls());
        let protocol = PutsAndReads {
            tls: tls.clone(),
            members: urls.len(),
        };
        let clients = 2 * urls.len();
        let settings = Settings {
            clients,
            pace: Pace::ClosedLoop,
            timeout: ROUND_TIMEOUT,
        };
        let writer = Writer::start(protocol, urls, settings, |tasks, client| {
            tasks.spawn(client.run())
        });
        let load = Self {
            tls,
            clients,
            writer,
        };
        load.wait_for_progress().await?;
        Ok(load)
    }

    /// Waits until every client has sent some more requests.
    pub(super) async fn wait_for_progress(&self) -> Result<()> {
        let began = Instant::now();
        for client in 0..self.clients {
            let check = async || {
                let history = self.writer.history();
                let puts = history
                    .since(began)
                    .iter()
                    .filter(|put| put.client == client);
                ensure!(
                    puts.count() > 10,
                    "client {client} is stuck: {}",
                    history.summary()
                );
                Ok(())
            };
            wait::until("all clients make progress", TIMEOUT, check).await?;
        }
        Ok(())
    }

    /// Stops the clients and returns the number of requests. Fails if one of them has failed.
    pub(super) async fn finish(self) -> Result<usize> {
        self.wait_for_progress().await?;
        let history = self.writer.stop().await;
        history.check_no_failure()?;
        Ok(2 * history.acknowledged.len())
    }
}

struct PutsAndReads {
    tls: Tls,
    /// The clients from this number on reconnect for each write.
    members: usize,
}

impl Protocol for PutsAndReads {
    type Connection = KvClient<Channel>;

    async fn connect(&self, endpoint: &str) -> Result<Self::Connection> {
        let endpoint = Endpoint::from_shared(endpoint.to_owned())?;
        Ok(KvClient::new(self.tls.channel(endpoint, None)))
    }

    fn key(&self, client: usize, _: u64) -> String {
        format!("client {client} (reconnects: {})", client >= self.members)
    }

    async fn put(&self, client: &mut Self::Connection, put: &Put) -> Result<i64> {
        let request = PutRequest {
            key: put.key.clone().into(),
            value: put.sequence.to_string().into(),
            ..PutRequest::default()
        };
        let mut written = client.put(request.clone()).await;
        if written.as_ref().is_err_and(was_not_sent) {
            written = client.put(request).await;
        }
        let written = written.with_context(|| format!("put of {}", put.key))?;
        Ok(written.into_inner().header.unwrap_or_default().revision)
    }

    async fn read_back(&self, client: &mut Self::Connection, put: &Put) -> Result<()> {
        let request = RangeRequest {
            key: put.key.clone().into(),
            ..RangeRequest::default()
        };
        let mut read = client.range(request.clone()).await;
        if read.as_ref().is_err_and(was_not_sent) {
            read = client.range(request).await;
        }
        let read = read.with_context(|| format!("get of {}", put.key))?;
        let found = read.into_inner().kvs.pop();
        let is_current = found.is_some_and(|pair| pair.value == put.sequence.to_string());
        ensure!(is_current, "the read of {} is stale", put.key);
        Ok(())
    }

    fn must_reconnect(&self, client: usize, _: &Self::Connection) -> bool {
        client >= self.members
    }

    fn think_time(&self, client: usize) -> Option<Duration> {
        (client >= self.members).then_some(RECONNECT_PAUSE)
    }
}

/// Returns whether a request still waited in the client when the server closed the connection gracefully.
/// The gRPC library of Go moves such a request to the next connection by itself; tonic doesn't.
fn was_not_sent(status: &Status) -> bool {
    let is_graceful =
        |error: &h2::Error| error.is_go_away() && error.reason() == Some(h2::Reason::NO_ERROR);
    std::iter::successors(status.source(), |&error| error.source()).any(|error| {
        error.downcast_ref().is_some_and(hyper::Error::is_canceled)
            || error.downcast_ref().is_some_and(is_graceful)
    })
}
