//! The Maintenance service, and the version over HTTP.

use std::time::Duration;

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{Role, SideBySide, System};
use raftery_e2e::{http, wait};
use raftery_proto::etcdserverpb::alarm_request::AlarmAction;
use raftery_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, HashKvRequest, LeaseRevokeRequest,
    MoveLeaderRequest, StatusRequest,
};
use tonic::Status;

use super::{delete, everything, grant, known, put, txn};

/// Time limit for followers to apply a write.
const APPLIED_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn maintenance_is_answered_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    both.same(StatusRequest {}).await;
    for key in ["a", "b", "a"] {
        both.same(put(key, "1")).await;
    }
    hashes(&mut both).await;
    both.compare("Defragment", defragment).await;
    both.same(everything()).await;
    for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
        alarms(&mut both, alarm).await;
    }
    for path in ["version", "health"] {
        both.compare(path, async |system| {
            let url = format!("{}/{path}", system.cluster.nodes[0].client_url());
            http::get(&url)
                .await
                .map_err(|error| Status::internal(error.to_string()))
        })
        .await;
    }
    Ok(())
}

async fn hashes(both: &mut SideBySide) {
    for revision in [0, -1, 2, 3, 4, 5] {
        both.same(HashKvRequest { revision }).await;
    }
    both.same(CompactionRequest {
        revision: 3,
        physical: true,
    })
    .await;
    for revision in [0, 2] {
        both.same(HashKvRequest { revision }).await;
    }
    let expected = ["compact_revision: -1", "compact_revision: 3"];
    let request = HashKvRequest { revision: 3 };
    both.differ(known::HASH_OF_COMPACTION, request, expected)
        .await;
    // This hash covers everything that is stored, in the format of each system.
    both.compare("Hash", async |system| {
        let answer = system.client().await?.hash().await;
        let answer = answer.map_err(|error| Status::internal(error.to_string()))?;
        let revision = answer.header().map(etcd_client::ResponseHeader::revision);
        Ok((answer.hash() != 0, revision))
    })
    .await;
}

async fn defragment(system: &System) -> Result<etcd_client::DefragmentResponse, Status> {
    let answer = system.client().await?.defragment().await;
    answer.map_err(|error| Status::internal(error.to_string()))
}

/// Raises an alarm, sends requests, and takes it back.
async fn alarms(both: &mut SideBySide, alarm: AlarmType) {
    let request = |action: AlarmAction, member_id, alarm: AlarmType| AlarmRequest {
        action: action.into(),
        member_id,
        alarm: alarm.into(),
    };
    both.same(grant(1, 1000)).await;
    both.same(request(AlarmAction::Get, 0, AlarmType::None))
        .await;
    both.same(request(AlarmAction::Activate, 5, AlarmType::None))
        .await;
    both.same(request(AlarmAction::Deactivate, 5, alarm)).await;
    for raised in [true, false] {
        let action = if raised {
            AlarmAction::Activate
        } else {
            AlarmAction::Deactivate
        };
        // The second time, there is nothing left to change.
        for _ in 0..2 {
            both.same_for(|system| request(action, system.member_id(0), alarm))
                .await;
        }
        for listed in [AlarmType::None, AlarmType::Nospace, AlarmType::Corrupt] {
            both.same(request(AlarmAction::Get, 0, listed)).await;
        }
        both.same(StatusRequest {}).await;
        both.same(put("a", "2")).await;
        both.same(everything()).await;
        both.same(txn(vec![])).await;
        both.same(txn(vec![super::Request::RequestPut(put("a", "3"))]))
            .await;
        both.same(txn(vec![super::Request::RequestRange(everything())]))
            .await;
        both.same(grant(2, 1000)).await;
        both.same(LeaseRevokeRequest { id: 2 }).await;
        both.same(delete("b", "")).await;
        both.same(CompactionRequest {
            revision: 4,
            physical: false,
        })
        .await;
    }
    both.same(LeaseRevokeRequest { id: 1 }).await;
}

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn a_leader_and_its_followers_answer_as_those_of_etcd() -> Outcome {
    let mut both = SideBySide::start_with_fixed_timers(3, "compares responses by role").await?;
    for role in [Role::Follower, Role::Leader] {
        both.ask(role).await?;
        both.same(StatusRequest {}).await;
        both.same(put("a", "1")).await;
        both.same(everything()).await;
        both.same(grant(1, 1000)).await;
        both.same(LeaseRevokeRequest { id: 1 }).await;
        both.same(MoveLeaderRequest { target_id: 12345 }).await;
        both.same_for(|system| MoveLeaderRequest {
            target_id: system.member_id(system.asked),
        })
        .await;
    }
    // The leader hands over to the next member.
    both.same_for(|system| MoveLeaderRequest {
        target_id: system.member_id((system.asked + 1) % 3),
    })
    .await;
    both.compare("all members apply the writes", async |system| {
        let mut counts = Vec::new();
        for node in &system.cluster.nodes {
            let url = node.client_url();
            let applied = raftery_e2e::etcd::wait_for_revision(&url, 3, APPLIED_TIMEOUT).await;
            counts.push(applied.is_ok());
        }
        Ok(counts)
    })
    .await;
    both.ask(Role::Follower).await?;
    // The election doesn't need this follower, which knows no leader while it saves its vote.
    for system in [&both.etcd, &both.raftery] {
        let leader = system.member_id(system.leader().await?);
        wait::until("the leader is known", APPLIED_TIMEOUT, async || {
            let known = system.call(StatusRequest {}).await?.leader;
            anyhow::ensure!(known == leader, "the follower names {known:x}");
            Ok(())
        })
        .await?;
    }
    both.same(StatusRequest {}).await;
    both.same(everything()).await;
    Ok(())
}
