//! The gRPC service that members call on each other.

mod addresses;
mod bootstrap_info;

use std::pin::Pin;
use std::sync::Arc;

use futures::Stream;
use raftery_config::ClusterStart;
use raftery_proto::peer::{self as proto, peer_server};
use raftery_raft::MemberId;
use raftery_replica::RunningMember;
use raftery_replica::handle::Handle;
use raftery_replica::transport::{Lane, RefusedCalls, membership_codec, names_url, next_frame};
use raftery_state::command::Command;
use raftery_tls::Remote;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

pub use self::bootstrap_info::BootstrapInfo;

/// The peer service. Until the node has an identity, only `get_bootstrap_info` works.
pub(crate) struct PeerService {
    handle: Handle,
    bootstrap: BootstrapInfo,
    refused: RefusedCalls,
}

impl PeerService {
    pub(crate) fn new(handle: Handle, bootstrap: BootstrapInfo) -> Self {
        let refused = RefusedCalls::new(handle.metrics());
        Self {
            handle,
            bootstrap,
            refused,
        }
    }

    fn running(&self) -> Result<&Arc<RunningMember>, Status> {
        let running = self.handle.running_cell().get();
        running.ok_or_else(|| Status::unavailable("this node has no identity yet"))
    }

    async fn accept(
        &self,
        lane: Lane,
        request: Request<Streaming<proto::PeerFrame>>,
    ) -> Result<Response<NoticeStream>, Status> {
        let arrival = request.extensions().get().cloned().unwrap_or_default();
        let (mut frames, remote) = split(request);
        let first = next_frame(&mut frames)
            .await?
            .and_then(|frame| frame.handshake);
        let hello = first.ok_or_else(|| missing_first_field("handshake"))?;
        let running = self.running()?;
        if hello.cluster_id != running.me.cluster_id {
            self.bootstrap.on_other_cluster();
        }
        let streams = &running.peer_streams;
        let notices = streams.accept(lane, hello, remote, frames, arrival).await?;
        Ok(Response::new(Box::pin(ReceiverStream::new(notices))))
    }

    fn check_unmanaged(&self) -> Result<(), Status> {
        if self.handle.is_managed() {
            let reason = "only the operator changes the members of a managed cluster";
            return Err(self.refused.deny(reason));
        }
        Ok(())
    }

    /// Checks a node that has no member ID yet, and calls with these peer URLs.
    fn check_newcomer(&self, remote: Option<&Remote>, urls: &[String]) -> Result<(), Status> {
        self.check_unmanaged()?;
        if let Some(certificate) = remote.map(Remote::certificate)
            && let Some(url) = urls.iter().find(|url| !names_url(certificate, url))
        {
            let reason = format!("{certificate} does not name the host of peer URL {url}");
            return Err(self.refused.deny(&reason));
        }
        Ok(())
    }

    /// Checks that a caller may learn the token and the cluster ID: it must be listed in
    /// `--initial-cluster`, or be a member.
    fn check_expected(&self, remote: Option<&Remote>) -> Result<(), Status> {
        let Some(certificate) = remote.map(Remote::certificate) else {
            return Ok(());
        };
        if let ClusterStart::Static {
            initial_cluster, ..
        } = &self.handle.config().start
            && (initial_cluster.values().flatten()).any(|url| names_url(certificate, url))
        {
            return Ok(());
        }
        self.running()?.peer_streams.gate.check_any_member(remote)
    }
}

/// Returns the message of a request, and its caller if the port asks for certificates.
fn split<T>(request: Request<T>) -> (T, Option<Remote>) {
    let (_, mut extensions, message) = request.into_parts();
    (message, extensions.remove())
}

/// The peer has left out the field that must be in the first frame of its stream.
fn missing_first_field(field: &str) -> Status {
    Status::invalid_argument(format!("the first frame must contain a {field}"))
}

type ProgressStream = Pin<Box<dyn Stream<Item = Result<proto::SnapshotProgress, Status>> + Send>>;
type NoticeStream = Pin<Box<dyn Stream<Item = Result<proto::PeerNotice, Status>> + Send>>;

#[tonic::async_trait]
impl peer_server::Peer for PeerService {
    type DeliverStream = NoticeStream;

    async fn deliver(
        &self,
        request: Request<Streaming<proto::PeerFrame>>,
    ) -> Result<Response<NoticeStream>, Status> {
        self.accept(Lane::Data, request).await
    }

    type ControlStream = NoticeStream;

    async fn control(
        &self,
        request: Request<Streaming<proto::PeerFrame>>,
    ) -> Result<Response<NoticeStream>, Status> {
        self.accept(Lane::Control, request).await
    }

