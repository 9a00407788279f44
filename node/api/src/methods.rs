//! One row for each gRPC method of the client port. A method without a row can't be called.

use raftery_config::NodeConfig;
use raftery_replica::memory::MESSAGE_OVERHEAD_BYTES_MAX;

use self::Kind::{AnswerStream, Following, Hash, TwoWay, Unary, Waiting};
use self::Right::{AnyName, Anyone, Backup, Content, LatestRoot, Nothing, Root};
use self::ServedBy::{AnyMember, Voter};
use self::Service::{
    Auth, Cluster, Election, Health, Import, Insight, Kv, Lease, Lock, Maintenance, Quotas,
    Recovery, Upgrade, Watch,
};

/// Size limit for requests of the Lease service, which contain only numbers.
pub(crate) const LEASE_MESSAGE_BYTES_MAX: usize = 4 << 10;

#[derive(Debug)]
pub(crate) struct Method {
    pub(crate) service: Service,
    pub(crate) path: &'static str,
    pub(crate) kind: Kind,
    pub(crate) served_by: ServedBy,
    pub(crate) right: Right,
    /// The routes of the JSON gateway, below `/v3/`.
    pub(crate) json_routes: &'static [&'static str],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Service {
    Kv,
    Watch,
    Lease,
    Cluster,
    Maintenance,
    Auth,
    Lock,
    Election,
    Import,
    Insight,
    Quotas,
    Recovery,
    Upgrade,
    Health,
}

/// How many messages a call has, and how long it may take.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Unary,
    /// Unary. A member computes one hash at a time.
    Hash,
    /// Unary, and may wait for ever.
    Waiting,
    /// One request and several answers.
    AnswerStream,
    /// One request, and answers that may be days apart.
    Following,
    /// Requests and answers that may be days apart. Clients open such a stream again by themselves.
    TwoWay,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ServedBy {
    /// The voters of an open cluster.
    Voter,
    /// Any node. The service decides what a learner or a blank node answers.
    AnyMember,
}

/// The right that the entrance demands. The `Client` checks each access to keys in addition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Right {
    /// Even an invalid token passes.
    Nothing,
    /// It depends on the request, so only the `Client` checks.
    Content,
    Anyone,
    AnyName,
    Backup,
    Root,
    /// The role root, confirmed by a quorum: no entry checks this change again.
    LatestRoot,
}

