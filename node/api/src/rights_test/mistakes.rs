//! The mistakes that etcd has published, and their neighbours. Calls without any check are in `every_method`.

use prost::Message;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::etcdserverpb::request_op::Request as Op;
use raftery_state::QUICK_VISITS_MAX;
use raftery_state::auth::{Access, AuthChange, Permission};

use super::caller::{Way, method};
use super::{DENIED, Users, delete, put, range, txn, watch};

impl Users {
    /// Checks that Bob's request is refused in every way, and changes nothing.
    async fn refuses_bob(&self, name: &str, request: impl Message + std::fmt::Debug) {
        let (before, message) = (self.state().await, request.encode_to_vec());
        for way in Way::all_to(method(name)) {
            let error = self.bob.error_by(way, method(name), &message).await;
            assert_eq!(error, DENIED, "{way:?}: {request:?}");
        }
        assert_eq!(self.state().await, before, "{request:?}");
    }
}

/// Returns transactions that contain the operation at several depths, in the branch that is executed and in the
/// other one.
fn nestings(op: Op) -> Vec<pb::TxnRequest> {
    let mut level = vec![op];
    let mut all = Vec::new();
    for _ in 0..3 {
        let both_branches = level.into_iter().flat_map(|op| {
            let failure = txn([op.clone()]).success;
            [txn([op]), pb::TxnRequest { failure, ..txn([]) }]
        });
        let nested: Vec<_> = both_branches.collect();
        level = nested.iter().cloned().map(Op::RequestTxn).collect();
        all.extend(nested);
    }
    all
}

/// CVE-2026-33343.
#[tokio::test]
async fn nested_transactions_are_checked() {
    let users = Users::start().await;
    users.root.must("KV/Put", put("a/key", 0)).await;
    let operations = |key: &'static str| {
        let compare = vec![pb::Compare {
            key: key.into(),
            ..Default::default()
        }];
        [
            Op::RequestRange(range(key, "")),
            Op::RequestPut(put(key, 0)),
            Op::RequestDeleteRange(delete(key)),
            Op::RequestTxn(pb::TxnRequest { compare, ..txn([]) }),
        ]
    };
    for request in operations("a/key").into_iter().flat_map(nestings) {
        users.refuses_bob("KV/Txn", request).await;
    }
    for request in operations("b/key").into_iter().flat_map(nestings) {
        users.bob.must("KV/Txn", request).await;
    }
}

/// CVE-2026-44283.
#[tokio::test]
async fn a_previous_value_needs_the_right_to_read() {
    let users = Users::start().await;
    users.grant("bob", Access::Write, "a/").await;
    users.bob.must("KV/Put", put("a/key", 0)).await;
    let (mut put, mut delete) = (put("a/key", 0), delete("a/key"));
    (put.prev_kv, delete.prev_kv) = (true, true);
    users.refuses_bob("KV/Put", put.clone()).await;
    users.refuses_bob("KV/DeleteRange", delete.clone()).await;
    let operations = [Op::RequestPut(put), Op::RequestDeleteRange(delete)];
    for request in operations.into_iter().flat_map(nestings) {
        users.refuses_bob("KV/Txn", request).await;
    }
}

/// CVE-2026-44283.
#[tokio::test]
async fn a_put_with_a_lease_needs_the_right_to_its_keys() {
    let users = Users::start().await;
    users.lease(1, &["a/key"]).await;
    users.lease(2, &["b/other"]).await;
    users.refuses_bob("KV/Put", put("b/key", 1)).await;
    for request in nestings(Op::RequestPut(put("b/key", 1))) {
        users.refuses_bob("KV/Txn", request).await;
    }
    let own = txn([Op::RequestPut(put("b/key", 2))]);
    users.bob.must("KV/Txn", own).await;
}

/// GHSA-xg4h-6gfc-h4m8.
#[tokio::test]
async fn a_right_to_one_key_opens_no_range_from_that_key_on() {
    let users = Users::start().await;
    let permission = Permission {
        access: Access::Read,
        key: "a".into(),
        range_end: "".into(),
    };
    let role = "bob".into();
    let grant = AuthChange::GrantPermission { role, permission };
    users.change(grant).await;
    users.bob.must("Watch/Watch", watch("a", "")).await;
    for (key, end) in [("a", "\0"), ("a", "b"), ("a", "a\0\0"), ("", "\0")] {
        users.refuses_bob("Watch/Watch", watch(key, end)).await;
    }
    users.refuses_bob("KV/Range", range("a", "\0")).await;
    users.refuses_bob("KV/RangeStream", range("a", "\0")).await;
}

/// CVE-2023-32082.
#[tokio::test]
async fn the_keys_of_a_lease_need_the_right_to_read() {
    let users = Users::start().await;
    users.grant("bob", Access::Write, "a/").await;
    users.lease(1, &["a/secret name", "b/key"]).await;
    let request = |keys| pb::LeaseTimeToLiveRequest { id: 1, keys };
    let name = "Lease/LeaseTimeToLive";
    users.refuses_bob(name, request(true)).await;
    let mut answers = users.bob.open(name, request(false)).await;
    let answer: pb::LeaseTimeToLiveResponse = answers.next().await.unwrap();
    assert_eq!((answer.granted_ttl, answer.keys), (600, Vec::new()));
}

#[tokio::test]
async fn each_key_of_a_large_lease_in_several_ranges_counts() {
    let users = Users::start().await;
    users.grant("bob", Access::ReadWrite, "d/").await;
    users.lease(1, &[]).await;
    for prefix in ["b/", "d/"] {
        let keys: Vec<_> = (0..QUICK_VISITS_MAX + 100).collect();
        for numbers in keys.chunks(100) {
            let put = |number| Op::RequestPut(put(&format!("{prefix}{number}"), 1));
            users.bob.must("KV/Txn", txn(numbers.iter().map(put))).await;
        }
    }
    let status = pb::LeaseTimeToLiveRequest { id: 1, keys: true };
    let (renew, revoke) = (
        pb::LeaseKeepAliveRequest { id: 1 },
        pb::LeaseRevokeRequest { id: 1 },
    );

    // This key lies between the two ranges, after more keys than a quick check visits.
    users.root.must("KV/Put", put("c/key", 1)).await;
    users.refuses_bob("Lease/LeaseTimeToLive", status).await;
    users.refuses_bob("Lease/LeaseLeases", ()).await;
    users.refuses_bob("Lease/LeaseKeepAlive", renew).await;
    users.refuses_bob("KV/Put", put("b/key", 1)).await;
    users.refuses_bob("Lease/LeaseRevoke", revoke).await;

    users.root.must("KV/DeleteRange", delete("c/key")).await;
    users.bob.must("Lease/LeaseTimeToLive", status).await;
    users.bob.must("Lease/LeaseLeases", ()).await;
    users.bob.must("Lease/LeaseKeepAlive", renew).await;
    users.bob.must("KV/Put", put("b/key", 1)).await;
    users.bob.must("Lease/LeaseRevoke", revoke).await;
}