    async fn forward(
        &self,
        request: Request<proto::ForwardRequest>,
    ) -> Result<Response<proto::ForwardResponse>, Status> {
        use proto::forward_request::Request as Forwarded;
        self.check_unmanaged()?;
        let (request, remote) = split(request);
        let gate = &self.running()?.peer_streams.gate;
        gate.check_any_member(remote.as_ref())?;
        gate.check_cluster(request.cluster_id, request.lineage)?;
        let index = match request.request {
            Some(Forwarded::ConfChange(change)) => {
                let change = membership_codec::decode_change(change)
                    .map_err(|e| Status::invalid_argument(e.to_string()))?;
                self.handle
                    .membership()
                    .change_membership_for(change)
                    .await?
            }
            None => {
                return Err(Status::invalid_argument("the forwarded request is missing"));
            }
        };
        Ok(Response::new(proto::ForwardResponse { index }))
    }

    type InstallSnapshotStream = ProgressStream;

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotFrame>>,
    ) -> Result<Response<ProgressStream>, Status> {
        let (mut frames, remote) = split(request);
        let first = next_frame(&mut frames).await?.and_then(|frame| frame.hello);
        let hello = first.ok_or_else(|| missing_first_field("hello"))?;
        let running = self.running()?;
        let gate = &running.peer_streams.gate;
        gate.check_cluster(hello.cluster_id, hello.lineage)?;
        gate.check_receiver(hello.to)?;
        gate.admit(MemberId(hello.from), remote)?;
        let progress = running.snapshots.accept(hello, frames).await?;
        Ok(Response::new(Box::pin(ReceiverStream::new(progress))))
    }

    async fn get_bootstrap_info(
        &self,
        request: Request<proto::GetBootstrapInfoRequest>,
    ) -> Result<Response<proto::GetBootstrapInfoResponse>, Status> {
        let (caller, remote) = split(request);
        self.check_newcomer(remote.as_ref(), &caller.peer_urls)?;
        self.check_expected(remote.as_ref())?;
        let running = self.handle.running_cell().get();
        let mut answer = self.bootstrap.answer(&caller, running).await?;
        if self.handle.divergence().is_some() {
            // The cluster may have replaced the caller since.
            answer.caller_incarnation = 0;
            answer.members.clear();
        }
        Ok(Response::new(answer))
    }

    async fn join(
        &self,
        request: Request<proto::JoinRequest>,
    ) -> Result<Response<proto::JoinResponse>, Status> {
        let (caller, remote) = split(request);
        self.check_newcomer(remote.as_ref(), &caller.peer_urls)?;
        let running = Arc::clone(self.running()?);
        self.handle.check_not_quarantined()?;
        let members = self.handle.members().await;
        let recorded = addresses::recorded_urls(&members, &caller.peer_urls).await;
        let peer_urls = recorded.unwrap_or(caller.peer_urls);
        // Members are identified by their recorded URLs, so the certificate must name these, too.
        self.check_newcomer(remote.as_ref(), &peer_urls)?;
        let command = Command::BindDisk {
            incarnation: caller.incarnation,
            peer_urls,
        };
        let id = self.handle.bind_disk(command).await?;
        Ok(Response::new(proto::JoinResponse {
            cluster_id: running.me.cluster_id,
            lineage: running.me.lineage,
            member_id: id.0,
        }))
    }

    async fn get_overview(
        &self,
        request: Request<proto::GetOverviewRequest>,
    ) -> Result<Response<proto::GetOverviewResponse>, Status> {
        let (request, remote) = split(request);
        let gate = &self.running()?.peer_streams.gate;
        gate.check_any_member(remote.as_ref())?;
        gate.check_cluster(request.cluster_id, request.lineage)?;
        let overview = self.handle.view().overview_for_peer().await?.into();
        Ok(Response::new(proto::GetOverviewResponse { overview }))
    }

    async fn check_store(
        &self,
        request: Request<proto::CheckStoreRequest>,
    ) -> Result<Response<proto::CheckStoreResponse>, Status> {
        let (request, remote) = split(request);
        let gate = &self.running()?.peer_streams.gate;
        // A restored member may not know the caller. Like a vote, its report is then available while it has no leader.
        if !request.wants_log {
            gate.check_any_member(remote.as_ref())?;
        }
        gate.check_cluster(request.cluster_id, request.lineage)?;
        gate.check_receiver(request.to)?;
        gate.admit(MemberId(request.from), remote)?;
        let answer = self.handle.check_store_for_peer(request).await?;
        Ok(Response::new(answer))
    }

    async fn fetch_values(
        &self,
        request: Request<proto::FetchValuesRequest>,
    ) -> Result<Response<proto::FetchValuesResponse>, Status> {
        let (request, remote) = split(request);
        let gate = &self.running()?.peer_streams.gate;
        gate.check_any_member(remote.as_ref())?;
        gate.check_cluster(request.cluster_id, request.lineage)?;
        gate.check_receiver(request.to)?;
        gate.admit(MemberId(request.from), remote)?;
        Ok(Response::new(
            self.handle.copy_values_for_peer(request).await?,
        ))
    }

    async fn stage(
        &self,
        request: Request<proto::StageRequest>,
    ) -> Result<Response<proto::StageState>, Status> {
        let (request, remote) = split(request);
        let gate = &self.running()?.peer_streams.gate;
        gate.check_any_member(remote.as_ref())?;
        // A wrong node at a member's address must not end the import.
        (gate.check_cluster(request.cluster_id, request.lineage))
            .and_then(|()| gate.check_receiver(request.to))
            .map_err(|status| Status::unavailable(status.message()))?;
        let step = (request.step).ok_or_else(|| Status::invalid_argument("the step is missing"))?;
        Ok(Response::new(
            self.handle.imports().stage_for_peer(step).await?,
        ))
    }

    async fn hash_keys(
        &self,
        request: Request<proto::HashKeysRequest>,
    ) -> Result<Response<proto::HashKeysResponse>, Status> {
        let (request, remote) = split(request);
        let gate = &self.running()?.peer_streams.gate;
        gate.check_any_member(remote.as_ref())?;
        gate.check_cluster(request.cluster_id, request.lineage)?;
        // Its hash would make the leader raise the alarm CORRUPT, which stops all writes.
        self.handle.check_not_quarantined()?;
        let hash = self.handle.hash_latest_keys(request.revision).await?;
        Ok(Response::new(proto::HashKeysResponse {
            hash: hash.hash,
            compact_revision: hash.compact_revision,
        }))
    }
}

