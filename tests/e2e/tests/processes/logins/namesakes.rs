//! A token belongs to one user, not to every user that ever has its name.

use std::time::Duration;

use anyhow::Result;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{process, wait};
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::{AuthenticateRequest, RangeRequest};
use raftery_state::ClusterVersion;
use tokio::process::Command;
use tonic::Request;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Turns authentication on. The password of root is its name.
pub(crate) async fn enable_auth(cluster: &Cluster) -> Result<()> {
    let mut client = cluster.nodes[0].client().await?;
    client.user_add("root", "root", None).await?;
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;
    Ok(())
}

/// Returns a token as soon as the member issues one.
pub(crate) async fn log_in(node: &Node, name: &str, password: &str) -> Result<String> {
    let log_in = async || {
        let (name, password) = (name.to_owned(), password.to_owned());
        let mut auth = AuthClient::connect(node.client_url()).await?;
        let answer = auth
            .authenticate(AuthenticateRequest { name, password })
            .await?;
        Ok(answer.into_inner().token)
    };
    Ok(wait::until("the user logs in", TIMEOUT, log_in).await?.0)
}

pub(crate) fn with_token<T>(message: T, token: &str) -> Result<Request<T>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse()?);
    Ok(request)
}

pub(crate) async fn read(node: &Node, token: &str) -> Result<()> {
    let range = RangeRequest {
        key: "key".into(),
        ..RangeRequest::default()
    };
    let mut kv = KvClient::connect(node.client_url()).await?;
    kv.range(with_token(range, token)?).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_of_a_lost_history_is_refused() -> Outcome {
    let mut cluster = Cluster::started(1).await?;
    crate::releases::wait_for_version(&cluster, ClusterVersion::HIGHEST).await?;
    enable_auth(&cluster).await?;
    let (etcdctl, copy) = (cluster.etcdctl(), cluster.directory().join("copy"));
    let node = &mut cluster.nodes[0];
    node.kill()?;
    process::run(Command::new("cp").arg("-a").args([&node.data, &copy])).await?;
    let add_user = async |node: &mut Node, password: &str| {
        node.start()?;
        log_in(node, "root", "root").await?;
        let user = format!("app:{password}");
        etcdctl
            .run(&["--user=root:root", "user", "add", &user])
            .await?;
        etcdctl
            .run(&["--user=root:root", "user", "grant-role", "app", "root"])
            .await?;
        let token = log_in(node, "app", password).await?;
        read(node, &token).await.map(|()| token)
    };
    let lost = add_user(node, "first").await?;

    node.kill()?;
    std::fs::remove_dir_all(&node.data)?;
    std::fs::rename(&copy, &node.data)?;
    add_user(node, "second").await?;
    let refusal = read(node, &lost)
        .await
        .expect_err("belongs to another user");
    assert!(
        refusal.to_string().contains("invalid auth token"),
        "{refusal}"
    );
    Ok(())
}
