//! Tests of what each login may do, through the entrance of a running member.

mod caller;
mod cases;
mod every_method;
mod insight;
mod metrics;
mod mistakes;
mod quarantine;
mod streams;

use bytes::Bytes;
use raftery_config::{AuthConfig, NodeConfig};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::request_op::Request as Op;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_replica::handle::Overview;
use raftery_state::ClusterVersion;
use raftery_state::auth::{Access, AuthChange, Permission};
use tokio::time::{Duration, sleep};

use self::caller::Caller;
use crate::testing::TestMember;

const PASSWORD: &str = "secret";

const DENIED: &str = "etcdserver: permission denied";
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const NO_USER: &str = "etcdserver: user name is empty";

/// A member with authentication on. Each user has a role of its own name. Alice may read and write the keys with
/// the prefix `a/`, and Bob those with `b/`.
struct Users {
    member: TestMember,
    root: Caller,
    alice: Caller,
    bob: Caller,
}

impl Users {
    async fn start() -> Self {
        Self::with_token_ttl(AuthConfig::default().token_ttl).await
    }

    async fn with_token_ttl(token_ttl: Duration) -> Self {
        let auth = AuthConfig {
            bcrypt_cost: 4,
            token_ttl,
            ..AuthConfig::default()
        };
        let config = NodeConfig {
            auth,
            ..NodeConfig::default()
        };
        let member = TestMember::with_config(config).await;
        while member.handle.view().cluster_version() < ClusterVersion::USERS {
            sleep(Duration::from_millis(5)).await;
        }
        let nobody = Caller::anonymous(&member);
        for name in ["root", "alice", "bob"] {
            let add = pb::AuthUserAddRequest {
                name: name.into(),
                password: PASSWORD.into(),
                ..Default::default()
            };
            nobody.must("Auth/UserAdd", add).await;
            let add = pb::AuthRoleAddRequest { name: name.into() };
            nobody.must("Auth/RoleAdd", add).await;
            let (user, role) = (name.into(), name.into());
            let grant = pb::AuthUserGrantRoleRequest { user, role };
            nobody.must("Auth/UserGrantRole", grant).await;
        }
        nobody.must("Auth/AuthEnable", ()).await;
        let users = Self {
            root: nobody.log_in("root").await,
            alice: nobody.log_in("alice").await,
            bob: nobody.log_in("bob").await,
            member,
        };
        users.grant("alice", Access::ReadWrite, "a/").await;
        users.grant("bob", Access::ReadWrite, "b/").await;
        users
    }

    async fn change(&self, change: AuthChange) {
        self.member.client.change_auth(change).await.unwrap();
    }

    async fn grant(&self, role: &str, access: Access, prefix: &str) {
        let permission = Permission::of_prefix(access, prefix.as_bytes());
        let role = role.into();
        let grant = AuthChange::GrantPermission { role, permission };
        self.change(grant).await;
    }

    /// Grants a lease, and attaches these keys to it.
    async fn lease(&self, id: i64, keys: &[&str]) {
        self.member.client.grant_lease(id, 600).await.unwrap();
        for key in keys {
            self.root.must("KV/Put", put(key, id)).await;
        }
    }

    /// Describes all that a request can change.
    async fn state(&self) -> String {
        let TestMember { client, handle, .. } = &self.member;
        let (_, keys) = client.hash_kv(0).await.unwrap();
        let (_, mut leases, _) = client.leases().await.unwrap();
        leases.sort_unstable();
        let Overview {
            members, alarms, ..
        } = handle.view().overview().await.unwrap();
        let urls = members.values().map(|member| &member.peer_urls);
        let (urls, alarms) = (urls.collect::<Vec<_>>(), alarms.active());
        format!(
            "{keys:?} {leases:?} {urls:?} {alarms:?} {:?}",
            handle.auth()
        )
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn put(key: &str, lease: i64) -> pb::PutRequest {
    pb::PutRequest {
        key: bytes(key),
        value: "value".into(),
        lease,
        ..Default::default()
    }
}

fn range(key: &str, range_end: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: bytes(key),
        range_end: bytes(range_end),
        ..Default::default()
    }
}

fn delete(key: &str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key: bytes(key),
        ..Default::default()
    }
}

/// A transaction without conditions.
fn txn(success: impl IntoIterator<Item = Op>) -> pb::TxnRequest {
    let op = |op| pb::RequestOp { request: Some(op) };
    pb::TxnRequest {
        success: success.into_iter().map(op).collect(),
        ..Default::default()
    }
}

fn watch(key: &str, range_end: &str) -> pb::WatchRequest {
    let create = pb::WatchCreateRequest {
        key: bytes(key),
        range_end: bytes(range_end),
        ..Default::default()
    };
    pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    }
}
