//! Requests to a node whose port is open, but whose cluster doesn't serve yet.

use std::time::Duration;

use anyhow::Result;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{http, wait};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use tokio::time::timeout;
use tonic::Code;

use crate::shares::raw_client::{Answer, RawClient, frame, read};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn connect(node: &Node) -> Result<RawClient> {
    let connect = async || RawClient::connect(node).await;
    Ok(wait::until("the port is open", TIMEOUT, connect).await?.0)
}

async fn put(client: &RawClient, headers: &[(&str, &str)]) -> Result<Answer> {
    let put = frame(&pb::PutRequest {
        key: "key".into(),
        ..Default::default()
    });
    let sent = client.send("/etcdserverpb.KV/Put", headers, put, true);
    timeout(TIMEOUT, read(sent.await?.0, Duration::ZERO)).await?
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_wait_for_the_other_members_and_probes_do_not() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.nodes[0].start()?;
    let client = connect(&cluster.nodes[0]).await?;
    let url = cluster.nodes[0].client_url();
    let watch = frame(&pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: "key".into(),
            ..Default::default()
        })),
    });
    let watch = client.send("/etcdserverpb.Watch/Watch", &[], watch, false);
    let (watch, _requests) = watch.await?;
    let start_others = async {
        let expired = put(&client, &[("grpc-timeout", "500m")]).await?;
        assert_eq!(expired.status.code(), Code::DeadlineExceeded);
        for route in ["readyz", "health", "trafficz"] {
            assert_eq!(http::get(&format!("{url}/{route}")).await?.0, 503);
        }
        for path in [
            "/grpc.health.v1.Health/Check",
            "/etcdserverpb.Maintenance/Status",
        ] {
            timeout(TIMEOUT, client.call(path, frame(&()))).await??;
        }
        cluster.nodes[1..].iter_mut().try_for_each(Node::start)
    };
    let (answer, ()) = tokio::try_join!(put(&client, &[]), start_others)?;
    assert!(answer.is_ok(), "{answer:?}");
    let mut responses = timeout(TIMEOUT, watch).await??.into_body();
    assert!(timeout(TIMEOUT, responses.data()).await?.is_some());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn gos_client_avoids_a_member_that_cannot_bootstrap() -> Outcome {
    let (serving, mut stuck) = (Cluster::started(1).await?, Cluster::new(3)?);
    stuck.nodes[0].start()?;
    connect(&stuck.nodes[0]).await?;
    let etcdctl = Etcdctl::new(&[stuck.nodes[0].client_url(), serving.nodes[0].client_url()]);
    // Each run would choose the first member with a probability of one half.
    for _ in 0..10 {
        etcdctl.run(&["put", "key", "value"]).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_waits_for_somebody_refuses_requests() -> Outcome {
    let (mut managed, mut importing) = (Cluster::new(1)?, Cluster::new(3)?);
    managed.nodes[0].start_managed()?;
    importing.set("wait-for-import", "true");
    importing.nodes[0].start()?;
    for node in [&managed.nodes[0], &importing.nodes[0]] {
        let answer = put(&connect(node).await?, &[]).await?;
        assert_eq!(answer.status.code(), Code::Unavailable, "{answer:?}");
    }
    Ok(())
}
