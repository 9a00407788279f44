//! Requests while one of three members is down, and then two.

use std::fmt::Debug;
use std::time::Duration;

use futures::channel::mpsc;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{Answers, Role, SideBySide, System};
use raftery_e2e::wait;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use raftery_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, MemberAddRequest, MemberListRequest,
    MemberRemoveRequest, RangeRequest, StatusRequest,
};
use raftery_proto::v3lockpb::LockRequest;
use tonic::{Request, Status, Streaming};
use tonic_health::pb::HealthCheckRequest;

use super::{everything, known, put};

const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
async fn lost_members_cost_what_they_cost_in_etcd() -> Outcome {
    let mut both = SideBySide::start_with_fixed_timers(3, "compares responses by role").await?;
    both.same(put("a", "1")).await;
    both.ask(Role::Leader).await?;
    for system in [&mut both.etcd, &mut both.raftery] {
        let down = (system.asked + 1) % 3;
        system.cluster.nodes[down].kill()?;
    }
    both.same(put("a", "2")).await;
    one_member_down(&mut both).await;
    let mut streams = Vec::new();
    for system in [&both.etcd, &both.raftery] {
        streams.push(open_keep_alives(system).await?);
    }
    for system in [&mut both.etcd, &mut both.raftery] {
        let next = (system.asked + 2) % 3;
        system.cluster.nodes[next].kill()?;
        wait::until("the last member notices", LEADERLESS_TIMEOUT, async || {
            let status = system.call(StatusRequest {}).await?;
            anyhow::ensure!(status.leader == 0, "it still has a leader");
            Ok(())
        })
        .await?;
    }
    let mut ends = Vec::new();
    for (_requests, answers) in &mut streams {
        ends.push(tokio::time::timeout(LEADERLESS_TIMEOUT, answers.message()).await?);
    }
    if let Ok([etcd, raftery]) = <[_; 2]>::try_from(ends) {
        let answers = Answers { etcd, raftery };
        both.check_same("an open stream of keep-alives", &answers);
    }
    no_quorum(&mut both).await;
    Ok(())
}

/// etcd still believes in a leader that was just killed, so it accepts the streams that come from there.
#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_requires_a_leader_waits_for_the_election() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    for node in &mut cluster.nodes {
        node.override_default("election-timeout", "8000", "the wait must outlast the test");
        // The election itself need not take that long.
        node.set("adaptive-timers", "true");
    }
    cluster.start().await?;
    let (leader, _) = cluster.leader(LEADERLESS_TIMEOUT).await?;
    // Without the third member, no election can end.
    for killed in [(leader + 1) % 3, leader] {
        cluster.nodes[killed].kill()?;
    }
    let survivor = &cluster.nodes[(leader + 2) % 3];
    wait::until("the last member notices", LEADERLESS_TIMEOUT, async || {
        let has_leader = survivor.metric("etcd_server_has_leader").await?;
        anyhow::ensure!(has_leader == 0, "it still has a leader");
        Ok(())
    })
    .await?;
    let mut client = LeaseClient::connect(survivor.client_url()).await?;
    let requests = futures::stream::pending::<LeaseKeepAliveRequest>();
    let opening = client.lease_keep_alive(requiring_leader(requests));
    let opened = tokio::time::timeout(Duration::from_millis(500), opening).await;
    assert!(opened.is_err(), "{opened:?}");
    Ok(())
}

type KeepAlives = (
    mpsc::UnboundedSender<LeaseKeepAliveRequest>,
    Streaming<LeaseKeepAliveResponse>,
);

/// Opens a stream of keep-alives that requires a leader.
async fn open_keep_alives(system: &System) -> Result<KeepAlives, Status> {
    let (requests, receiver) = mpsc::unbounded();
    let renewal = LeaseKeepAliveRequest { id: 7 };
    requests.unbounded_send(renewal).expect("it is open");
    let mut client = LeaseClient::new(system.channel());
    let answers = client.lease_keep_alive(requiring_leader(receiver)).await?;
    let mut answers = answers.into_inner();
    answers.message().await?;
    Ok((requests, answers))
}

fn requiring_leader<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let value = "true".parse().expect("is ASCII");
    request.metadata_mut().insert("hasleader", value);
    request
}

async fn one_member_down(both: &mut SideBySide) {
    // Removing another one would stop the cluster.
    both.same_for(|system| MemberRemoveRequest {
        id: system.member_id((system.asked + 2) % 3),
    })
    .await;
    let voter = MemberAddRequest {
        peer_ur_ls: vec!["http://127.0.0.1:1".to_owned()],
        is_learner: false,
    };
    let expected = ["unhealthy cluster", "http://127.0.0.1:1"];
    both.differ(known::ADDING_WHILE_DOWN, voter, expected).await;
}

async fn no_quorum(both: &mut SideBySide) {
    both.same(StatusRequest {}).await;
    both.same(RangeRequest {
        serializable: true,
        ..everything()
    })
    .await;
    both.compare("a read that requires a leader", async |system| {
        system
            .call_with_metadata(requiring_leader(everything()))
            .await
    })
    .await;
    both.compare("a lock that requires a leader", async |system| {
        let request = LockRequest {
            name: "lock".into(),
            lease: 7,
        };
        system.call_with_metadata(requiring_leader(request)).await
    })
    .await;
    both.same(HealthCheckRequest::default()).await;
    both.compare("MemberList without a quorum", async |system| {
        let answer = system
            .call(MemberListRequest {
                linearizable: false,
            })
            .await?;
        // Raftery has added a member before.
        Ok(answer
            .members
            .iter()
            .filter(|member| !member.name.is_empty())
            .count())
    })
    .await;
    let answers = both
        .run(async |system: &System| {
            let (read, write) =
                futures::future::join(system.call(everything()), system.call(put("a", "3"))).await;
            Ok([
                format!("read: {}", refusal(read)),
                format!("write: {}", refusal(write)),
            ])
        })
        .await;
    let expected = [
        "read: Unavailable: etcdserver: request timed out",
        "read: Unavailable: etcdserver: no leader",
    ];
    both.check_known(known::READS_WITHOUT_QUORUM, expected, &answers);
    let expected = [
        "write: DeadlineExceeded: context deadline exceeded",
        "write: Unavailable: etcdserver: ",
    ];
    both.check_known(known::WRITES_WITHOUT_QUORUM, expected, &answers);
}

fn refusal<T: Debug>(answer: Result<T, Status>) -> String {
    match answer {
        Ok(answer) => format!("{answer:?}"),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}
