//! A client of a node's admin service.

use std::time::Duration;

use anyhow::Result;
use raftery_proto::admin::admin_client::AdminClient;
use raftery_proto::admin::{
    ClusterConfig, ConfigureRequest, LedgerRequest, LedgerRow, StatusRequest, StatusResponse,
    TransferRequest,
};
use raftery_tls::Tls;
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

/// Time limit of a status request. Nodes without data or without a quorum answer it, too; only a
/// hanging node doesn't.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// Ledger rows per request.
const LEDGER_PAGE_ROWS: u32 = 1000;

/// A client of one node's admin service.
#[derive(Clone)]
pub struct Admin {
    client: AdminClient<Channel>,
}

impl Admin {
    /// Creates a client, which connects when it is first used. An `https` URL needs the operator's TLS
    /// and the name that the server must have.
    pub fn new(url: &str, tls: Option<(&Tls, &str)>) -> Result<Self> {
        let endpoint = Endpoint::from_shared(url.to_owned())?.connect_timeout(STATUS_TIMEOUT);
        let channel = match tls {
            Some((tls, name)) => tls.channel(endpoint, Some(name)),
            None => endpoint.connect_lazy(),
        };
        Ok(Self {
            client: AdminClient::new(channel),
        })
    }

    /// Returns the generated client, for calls that have no method here.
    #[must_use]
    pub fn client(&self) -> AdminClient<Channel> {
        self.client.clone()
    }

    /// Reads the node's status.
    pub async fn status(&self) -> Result<StatusResponse> {
        let request = limited(StatusRequest::default(), STATUS_TIMEOUT);
        Ok(self.client().status(request).await?.into_inner())
    }

    /// Transfers leadership to a member. Must be sent to the leader.
    pub async fn transfer(&self, to: u64) -> Result<()> {
        let request = limited(
            TransferRequest {
                to,
                is_automatic: false,
            },
            CHANGE_TIMEOUT,
        );
        self.client().transfer(request).await?;
        Ok(())
    }

    /// Changes the settings by which members are judged. Must be sent to the leader.
    pub async fn configure(&self, config: ClusterConfig) -> Result<()> {
        let cluster_config = Some(config);
        let request = ConfigureRequest {
            cluster_config,
            prefix_quotas: None,
        };
        let request = limited(request, CHANGE_TIMEOUT);
        self.client().configure(request).await?;
        Ok(())
    }

    /// Reads all ledger rows of this node, oldest first.
    pub async fn ledger(&self) -> Result<Vec<LedgerRow>> {
        let mut rows: Vec<LedgerRow> = Vec::new();
        loop {
            let from_index = rows.last().map_or(0, |row| row.index + 1);
            let page = LedgerRequest {
                from_index,
                limit: LEDGER_PAGE_ROWS,
            };
            let request = limited(page, CHANGE_TIMEOUT);
            let page = self.client().ledger(request).await?.into_inner().rows;
            if page.is_empty() {
                return Ok(rows);
            }
            rows.extend(page);
        }
    }
}

fn limited<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}
