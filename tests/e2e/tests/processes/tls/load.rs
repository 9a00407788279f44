//! Clients that write and read through every member, and record each failure.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::{PutRequest, RangeRequest};
use raftery_tls::Tls;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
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
    /// How often each client has written and read.
    rounds: Vec<Arc<AtomicU64>>,
    clients: JoinSet<Vec<String>>,
    stop: CancellationToken,
}

impl Load {
    pub(super) async fn start(cluster: &Cluster) -> Result<Self> {
        let mut load = Self {
            tls: cluster.pki().user().tls()?,
            rounds: Vec::new(),
            clients: JoinSet::new(),
            stop: CancellationToken::new(),
        };
        for url in cluster.client_urls() {
            let endpoint = Endpoint::from_shared(url)?;
            load.add_client(endpoint.clone(), false);
            load.add_client(endpoint, true);
        }
        load.wait_for_progress().await?;
        Ok(load)
    }

    /// Waits until every client has sent some more requests.
    pub(super) async fn wait_for_progress(&self) -> Result<()> {
        for (rounds, before) in self.rounds.iter().zip(self.counts()) {
            let check = async || {
                ensure!(
                    rounds.load(Ordering::Relaxed) > before + 10,
                    "a client is stuck"
                );
                Ok(())
            };
            wait::until("all clients make progress", TIMEOUT, check).await?;
        }
        Ok(())
    }

    /// Stops the clients and returns the number of requests. Fails if one of them has failed.
    pub(super) async fn finish(self) -> Result<u64> {
        self.wait_for_progress().await?;
        self.stop.cancel();
        let requests = 2 * self.counts().iter().sum::<u64>();
        let failures = self.clients.join_all().await.concat();
        let first = &failures[..failures.len().min(10)];
        ensure!(
            failures.is_empty(),
            "{} requests failed: {first:#?}",
            failures.len()
        );
        Ok(requests)
    }

    fn counts(&self) -> Vec<u64> {
        self.rounds
            .iter()
            .map(|rounds| rounds.load(Ordering::Relaxed))
            .collect()
    }

    fn add_client(&mut self, endpoint: Endpoint, reconnects: bool) {
        let key = format!("{} (reconnects: {reconnects})", endpoint.uri());
        let (tls, stop) = (self.tls.clone(), self.stop.clone());
        let rounds = Arc::new(AtomicU64::new(0));
        self.rounds.push(Arc::clone(&rounds));
        self.clients.spawn(async move {
            let connect = || KvClient::new(tls.channel(endpoint.clone(), None));
            let (mut client, mut failures) = (connect(), Vec::new());
            while !stop.is_cancelled() {
                let value = rounds.fetch_add(1, Ordering::Relaxed).to_string();
                let round =
                    tokio::time::timeout(ROUND_TIMEOUT, write_and_read(&mut client, &key, value));
                if let Err(error) = round.await.context("no answer").flatten() {
                    failures.push(format!("{key}: {error:#}"));
                }
                if reconnects {
                    tokio::time::sleep(RECONNECT_PAUSE).await;
                    client = connect();
                }
            }
            failures
        });
    }
}

async fn write_and_read(client: &mut KvClient<Channel>, key: &str, value: String) -> Result<()> {
    let put = PutRequest {
        key: key.to_owned().into(),
        value: value.into(),
        ..PutRequest::default()
    };
    let get = RangeRequest {
        key: put.key.clone(),
        ..RangeRequest::default()
    };
    let mut written = client.put(put.clone()).await;
    if written.as_ref().is_err_and(was_not_sent) {
        written = client.put(put.clone()).await;
    }
    written.context("put")?;
    let mut read = client.range(get.clone()).await;
    if read.as_ref().is_err_and(was_not_sent) {
        read = client.range(get).await;
    }
    let found = read.context("get")?.into_inner().kvs.pop();
    ensure!(
        found.is_some_and(|pair| pair.value == put.value),
        "the read is stale"
    );
    Ok(())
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
