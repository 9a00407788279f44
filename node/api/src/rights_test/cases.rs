//! At least one request for each method, with the right that it needs. The requests concern Alice and her keys.

use prost::Message;
use raftery_proto::authpb::Permission;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use raftery_proto::etcdserverpb::request_op::Request as Op;
use raftery_proto::{insight, quotas, v3electionpb as election, v3lockpb as lock};

use self::Needs::{Backup, Name, Nothing, Read, Root, User, ValidToken, Write};
use super::caller::method;
use super::{PASSWORD, delete, put, range, txn, watch};
use crate::methods::Method;

/// The lease of `KEY`.
pub(super) const LEASE: i64 = 1;
/// It exists, and leads the election `a/leader`.
pub(super) const KEY: &str = "a/leader/1";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Needs {
    Nothing,
    /// No token, or a valid one.
    ValidToken,
    /// Any proved name.
    Name,
    /// Any existing user.
    User,
    /// To read what belongs to Alice.
    Read,
    /// To write what belongs to Alice.
    Write,
    /// The role root, or the certificate for backups.
    Backup,
    Root,
}

pub(super) struct Case {
    pub(super) method: &'static Method,
    pub(super) needs: Needs,
    pub(super) message: Vec<u8>,
}

#[expect(clippy::needless_pass_by_value, reason = "keeps the table short")]
fn case(name: &str, needs: Needs, message: impl Message) -> Case {
    let (method, message) = (method(name), message.encode_to_vec());
    Case {
        method,
        needs,
        message,
    }
}

