//! The console's calls show only a user's own keys, and each call is counted for its user however it ends.

use prost::Message;
use raftery_proto::insight as pb;
use raftery_state::auth::Access;

use super::caller::Caller;
use super::{DENIED, Users, put, range, watch};

async fn ask<A: Message + Default>(caller: &Caller, name: &str, request: impl Message) -> A {
    caller.open(name, request).await.next().await.unwrap()
}

async fn children(caller: &Caller, prefix: &'static str) -> Vec<String> {
    let request = pb::UsageRequest {
        prefix: prefix.into(),
    };
    let answer: pb::UsageResponse = ask(caller, "Insight/Usage", request).await;
    let describe = |it: &pb::Child| format!("{} {}", it.name.escape_ascii(), it.size.unwrap().keys);
    let mut children = Vec::from_iter(answer.children.iter().map(describe));
    children.sort();
    assert_eq!(answer.count, children.len() as u64);
    children
}

#[tokio::test]
async fn sizes_and_locks_count_only_readable_keys() {
    let users = Users::start().await;
    users.grant("alice", Access::Read, "b/shared/").await;
    users.grant("alice", Access::Write, "c/").await;
    users
        .lease(1, &["a/lock/1", "b/lock/1", "b/shared/x", "c/lock/1"])
        .await;
    assert_eq!(children(&users.root, "").await, ["a/ 1", "b/ 2", "c/ 1"]);
    assert_eq!(children(&users.alice, "").await, ["a/ 1", "b/ 1"]);
    assert_eq!(children(&users.alice, "b/").await, ["b/shared/ 1"]);
    let request = pb::UsageRequest {
        prefix: "c/".into(),
    };
    assert_eq!(users.alice.error("Insight/Usage", request).await, DENIED);
    let answer: pb::LocksResponse = ask(&users.alice, "Insight/Locks", ()).await;
    assert_eq!(
        Vec::from_iter(answer.locks.iter().map(|it| &it.key)),
        ["a/lock/1"]
    );
}

#[tokio::test]
async fn calls_are_counted_by_code_and_by_user() {
    let users = Users::start().await;
    // A call counts as cancelled unless its client waits for the status.
    for mut answers in [
        users.alice.open("KV/Put", put("a/key", 0)).await,
        users.alice.open("KV/Range", range("a/key", "")).await,
        users.bob.open("KV/Range", range("a/key", "")).await,
    ] {
        answers.end().await;
    }
    drop(users.bob.open("Watch/Watch", watch("b/", "b0")).await);

    let page = users.member.handle.metrics().encode();
    for (code, method, service, kind, count) in [
        ("OK", "Put", "KV", "unary", 1),
        ("OK", "Range", "KV", "unary", 1),
        ("PermissionDenied", "Range", "KV", "unary", 1),
        ("Unavailable", "Range", "KV", "unary", 0),
        ("Canceled", "Watch", "Watch", "bidi_stream", 1),
    ] {
        let line = format!(
            "grpc_server_handled_total{{grpc_code=\"{code}\",grpc_method=\"{method}\",\
             grpc_service=\"etcdserverpb.{service}\",grpc_type=\"{kind}\"}} {count}\n"
        );
        assert!(page.contains(&line), "{line}");
    }
    let busiest = users
        .member
        .handle
        .accounts()
        .busiest(std::time::Instant::now(), 9);
    let of = |user: &str| {
        busiest
            .iter()
            .find(|it| *it.name.user == *user)
            .unwrap()
            .total
    };
    assert_eq!((of("alice").requests, of("bob").requests), (2, 2));
    let requests = put("a/key", 0).encoded_len() + range("a/key", "").encoded_len();
    assert_eq!(of("alice").received_bytes, 2 * 5 + requests as u64);
    assert!(of("alice").sent_bytes > "a/keyvalue".len() as u64);
}
