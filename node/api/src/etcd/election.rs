//! etcd's Election service.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use futures::{Stream, stream};
use raftery_proto::etcdserverpb::ResponseHeader;
use raftery_proto::v3electionpb as pb;
use raftery_proto::v3electionpb::election_server::Election;
use raftery_replica::client::Client;
use raftery_store::{Event, KeyRange};
use tonic::{Request, Response, Status};

use super::{client_of, open};
use crate::etcd::contest::{Contest, Contests, Entry, Events, lease_or_new};
use crate::etcd::convert;
use crate::etcd::large::{respond, respond_stream};
use crate::server::long_stream::serve_long;
use crate::server::unread::UnreadAnswers;

pub(crate) struct ElectionService(pub(crate) Contests, pub(crate) UnreadAnswers);

const NOT_LEADER: &str = "election: not leader";

/// Returns the entry that a client names as the leader.
fn entry_of(leader: Option<pb::LeaderKey>) -> Result<Entry, Status> {
    let leader = leader.ok_or_else(|| Status::unknown("\"leader\" field must be provided"))?;
    if leader.key.is_empty() {
        return Err(Status::unknown("etcdserver: key is not provided"));
    }
    Ok(Entry {
        key: leader.key,
        created: leader.rev,
        lease: leader.lease,
    })
}

#[tonic::async_trait]
impl Election for ElectionService {
    type ObserveStream = Pin<Box<dyn Stream<Item = Result<pb::LeaderResponse, Status>> + Send>>;

    /// Waits until the client leads.
    #[inline]
    async fn campaign(
        &self,
        request: Request<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        let client = client_of(&request)?;
        let (_, _place, request) = request.into_parts();
        let lease = lease_or_new(&client, request.lease).await?;
        let contest = self.0.named(client, &request.name);
        let entered = contest.enter(lease, request.value).await?;
        let entry = &entered.entry;
        // Unlike etcd, this notices that the lease has expired while the client was waiting.
        let turn = contest.wait_for_turn(&entered).await?;
        turn.ok_or_else(|| Status::unknown(NOT_LEADER))?;
        Ok(Response::new(pb::CampaignResponse {
            header: Some(entered.header),
            leader: Some(pb::LeaderKey {
                name: request.name,
                key: entry.key.clone(),
                rev: entry.created,
                lease,
            }),
        }))
    }

    #[inline]
    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let (client, pb::ProclaimRequest { leader, value }) = open(request)?;
        let mut entry = entry_of(leader)?;
        entry.lease = lease_or_new(&client, entry.lease).await?;
        let (header, exists) = entry.set_value(&client, value).await?;
        if !exists {
            return Err(Status::unknown(NOT_LEADER));
        }
        Ok(Response::new(pb::ProclaimResponse {
            header: Some(header),
        }))
    }

    #[inline]
    async fn leader(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        let (client, request) = open(request)?;
        let contest = self.0.named(client, &request.name);
        let (header, kv) = contest.first().await?;
        let kv = kv.ok_or_else(|| Status::unknown("election: no leader"))?;
        let (header, kv) = (Some(header), Some(kv));
        respond(&self.1, None, move || pb::LeaderResponse { header, kv }).await
    }

    /// Sends the leader's value, whenever it or the leader changes. May omit values that were replaced soon.
    #[inline]
    async fn observe(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let client = client_of(&request)?;
        let handle = client.handle().clone();
        let observer = Observer {
            client: client.clone(),
            contest: self.0.named(client, &request.get_ref().name),
            leader: None,
            unsent: VecDeque::new(),
        };
        let answers = stream::try_unfold(observer, |mut observer| async move {
            Ok(Some((observer.next().await?, observer)))
        });
        Ok(respond_stream(
            &self.1,
            serve_long(handle, &request, answers),
        ))
    }

    #[inline]
    async fn resign(
        &self,
        request: Request<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        let (client, request) = open(request)?;
        let entry = entry_of(request.leader)?;
        let (header, _) = entry.leave(&client).await?;
        Ok(Response::new(pb::ResignResponse {
            header: Some(header),
        }))
    }
}

/// Follows one leader after the other.
struct Observer {
    client: Client,
    contest: Contest,
    /// The writes of the present leader's key.
    leader: Option<Events>,
    unsent: VecDeque<(ResponseHeader, Arc<Event>)>,
}

impl Observer {
    /// Waits for the next value of a leader.
    async fn next(&mut self) -> Result<pb::LeaderResponse, Status> {
        let response = |header, kv| pb::LeaderResponse {
            header: Some(header),
            kv: Some(kv),
        };
        loop {
            if let Some((header, event)) = self.unsent.pop_front() {
                if !event.is_delete {
                    return Ok(response(header, convert::key_value(event.kv.clone())));
                }
                self.unsent.clear();
                self.leader = None;
            }
            if let Some(writes) = &mut self.leader {
                match writes.next().await? {
                    Some((header, written)) => {
                        self.unsent = written.into_iter().map(|event| (header, event)).collect();
                    }
                    None => self.leader = None,
                }
                continue;
            }
            let (header, first) = self.contest.first().await?;
            let Some(leader) = first else {
                // Any event ends the wait, because the next leader is read anyway.
                self.contest
                    .events_after(header.revision)
                    .await?
                    .next()
                    .await?;
                continue;
            };
            // A copy, since the key may share its memory with the value.
            let key = KeyRange::Key(leader.key.to_vec().into());
            self.leader = Some(Events::after(&self.client, key, header.revision).await?);
            return Ok(response(header, leader));
        }
    }
}
