//! etcd's Lease service.

use std::future::ready;
use std::pin::Pin;

use futures::{Stream, StreamExt, stream};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::lease_server::Lease;
use raftery_replica::client::Client;
use raftery_replica::error::RequestError;
use raftery_replica::grpc_status::for_resuming;
use raftery_state::auth::AuthError;
use tonic::{Request, Response, Status, Streaming};

use super::{client_of, open};
use crate::etcd::large::respond;
use crate::server::long_stream::serve_long;
use crate::server::stream_move::{StreamMove, moved};
use crate::server::unread::UnreadAnswers;

/// The most renewals that have arrived on one stream and are handled together.
const RENEWALS_TOGETHER_MAX: usize = 256;
/// The most groups of renewals of one stream that are handled at the same time. Further requests wait in
/// the connection.
const RENEWAL_GROUPS_MAX: usize = 16;
/// A stream that has renewed a shorter lease doesn't move: resuming at a slow member may take seconds.
const MOVED_TTL_SECONDS_MIN: i64 = 5;

pub(crate) struct LeaseService(pub(crate) UnreadAnswers);

type KeepAliveRequest = Result<pb::LeaseKeepAliveRequest, Status>;
type KeepAliveResponse = Result<pb::LeaseKeepAliveResponse, Status>;

/// Renews the leases of several requests. An error ends their stream, after the answers to all that succeeded.
async fn keep_alive(client: Client, requests: Vec<KeepAliveRequest>) -> Vec<KeepAliveResponse> {
    // As in etcd, the header is older than the renewal. Otherwise a client could see a renewal succeed at a
    // revision at which the lease was already revoked.
    let header = Some(client.handle().header());
    // Nothing follows a request that can't be read. Its error ends the stream.
    let mut failure = requests.iter().find_map(|request| request.clone().err());
    let requests = requests.into_iter().map_while(Result::ok);
    let mut leases: Vec<i64> = requests.map(|request| request.id).collect();
    let response = |(id, ttl_s): (i64, u64)| {
        Ok(pb::LeaseKeepAliveResponse {
            header,
            id,
            ttl: ttl_s.cast_signed(),
        })
    };
    let mut renewed = client.renew_leases(leases.clone()).await;
    // Clients send the same leases together again and again, so a forbidden one must not hold up the others.
    if matches!(
        renewed,
        Err(RequestError::Auth(AuthError::PermissionDenied))
    ) {
        leases = client.permitted_leases(leases).await;
        if !leases.is_empty() {
            failure = renewed.err().map(Status::from);
            renewed = client.renew_leases(leases.clone()).await;
        }
    }
    match renewed {
        Ok(ttls) => (leases.into_iter().zip(ttls).map(response))
            .chain(failure.map(Err))
            .collect(),
        Err(error) => vec![Err(for_resuming(error.into()))],
    }
}

/// Ends a stream that may move right after a renewal, when its client has the most time to resume it.
fn end_if_moving(
    moves: Option<StreamMove>,
) -> impl FnMut(Vec<KeepAliveResponse>) -> Vec<KeepAliveResponse> {
    let mut has_short_lease = false;
    move |mut answers| {
        let mut renewed = answers.iter().flatten();
        has_short_lease |= renewed.any(|it| (1..MOVED_TTL_SECONDS_MIN).contains(&it.ttl));
        if !has_short_lease && moves.as_ref().is_some_and(StreamMove::is_due) {
            answers.push(Err(moved()));
        }
        answers
    }
}

#[tonic::async_trait]
impl Lease for LeaseService {
    type LeaseKeepAliveStream = Pin<Box<dyn Stream<Item = KeepAliveResponse> + Send>>;

    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Result<Response<pb::LeaseGrantResponse>, Status> {
        let (client, request) = open(request)?;
        let (header, granted) = client.grant_lease(request.id, request.ttl).await?;
        Ok(Response::new(pb::LeaseGrantResponse {
            header: Some(header),
            id: granted.id,
            ttl: granted.ttl_s.cast_signed(),
            error: String::new(),
        }))
    }

    async fn lease_revoke(
        &self,
        request: Request<pb::LeaseRevokeRequest>,
    ) -> Result<Response<pb::LeaseRevokeResponse>, Status> {
        let (client, request) = open(request)?;
        let header = client.revoke_lease(request.id).await?;
        Ok(Response::new(pb::LeaseRevokeResponse {
            header: Some(header),
        }))
    }

    /// Renews the leases that the client names on the stream, and answers in the same order.
    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let client = client_of(&request)?;
        let leader_lost = serve_long(client.handle().clone(), &request, stream::pending());
        let moves = StreamMove::of(&request);
        let groups = request.into_inner().ready_chunks(RENEWALS_TOGETHER_MAX);
        let answers = groups
            .map(move |group| keep_alive(client.clone(), group))
            .buffered(RENEWAL_GROUPS_MAX)
            .map(end_if_moving(moves))
            .flat_map(stream::iter);
        // Unlike a stream of watchers, this one ends when the client sends no more requests.
        let answers = answers.map(Some).chain(stream::once(ready(None)));
        let answers = stream::select(answers, leader_lost.map(Some))
            .take_while(|answer| ready(answer.is_some()))
            .filter_map(ready);
        Ok(Response::new(Box::pin(answers)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let (client, pb::LeaseTimeToLiveRequest { id, keys }) = open(request)?;
        let (header, status, reserved) = client.lease_status(id, keys).await?;
        let header = Some(header);
        let response = move || match status {
            Some(status) => pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl: status.remaining_s.cast_signed(),
                granted_ttl: status.ttl_s.cast_signed(),
                keys: status.keys,
            },
            None => pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl: -1,
                ..Default::default()
            },
        };
        respond(&self.0, reserved, response).await
    }

    async fn lease_leases(
        &self,
        request: Request<pb::LeaseLeasesRequest>,
    ) -> Result<Response<pb::LeaseLeasesResponse>, Status> {
        let (header, leases, reserved) = client_of(&request)?.leases().await?;
        let response = move || pb::LeaseLeasesResponse {
            header: Some(header),
            leases: leases
                .into_iter()
                .map(|id| pb::LeaseStatus { id })
                .collect(),
        };
        respond(&self.0, reserved, response).await
    }
}
