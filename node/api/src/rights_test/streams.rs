//! A stream ends when its user loses a right that it uses, and only then.

use raftery_proto::etcdserverpb as pb;
use raftery_proto::v3electionpb::{LeaderRequest, LeaderResponse};
use raftery_proto::v3lockpb::{LockRequest, LockResponse};
use raftery_state::auth::{Access, AuthChange, PasswordHash, ROOT};
use tokio::time::{Duration, Instant, sleep, timeout};
use tonic::Code;

use super::caller::Caller;
use super::{DENIED, INVALID_TOKEN, Users, delete, put, range, watch};

/// The ways in which Alice can lose her keys.
fn losses() -> [AuthChange; 5] {
    let (name, role) = (|| "alice".to_owned(), || "alice".to_owned());
    [
        revoke("alice", "a/", "a0"),
        AuthChange::RevokeRole {
            name: name(),
            role: role(),
        },
        AuthChange::DeleteRole { role: role() },
        AuthChange::DeleteUser { name: name() },
        AuthChange::ChangePassword {
            name: name(),
            password: PasswordHash(Vec::new()),
        },
    ]
}

fn revoke(role: &str, key: &'static str, range_end: &'static str) -> AuthChange {
    AuthChange::RevokePermission {
        role: role.into(),
        key: key.into(),
        range_end: range_end.into(),
    }
}

/// Runs a test for each of the losses, with a member of its own.
async fn for_each_loss(test: impl AsyncFn(Users, AuthChange)) {
    let run = async |loss| test(Users::start().await, loss).await;
    futures::future::join_all(losses().map(run)).await;
}

impl Users {
    /// Takes rights away that Alice's streams don't use.
    async fn revoke_others(&self) {
        self.grant("alice", Access::ReadWrite, "c/").await;
        self.change(revoke("alice", "c/", "c0")).await;
        let name = "bob".into();
        self.change(AuthChange::DeleteUser { name }).await;
    }

    /// Writes more than a stream holds in its buffers.
    async fn put_large_values(&self) {
        for number in 0..8 {
            let large = pb::PutRequest {
                value: vec![7; 512 << 10].into(),
                ..put(&format!("a/{number}"), 0)
            };
            self.root.must("KV/Put", large).await;
        }
    }

