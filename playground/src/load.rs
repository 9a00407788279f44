//! A light load, so that each page of the console has something to show: orders, a setting that changes, and workers
//! that take turns with a lock.

use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use raftery_client::{Authorized, Endpoints, Session};
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::cluster_client::ClusterClient;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use serde_json::json;
use tokio::time::sleep;
use tonic::Status;

const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const ORDER_PERIOD: Duration = Duration::from_millis(120);
const ORDERS: u64 = 300;
/// The setting changes after so many orders.
const ORDERS_PER_SETTING: u64 = 100;
const WORKERS: u64 = 3;
const LEASE_SECONDS: i64 = 15;
const RENEWAL_PERIOD: Duration = Duration::from_secs(3);
/// A worker claims the lock for so many renewals, and then goes to the end of the queue.
const RENEWALS_PER_CLAIM: u64 = 10;

/// Succeeds once the cluster has a leader.
pub(super) async fn read(endpoints: &Rc<Endpoints>) -> Result<(), Status> {
    let session = Session::new(endpoints.clone());
    // A get that waits for the first election would stand out in the console's plot.
    let members = pb::MemberListRequest { linearizable: true };
    call(&session, async |channel| {
        ClusterClient::new(channel).member_list(members).await
    })
    .await?;
    let request = pb::RangeRequest {
        key: "/shop/settings".into(),
        ..Default::default()
    };
    let read = async |channel| KvClient::new(channel).range(request.clone()).await;
    call(&session, read).await.map(drop)
}

/// Faults make calls fail. The load then goes on with its next step.
pub(super) async fn run(endpoints: &Rc<Endpoints>) -> Infallible {
    let session = Session::new(endpoints.clone());
    tokio::select! {
        mut nevers = join_all((0..endpoints.all.len()).map(|at| take_orders(endpoints, at))) => nevers.remove(0),
        mut nevers = join_all((0..WORKERS).map(|worker| work(&session, worker))) => nevers.remove(0),
    }
}

/// Stays with one member, so that the console shows what the clients of each member feel.
async fn take_orders(endpoints: &Endpoints, position: usize) -> Infallible {
    let session = &Session::new(Rc::new(Endpoints {
        all: vec![endpoints.all[position].clone()],
        user: None,
    }));
    let mut number = position as u64;
    loop {
        let (id, region) = (
            number % ORDERS,
            ["eu", "eu", "eu", "us", "us", "asia"][(number % 6) as usize],
        );
        let order = json!({ "order": number, "items": 1 + number % 4, "state": "paid" });
        let _ = put(
            session,
            format!("/shop/orders/{region}/{id:04}"),
            order.to_string(),
            0,
        )
        .await;
        if number.is_multiple_of(ORDERS_PER_SETTING) {
            let settings = json!({ "currency": "EUR", "discount": number / ORDERS_PER_SETTING % 20, "open": true });
            let _ = put(
                session,
                "/shop/settings".to_owned(),
                format!("{settings:#}"),
                0,
            )
            .await;
        }
        number += endpoints.all.len() as u64;
        sleep(ORDER_PERIOD).await;
    }
}

async fn work(session: &Session, worker: u64) -> Infallible {
    let mut renewals = RENEWALS_PER_CLAIM * (worker + 1) / WORKERS;
    loop {
        let _ = claim(session, worker, renewals).await;
        renewals = RENEWALS_PER_CLAIM;
        sleep(CALL_TIMEOUT).await;
    }
}

async fn claim(session: &Session, worker: u64, renewals: u64) -> Result<(), Status> {
    let grant = async |channel| {
        LeaseClient::new(channel)
            .lease_grant(pb::LeaseGrantRequest {
                ttl: LEASE_SECONDS,
                id: 0,
            })
            .await
    };
    let id = call(session, grant).await?.into_inner().id;
    put(
        session,
        format!("/shop/locks/billing/{id:x}"),
        format!("worker-{worker}"),
        id,
    )
    .await?;
    for _ in 0..renewals {
        let renew = async |channel| {
            let requests = futures::stream::iter([pb::LeaseKeepAliveRequest { id }]);
            let mut answers = LeaseClient::new(channel)
                .lease_keep_alive(requests)
                .await?
                .into_inner();
            while answers.message().await?.is_some() {}
            Ok(())
        };
        call(session, renew).await?;
        sleep(RENEWAL_PERIOD).await;
    }
    let revoke = async |channel| {
        LeaseClient::new(channel)
            .lease_revoke(pb::LeaseRevokeRequest { id })
            .await
    };
    call(session, revoke).await.map(drop)
}

async fn put(session: &Session, key: String, value: String, lease: i64) -> Result<(), Status> {
    let request = pb::PutRequest {
        key: key.into(),
        value: value.into(),
        lease,
        ..Default::default()
    };
    call(session, async |channel| {
        KvClient::new(channel).put(request.clone()).await
    })
    .await
    .map(drop)
}

async fn call<T>(
    session: &Session,
    call: impl AsyncFn(Authorized) -> Result<T, Status>,
) -> Result<T, Status> {
    session.call(CALL_TIMEOUT, Duration::ZERO, call).await
}
