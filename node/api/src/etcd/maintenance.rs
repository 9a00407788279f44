//! etcd's Maintenance service: status, alarms, hashes, snapshots, and transfer of leadership.

use std::collections::BTreeSet;

use futures::stream::{self, BoxStream, StreamExt};
use raftery_config::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use raftery_proto::etcdserverpb::maintenance_server::Maintenance;
use raftery_proto::{SNAPSHOT_MAY_LAG, SNAPSHOT_WITHOUT_KEYS};
use raftery_raft::{MemberId, RoleKind};
use raftery_replica::availability::Availability;
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use raftery_state::auth::Need;
use raftery_state::{Alarm, AlarmKind};
use tonic::{Request, Response, Status};
use tracing::info;

use super::{client_of, convert, downgrade, open};

pub(crate) struct MaintenanceService {
    pub(super) handle: Handle,
}

impl MaintenanceService {
    /// Does what an alarm request asks for. Returns the alarms for the answer: the active ones of the
    /// requested kind, or the one that was raised or ended.
    async fn handle_alarm(&self, request: &pb::AlarmRequest) -> Result<BTreeSet<Alarm>, Status> {
        let kind = match request.alarm() {
            pb::AlarmType::None => None,
            pb::AlarmType::Nospace => Some(AlarmKind::NoSpace),
            pb::AlarmType::Corrupt => Some(AlarmKind::Corrupt),
        };
        let is_raised = match request.action() {
            AlarmAction::Get => {
                let mut alarms = self.handle.view().overview().await?.alarms.active();
                alarms.retain(|alarm| kind.is_none_or(|kind| alarm.kind == kind));
                return Ok(alarms);
            }
            AlarmAction::Activate => true,
            AlarmAction::Deactivate => false,
        };
        let Some(kind) = kind else {
            return Ok(BTreeSet::new());
        };
        let member = MemberId(request.member_id);
        let alarm = Alarm { kind, member };
        let is_answered = self.handle.set_alarm(alarm, is_raised).await?;
        Ok(is_answered.then_some(alarm).into_iter().collect())
    }
}

fn proto_alarm(alarm: Alarm) -> pb::AlarmMember {
    let kind = match alarm.kind {
        AlarmKind::NoSpace => pb::AlarmType::Nospace,
        AlarmKind::Corrupt => pb::AlarmType::Corrupt,
    };
    pb::AlarmMember {
        member_id: alarm.member.0,
        alarm: kind.into(),
    }
}

