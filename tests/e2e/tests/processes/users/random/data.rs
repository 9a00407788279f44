//! The random requests of all services but Auth.

use bytes::Bytes;
use futures::TryStreamExt;
use raftery_e2e::side_by_side::Answers;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::{v3electionpb as election, v3lockpb as lock};
use tonic::Status;

use super::Run;
use super::generator::is_inverted;
use super::pair::{Login, run};
use crate::users::{Caller, DENIED, next, put, range, refusal};

/// Leases outlive the test.
const TTL_SECONDS: i64 = 100_000;
/// No member has this ID.
const NO_MEMBER: u64 = 1;

impl Run {
    pub(super) async fn use_keys(&mut self, login: &Login) {
        let (draw, pair) = (&mut self.draw, &mut self.pair);
        match draw.0.u8(..45) {
            0..11 => drop(pair.send(login, draw.put()).await),
            11 => {
                let keeping = pb::PutRequest {
                    value: Bytes::new(),
                    ignore_value: draw.0.bool(),
                    ignore_lease: draw.0.bool(),
                    ..draw.put()
                };
                pair.send(login, keeping).await;
            }
            12..20 => drop(pair.send(login, draw.range()).await),
            20..23 => drop(pair.send(login, draw.delete()).await),
            23..38 => {
                let txn = draw.txn(0);
                // See `differences::EMPTY_TXN`.
                if login.name != "nobody" || format!("{txn:?}").contains("key:") {
                    pair.send(login, txn).await;
                }
            }
            38..40 => {
                let request = draw.range();
                let read = async |caller: &Caller| {
                    let mut client = KvClient::new(caller.channel.clone());
                    let chunks = client.range_stream(caller.request(request.clone())).await?;
                    let chunks: Vec<_> = chunks.into_inner().try_collect().await?;
                    let chunks = chunks.into_iter().filter_map(|it| it.range_response);
                    Ok(chunks.flat_map(|chunk| chunk.kvs).collect::<Vec<_>>())
                };
                pair.compare(login, &("stream", &request), read).await;
            }
            40 => {
                let (key, end) = draw.any_range();
                let request = range(key.clone(), end.clone());
                let answers = run(login, async |caller| caller.call(request.clone()).await).await;
                // See `differences::INVERTED_RANGE`.
                let is_known = is_inverted(&key, &end)
                    && refusal(answers.etcd.clone()) == DENIED
                    && answers.raftery.as_ref().is_ok_and(|it| it.count == 0);
                if !is_known {
                    pair.check(login, &request, answers);
                }
            }
            _ => self.watch(login).await,
        }
    }

    /// Creates a watcher. If that succeeds, compares its first event, too.
    async fn watch(&mut self, login: &Login) {
        let (key, end) = self.draw.key_range();
        let create = async |caller: &Caller| match caller.watch(key.clone(), end.clone()).await? {
            (refused, _) if refused.canceled => Err(Status::aborted(format!(
                "{} {} {}",
                refused.created, refused.watch_id, refused.cancel_reason
            ))),
            created => Ok(created),
        };
        let mut streams = run(login, create).await;
        let created = |stream: &Result<(pb::WatchResponse, _), Status>| match stream {
            Ok((created, _)) => Ok(created.clone()),
            Err(status) => Err(status.clone()),
        };
        let (etcd, raftery) = (created(&streams.etcd), created(&streams.raftery));
        let what = ("watch", &key, &end);
        self.pair.check(login, &what, Answers { etcd, raftery });
        if let (Ok((_, etcd)), Ok((_, raftery))) = (&mut streams.etcd, &mut streams.raftery)
            && self.pair.send(&self.root, put(key, 0)).await.is_some()
        {
            let (etcd, raftery) = (next(etcd).await, next(raftery).await);
            let events = Answers { etcd, raftery };
            self.pair.both.check_same("the first event", &events);
        }
    }

