//! etcd's Election service.

use std::pin::Pin;

use futures::{Stream, StreamExt};
use raftery_proto::v3electionpb as pb;
use raftery_proto::v3electionpb::election_server::Election;
use raftery_replica::handle::Handle;
use raftery_store::KeyRange;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use crate::contest::{Contest, Contests, Entry, Events, lease_or_new};
use crate::convert;
use crate::long_stream::serve_long;

pub(super) struct ElectionService(pub(super) Contests);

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
    async fn campaign(
        &self,
        request: Request<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        let (_, _place, request) = request.into_parts();
        let lease = lease_or_new(&self.0.handle, request.lease).await?;
        let contest = self.0.named(&request.name);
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

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let pb::ProclaimRequest { leader, value } = request.into_inner();
        let mut entry = entry_of(leader)?;
        entry.lease = lease_or_new(&self.0.handle, entry.lease).await?;
        let (header, exists) = entry.set_value(&self.0.handle, value).await?;
        if !exists {
            return Err(Status::unknown(NOT_LEADER));
        }
        Ok(Response::new(pb::ProclaimResponse {
            header: Some(header),
        }))
    }

    async fn leader(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        let contest = self.0.named(&request.into_inner().name);
        let (header, kv) = contest.first().await?;
        let kv = kv.ok_or_else(|| Status::unknown("election: no leader"))?;
        Ok(Response::new(pb::LeaderResponse {
            header: Some(header),
            kv: Some(kv),
        }))
    }

    /// Sends the leader's value, whenever it or the leader changes. May omit values that were replaced soon.
    async fn observe(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let contest = self.0.named(&request.get_ref().name);
        let handle = self.0.handle.clone();
        let (leaders, observed) = mpsc::channel(1);
        tokio::spawn(async move {
            let followed = follow_leaders(&handle, &contest, &leaders);
            let ended = tokio::select! {
                ended = followed => ended,
                () = leaders.closed() => return,
            };
            if let Err(status) = ended {
                // Ignore a client that has left.
                let _ = leaders.send(Err(status)).await;
            }
        });
        let answers = serve_long(
            self.0.handle.clone(),
            &request,
            ReceiverStream::new(observed),
        );
        Ok(Response::new(answers.boxed()))
    }

    async fn resign(
        &self,
        request: Request<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        let entry = entry_of(request.into_inner().leader)?;
        let (header, _) = entry.leave(&self.0.handle).await?;
        Ok(Response::new(pb::ResignResponse {
            header: Some(header),
        }))
    }
}

type Leaders = mpsc::Sender<Result<pb::LeaderResponse, Status>>;

/// Sends the values of one leader after the other. Ends only with an error.
async fn follow_leaders(
    handle: &Handle,
    contest: &Contest,
    leaders: &Leaders,
) -> Result<(), Status> {
    loop {
        let (header, first) = contest.first().await?;
        let Some(leader) = first else {
            // Any event ends the wait, because the next leader is read anyway.
            contest.events_after(header.revision).await?.next().await?;
            continue;
        };
        let key = KeyRange::Key(leader.key.clone());
        let mut events = Events::after(handle, key, header.revision).await?;
        let response = |header, kv| {
            Ok(pb::LeaderResponse {
                header: Some(header),
                kv: Some(kv),
            })
        };
        // Ignore a client that has left: the caller notices it.
        let _ = leaders.send(response(header, leader)).await;
        'leads: while let Some((header, written)) = events.next().await? {
            for event in written {
                if event.is_delete {
                    break 'leads;
                }
                let kv = convert::key_value(event.kv.clone());
                let _ = leaders.send(response(header, kv)).await;
            }
        }
    }
}
