//! Clients that could not log in at another member with the token that they have.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use h2::{RecvStream, SendStream};
use prost::Message;
use raftery_e2e::bare::Node;
use raftery_e2e::outcome::Outcome;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::auth_client::AuthClient;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::{TIMEOUT, start, while_shedding};
use crate::shares::raw_client::{RawClient, connect_socket, frame, read};
use crate::snapshots::channel;

const PASSWORD: &str = "password";
const TOKEN_TTL: Duration = Duration::from_secs(5);
/// The header by which a member recognises Go's client.
const GO: &[(&str, &str)] = &[("client-api-version", "3.7")];

/// One connection with a keep-alive stream. It logs in only once, and never reconnects or resumes its stream.
struct Session {
    client: RawClient,
    token: String,
    lease: i64,
    requests: SendStream<Bytes>,
    responses: RecvStream,
}

impl Session {
    async fn open(node: &Node, lease: i64, headers: &[(&str, &str)]) -> Result<Self> {
        let login = pb::AuthenticateRequest {
            name: "root".into(),
            password: PASSWORD.into(),
        };
        let mut auth = AuthClient::new(channel(node)?);
        let token = auth.authenticate(login).await?.into_inner().token;
        let client = RawClient::connect(node).await?;
        let headers = [headers, &[("token", token.as_str())]].concat();
        let path = "/etcdserverpb.Lease/LeaseKeepAlive";
        let (response, requests) = client.send(path, &headers, Bytes::new(), false).await?;
        let responses = timeout(TIMEOUT, response).await??.into_body();
        let mut session = Self {
            client,
            token,
            lease,
            requests,
            responses,
        };
        session.renew().await?;
        Ok(session)
    }

    async fn renew(&mut self) -> Result<()> {
        let request = frame(&pb::LeaseKeepAliveRequest { id: self.lease });
        // If the stream has ended, its trailers say why.
        let _ = self.requests.send_data(request, false);
        let data = timeout(TIMEOUT, self.responses.data()).await?;
        let Some(data) = data.transpose()? else {
            anyhow::bail!(
                "the stream has ended: {:?}",
                self.responses.trailers().await
            );
        };
        let renewed = pb::LeaseKeepAliveResponse::decode(data.get(5..).context("no message")?)?;
        ensure!(renewed.id == self.lease && renewed.ttl > 0, "{renewed:?}");
        Ok(())
    }

    /// A member ends a moving stream directly after a renewal, so only the second renewal shows that it stays.
    async fn check_stream_stays(&mut self) -> Result<()> {
        self.renew().await?;
        self.renew().await
    }
}

/// Sends a get, which extends the token's life at this member. Fails if the connection has received GOAWAY.
async fn get(client: &RawClient, token: &str) -> Result<Status> {
    let request = frame(&pb::RangeRequest {
        key: "key".into(),
        serializable: true,
        ..Default::default()
    });
    let headers = [("token", token)];
    let sent = client.send("/etcdserverpb.KV/Range", &headers, request, true);
    Ok(read(sent.await?.0, Duration::ZERO).await?.status)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_stay_if_other_members_would_reject_their_tokens() -> Outcome {
    let (cluster, leader, bad) = start(&[
        ("shed-clients", "goaway"),
        ("auth-token-ttl", &TOKEN_TTL.as_secs().to_string()),
        ("bcrypt-cost", "4"),
    ])
    .await?;
    let node = &cluster.nodes[bad];
    let mut root = node.client().await?;
    let lease = root.lease_grant(600, None).await?.id();
    root.user_add("root", PASSWORD, None).await?;
    root.user_grant_role("root", "root").await?;
    root.auth_enable().await?;
    let mut go = Session::open(node, lease, GO).await?;
    let mut other = Session::open(node, lease, &[]).await?;

    let keep_using_token = async {
        loop {
            let status = get(&other.client, &other.token).await?;
            ensure!(status.code() == Code::Ok, "{status:?}");
            sleep(TOKEN_TTL / 20).await;
        }
    };
    let shed = async {
        sleep(TOKEN_TTL + Duration::from_secs(1)).await;
        let elsewhere = RawClient::connect(&cluster.nodes[leader]).await?;
        for token in [&go.token, &other.token] {
            let status = get(&elsewhere, token).await?;
            ensure!(status.code() == Code::Unauthenticated, "{status:?}");
        }
        while_shedding(node, async {
            // This connection is the youngest, so the member has decided on the others before it sends GOAWAY here.
            let (_requests, youngest) = h2::client::handshake(connect_socket(node).await?).await?;
            timeout(TIMEOUT, youngest).await??;
            let request = get(&go.client, &go.token).await;
            ensure!(request.is_err(), "Go's client got no GOAWAY: {request:?}");
            go.check_stream_stays().await.context("Go's client")
        })
        .await
    };
    let used: Result<()> = tokio::select! {
        failed = keep_using_token => failed,
        shed = shed => Ok(shed?),
    };
    used.context("the client of another library has lost its connection or its login")?;
    assert_eq!(get(&other.client, &other.token).await?.code(), Code::Ok);
    Ok(other.check_stream_stays().await?)
}