/// Returns all cases. Allowed ones don't keep each other from being allowed, and those that take rights away come
/// last. `peer_url` is a place at which no member answers.
#[rustfmt::skip]
pub(super) fn all(peer_url: &str) -> Vec<Case> {
    let alarm = |action: AlarmAction| pb::AlarmRequest { action: action.into(), member_id: 1, alarm: pb::AlarmType::Nospace.into() };
    let leader = Some(election::LeaderKey { name: "a/leader".into(), key: KEY.into(), rev: 2, lease: LEASE });
    let perm = Some(Permission { perm_type: 2, key: "a".into(), range_end: "z".into() });
    let (alice, bob, urls) = (|| "alice".to_owned(), || "bob".to_owned(), || vec![peer_url.to_owned()]);
    vec![
        case("Health/Check",        Nothing,    ()),
        case("Health/List",         Nothing,    ()),
        case("Health/Watch",        Nothing,    ()),
        case("Auth/Authenticate",   Nothing,    pb::AuthenticateRequest { name: alice(), password: PASSWORD.into() }),
        case("Auth/AuthStatus",     ValidToken, ()),
        case("Cluster/MemberList",  Name,       ()),
        case("Maintenance/Status",  Name,       ()),
        case("Maintenance/Alarm",   Name,       alarm(AlarmAction::Get)),
        case("Lease/LeaseTimeToLive", Name,     pb::LeaseTimeToLiveRequest { id: LEASE, keys: false }),
        case("Insight/Member",      Name,       ()),
        case("Insight/Windows",     Name,       ()),
        case("Insight/Batch",       Name,       ()),
        case("Insight/Served",      Name,       ()),
        case("Insight/Position",    Name,       ()),
        case("Quotas/List",         User,       ()),
        case("Lease/LeaseGrant",    User,       pb::LeaseGrantRequest { id: 0, ttl: 600 }),

        case("KV/Range",            Read, range(KEY, "")),
        case("KV/Range",            Read, pb::RangeRequest { serializable: true, count_only: true, ..range("a/", "a0") }),
        case("KV/RangeStream",      Read, range("a/", "a0")),
        case("KV/Txn",              Read, txn([Op::RequestRange(range(KEY, ""))])),
        case("Watch/Watch",         Read, watch("a/", "a0")),
        case("Lease/LeaseTimeToLive", Read, pb::LeaseTimeToLiveRequest { id: LEASE, keys: true }),
        case("Lease/LeaseLeases",   Read, ()),
        case("Election/Leader",     Read, election::LeaderRequest { name: "a/leader".into() }),
        case("Election/Observe",    Read, election::LeaderRequest { name: "a/leader".into() }),
        case("Insight/Usage",       Read, insight::UsageRequest { prefix: "a/".into() }),
        case("Insight/Versions",    Read, insight::VersionsRequest { key: KEY.into() }),
        case("Insight/Locks",       Read, insight::LocksRequest { prefix: "a/".into() }),
        case("Insight/Keys",        Read, insight::KeysRequest { prefix: "a/".into(), ..Default::default() }),
        case("Auth/UserGet",        Read, pb::AuthUserGetRequest { name: alice() }),
        case("Auth/RoleGet",        Read, pb::AuthRoleGetRequest { role: alice() }),

        case("KV/Put",              Write, put(KEY, LEASE)),
        case("KV/Txn",              Write, txn([Op::RequestPut(put(KEY, LEASE))])),
        case("Lease/LeaseKeepAlive", Write, pb::LeaseKeepAliveRequest { id: LEASE }),
        case("Lock/Lock",           Write, lock::LockRequest { name: "a/lock".into(), lease: LEASE }),
        case("Election/Campaign",   Write, election::CampaignRequest { name: "a/other".into(), lease: LEASE, value: "new".into() }),
        case("Election/Proclaim",   Write, election::ProclaimRequest { leader: leader.clone(), value: "new".into() }),
        case("Election/Resign",     Write, election::ResignRequest { leader }),
        case("Lock/Unlock",         Write, lock::UnlockRequest { key: KEY.into() }),
        case("KV/DeleteRange",      Write, delete(KEY)),
        case("Lease/LeaseRevoke",   Write, pb::LeaseRevokeRequest { id: LEASE }),

        case("Maintenance/Hash",     Backup, ()),
        case("Maintenance/HashKV",   Backup, ()),
        case("Maintenance/Snapshot", Backup, ()),
        case("Import/Step",          Backup, ()),
        case("Import/Move",          Backup, ()),

        case("Insight/Clients",        Root, ()),
        case("Insight/Requests",       Root, ()),
        case("Recovery/AcceptLoss",    Root, ()),
        case("Upgrade/Finalize",       Root, ()),
        case("Quotas/Set",             Root, quotas::Rule { name: alice(), prefix: "a/".into(), keys_max: Some(9), ..Default::default() }),
        case("Quotas/Delete",          Root, quotas::DeleteRequest { name: alice() }),
        case("KV/Compact",             Root, pb::CompactionRequest { revision: 2, physical: false }),
        case("Maintenance/Alarm",      Root, alarm(AlarmAction::Activate)),
        case("Maintenance/Alarm",      Root, alarm(AlarmAction::Deactivate)),
        case("Maintenance/Defragment", Root, ()),
        case("Maintenance/MoveLeader", Root, pb::MoveLeaderRequest { target_id: 1 }),
        case("Maintenance/Downgrade",  Root, pb::DowngradeRequest { action: 0, version: "3.6".into() }),
        case("Cluster/MemberAdd",      Root, pb::MemberAddRequest { peer_ur_ls: urls(), is_learner: true }),
        case("Cluster/MemberUpdate",   Root, pb::MemberUpdateRequest { id: 1, peer_ur_ls: urls() }),
        case("Cluster/MemberPromote",  Root, pb::MemberPromoteRequest { id: 2 }),
        case("Cluster/MemberRemove",   Root, pb::MemberRemoveRequest { id: 2 }),
        case("Auth/AuthEnable",        Root, ()),
        case("Auth/UserList",          Root, ()),
        case("Auth/RoleList",          Root, ()),
        case("Auth/UserAdd",           Root, pb::AuthUserAddRequest { name: "new".into(), password: "new".into(), ..Default::default() }),
        case("Auth/RoleAdd",           Root, pb::AuthRoleAddRequest { name: "new".into() }),
        case("Auth/UserGrantRole",     Root, pb::AuthUserGrantRoleRequest { user: bob(), role: "root".into() }),
        case("Auth/RoleGrantPermission", Root, pb::AuthRoleGrantPermissionRequest { name: bob(), perm }),
        // Users can't even change their own passwords.
        case("Auth/UserChangePassword", Root, pb::AuthUserChangePasswordRequest { name: bob(), password: "new".into(), ..Default::default() }),
        case("Auth/RoleRevokePermission", Root, pb::AuthRoleRevokePermissionRequest { role: alice(), key: "a/".into(), range_end: "a0".into() }),
        case("Auth/UserRevokeRole",    Root, pb::AuthUserRevokeRoleRequest { name: alice(), role: alice() }),
        case("Auth/RoleDelete",        Root, pb::AuthRoleDeleteRequest { role: alice() }),
        case("Auth/UserDelete",        Root, pb::AuthUserDeleteRequest { name: alice() }),
        case("Auth/AuthDisable",       Root, ()),
    ]
}