#[cfg(test)]
mod tests {
    use raftery_proto::peer::peer_server::Peer as _;

    use super::*;
    use crate::testing::TestMember;

    #[tokio::test]
    async fn a_quarantined_member_is_left_out_of_corruption_checks() {
        let healthy = TestMember::start().await;
        let quarantined = healthy.quarantined_copy().await;
        for (member, is_compared) in [(healthy, true), (quarantined, false)] {
            let bootstrap = BootstrapInfo::new(member.handle.config(), 1);
            let service = PeerService::new(member.handle.clone(), bootstrap);
            let request = Request::new(proto::HashKeysRequest {
                cluster_id: 1,
                lineage: 1,
                revision: 1,
            });
            let answer = service.hash_keys(request).await;
            assert_eq!(answer.is_ok(), is_compared, "{answer:?}");
        }
    }

    #[tokio::test]
    async fn values_go_only_to_members_of_the_same_history() {
        use tonic::Code::{FailedPrecondition, InvalidArgument, PermissionDenied, Unavailable};
        type Change = fn(&mut proto::FetchValuesRequest);
        let healthy = TestMember::start().await;
        let quarantined = healthy.quarantined_copy().await;
        let healthy = TestMember::start().await;
        let cases: [(_, Change, _); 7] = [
            (&healthy, |_| {}, None),
            (&quarantined, |_| {}, Some(Unavailable)),
            (&healthy, |it| it.lineage += 1, Some(FailedPrecondition)),
            (&healthy, |it| it.to += 1, Some(FailedPrecondition)),
            (&healthy, |it| it.from += 1, Some(PermissionDenied)),
            (
                &healthy,
                |it| it.applied = Some(proto::LogId { term: 99, index: 1 }),
                Some(FailedPrecondition),
            ),
            (
                &healthy,
                |it| it.values = vec![proto::ValueId::default(); 10_000],
                Some(InvalidArgument),
            ),
        ];
        for (member, change, expected) in cases {
            let bootstrap = BootstrapInfo::new(member.handle.config(), 1);
            let service = PeerService::new(member.handle.clone(), bootstrap);
            let id = member.handle.header().member_id;
            let mut request = proto::FetchValuesRequest {
                cluster_id: 1,
                lineage: 1,
                from: id,
                to: id,
                applied: Some(proto::LogId { term: 1, index: 1 }),
                ..proto::FetchValuesRequest::default()
            };
            change(&mut request);
            let answer = service.fetch_values(Request::new(request)).await;
            assert_eq!(answer.err().map(|it| it.code()), expected);
        }
    }
}