/// The most frequent methods come first.
#[rustfmt::skip]
pub(crate) static METHODS: [Method; 70] = [
    row(Kv,          "/etcdserverpb.KV/Range",                    Unary,        AnyMember, Content,    &["kv/range"]),
    row(Kv,          "/etcdserverpb.KV/RangeStream",              AnswerStream, Voter,     Content,    &[]),
    row(Kv,          "/etcdserverpb.KV/Put",                      Unary,        Voter,     Content,    &["kv/put"]),
    row(Kv,          "/etcdserverpb.KV/DeleteRange",              Unary,        Voter,     Content,    &["kv/deleterange"]),
    row(Kv,          "/etcdserverpb.KV/Txn",                      Unary,        Voter,     Content,    &["kv/txn"]),
    row(Kv,          "/etcdserverpb.KV/Compact",                  Unary,        Voter,     Root,       &["kv/compaction"]),
    row(Watch,       "/etcdserverpb.Watch/Watch",                 TwoWay,       Voter,     Content,    &["watch"]),
    row(Lease,       "/etcdserverpb.Lease/LeaseGrant",            Unary,        Voter,     Content,    &["lease/grant"]),
    row(Lease,       "/etcdserverpb.Lease/LeaseRevoke",           Unary,        Voter,     Content,    &["lease/revoke", "kv/lease/revoke"]),
    row(Lease,       "/etcdserverpb.Lease/LeaseKeepAlive",        TwoWay,       Voter,     Content,    &["lease/keepalive"]),
    row(Lease,       "/etcdserverpb.Lease/LeaseTimeToLive",       Unary,        Voter,     AnyName,    &["lease/timetolive", "kv/lease/timetolive"]),
    row(Lease,       "/etcdserverpb.Lease/LeaseLeases",           Unary,        Voter,     Content,    &["lease/leases", "kv/lease/leases"]),
    row(Cluster,     "/etcdserverpb.Cluster/MemberAdd",           Unary,        Voter,     LatestRoot, &["cluster/member/add"]),
    row(Cluster,     "/etcdserverpb.Cluster/MemberRemove",        Unary,        Voter,     LatestRoot, &["cluster/member/remove"]),
    row(Cluster,     "/etcdserverpb.Cluster/MemberUpdate",        Unary,        Voter,     LatestRoot, &["cluster/member/update"]),
    row(Cluster,     "/etcdserverpb.Cluster/MemberList",          Unary,        Voter,     AnyName,    &["cluster/member/list"]),
    row(Cluster,     "/etcdserverpb.Cluster/MemberPromote",       Unary,        Voter,     LatestRoot, &["cluster/member/promote"]),
    row(Maintenance, "/etcdserverpb.Maintenance/Alarm",           Unary,        Voter,     AnyName,    &["maintenance/alarm"]),
    row(Maintenance, "/etcdserverpb.Maintenance/Status",          Unary,        AnyMember, AnyName,    &["maintenance/status"]),
    row(Maintenance, "/etcdserverpb.Maintenance/Defragment",      Unary,        Voter,     Root,       &["maintenance/defragment"]),
    row(Maintenance, "/etcdserverpb.Maintenance/Hash",            Hash,         Voter,     Backup,     &["maintenance/hash"]),
    row(Maintenance, "/etcdserverpb.Maintenance/HashKV",          Hash,         Voter,     Backup,     &["maintenance/hashkv"]),
    row(Maintenance, "/etcdserverpb.Maintenance/Snapshot",        AnswerStream, AnyMember, Backup,     &["maintenance/snapshot"]),
    row(Maintenance, "/etcdserverpb.Maintenance/MoveLeader",      Unary,        Voter,     Root,       &["maintenance/transfer-leadership"]),
    row(Maintenance, "/etcdserverpb.Maintenance/Downgrade",       Unary,        Voter,     Root,       &["maintenance/downgrade"]),
    row(Auth,        "/etcdserverpb.Auth/AuthEnable",             Unary,        Voter,     Root,       &["auth/enable"]),
    row(Auth,        "/etcdserverpb.Auth/AuthDisable",            Unary,        Voter,     Root,       &["auth/disable"]),
    row(Auth,        "/etcdserverpb.Auth/AuthStatus",             Unary,        Voter,     Anyone,     &["auth/status"]),
    row(Auth,        "/etcdserverpb.Auth/Authenticate",           Unary,        AnyMember, Nothing,    &["auth/authenticate"]),
    row(Auth,        "/etcdserverpb.Auth/UserAdd",                Unary,        Voter,     Root,       &["auth/user/add"]),
    row(Auth,        "/etcdserverpb.Auth/UserGet",                Unary,        Voter,     Content,    &["auth/user/get"]),
    row(Auth,        "/etcdserverpb.Auth/UserList",               Unary,        Voter,     Root,       &["auth/user/list"]),
    row(Auth,        "/etcdserverpb.Auth/UserDelete",             Unary,        Voter,     Root,       &["auth/user/delete"]),
    row(Auth,        "/etcdserverpb.Auth/UserChangePassword",     Unary,        Voter,     Root,       &["auth/user/changepw"]),
    row(Auth,        "/etcdserverpb.Auth/UserGrantRole",          Unary,        Voter,     Root,       &["auth/user/grant"]),
    row(Auth,        "/etcdserverpb.Auth/UserRevokeRole",         Unary,        Voter,     Root,       &["auth/user/revoke"]),
    row(Auth,        "/etcdserverpb.Auth/RoleAdd",                Unary,        Voter,     Root,       &["auth/role/add"]),
    row(Auth,        "/etcdserverpb.Auth/RoleGet",                Unary,        Voter,     Content,    &["auth/role/get"]),
    row(Auth,        "/etcdserverpb.Auth/RoleList",               Unary,        Voter,     Root,       &["auth/role/list"]),
    row(Auth,        "/etcdserverpb.Auth/RoleDelete",             Unary,        Voter,     Root,       &["auth/role/delete"]),
    row(Auth,        "/etcdserverpb.Auth/RoleGrantPermission",    Unary,        Voter,     Root,       &["auth/role/grant"]),
    row(Auth,        "/etcdserverpb.Auth/RoleRevokePermission",   Unary,        Voter,     Root,       &["auth/role/revoke"]),
    row(Lock,        "/v3lockpb.Lock/Lock",                       Waiting,      Voter,     Content,    &["lock/lock"]),
    row(Lock,        "/v3lockpb.Lock/Unlock",                     Unary,        Voter,     Content,    &["lock/unlock"]),
    row(Election,    "/v3electionpb.Election/Campaign",           Waiting,      Voter,     Content,    &["election/campaign"]),
    row(Election,    "/v3electionpb.Election/Proclaim",           Unary,        Voter,     Content,    &["election/proclaim"]),
    row(Election,    "/v3electionpb.Election/Leader",             Unary,        Voter,     Content,    &["election/leader"]),
    row(Election,    "/v3electionpb.Election/Observe",            Following,    Voter,     Content,    &["election/observe"]),
    row(Election,    "/v3electionpb.Election/Resign",             Unary,        Voter,     Content,    &["election/resign"]),
    row(Import,      "/raftery.imports.v1.Import/Step",           Unary,        AnyMember, Backup,     &[]),
    row(Import,      "/raftery.imports.v1.Import/Move",           Unary,        AnyMember, Backup,     &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Member",        Unary,        AnyMember, AnyName,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Windows",       Unary,        AnyMember, AnyName,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Batch",         Unary,        AnyMember, AnyName,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Served",        Unary,        AnyMember, AnyName,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Position",      Unary,        AnyMember, AnyName,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Usage",         Unary,        AnyMember, Content,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Versions",      Unary,        AnyMember, Content,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Locks",         Unary,        AnyMember, Content,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Keys",          Unary,        AnyMember, Content,    &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Clients",       Unary,        AnyMember, Root,       &[]),
    row(Insight,     "/raftery.insight.v1.Insight/Requests",      Unary,        AnyMember, Root,       &[]),
    row(Quotas,      "/raftery.quotas.v1.Quotas/List",            Unary,        AnyMember, Content,    &[]),
    row(Quotas,      "/raftery.quotas.v1.Quotas/Set",             Unary,        Voter,     Root,       &[]),
    row(Quotas,      "/raftery.quotas.v1.Quotas/Delete",          Unary,        Voter,     Root,       &[]),
    row(Recovery,    "/raftery.recovery.v1.Recovery/AcceptLoss",  Unary,        AnyMember, Root,       &[]),
    row(Upgrade,     "/raftery.upgrade.v1.Upgrade/Finalize",      Unary,        Voter,     LatestRoot, &[]),
    row(Health,      "/grpc.health.v1.Health/Check",              Unary,        AnyMember, Nothing,    &[]),
    row(Health,      "/grpc.health.v1.Health/List",               Unary,        AnyMember, Nothing,    &[]),
    row(Health,      "/grpc.health.v1.Health/Watch",              AnswerStream, AnyMember, Nothing,    &[]),
];

