//! Tests of the Lease service: times, errors and the order of answers, which must be etcd's.

use std::time::{Duration, Instant};

use futures::StreamExt;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use raftery_proto::etcdserverpb::lease_client::LeaseClient;
use tonic::Code;

use crate::testing::{Channel, TestMember};

/// How much longer than its time to live a lease may exist.
const OUTLIVES_MAX: Duration = Duration::from_secs(2);

struct Client {
    kv: KvClient<Channel>,
    leases: LeaseClient<Channel>,
}

impl Client {
    fn new(member: &TestMember) -> Self {
        Self {
            kv: KvClient::new(member.channel()),
            leases: LeaseClient::new(member.channel()),
        }
    }

    async fn grant(&mut self, id: i64, ttl: i64) -> Result<pb::LeaseGrantResponse, tonic::Status> {
        let request = pb::LeaseGrantRequest { id, ttl };
        Ok(self.leases.lease_grant(request).await?.into_inner())
    }

    async fn put(&mut self, key: &'static str, lease: i64) -> Result<(), tonic::Status> {
        let request = pb::PutRequest {
            key: key.into(),
            lease,
            ..Default::default()
        };
        self.kv.put(request).await.map(drop)
    }

    async fn exists(&mut self, key: &'static str) -> bool {
        let request = pb::RangeRequest {
            key: key.into(),
            ..Default::default()
        };
        let found = self.kv.range(request).await.unwrap();
        found.into_inner().count > 0
    }

    /// Waits until the key is gone. Returns how long it existed after `since`.
    async fn lifetime(&mut self, key: &'static str, since: Instant) -> Duration {
        while self.exists(key).await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        since.elapsed()
    }

    /// Renews the leases on one stream and returns their times to live.
    async fn keep_alive(&mut self, leases: &[i64]) -> Vec<i64> {
        let requests: Vec<_> = leases
            .iter()
            .map(|id| pb::LeaseKeepAliveRequest { id: *id })
            .collect();
        let stream = futures::stream::iter(requests);
        let answers = self.leases.lease_keep_alive(stream).await.unwrap();
        let answers: Vec<_> = answers.into_inner().map(Result::unwrap).collect().await;
        let ids: Vec<_> = answers.iter().map(|answer| answer.id).collect();
        assert_eq!(ids, leases, "the order is that of the requests");
        answers.into_iter().map(|answer| answer.ttl).collect()
    }

    async fn time_to_live(&mut self, id: i64) -> pb::LeaseTimeToLiveResponse {
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        let answer = self.leases.lease_time_to_live(request).await.unwrap();
        answer.into_inner()
    }
}

fn assert_is(error: &tonic::Status, code: Code, message: &str) {
    let expected = format!("etcdserver: {message}");
    assert_eq!((error.code(), error.message()), (code, expected.as_str()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_lives_as_long_as_its_lease_is_renewed() {
    let member = TestMember::start().await;
    let mut client = Client::new(&member);
    client.grant(7, 2).await.unwrap();
    client.put("renewed", 7).await.unwrap();
    let granted = Instant::now();
    client.grant(8, 1).await.unwrap();
    client.put("forgotten", 8).await.unwrap();
    let mut renewed = granted;
    while granted.elapsed() < Duration::from_secs(4) {
        renewed = Instant::now();
        // The answer is a second less if this machine is so busy that the renewal took long.
        let ttl = client.keep_alive(&[7]).await;
        assert!(ttl == [2] || ttl == [1], "{ttl:?}");
        tokio::time::sleep(Duration::from_millis(300)).await;
        assert!(client.exists("renewed").await);
        assert!(client.exists("forgotten").await || granted.elapsed() >= Duration::from_secs(1));
    }
    assert!(!client.exists("forgotten").await);
    let lived = client.lifetime("renewed", renewed).await;
    assert!(lived >= Duration::from_secs(2), "{lived:?}");
    assert!(lived < Duration::from_secs(2) + OUTLIVES_MAX, "{lived:?}");
    assert_eq!(client.keep_alive(&[7]).await, [0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_granted_listed_and_revoked_as_in_etcd() {
    let member = TestMember::start().await;
    let mut client = Client::new(&member);
    let chosen = client.grant(0, -5).await.unwrap();
    assert!(chosen.id > 0);
    assert_eq!(chosen.ttl, 1, "the shortest time to live");
    let granted = client.grant(7, 60).await.unwrap();
    assert_eq!((granted.id, granted.ttl), (7, 60));
    assert_eq!(granted.header.map(|header| header.revision), Some(1));
    let error = client.grant(7, 60).await.unwrap_err();
    assert_is(&error, Code::FailedPrecondition, "lease already exists");
    let error = client.grant(8, 9_000_000_001).await.unwrap_err();
    assert_is(&error, Code::OutOfRange, "too large lease TTL");
    let error = client.put("a", 9).await.unwrap_err();
    assert_is(&error, Code::NotFound, "requested lease not found");

    for key in ["b", "a"] {
        client.put(key, 7).await.unwrap();
    }
    let status = client.time_to_live(7).await;
    assert!((58..60).contains(&status.ttl), "{status:?}");
    assert_eq!(status.granted_ttl, 60);
    assert_eq!(status.keys, ["a", "b"]);
    let unknown = client.time_to_live(9).await;
    assert_eq!((unknown.id, unknown.ttl, unknown.granted_ttl), (9, -1, 0));

    // Many leases, so that the list is long enough to be sent in pieces.
    for id in 1_000..2_500 {
        client.grant(id, 100).await.unwrap();
    }
    let all: Vec<i64> = (1_000..2_500).collect();
    let listed = client.leases.lease_leases(pb::LeaseLeasesRequest {});
    let listed = listed.await.unwrap().into_inner().leases;
    let listed: Vec<_> = listed.into_iter().map(|lease| lease.id).collect();
    assert!(listed.ends_with(&all), "{} leases", listed.len());
    assert!(listed.contains(&7));
    // After the list: groups of renewals run side by side, and may change the order of the deadlines.
    let ttls = client.keep_alive(&all).await;
    assert!(ttls.iter().all(|ttl| (95..=100).contains(ttl)));

    let revoke = pb::LeaseRevokeRequest { id: 7 };
    let revoked = client.leases.lease_revoke(revoke).await.unwrap();
    let header = revoked.into_inner().header.unwrap();
    assert_eq!(header.revision, 4, "both keys are deleted in one revision");
    assert!(!client.exists("a").await && !client.exists("b").await);
    let error = client.leases.lease_revoke(revoke).await.unwrap_err();
    assert_is(&error, Code::NotFound, "requested lease not found");
}
