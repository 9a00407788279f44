//! The two calls that a node without an identity can make on its peers.

use std::error::Error;
use std::time::Duration;

use raftery_config::NodeConfig;
use raftery_proto::peer::{self as proto, peer_client::PeerClient};
use raftery_raft::MemberId;
use raftery_replica::log_limit::LogLimit;
use raftery_replica::transport::{PeerConnector, failure_reason};
use raftery_wal::WalIdentity;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tracing::info;

/// Time for DNS, TCP, TLS and a request. The connection's own limits notice a dead peer sooner.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);
/// The error with which a node of any release responds until it belongs to a cluster.
const NO_IDENTITY: &str = "this node has no identity yet";

/// Calls peers in the name of this node.
#[derive(Debug)]
pub(super) struct Calls {
    connector: PeerConnector,
    request: proto::JoinRequest,
    join_timeout: Duration,
    log_limit: LogLimit,
}

/// A URL at which a peer has answered, and the connection to it.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) url: String,
    client: PeerClient<Channel>,
}

#[derive(Debug)]
pub(super) enum Joined {
    As(WalIdentity),
    /// No member has this node's peer URLs, as the text explains.
    NotAdded(String),
    /// The cluster will never accept this disk, for this reason.
    Refused(String),
    /// The peer belongs to no cluster either.
    Blank,
    /// The connection to the peer has failed.
    Unreachable,
    /// The call has failed for another reason, and may succeed later.
    NotYet,
}

impl Calls {
    /// `peer_urls` are this node's URLs as its peers know them.
    pub(super) fn new(
        config: &NodeConfig,
        incarnation: u64,
        peer_urls: Vec<String>,
        connector: &PeerConnector,
    ) -> Self {
        Self {
            connector: connector.clone(),
            request: proto::JoinRequest {
                incarnation,
                name: config.name.clone(),
                peer_urls,
                client_urls: config.advertise_client_urls.clone(),
            },
            // The members replicate the request through their log, so it may take as long as a write.
            join_timeout: ANSWER_TIMEOUT + config.election_timeout * 2,
            log_limit: LogLimit::default(),
        }
    }

    /// Asks a peer who it is: on the `open` connection, or else at each of its URLs until it answers.
    pub(super) async fn ask(
        &self,
        urls: &[String],
        open: Option<Connection>,
    ) -> Option<(Connection, proto::GetBootstrapInfoResponse)> {
        if let Some(Connection { url, client }) = open {
            return self.ask_at(&url, Ok(client)).await;
        }
        for url in urls {
            if let Some(answered) = self.ask_at(url, self.connector.client(url)).await {
                return Some(answered);
            }
        }
        None
    }

    /// Asks the member at `url` to bind this disk to the member that has this node's peer URLs.
    pub(super) async fn join(&self, url: &str) -> Joined {
        let call = async { self.connector.client(url)?.join(self.request.clone()).await };
        let status = match tokio::time::timeout(self.join_timeout, call).await {
            Ok(Ok(answer)) => {
                let answer = answer.into_inner();
                return Joined::As(WalIdentity {
                    cluster_id: answer.cluster_id,
                    lineage: answer.lineage,
                    member_id: MemberId(answer.member_id),
                });
            }
            Ok(Err(status)) => status,
            Err(_) => Status::deadline_exceeded(
                "no response to the request to join; the cluster needs a quorum for that",
            ),
        };
        match status.code() {
            Code::NotFound => Joined::NotAdded(status.message().to_owned()),
            Code::FailedPrecondition => Joined::Refused(status.message().to_owned()),
            _ => {
                self.log_failure(url, &status);
                if status.message() == NO_IDENTITY {
                    Joined::Blank
                } else if status.source().is_some() {
                    Joined::Unreachable
                } else {
                    Joined::NotYet
                }
            }
        }
    }

    async fn ask_at(
        &self,
        url: &str,
        client: Result<PeerClient<Channel>, Status>,
    ) -> Option<(Connection, proto::GetBootstrapInfoResponse)> {
        let request = proto::GetBootstrapInfoRequest {
            incarnation: self.request.incarnation,
            peer_urls: self.request.peer_urls.clone(),
            keeps_agreements: true,
            ..Default::default()
        };
        let call = async {
            let mut client = client?;
            let answer = client.get_bootstrap_info(request).await?;
            let url = url.to_owned();
            Ok((Connection { url, client }, answer.into_inner()))
        };
        let answered = tokio::time::timeout(ANSWER_TIMEOUT, call).await;
        let answered = answered.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
        answered.inspect_err(|s| self.log_failure(url, s)).ok()
    }

    fn log_failure(&self, url: &str, status: &Status) {
        let reason = failure_reason(status);
        if self.log_limit.allows(&format!("{url} {reason}")) {
            info!(url, reason, "peer is not available yet; will retry");
        }
    }
}
