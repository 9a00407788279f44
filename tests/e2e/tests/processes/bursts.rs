//! A client or peer that sends many small messages, each in a frame of its own, is slowed down and never disconnected.

use std::iter::{once, repeat_n};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes, BytesMut};
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::{self, is_soak};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::watch_request::RequestUnion;
use raftery_proto::peer::{PeerFrame, PeerNotice, peer_notice};
use tokio::time::{sleep, timeout};

use crate::impostor::{Impostor, handshake};
use crate::shares::raw_client::{RawClient, frame};

const TIMEOUT: Duration = Duration::from_secs(120);

/// Sends all requests on one stream before it reads anything, and returns the first `count` responses.
async fn burst<R: prost::Message + Default>(
    client: &RawClient,
    path: &str,
    requests: impl Iterator<Item = Bytes>,
    count: usize,
) -> Result<Vec<R>> {
    let (response, mut stream) = client.send(path, &[], Bytes::new(), false).await?;
    for request in requests {
        // If the member has ended the stream or the connection, the response says why.
        if stream.send_data(request, false).is_err() {
            break;
        }
    }
    let mut body = response.await?.into_body();
    let (mut arrived, mut responses) = (BytesMut::new(), Vec::new());
    while responses.len() < count {
        let data = timeout(TIMEOUT, body.data()).await?;
        let data = data.context("the stream has ended")?;
        let data = data.with_context(|| format!("after {} responses", responses.len()))?;
        body.flow_control().release_capacity(data.len())?;
        arrived.extend_from_slice(&data);
        while let Some(mut length) = arrived.get(1..5)
            && let end = 5 + length.get_u32() as usize
            && arrived.len() >= end
        {
            responses.push(R::decode(&arrived.split_to(end)[5..])?);
        }
    }
    Ok(responses)
}

#[tokio::test(flavor = "multi_thread")]
async fn keep_alives_beyond_the_window_are_all_answered_in_order() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let mut granting = cluster.nodes[0].client().await?;
    let mut leases = Vec::new();
    for _ in 0..3 {
        leases.push(granting.lease_grant(600, None).await?.id());
    }
    let ids: Vec<i64> = leases.into_iter().cycle().take(200_000).collect();
    let requests = ids
        .iter()
        .map(|&id| frame(&pb::LeaseKeepAliveRequest { id }));
    let client = RawClient::connect(&cluster.nodes[0]).await?;
    let path = "/etcdserverpb.Lease/LeaseKeepAlive";
    let began = Instant::now();
    let renewed: Vec<pb::LeaseKeepAliveResponse> =
        burst(&client, path, requests, ids.len()).await?;
    // A response that takes more than 0.1 s reports the TTL minus its delay.
    let ttls = 599 - began.elapsed().as_secs().cast_signed()..=600;
    for (at, (response, id)) in renewed.iter().zip(&ids).enumerate() {
        assert!(
            response.id == *id && ttls.contains(&response.ttl),
            "response {at} should renew {id} for {ttls:?} s: {response:?}"
        );
    }
    assert_eq!(renewed.len(), ids.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_are_created_and_cancelled_in_one_burst() -> Outcome {
    const WATCHERS: i64 = 10_000;
    let cluster = Cluster::started(1).await?;
    let create = |watch_id: i64| {
        RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: format!("key/{watch_id}").into(),
            watch_id,
            ..Default::default()
        })
    };
    let cancel = |watch_id| RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id });
    let requests = (1..=WATCHERS).map(create).chain((1..=WATCHERS).map(cancel));
    let requests = requests
        .map(Some)
        .map(|request_union| frame(&pb::WatchRequest { request_union }));
    let client = RawClient::connect(&cluster.nodes[0]).await?;
    let path = "/etcdserverpb.Watch/Watch";
    let count = 2 * WATCHERS as usize;
    let responses: Vec<pb::WatchResponse> = burst(&client, path, requests, count).await?;
    let expected = |created: bool| (1..=WATCHERS).map(move |id| (id, created, !created));
    let responses = responses
        .iter()
        .map(|it| (it.watch_id, it.created, it.canceled));
    assert!(responses.eq(expected(true).chain(expected(false))));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peers_burst_is_read_to_its_end() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let node = &cluster.nodes[0];
    let status = node.admin()?.status().await?;
    // A member also reads the stream of a peer whose addition it has not applied yet.
    let hello = Impostor::of(node, &status, status.member_id ^ 1)
        .await?
        .hello;
    // Only the last frame is a ping, because a member drops the responses that it cannot send at once.
    let ping = PeerFrame {
        ping: 7,
        ..PeerFrame::default()
    };
    let frames = once(frame(&handshake(&hello)))
        .chain(repeat_n(frame(&PeerFrame::default()), 50_000))
        .chain(once(frame(&ping)));
    let peer = RawClient::connect_url(node.peer_url()).await?;
    let notices: Vec<PeerNotice> = burst(&peer, "/raftery.peer.v1.Peer/Control", frames, 2).await?;
    assert_eq!(notices[0].kind(), peer_notice::Kind::Accepted);
    assert_eq!(notices[1].ping, ping.ping);
    Ok(())
}

/// All leases are due when the member returns, so Go's client renews them in one burst.
#[tokio::test(flavor = "multi_thread")]
async fn many_leases_of_one_go_client_survive_an_outage() -> Outcome {
    // A lease is renewed after a third of its time to live. So the long form lasts longer than that time, twice.
    let (leases, ttl, outage, rounds) = match is_soak() {
        true => (50_000, 60, 15, 5),
        false => (10_000, 30, 10, 1),
    };
    let mut cluster = Cluster::started(1).await?;
    let mut command = Command::new(environment::tool("etcd-holder")?);
    command.args([format!("-leases={leases}"), format!("-ttl={ttl}")]);
    let log = cluster.directory().join("holder.log");
    let holder = Process::start("holder", command.args(cluster.client_urls()), &log)?;
    let reaches_round = async |round: usize| {
        let is_done = async || {
            let is_done = holder.output().contains(&format!("round {round}."));
            ensure!(is_done, "{}", holder.last_log_lines());
            Ok(())
        };
        wait::until("all leases are renewed", 2 * TIMEOUT, is_done).await
    };
    let connections = || {
        holder
            .output()
            .lines()
            .filter(|it| *it == "connected")
            .count()
    };

    reaches_round(rounds).await?;
    assert_eq!(connections(), 1);
    cluster.nodes[0].kill()?;
    sleep(Duration::from_secs(outage)).await;
    // The client may have reached the port of the killed process once more, before the kernel closed it.
    let before = connections();
    cluster.nodes[0].start()?;
    reaches_round(2 * rounds).await?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    let left = cluster.nodes[0].client().await?.leases().await?;
    assert_eq!((left.leases().len(), connections()), (leases, before + 1));
    println!("figure: {leases} leases of one client are alive after an outage of {outage} s");
    Ok(())
}
