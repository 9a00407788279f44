//! Users and roles on real processes, and beside etcd. The rights of each single method are tested in
//! `node/api/src/rights_test`.

mod certificates;
mod differences;
mod members;
mod random;

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use futures::stream;
use raftery_e2e::bare::{Cluster, LOOPBACK, Node};
use raftery_e2e::pki::Credentials;
use raftery_e2e::side_by_side::Call;
use raftery_proto::authpb::Permission;
use raftery_proto::authpb::permission::Type;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use raftery_proto::etcdserverpb::watch_client::WatchClient;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

const TIMEOUT: Duration = Duration::from_secs(30);
const PASSWORD: &str = "secret";
/// Makes logins quick.
const CHEAP_HASHES: (&str, &str) = ("bcrypt-cost", "4");

const DENIED: &str = "etcdserver: permission denied";
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
const NO_USER: &str = "etcdserver: user name is empty";

/// A connection, and the token that its requests carry.
#[derive(Clone)]
struct Caller {
    channel: Channel,
    token: Option<String>,
}

impl Caller {
    fn new(channel: Channel) -> Self {
        let token = None;
        Self { channel, token }
    }

    /// Connects to a node, with this certificate if the node has TLS.
    fn of(node: &Node, certificate: Option<&Credentials>) -> Result<Self> {
        let endpoint = Endpoint::from_shared(node.client_url())?;
        Ok(Self::new(match certificate {
            Some(files) => files.tls()?.channel(endpoint, Some(LOOPBACK)),
            None => endpoint.connect_lazy(),
        }))
    }

    /// Returns a caller with this one's token on the connection of another.
    fn through(&self, other: &Self) -> Self {
        Self {
            channel: other.channel.clone(),
            token: self.token.clone(),
        }
    }

    fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            let token = token.parse().expect("tokens are ASCII");
            request.metadata_mut().insert("token", token);
        }
        request
    }

    async fn call<C: Call>(&self, message: C) -> Result<C::Answer, Status> {
        let answer = C::send(self.request(message), self.channel.clone());
        let answer = tokio::time::timeout(TIMEOUT, answer).await;
        let answer = answer.map_err(|_| Status::cancelled("the test got no answer in time"))?;
        let mut answer = answer?.into_inner();
        C::normalise(&mut answer);
        Ok(answer)
    }

    async fn log_in(&self, name: &str) -> Result<Self, Status> {
        let (name, password) = (name.into(), PASSWORD.into());
        let answer = self.call(pb::AuthenticateRequest { name, password });
        Ok(Self {
            token: Some(answer.await?.token),
            channel: self.channel.clone(),
        })
    }

    /// Opens a stream with one watcher. Returns the first response, and the stream.
    async fn watch(
        &self,
        key: Bytes,
        range_end: Bytes,
    ) -> Result<(pb::WatchResponse, Streaming<pb::WatchResponse>), Status> {
        let create = RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key,
            range_end,
            ..Default::default()
        });
        let requests = stream::iter([pb::WatchRequest {
            request_union: Some(create),
        }]);
        let mut client = WatchClient::new(self.channel.clone());
        let mut responses = client.watch(self.request(requests)).await?.into_inner();
        Ok((next(&mut responses).await?, responses))
    }

    async fn keep_alive(&self, id: i64) -> Result<pb::LeaseKeepAliveResponse, Status> {
        let requests = self.request(stream::iter([pb::LeaseKeepAliveRequest { id }]));
        let mut client = LeaseClient::new(self.channel.clone());
        next(client.lease_keep_alive(requests).await?.get_mut()).await
    }

    /// Adds a user with a role of the same name.
    async fn add_user(&self, name: &str) -> Result<(), Status> {
        self.call(add_user(name, PASSWORD)).await?;
        let (name, user, role) = (name.into(), name.into(), name.into());
        self.call(pb::AuthRoleAddRequest { name }).await?;
        let granted = self.call(pb::AuthUserGrantRoleRequest { user, role });
        granted.await.map(drop)
    }

    /// Adds root, and alice with the keys from `a` to `b`.
    async fn add_users(&self) -> Result<(), Status> {
        self.add_user("root").await?;
        self.add_user("alice").await?;
        let granted = self.call(grant("alice", Type::Readwrite, "a", "b"));
        granted.await.map(drop)
    }

    /// Adds the users and turns authentication on. Returns root.
    async fn enable_users(&self) -> Result<Self, Status> {
        self.add_users().await?;
        self.call(pb::AuthEnableRequest {}).await?;
        self.log_in("root").await
    }
}

async fn next<M>(stream: &mut Streaming<M>) -> Result<M, Status> {
    let message = tokio::time::timeout(TIMEOUT, stream.message()).await;
    let message = message.map_err(|_| Status::cancelled("the test got no message in time"))?;
    message?.ok_or_else(|| Status::cancelled("the stream has ended"))
}

/// Starts a cluster. It must take users at once, although its cluster version rises a moment later.
async fn start(mut cluster: Cluster) -> Result<Cluster> {
    cluster.set(CHEAP_HASHES.0, CHEAP_HASHES.1);
    cluster.start().await?;
    Ok(cluster)
}

/// Returns the message of an error, or an empty text for a success.
fn refusal<T>(answer: Result<T, Status>) -> String {
    answer.map_or_else(|status| status.message().to_owned(), |_| String::new())
}

fn add_user(name: &str, password: &str) -> pb::AuthUserAddRequest {
    pb::AuthUserAddRequest {
        name: name.into(),
        password: password.into(),
        ..Default::default()
    }
}

fn grant(
    role: &str,
    access: Type,
    key: impl Into<Bytes>,
    range_end: impl Into<Bytes>,
) -> pb::AuthRoleGrantPermissionRequest {
    pb::AuthRoleGrantPermissionRequest {
        name: role.into(),
        perm: Some(Permission {
            perm_type: access.into(),
            key: key.into(),
            range_end: range_end.into(),
        }),
    }
}

fn put(key: impl Into<Bytes>, lease: i64) -> pb::PutRequest {
    pb::PutRequest {
        key: key.into(),
        value: "value".into(),
        lease,
        ..Default::default()
    }
}

fn range(key: impl Into<Bytes>, range_end: impl Into<Bytes>) -> pb::RangeRequest {
    pb::RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        ..Default::default()
    }
}