    async fn wait_for_keys(&self, count: i64) {
        let counted = async {
            loop {
                let mut answers = self.root.open("KV/Range", range("a/", "a0")).await;
                if answers.next::<pb::RangeResponse>().await.unwrap().count == count {
                    return;
                }
                sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(Duration::from_secs(30), counted).await.unwrap();
    }
}

#[tokio::test]
async fn a_watch_ends_before_it_delivers_a_later_write() {
    for_each_loss(async |users, loss| {
        let mut streams = Vec::new();
        for _ in 0..2 {
            let mut stream = users.alice.open("Watch/Watch", watch("a/", "a0")).await;
            assert!(stream.next::<pb::WatchResponse>().await.unwrap().created);
            streams.push(stream);
        }
        users.revoke_others().await;
        users.root.must("KV/Put", put("a/before", 0)).await;
        for stream in &mut streams {
            let response: pb::WatchResponse = stream.next().await.unwrap();
            assert_eq!(response.events.len(), 1);
        }
        users.change(loss).await;
        // The first stream ends although nothing is written.
        for mut stream in streams {
            let end = stream.next::<pb::WatchResponse>().await.unwrap_err();
            assert_eq!(end.code(), Code::Unavailable, "{end}");
            users.root.must("KV/Put", put("a/after", 0)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_cancelled_watcher_needs_no_right() {
    let users = Users::start().await;
    users.grant("alice", Access::Read, "c/").await;
    let (requests, mut responses) = users.alice.open_both_ways("Watch/Watch").await;
    let cancel = pb::WatchCancelRequest { watch_id: 0 };
    let cancel = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CancelRequest(cancel)),
    };
    for (request, expected) in [
        (watch("c/", "c0"), (0, false)),
        (watch("b/", "b0"), (-1, true)),
        (watch("a/", "a0"), (1, false)),
        (cancel, (0, true)),
    ] {
        requests.send(&request);
        let response: pb::WatchResponse = responses.next().await.unwrap();
        assert_eq!((response.watch_id, response.canceled), expected);
    }
    users.change(revoke("alice", "c/", "c0")).await;
    users.root.must("KV/Put", put("a/key", 0)).await;
    let response: pb::WatchResponse = responses.next().await.unwrap();
    assert_eq!((response.watch_id, response.events.len()), (1, 1));
    users.change(revoke("alice", "a/", "a0")).await;
    assert_eq!(responses.end().await, Code::Unavailable);
}

#[tokio::test]
async fn an_anonymous_watch_ends_when_authentication_is_turned_on() {
    let users = Users::start().await;
    users.change(AuthChange::Disable).await;
    let nobody = Caller::anonymous(&users.member);
    let mut stream = nobody.open("Watch/Watch", watch("a/", "a0")).await;
    assert!(!stream.next::<pb::WatchResponse>().await.unwrap().canceled);
    nobody.must("Auth/AuthEnable", ()).await;
    let root = nobody.log_in(ROOT).await;
    root.must("KV/Put", put("a/key", 0)).await;
    let end = stream.next::<pb::WatchResponse>().await.unwrap_err();
    assert_eq!(end.code(), Code::Unavailable, "{end}");
}

#[tokio::test]
async fn an_observer_ends_before_it_delivers_a_later_value() {
    for_each_loss(async |users, loss| {
        let proclaim = async || users.root.must("KV/Put", put("a/leader/1", 0)).await;
        proclaim().await;
        let name = "a/leader".into();
        let observed = users.alice.open("Election/Observe", LeaderRequest { name });
        let mut leaders = observed.await;
        leaders.next::<LeaderResponse>().await.unwrap();
        users.revoke_others().await;
        proclaim().await;
        let leader: LeaderResponse = leaders.next().await.unwrap();
        assert_eq!(leader.kv.unwrap().version, 2);
        users.change(loss).await;
        proclaim().await;
        let end = leaders.next::<LeaderResponse>().await.unwrap_err();
        assert_eq!(end.code(), Code::Unavailable, "{end}");
    })
    .await;
}

#[tokio::test]
async fn a_waiting_lock_ends_and_gives_its_place_up() {
    for_each_loss(async |users, loss| {
        users.lease(1, &["a/lock/1"]).await;
        let lock = async |lease| {
            users.lease(lease, &[]).await;
            let name = "a/lock".into();
            let request = LockRequest { name, lease };
            let mut answers = users.alice.open("Lock/Lock", request).await;
            answers.next::<LockResponse>().await
        };
        let (locked, ()) = tokio::join!(lock(2), async {
            users.wait_for_keys(2).await;
            users.revoke_others().await;
            users.root.must("KV/DeleteRange", delete("a/lock/1")).await;
        });
        assert_eq!(locked.unwrap().key, "a/lock/2");
        let (locked, ()) = tokio::join!(lock(3), async {
            users.wait_for_keys(2).await;
            users.change(loss).await;
        });
        // The call may lose the right before it has begun to wait.
        let error = locked.unwrap_err();
        let is_refused = [DENIED, INVALID_TOKEN].map(|it| error.message().ends_with(it));
        assert!(
            error.code() == Code::Unavailable || is_refused.contains(&true),
            "{error}"
        );
        users.wait_for_keys(1).await;
    })
    .await;
}

#[tokio::test]
async fn a_keep_alive_ends_at_its_next_renewal() {
    for_each_loss(async |users, loss| {
        users.lease(1, &["a/key"]).await;
        let (requests, mut responses) = users.alice.open_both_ways("Lease/LeaseKeepAlive").await;
        let mut renew = async || {
            requests.send(&pb::LeaseKeepAliveRequest { id: 1 });
            responses.next::<pb::LeaseKeepAliveResponse>().await
        };
        assert!(renew().await.unwrap().ttl > 0);
        users.revoke_others().await;
        assert!(renew().await.unwrap().ttl > 0);
        users.change(loss).await;
        let end = renew().await.unwrap_err();
        assert!([DENIED, INVALID_TOKEN].contains(&end.message()), "{end}");
    })
    .await;
}

#[tokio::test]
async fn a_forbidden_lease_holds_up_no_permitted_one() {
    let users = Users::start().await;
    for (lease, key) in [(1, "a/1"), (2, "b/2"), (3, "a/3")] {
        users.lease(lease, &[key]).await;
    }
    let (requests, mut responses) = users.alice.open_both_ways("Lease/LeaseKeepAlive").await;
    for id in [2, 3, 2, 1] {
        requests.send(&pb::LeaseKeepAliveRequest { id });
    }
    for id in [3, 1] {
        let renewed: pb::LeaseKeepAliveResponse = responses.next().await.unwrap();
        assert_eq!((renewed.id, renewed.ttl > 0), (id, true));
    }
    assert_eq!(responses.next::<()>().await.unwrap_err().message(), DENIED);
}

#[tokio::test]
async fn renewals_on_a_stream_extend_its_token() {
    const TTL: Duration = Duration::from_secs(2);
    let users = Users::with_token_ttl(TTL).await;
    users.lease(1, &[]).await;
    // On a machine that stalls for the whole time to live, a token ends rightly. The test then starts anew.
    'attempt: loop {
        let mut used = Instant::now();
        let alice = users.alice.log_in("alice").await;
        let (requests, mut responses) = alice.open_both_ways("Lease/LeaseKeepAlive").await;
        let opened = Instant::now();
        while opened.elapsed() < TTL + TTL / 4 {
            sleep(TTL / 20).await;
            let before = std::mem::replace(&mut used, Instant::now());
            requests.send(&pb::LeaseKeepAliveRequest { id: 1 });
            let renewed = responses.next::<()>().await;
            if before.elapsed() >= TTL {
                continue 'attempt;
            }
            renewed.unwrap();
        }
        let error = alice.error("KV/Range", range("a/key", "")).await;
        if used.elapsed() < TTL {
            assert_eq!(error, "");
            // Bob has only logged in.
            assert_eq!(
                users.bob.error("KV/Range", range("b/key", "")).await,
                INVALID_TOKEN
            );
            return;
        }
    }
}

#[tokio::test]
async fn a_stream_of_a_range_ends_early() {
    for_each_loss(async |users, loss| {
        users.put_large_values().await;
        let mut chunks = users.alice.open("KV/RangeStream", range("a/", "a0")).await;
        chunks.next::<()>().await.unwrap();
        users.revoke_others().await;
        chunks.next::<()>().await.unwrap();
        users.change(loss).await;
        let end = chunks.next::<()>().await.unwrap_err();
        assert_eq!(end.code(), Code::Unavailable, "{end}");
    })
    .await;
}

#[tokio::test]
async fn a_snapshot_ends_early_without_the_role_root() {
    let users = Users::start().await;
    users.put_large_values().await;
    let (name, role) = (|| "alice".to_owned(), || ROOT.to_owned());
    let [grant, demote] = [
        AuthChange::GrantRole {
            name: name(),
            role: role(),
        },
        AuthChange::RevokeRole {
            name: name(),
            role: role(),
        },
    ];
    for (change, expected) in [
        (revoke("alice", "a/", "a0"), Code::Ok),
        (demote, Code::Unavailable),
        (AuthChange::DeleteUser { name: name() }, Code::Unavailable),
    ] {
        users.change(grant.clone()).await;
        let mut chunks = users.alice.open("Maintenance/Snapshot", ()).await;
        chunks.next::<()>().await.unwrap();
        users.change(change).await;
        assert_eq!(chunks.end().await, expected);
    }
}
