//! Clients that show and choose their tokens, which etcd's clients don't.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
pub(super) const PASSWORD: &str = "sésame-ouvre-toi";
pub(super) const AS_ROOT: &str = "--user=root:sésame-ouvre-toi";
pub(super) const INVALID_TOKEN: &str = "etcdserver: invalid auth token";
pub(super) const LOGIN_FAILED: &str =
    "etcdserver: authentication failed, invalid user ID or password";

/// One connection to a member.
#[derive(Clone)]
pub(super) struct Member(pub(super) Channel);

impl Member {
    pub(super) fn of(node: &Node) -> Result<Self> {
        Ok(Self(
            Endpoint::from_shared(node.client_url())?.connect_lazy(),
        ))
    }

    pub(super) fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.0.clone())
    }

    pub(super) async fn log_in(&self, name: &str, password: &str) -> Result<String, Status> {
        let (name, password) = (name.to_owned(), password.to_owned());
        let answer = self
            .auth()
            .authenticate(pb::AuthenticateRequest { name, password })
            .await?;
        Ok(answer.into_inner().token)
    }

    pub(super) async fn put(&self, token: &str) -> Result<(), Status> {
        let put = pb::PutRequest {
            key: "key".into(),
            ..Default::default()
        };
        KvClient::new(self.0.clone())
            .put(with_token(token, put))
            .await
            .map(drop)
    }

    /// Reads without asking the leader, with these headers.
    pub(super) async fn get(&self, headers: &[(&'static str, &str)]) -> Result<(), Status> {
        let mut request = Request::new(pb::RangeRequest {
            key: "key".into(),
            serializable: true,
            ..Default::default()
        });
        for (name, value) in headers {
            request
                .metadata_mut()
                .insert(*name, value.parse().expect("ASCII"));
        }
        KvClient::new(self.0.clone()).range(request).await.map(drop)
    }

    /// Waits until the member, which may be starting, accepts root's password. Returns the token.
    pub(super) async fn wait_for_login(&self) -> Result<String> {
        let log_in = async || Ok(self.log_in("root", PASSWORD).await?);
        Ok(wait::until("root logs in", TIMEOUT, log_in).await?.0)
    }
}

pub(super) fn with_token<M>(token: &str, message: M) -> Request<M> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("token", token.parse().expect("ASCII"));
    request
}

/// Returns the message of an error, or `accepted`.
pub(super) fn refusal<T>(answer: Result<T, Status>) -> String {
    answer.map_or_else(
        |status| status.message().to_owned(),
        |_| "accepted".to_owned(),
    )
}

/// Returns a cluster that isn't started yet, and whose hashes are cheap.
pub(super) fn cluster(size: usize) -> Result<Cluster> {
    let mut cluster = Cluster::new(size)?;
    cluster.set("bcrypt-cost", "4");
    Ok(cluster)
}

/// Waits until all members know that the cluster's version has users.
pub(super) async fn wait_for_users(cluster: &Cluster) -> Result<()> {
    for node in &cluster.nodes {
        let has_users = async || {
            let version = node.metric("raftery_cluster_version").await?;
            ensure!(
                version >= raftery_state::ClusterVersion::USERS.0.into(),
                "it is {version}"
            );
            Ok(())
        };
        wait::until("the cluster version has users", TIMEOUT, has_users).await?;
    }
    Ok(())
}

/// Starts a cluster, adds root, and turns authentication on.
pub(super) async fn start_with_root(cluster: &mut Cluster) -> Result<Etcdctl> {
    cluster.start().await?;
    wait_for_users(cluster).await?;
    let etcdctl = cluster.etcdctl();
    etcdctl
        .run(&["user", "add", &format!("root:{PASSWORD}")])
        .await?;
    etcdctl.run(&["user", "grant-role", "root", "root"]).await?;
    etcdctl.run(&["auth", "enable"]).await?;
    Ok(etcdctl)
}