/// Returns an alarm as etcd writes it in `Status.errors`.
fn alarm_text(Alarm { kind, member }: Alarm) -> String {
    match member {
        MemberId(0) => format!("alarm:{kind}"),
        MemberId(id) => format!("memberID:{id} alarm:{kind}"),
    }
}

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    type SnapshotStream = BoxStream<'static, Result<pb::SnapshotResponse, Status>>;

    /// Lists, raises and ends alarms. The alarm NOSPACE that a member has reported ends by itself once the
    /// member has space; until then, ending it has no lasting effect.
    #[inline]
    async fn alarm(
        &self,
        request: Request<pb::AlarmRequest>,
    ) -> Result<Response<pb::AlarmResponse>, Status> {
        let (client, request) = open(request)?;
        if request.action() != AlarmAction::Get {
            self.handle.check_not_quarantined()?;
            client.authorize_latest(Need::Root).await?;
        }
        let alarms = self.handle_alarm(&request).await?;
        let header = self.handle.header();
        Ok(Response::new(pb::AlarmResponse {
            header: Some(header),
            alarms: alarms.into_iter().map(proto_alarm).collect(),
        }))
    }

    /// Answers at any time, from memory: kube-apiserver reads the version here, and people call this
    /// when nothing else works.
    #[inline]
    async fn status(
        &self,
        _request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        let header = self.handle.header();
        // Never 0, since etcdctl divides by this number.
        let db_bytes = i64::try_from(self.handle.view().db_bytes())
            .unwrap_or(i64::MAX)
            .max(1);
        let mut response = pb::StatusResponse {
            header: Some(header),
            version: ETCD_VERSION.to_owned(),
            storage_version: ETCD_CLUSTER_VERSION.to_owned(),
            db_size: db_bytes,
            db_size_in_use: db_bytes,
            db_size_quota: i64::try_from(self.handle.quota_bytes()).unwrap_or(i64::MAX),
            downgrade_info: Some(pb::DowngradeInfo::default()),
            ..Default::default()
        };
        if let Some(raft) = self.handle.status() {
            response.leader = raft.leader.map_or(0, |leader| leader.0);
            response.raft_index = raft.commit.0;
            response.raft_term = raft.term.0;
            response.raft_applied_index = raft.applied.0;
            response.is_learner = raft.role == RoleKind::Learner;
            if raft.rolled_back.is_some() {
                let error = "raftery: this member cannot vote, because its data was rolled back";
                response.errors.push(error.to_owned());
            }
        }
        let volume = self.handle.volume_status();
        if volume.missing.is_some() {
            let error = "raftery: acknowledged writes are missing, because volumes were restored";
            response.errors.push(error.to_owned());
        } else if volume.is_waiting_copy {
            let error =
                "raftery: this member waits for absent members, because its volume is a copy";
            response.errors.push(error.to_owned());
        }
        if response.leader == 0 {
            response.errors.push("etcdserver: no leader".to_owned());
        }
        let refusal = match self.handle.availability() {
            Availability::Behind => Some(RequestError::Behind),
            Availability::Quarantined => Some(RequestError::Quarantined),
            Availability::Serving | Availability::CatchingUp | Availability::Leaderless => None,
        };
        let refusal = refusal.map(|error| Status::from(error).message().to_owned());
        response.errors.extend(refusal);
        let alarms = self.handle.alarms().active();
        response.errors.extend(alarms.into_iter().map(alarm_text));
        Ok(Response::new(response))
    }

    /// Does nothing: the store frees space by itself. Some people call this regularly.
    #[inline]
    async fn defragment(
        &self,
        _request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        info!("nothing to defragment: compaction frees disk space automatically");
        // etcd leaves the header out here, too.
        Ok(Response::new(pb::DefragmentResponse { header: None }))
    }

    /// etcd hashes its whole database file here. Raftery has no such file and answers with the hash of
    /// all keys and their history, which is also the same on every member.
    #[inline]
    async fn hash(
        &self,
        request: Request<pb::HashRequest>,
    ) -> Result<Response<pb::HashResponse>, Status> {
        let (header, hash) = client_of(&request)?.hash_kv(0).await?;
        Ok(Response::new(pb::HashResponse {
            header: Some(convert::header(&header, hash.revision)),
            hash: hash.hash,
        }))
    }

    #[inline]
    async fn hash_kv(
        &self,
        request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        let (client, request) = open(request)?;
        let (header, hash) = client.hash_kv(request.revision).await?;
        Ok(Response::new(pb::HashKvResponse {
            header: Some(convert::header(&header, hash.current_revision)),
            hash: hash.hash,
            compact_revision: hash.compact_revision,
            hash_revision: hash.revision,
        }))
    }

    #[inline]
    async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let has_keys = !request.metadata().contains_key(SNAPSHOT_WITHOUT_KEYS);
        let may_lag = request.metadata().contains_key(SNAPSHOT_MAY_LAG);
        let (header, snapshot) = client_of(&request)?.snapshot(has_keys, may_lag).await?;
        let responses = stream::unfold(snapshot, move |mut snapshot| async move {
            let response = snapshot.next().await?.map(|chunk| pb::SnapshotResponse {
                header: Some(header),
                remaining_bytes: chunk.remaining_bytes,
                blob: chunk.bytes,
                version: ETCD_CLUSTER_VERSION.to_owned(),
            });
            Some((response.map_err(Status::from), snapshot))
        });
        Ok(Response::new(responses.boxed()))
    }

    #[inline]
    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let target = MemberId(request.into_inner().target_id);
        let raft = self.handle.status().ok_or(RequestError::NotOpen)?;
        if raft.role != RoleKind::Leader {
            return Err(RequestError::NotLeader {
                leader: raft.leader,
            }
            .into());
        }
        if target != raft.id {
            self.handle
                .membership()
                .transfer_leader(Some(target))
                .await?;
        }
        // etcd leaves the header out here, too.
        Ok(Response::new(pb::MoveLeaderResponse { header: None }))
    }

    #[inline]
    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        let header = self.handle.header();
        Ok(Response::new(pb::DowngradeResponse {
            header: Some(header),
            version: downgrade::answer(request.get_ref())?.to_owned(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_names_alarms_as_etcd_does() {
        let text = |kind, member| {
            alarm_text(Alarm {
                kind,
                member: MemberId(member),
            })
        };
        assert_eq!(text(AlarmKind::NoSpace, 12), "memberID:12 alarm:NOSPACE");
        assert_eq!(text(AlarmKind::Corrupt, 0), "alarm:CORRUPT");
    }
}
