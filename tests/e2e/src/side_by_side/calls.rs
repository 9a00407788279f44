//! The unary calls of etcd's services. The type of a request determines its call.

use std::fmt::Debug;

use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::etcdserverpb::cluster_client::ClusterClient;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use raftery_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use raftery_proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, AuthDisableRequest, AuthDisableResponse, AuthEnableRequest,
    AuthEnableResponse, AuthRoleAddRequest, AuthRoleAddResponse, AuthRoleDeleteRequest,
    AuthRoleDeleteResponse, AuthRoleGetRequest, AuthRoleGetResponse,
    AuthRoleGrantPermissionRequest, AuthRoleGrantPermissionResponse, AuthRoleListRequest,
    AuthRoleListResponse, AuthRoleRevokePermissionRequest, AuthRoleRevokePermissionResponse,
    AuthStatusRequest, AuthStatusResponse, AuthUserAddRequest, AuthUserAddResponse,
    AuthUserChangePasswordRequest, AuthUserChangePasswordResponse, AuthUserDeleteRequest,
    AuthUserDeleteResponse, AuthUserGetRequest, AuthUserGetResponse, AuthUserGrantRoleRequest,
    AuthUserGrantRoleResponse, AuthUserListRequest, AuthUserListResponse,
    AuthUserRevokeRoleRequest, AuthUserRevokeRoleResponse, AuthenticateRequest,
    AuthenticateResponse, CompactionRequest, CompactionResponse, DefragmentRequest,
    DefragmentResponse, DeleteRangeRequest, DeleteRangeResponse, DowngradeRequest,
    DowngradeResponse, HashKvRequest, HashKvResponse, HashRequest, HashResponse, LeaseGrantRequest,
    LeaseGrantResponse, LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Member, MemberAddRequest,
    MemberAddResponse, MemberListRequest, MemberListResponse, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest,
    MemberUpdateResponse, MoveLeaderRequest, MoveLeaderResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, StatusRequest, StatusResponse, TxnRequest, TxnResponse,
};
use raftery_proto::v3electionpb::election_client::ElectionClient;
use raftery_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use raftery_proto::v3lockpb::lock_client::LockClient;
use raftery_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

/// Seconds that may pass between the grant of a lease and the question how many are left.
const PASSED_SECONDS_MAX: i64 = 60;

/// A request of a unary call.
pub trait Call: Clone + Debug {
    type Answer: Debug;

    /// Sends the request.
    fn send(
        request: Request<Self>,
        channel: Channel,
    ) -> impl Future<Output = Result<Response<Self::Answer>, Status>>;

    /// Replaces what etcd leaves open, such as the order of a list.
    fn normalise(_answer: &mut Self::Answer) {}
}

macro_rules! calls {
    ($($request:ident => $client:ident.$method:ident -> $answer:ident $(, $normalise:expr)?;)+) => {$(
        impl Call for $request {
            type Answer = $answer;

            async fn send(
                request: Request<Self>,
                channel: Channel,
            ) -> Result<Response<$answer>, Status> {
                let client = $client::new(channel);
                client.max_decoding_message_size(usize::MAX).$method(request).await
            }

            $(fn normalise(answer: &mut $answer) {
                $normalise(answer);
            })?
        }
    )+};
}

