//! A cluster with authentication, and Go clients whose tokens have expired since they opened their streams.

use anyhow::{Result, ensure};
use raftery_e2e::wait;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use raftery_proto::etcdserverpb::{AuthUserListRequest, AuthenticateRequest};
use serde_json::json;
use tonic::Request;

use super::TIMEOUT;
use super::clients::{BOTH_KEYS, Clients, FIRST};
use super::stage::{Event, Stage, System};
use crate::snapshots::channel;

const PASSWORD: &str = "password";

pub(super) async fn start(system: System) -> Result<(Stage, Clients)> {
    let stage = start_cluster(system).await?;
    let mut auth = AuthClient::new(channel(&stage.cluster.nodes[0])?);
    // On an overloaded machine, a token can expire before its client has opened a watch.
    let started = wait::until("clients use a fixed token", TIMEOUT, async || {
        let mut clients = Clients::new(&stage).await?;
        let login = AuthenticateRequest {
            name: "root".into(),
            password: PASSWORD.into(),
        };
        let token = auth.authenticate(login).await?.into_inner().token;
        for progress in [&[], BOTH_KEYS] {
            let login = json!({ "token": token });
            clients.start_go(&stage, "3.7", FIRST, progress, Some(&login))?;
        }
        for key in BOTH_KEYS {
            clients.catch_up(&stage, key).await?;
        }
        ensure!(clients.all_run()?, "a client has exited");
        Ok((clients, token))
    });
    let ((mut clients, token), _) = started.await?;

    let login = json!({ "username": "root", "password": PASSWORD });
    for (version, progress) in [("3.7", &[][..]), ("3.7", BOTH_KEYS), ("3.5", &[])] {
        clients.start_go(&stage, version, FIRST, progress, Some(&login))?;
    }
    wait::until("the fixed token has expired", TIMEOUT, async || {
        let mut request = Request::new(AuthUserListRequest {});
        request.metadata_mut().insert("token", token.parse()?);
        let refusal = auth.user_list(request).await.err();
        ensure!(refusal.is_some_and(|it| it.message() == "etcdserver: invalid auth token"));
        Ok(())
    })
    .await?;
    Ok((stage, clients))
}

async fn start_cluster(system: System) -> Result<Stage> {
    let mut stage = Stage::new(system, Event::Shedding)?;
    let key = stage.cluster.directory().join("jwt-key");
    std::fs::write(&key, "secret")?;
    let tokens = format!("jwt,sign-method=HS256,priv-key={},ttl=8s", key.display());
    stage.cluster.set("auth-token", &tokens);
    stage.cluster.set("bcrypt-cost", "4");
    stage.launch().await?;
    let mut client = stage.cluster.nodes[1].client().await?;
    client.user_add("root", PASSWORD, None).await?;
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;
    stage.password = Some(PASSWORD);
    Ok(stage)
}
