//! The Lease service: grants, renewals, attached keys and expiry.

use std::time::{Duration, Instant};

use futures::channel::mpsc;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{SideBySide, System};
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use raftery_proto::etcdserverpb::request_op::Request;
use raftery_proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest,
};
use tonic::Status;

use super::{delete, everything, grant, put, txn};

/// The longest lifetime that etcd grants.
const TTL_SECONDS_MAX: i64 = 9_000_000_000;
/// The shortest lifetime that etcd grants with an election timeout of 1 s.
const SHORT_TTL: Duration = Duration::from_secs(2);
/// Both systems may need this long to notice that a lease has expired, on a busy machine.
const EXPIRY_DELAY_MAX: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn leases_are_answered_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    grants(&mut both).await;
    attached_keys(&mut both).await;
    renewals(&mut both).await;
    revocations(&mut both).await;
    Ok(())
}

fn time_to_live(id: i64) -> LeaseTimeToLiveRequest {
    LeaseTimeToLiveRequest { id, keys: true }
}

async fn grants(both: &mut SideBySide) {
    both.same(LeaseLeasesRequest {}).await;
    for (id, ttl) in [
        (1, 100),
        (1, 100),
        (1, 0),
        (2, 0),
        (3, -5),
        (4, 1),
        (5, TTL_SECONDS_MAX),
        (6, TTL_SECONDS_MAX + 1),
        (i64::MAX, 100),
        (-7, 100),
    ] {
        both.same(grant(id, ttl)).await;
        both.same(time_to_live(id)).await;
    }
    both.same(time_to_live(0)).await;
    // These would expire soon, at slightly different times.
    for id in [2, 3, 4] {
        both.same(LeaseRevokeRequest { id }).await;
    }
    // The server chooses the ID.
    both.compare("LeaseGrant without an ID", async |system| {
        let granted = system.call(grant(0, 100)).await?;
        system.name_id(granted.id, "<chosen lease>");
        let left = system.call(time_to_live(granted.id)).await?;
        system.call(LeaseRevokeRequest { id: granted.id }).await?;
        Ok((granted.id > 0, granted, left))
    })
    .await;
}

async fn attached_keys(both: &mut SideBySide) {
    let with_lease = |key, lease| PutRequest {
        lease,
        ..put(key, "1")
    };
    for id in [10, 11] {
        both.same(grant(id, 1000)).await;
    }
    for request in [
        with_lease("a", 10),
        with_lease("b", 10),
        with_lease("c", 10),
        with_lease("d", 10),
        // Keys move to another lease, leave their lease, or keep it.
        with_lease("a", 11),
        put("b", "2"),
        PutRequest {
            ignore_lease: true,
            ..put("c", "2")
        },
        with_lease("e", 12),
    ] {
        both.same(request).await;
        both.same(time_to_live(10)).await;
        both.same(time_to_live(11)).await;
    }
    both.same(delete("d", "")).await;
    both.same(txn(vec![Request::RequestPut(with_lease("f", 10))]))
        .await;
    both.same(time_to_live(10)).await;
    both.same(LeaseTimeToLiveRequest {
        id: 10,
        keys: false,
    })
    .await;
    both.same(everything()).await;
}

async fn renewals(both: &mut SideBySide) {
    for ids in [vec![10], vec![99], vec![10, 99, 0, 11, 10]] {
        let what = format!("LeaseKeepAlive {ids:?}");
        both.compare(&what, async |system| keep_alive(system, &ids).await)
            .await;
    }
}

/// Sends one request after the other on a stream, and ends it.
async fn keep_alive(system: &System, ids: &[i64]) -> Result<Vec<LeaseKeepAliveResponse>, Status> {
    let (requests, receiver) = mpsc::unbounded();
    let send = |id| {
        let sent = requests.unbounded_send(LeaseKeepAliveRequest { id });
        sent.map_err(|_| Status::cancelled("the server has closed the stream"))
    };
    // etcd opens the stream with the first answer.
    send(ids[0])?;
    let mut client = LeaseClient::new(system.channel());
    let mut stream = client.lease_keep_alive(receiver).await?.into_inner();
    let mut answers = Vec::new();
    for next in ids[1..].iter().map(Some).chain([None]) {
        answers.extend(stream.message().await?);
        if let Some(id) = next {
            send(*id)?;
        }
    }
    drop(requests);
    answers.extend(stream.message().await?);
    for answer in &mut answers {
        // A renewal that takes long on a busy machine grants a few seconds less.
        answer.ttl = (answer.ttl + 9) / 10 * 10;
    }
    Ok(answers)
}

async fn revocations(both: &mut SideBySide) {
    // All keys are deleted in one revision.
    for id in [10, 10, 11, 99, 0, -7] {
        both.same(LeaseRevokeRequest { id }).await;
        both.same(everything()).await;
    }
    both.same(LeaseLeasesRequest {}).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_expire_in_time_unless_they_are_renewed() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    both.compare("expiry", async |system| {
        let began = Instant::now();
        for (id, key) in [(1, "expires"), (2, "renewed")] {
            system
                .call(grant(id, SHORT_TTL.as_secs().cast_signed()))
                .await?;
            system
                .call(PutRequest {
                    lease: id,
                    ..put(key, "1")
                })
                .await?;
        }
        let mut left = system.call(everything()).await?;
        while left.kvs.len() == 2 && began.elapsed() < SHORT_TTL + EXPIRY_DELAY_MAX {
            keep_alive(system, &[2]).await?;
            tokio::time::sleep(Duration::from_millis(100)).await;
            left = system.call(everything()).await?;
        }
        let is_early = began.elapsed() < SHORT_TTL;
        let expired = system.call(time_to_live(1)).await?;
        let renewed = system.call(time_to_live(2)).await?;
        Ok((is_early, left, expired, renewed))
    })
    .await;
    Ok(())
}