calls! {
    RangeRequest => KvClient.range -> RangeResponse;
    PutRequest => KvClient.put -> PutResponse;
    DeleteRangeRequest => KvClient.delete_range -> DeleteRangeResponse;
    TxnRequest => KvClient.txn -> TxnResponse;
    CompactionRequest => KvClient.compact -> CompactionResponse;

    LeaseGrantRequest => LeaseClient.lease_grant -> LeaseGrantResponse;
    LeaseRevokeRequest => LeaseClient.lease_revoke -> LeaseRevokeResponse;
    LeaseTimeToLiveRequest => LeaseClient.lease_time_to_live -> LeaseTimeToLiveResponse, remaining;
    LeaseLeasesRequest => LeaseClient.lease_leases -> LeaseLeasesResponse,
        |answer: &mut LeaseLeasesResponse| answer.leases.sort_by_key(|lease| lease.id);

    MemberAddRequest => ClusterClient.member_add -> MemberAddResponse,
        |answer: &mut MemberAddResponse| sort(&mut answer.members);
    MemberRemoveRequest => ClusterClient.member_remove -> MemberRemoveResponse,
        |answer: &mut MemberRemoveResponse| sort(&mut answer.members);
    MemberUpdateRequest => ClusterClient.member_update -> MemberUpdateResponse,
        |answer: &mut MemberUpdateResponse| sort(&mut answer.members);
    MemberListRequest => ClusterClient.member_list -> MemberListResponse,
        |answer: &mut MemberListResponse| sort(&mut answer.members);
    MemberPromoteRequest => ClusterClient.member_promote -> MemberPromoteResponse,
        |answer: &mut MemberPromoteResponse| sort(&mut answer.members);

    AlarmRequest => MaintenanceClient.alarm -> AlarmResponse,
        |answer: &mut AlarmResponse| answer.alarms.sort_by_key(|alarm| (alarm.alarm, alarm.member_id));
    StatusRequest => MaintenanceClient.status -> StatusResponse;
    DefragmentRequest => MaintenanceClient.defragment -> DefragmentResponse;
    DowngradeRequest => MaintenanceClient.downgrade -> DowngradeResponse;
    HashRequest => MaintenanceClient.hash -> HashResponse;
    HashKvRequest => MaintenanceClient.hash_kv -> HashKvResponse;
    MoveLeaderRequest => MaintenanceClient.move_leader -> MoveLeaderResponse;

    AuthEnableRequest => AuthClient.auth_enable -> AuthEnableResponse;
    AuthDisableRequest => AuthClient.auth_disable -> AuthDisableResponse;
    AuthStatusRequest => AuthClient.auth_status -> AuthStatusResponse;
    AuthenticateRequest => AuthClient.authenticate -> AuthenticateResponse;
    AuthUserAddRequest => AuthClient.user_add -> AuthUserAddResponse;
    AuthUserGetRequest => AuthClient.user_get -> AuthUserGetResponse;
    AuthUserListRequest => AuthClient.user_list -> AuthUserListResponse;
    AuthUserDeleteRequest => AuthClient.user_delete -> AuthUserDeleteResponse;
    AuthUserChangePasswordRequest => AuthClient.user_change_password -> AuthUserChangePasswordResponse;
    AuthUserGrantRoleRequest => AuthClient.user_grant_role -> AuthUserGrantRoleResponse;
    AuthUserRevokeRoleRequest => AuthClient.user_revoke_role -> AuthUserRevokeRoleResponse;
    AuthRoleAddRequest => AuthClient.role_add -> AuthRoleAddResponse;
    AuthRoleGetRequest => AuthClient.role_get -> AuthRoleGetResponse,
        |answer: &mut AuthRoleGetResponse| answer.perm.sort_by_key(|it| (it.key.clone(), it.range_end.clone()));
    AuthRoleListRequest => AuthClient.role_list -> AuthRoleListResponse;
    AuthRoleDeleteRequest => AuthClient.role_delete -> AuthRoleDeleteResponse;
    AuthRoleGrantPermissionRequest => AuthClient.role_grant_permission -> AuthRoleGrantPermissionResponse;
    AuthRoleRevokePermissionRequest => AuthClient.role_revoke_permission -> AuthRoleRevokePermissionResponse;

    LockRequest => LockClient.lock -> LockResponse;
    UnlockRequest => LockClient.unlock -> UnlockResponse;
    CampaignRequest => ElectionClient.campaign -> CampaignResponse;
    ProclaimRequest => ElectionClient.proclaim -> ProclaimResponse;
    LeaderRequest => ElectionClient.leader -> LeaderResponse;
    ResignRequest => ElectionClient.resign -> ResignResponse;

    HealthCheckRequest => HealthClient.check -> HealthCheckResponse;
}

/// Sorts members by name. etcd sorts them by their IDs, which are random.
fn sort(members: &mut [Member]) {
    members.sort_by_key(|member| (member.name.clone(), member.peer_ur_ls.clone()));
}

/// Sorts the keys, and replaces the remaining seconds by the granted ones if few have passed.
fn remaining(answer: &mut LeaseTimeToLiveResponse) {
    answer.keys.sort();
    if answer.ttl >= 0 && (0..=PASSED_SECONDS_MAX).contains(&(answer.granted_ttl - answer.ttl)) {
        answer.ttl = answer.granted_ttl;
    }
}
