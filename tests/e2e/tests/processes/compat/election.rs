//! The Election service.

use std::time::Duration;

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{SideBySide, System};
use raftery_proto::v3electionpb::election_client::ElectionClient;
use raftery_proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ResignRequest,
};
use tonic::{Status, Streaming};

use super::{everything, grant, known};

/// A candidate that hasn't won after this time is waiting.
const WAITING: Duration = Duration::from_millis(500);
const OBSERVED_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn elections_are_answered_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    for id in [1, 2, 3] {
        both.same(grant(id, 1000)).await;
    }
    let of = |name: &'static str| LeaderRequest { name: name.into() };
    both.same(of("post")).await;
    for request in [
        campaign("post", 1, "one"),
        campaign("", 2, ""),
        campaign("post", 99, "no such lease"),
    ] {
        both.same(request).await;
        both.same(of("post")).await;
    }
    both.compare("the leader campaigns with another value", async |system| {
        Ok(system.call(campaign("post", 1, "another")).await?.leader)
    })
    .await;
    both.same(of("post")).await;
    both.same(of("")).await;
    both.same(everything()).await;
    leader_keys(&mut both).await;
    both.compare("a campaign that is observed", succeed_in_turn)
        .await;
    both.same(everything()).await;
    // The revisions differ afterwards.
    let again = both.run(async |system: &System| {
        system.call(campaign("post", 1, "another")).await?;
        system.call(of("post")).await
    });
    let again = again.await;
    both.check_known(known::REPEATED_LOCK, ["version: 2", "version: 3"], &again);
    Ok(())
}

fn campaign(name: &'static str, lease: i64, value: &'static str) -> CampaignRequest {
    CampaignRequest {
        name: name.into(),
        lease,
        value: value.into(),
    }
}

/// Proclaims and resigns with keys that belong to a leader or not.
async fn leader_keys(both: &mut SideBySide) {
    let won = both.same(campaign("keys", 1, "one")).await.etcd;
    let leader = won.ok().and_then(|won| won.leader).unwrap_or_default();
    for leader in [
        None,
        Some(LeaderKey::default()),
        Some(LeaderKey {
            rev: leader.rev + 1,
            ..leader.clone()
        }),
        Some(LeaderKey {
            key: "keys/2".into(),
            ..leader.clone()
        }),
        Some(LeaderKey {
            lease: 99,
            ..leader.clone()
        }),
        Some(LeaderKey {
            name: "other".into(),
            ..leader.clone()
        }),
        Some(leader.clone()),
    ] {
        both.same(ProclaimRequest {
            leader: leader.clone(),
            value: "two".into(),
        })
        .await;
        both.same(everything()).await;
    }
    for leader in [
        None,
        Some(LeaderKey {
            rev: leader.rev + 1,
            ..leader.clone()
        }),
        Some(leader.clone()),
        Some(leader),
    ] {
        both.same(ResignRequest { leader }).await;
        both.same(everything()).await;
    }
}

/// One candidate leads, proclaims and resigns while another waits and a third client observes.
async fn succeed_in_turn(
    system: &System,
) -> Result<(bool, [CampaignResponse; 2], Vec<LeaderResponse>), Status> {
    let first = system.call(campaign("turns", 1, "first")).await?;
    let request = LeaderRequest {
        name: "turns".into(),
    };
    let stream = ElectionClient::new(system.channel())
        .observe(request)
        .await?;
    let mut stream = stream.into_inner();
    let mut observed = vec![next(&mut stream).await?];
    let mut second = Box::pin(system.call(campaign("turns", 2, "second")));
    let second_waits = tokio::time::timeout(WAITING, &mut second).await.is_err();
    let proclaim = ProclaimRequest {
        leader: first.leader.clone(),
        value: "still first".into(),
    };
    system.call(proclaim).await?;
    observed.push(next(&mut stream).await?);
    system
        .call(ResignRequest {
            leader: first.leader.clone(),
        })
        .await?;
    let second = second.await?;
    observed.push(next(&mut stream).await?);
    Ok((second_waits, [first, second], observed))
}

async fn next(stream: &mut Streaming<LeaderResponse>) -> Result<LeaderResponse, Status> {
    let message = tokio::time::timeout(OBSERVED_TIMEOUT, stream.message()).await;
    let message = message.map_err(|_| Status::deadline_exceeded("no leader was observed"))??;
    message.ok_or_else(|| Status::cancelled("the server has ended the stream"))
}
