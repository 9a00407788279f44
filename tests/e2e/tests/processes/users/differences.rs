//! The intended differences from etcd's users and roles. Each test fails once the answers no longer differ in
//! this way. docs/reference/compatibility.md lists them.

use anyhow::Result;
use bytes::Bytes;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{Answers, KnownDifference, SideBySide};
use raftery_proto::authpb::permission::Type;
use raftery_proto::etcdserverpb as pb;
use raftery_proto::v3electionpb::LeaderRequest;
use raftery_proto::v3electionpb::election_client::ElectionClient;
use tonic::Status;

use super::{CHEAP_HASHES, Caller, DENIED, NO_USER, grant, next, put, range};

const LOST_RIGHT: KnownDifference = KnownDifference {
    what: "A watch whose user loses the right to its keys",
    etcd: "goes on",
    raftery: "ends with `Unavailable`",
    why: "a revoked right must not deliver data",
};
const GRANTED_AGAIN: KnownDifference = KnownDifference {
    what: "Granting a range again, beside another range with the same start",
    etcd: "may keep the old permission, too",
    raftery: "replaces the old permission",
    why: "granting less must take the rest away",
};
const UNKNOWN_ACCESS: KnownDifference = KnownDifference {
    what: "A permission with an unknown type",
    etcd: "is stored, and grants nothing",
    raftery: "`invalid auth management`",
    why: "shows the mistake",
};
const INVERTED_RANGE: KnownDifference = KnownDifference {
    what: "A range that ends before its start, with the right to its start",
    etcd: "allowed or refused, depending on the user's other permissions",
    raftery: "allowed",
    why: "it contains no key",
};
const EMPTY_NAME: KnownDifference = KnownDifference {
    what: "UserGet of the empty name without a user",
    etcd: "`user name not found`",
    raftery: "`user name is empty`",
    why: "as for every other name",
};
const EMPTY_TXN: KnownDifference = KnownDifference {
    what: "A transaction that names no key, without a user",
    etcd: "succeeds",
    raftery: "`user name is empty`",
    why: "each call of the KV service needs a user",
};
const REFUSED_OBSERVE: KnownDifference = KnownDifference {
    what: "Observe without the right to read",
    etcd: "ends without an error",
    raftery: "`permission denied`",
    why: "says why",
};

/// Starts etcd and Raftery with tokens that outlive the test.
pub(super) async fn start_both() -> Result<SideBySide> {
    SideBySide::start_with(1, &[CHEAP_HASHES, ("auth-token-ttl", "100000")]).await
}

/// Takes the same steps as root with both systems. The results must contain these texts, first that of etcd.
async fn check(
    both: &mut SideBySide,
    (known, expected): (KnownDifference, [&str; 2]),
    steps: impl AsyncFn(&Caller) -> Result<String, Status>,
) {
    let answers: Answers<String> = both
        .run(async |system| steps(&Caller::new(system.channel()).log_in("root").await?).await)
        .await;
    both.check_known(known, expected, &answers);
}

#[tokio::test(flavor = "multi_thread")]
async fn users_differ_from_those_of_etcd_as_documented() -> Outcome {
    let both = &mut start_both().await?;
    for system in [&both.etcd, &both.raftery] {
        Caller::new(system.channel()).enable_users().await?;
    }
    check(both, (GRANTED_AGAIN, ["written", DENIED]), async |root| {
        root.call(grant("alice", Type::Write, "a", "c")).await?;
        root.call(grant("alice", Type::Read, "a", "c")).await?;
        root.log_in("alice").await?.call(put("b", 0)).await?;
        Ok("written".into())
    })
    .await;
    let expected = ["granted", "invalid auth management"];
    check(both, (UNKNOWN_ACCESS, expected), async |root| {
        let mut unknown = grant("alice", Type::Read, "z", "");
        unknown.perm.iter_mut().for_each(|it| it.perm_type = 7);
        root.call(unknown).await.map(|_| "granted".into())
    })
    .await;
    check(both, (INVERTED_RANGE, [DENIED, "read"]), async |root| {
        root.add_user("bob").await?;
        for key in ["c", "d", "e"] {
            root.call(grant("bob", Type::Read, key, "")).await?;
        }
        root.log_in("bob").await?.call(range("e", "a")).await?;
        Ok("read".into())
    })
    .await;
    let expected = ["user name not found", NO_USER];
    check(both, (EMPTY_NAME, expected), async |root| {
        let nobody = Caller::new(root.channel.clone());
        let found = nobody.call(pb::AuthUserGetRequest::default()).await;
        found.map(|_| "found".into())
    })
    .await;
    check(both, (EMPTY_TXN, ["succeeded", NO_USER]), async |root| {
        let nobody = Caller::new(root.channel.clone());
        let executed = nobody.call(pb::TxnRequest::default()).await;
        executed.map(|_| "succeeded".into())
    })
    .await;
    let expected = ["the stream has ended", DENIED];
    check(both, (REFUSED_OBSERVE, expected), async |root| {
        let request = (root.log_in("alice").await?).request(LeaderRequest { name: "z".into() });
        let mut client = ElectionClient::new(root.channel.clone());
        let leader = next(client.observe(request).await?.get_mut()).await;
        leader.map(|_| "observed".into())
    })
    .await;
    check(
        both,
        (LOST_RIGHT, ["1 event", "Unavailable"]),
        async |root| {
            let alice = root.log_in("alice").await?;
            let (_, mut events) = alice.watch("a".into(), Bytes::new()).await?;
            let name = "alice".into();
            root.call(pb::AuthUserDeleteRequest { name }).await?;
            root.call(put("a", 0)).await?;
            Ok(format!("{} event", next(&mut events).await?.events.len()))
        },
    )
    .await;
    Ok(())
}
