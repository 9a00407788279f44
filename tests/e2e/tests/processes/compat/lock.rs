//! The Lock service.

use std::time::Duration;

use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{SideBySide, System};
use raftery_proto::etcdserverpb::{
    LeaseLeasesRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeResponse,
};
use raftery_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use tonic::{Request, Status};

use super::{everything, grant, known, range};

/// A client that hasn't got the lock after this time is waiting for it.
const WAITING: Duration = Duration::from_millis(500);

#[tokio::test(flavor = "multi_thread")]
pub(super) async fn locks_are_answered_as_by_etcd() -> Outcome {
    let mut both = SideBySide::start(1).await?;
    for id in [1, 2, 3] {
        both.same(grant(id, 1000)).await;
    }
    for request in [
        lock("name", 1),
        lock("other name", 1),
        lock("", 2),
        lock("name", 99),
    ] {
        both.same(request).await;
    }
    both.same(everything()).await;
    for key in ["name/1", "name/1", "", "not a lock"] {
        both.same(UnlockRequest { key: key.into() }).await;
    }
    both.same(everything()).await;
    both.compare("two clients wait in turn", wait_in_turn).await;
    both.compare("a client gives up", give_up).await;
    both.compare("Lock without a lease", lock_without_lease)
        .await;
    // The revisions differ afterwards.
    let again = both.run(async |system: &System| {
        system.call(lock("other name", 1)).await?;
        system.call(range("other name/1", "")).await
    });
    let again = again.await;
    both.check_known(known::REPEATED_LOCK, ["version: 1", "version: 2"], &again);
    Ok(())
}

fn lock(name: &'static str, lease: i64) -> LockRequest {
    LockRequest {
        name: name.into(),
        lease,
    }
}

async fn wait_in_turn(
    system: &System,
) -> Result<([bool; 3], [LockResponse; 3], RangeResponse), Status> {
    let first = system.call(lock("turns", 1)).await?;
    let mut second = Box::pin(system.call(lock("turns", 2)));
    let second_waits = tokio::time::timeout(WAITING, &mut second).await.is_err();
    let mut third = Box::pin(system.call(lock("turns", 3)));
    let third_waits = tokio::time::timeout(WAITING, &mut third).await.is_err();
    system
        .call(UnlockRequest {
            key: first.key.clone(),
        })
        .await?;
    let second = second.await?;
    let third_still_waits = tokio::time::timeout(WAITING, &mut third).await.is_err();
    system
        .call(UnlockRequest {
            key: second.key.clone(),
        })
        .await?;
    let third = third.await?;
    let waits = [second_waits, third_waits, third_still_waits];
    let left = system.call(everything()).await?;
    Ok((waits, [first, second, third], left))
}

/// The key of a client that stops waiting is deleted, so that it doesn't get the lock later.
async fn give_up(system: &System) -> Result<(bool, RangeResponse), Status> {
    system.call(lock("contended", 1)).await?;
    let mut request = Request::new(lock("contended", 2));
    request.set_timeout(WAITING);
    let has_lock = system.call_with_metadata(request).await.is_ok();
    let mut left = system.call(range("contended/", "contended0")).await?;
    for _ in 0..20 {
        if left.kvs.len() == 1 {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        left = system.call(range("contended/", "contended0")).await?;
    }
    Ok((has_lock, left))
}

/// The server grants a lease of its own.
async fn lock_without_lease(
    system: &System,
) -> Result<(LockResponse, LeaseTimeToLiveResponse), Status> {
    let locked = system.call(lock("own", 0)).await?;
    let leases = system.call(LeaseLeasesRequest {}).await?.leases;
    let own = leases.iter().find(|lease| ![1, 2, 3].contains(&lease.id));
    let id = own.map_or(0, |lease| lease.id);
    system.name_id(id, "<own lease>");
    let left = system
        .call(LeaseTimeToLiveRequest { id, keys: true })
        .await?;
    Ok((locked, left))
}