    pub(super) async fn use_leases(&mut self, login: &Login) {
        let (id, keys) = (self.draw.lease(), !self.draw.one_in(4));
        let pair = &mut self.pair;
        match self.draw.0.u8(..12) {
            0..3 => {
                let ttl = TTL_SECONDS;
                pair.send(login, pb::LeaseGrantRequest { id, ttl }).await;
            }
            3..5 => drop(pair.send(login, pb::LeaseRevokeRequest { id }).await),
            5..8 => {
                let request = pb::LeaseTimeToLiveRequest { id, keys };
                pair.send(login, request).await;
            }
            8..10 => drop(pair.send(login, pb::LeaseLeasesRequest {}).await),
            _ => {
                let renew = async |caller: &Caller| {
                    let renewed = caller.keep_alive(id).await?;
                    // Raftery subtracts the time that a slow renewal has taken.
                    Ok((renewed.header, renewed.id, renewed.ttl > 0))
                };
                pair.compare(login, &("keep alive", id), renew).await;
            }
        }
    }

    /// Uses locks and elections.
    pub(super) async fn contend(&mut self, login: &Login) {
        let name = ["a", "b"][self.draw.0.usize(..2)];
        let (lease, value) = (self.draw.lease(), self.draw.key());
        let choice = self.draw.0.u8(..8);
        let pair = &mut self.pair;
        if choice < 4 {
            // Nobody holds the lock afterwards, so no call waits.
            let holders = pb::DeleteRangeRequest {
                key: format!("{name}/").into(),
                range_end: format!("{name}0").into(),
                prev_kv: false,
            };
            pair.send(&self.root, holders).await;
        }
        let name = Bytes::from(name);
        // Without a lease, each system would grant one with a random ID.
        let leader = Some(self.leader.clone()).filter(|leader| leader.lease != 0);
        match choice {
            0..2 => drop(pair.send(login, lock::LockRequest { name, lease }).await),
            2..4 => {
                let campaign = election::CampaignRequest { name, lease, value };
                if let Some(won) = pair.send(login, campaign).await {
                    self.leader = won.leader.unwrap_or_default();
                }
            }
            4 => {
                let key = self.leader.key.clone();
                pair.send(login, lock::UnlockRequest { key }).await;
            }
            5 => {
                let proclaim = election::ProclaimRequest { leader, value };
                pair.send(login, proclaim).await;
            }
            6 => drop(pair.send(login, election::LeaderRequest { name }).await),
            _ => drop(pair.send(login, election::ResignRequest { leader }).await),
        }
    }

    /// Uses the services Maintenance and Cluster, and compacts.
    pub(super) async fn maintain(&mut self, login: &Login) {
        let (id, pair) = (NO_MEMBER, &mut self.pair);
        match self.draw.0.u8(..26) {
            0..3 => drop(pair.send(login, pb::StatusRequest {}).await),
            3..5 => drop(pair.send(login, pb::MemberListRequest::default()).await),
            5..7 => drop(pair.send(login, pb::MemberRemoveRequest { id }).await),
            7..9 => drop(pair.send(login, pb::MemberPromoteRequest { id }).await),
            9..13 => {
                let action = [AlarmAction::Get, AlarmAction::Deactivate][self.draw.0.usize(..2)];
                let alarm = pb::AlarmRequest {
                    action: action.into(),
                    member_id: id,
                    alarm: pb::AlarmType::Nospace.into(),
                };
                pair.send(login, alarm).await;
            }
            13..15 => {
                let request = pb::MoveLeaderRequest { target_id: id };
                pair.send(login, request).await;
            }
            15..17 => {
                let (action, version) = (0, "3.0".into());
                let request = pb::DowngradeRequest { action, version };
                pair.send(login, request).await;
            }
            17 => pair.send_for_status(login, pb::HashRequest {}).await,
            18..20 => (pair.send_for_status(login, pb::HashKvRequest { revision: 0 })).await,
            20 => drop(pair.send(login, pb::DefragmentRequest {}).await),
            21 => {
                let begin = async |caller: &Caller| {
                    let mut client = MaintenanceClient::new(caller.channel.clone());
                    let snapshot = client.snapshot(caller.request(pb::SnapshotRequest {}));
                    next(snapshot.await?.get_mut()).await.map(drop)
                };
                pair.compare(login, &"snapshot", begin).await;
            }
            _ => {
                let newest = pair.send(&self.root, range("a", "")).await;
                let newest = newest.and_then(|it| it.header).unwrap_or_default();
                let compact = pb::CompactionRequest {
                    revision: newest.revision + self.draw.0.i64(-1..=1),
                    physical: true,
                };
                pair.send(login, compact).await;
            }
        }
    }
}