const fn row(
    service: Service,
    path: &'static str,
    kind: Kind,
    served_by: ServedBy,
    right: Right,
    json_routes: &'static [&'static str],
) -> Method {
    Method {
        service,
        path,
        kind,
        served_by,
        right,
        json_routes,
    }
}

impl Method {
    pub(crate) fn find(path: &str) -> Option<&'static Self> {
        METHODS.iter().find(|method| method.path == path)
    }

    pub(crate) fn position(&self) -> usize {
        let position = METHODS.element_offset(self);
        position.expect("each method is a row of the table")
    }

    /// Returns its path without the service.
    pub(crate) fn name(&self) -> &'static str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    /// Returns true for gets, puts, deletes and transactions.
    pub(crate) fn is_key_request(&self) -> bool {
        (self.service, self.kind, self.right) == (Kv, Unary, Content)
    }

    /// Returns true if an open console calls this method regularly.
    pub(crate) fn is_for_console(&self) -> bool {
        self.service == Insight || (self.service, self.right) == (Quotas, Content)
    }

    /// Returns true if a call may be idle for days.
    pub(crate) fn is_long(&self) -> bool {
        matches!(self.kind, Waiting | Following | TwoWay)
    }

    /// Returns true if clients need this call to resume a stream by themselves.
    pub(crate) fn resumes_streams(&self) -> bool {
        self.kind == TwoWay || self.path == "/etcdserverpb.Auth/Authenticate"
    }

    /// Returns true if a member that lags behind its cluster must not answer.
    pub(crate) fn needs_data(&self) -> bool {
        matches!(self.service, Kv | Watch | Lease | Lock | Election)
    }

    /// Returns true if a quarantined member answers. These calls describe it, or save and compare its data.
    pub(crate) fn is_served_in_quarantine(&self) -> bool {
        match self.service {
            Health => true,
            Insight => self.right != Content,
            Maintenance => self.right != Root,
            Cluster | Auth => matches!(self.name(), "MemberList" | "Authenticate"),
            Kv | Watch | Lease | Lock | Election | Import | Quotas | Recovery | Upgrade => false,
        }
    }

    /// Returns true if a call waits for the end of a move or a bootstrap. Status doesn't, so that a mover can tell who answers.
    pub(crate) fn waits_for_move(&self) -> bool {
        self.is_etcds() && self.path != "/etcdserverpb.Maintenance/Status"
    }

    /// Returns true if etcd has this service, so that the metadata of etcd's clients counts.
    pub(crate) fn is_etcds(&self) -> bool {
        !matches!(self.service, Import | Insight | Quotas | Health)
    }
}

/// Returns the size limit for the messages of clients.
pub(crate) fn message_bytes_max(config: &NodeConfig) -> usize {
    config.max_request_bytes + MESSAGE_OVERHEAD_BYTES_MAX
}
