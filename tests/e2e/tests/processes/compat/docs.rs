//! docs/reference/compatibility.md must agree with the tests.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::side_by_side::{SideBySide, System};
use raftery_e2e::{environment, http, wait};
use raftery_proto::codec::LeanCodec;
use raftery_proto::etcdserverpb::StatusRequest;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Code, Request, Status};

use super::known;

/// Returns the lines below a heading of docs/reference/compatibility.md, up to the next one.
fn section(heading: &str) -> Result<Vec<String>> {
    let text = std::fs::read_to_string(environment::checkout("docs/reference/compatibility.md"))?;
    let mut lines = text.lines().skip_while(|line| *line != heading);
    lines
        .next()
        .with_context(|| format!("{heading} is missing"))?;
    let lines = lines.take_while(|line| !line.starts_with('#'));
    Ok(lines.map(str::to_owned).collect())
}

#[test]
fn the_documentation_lists_exactly_the_known_differences() -> Outcome {
    let rows = known::ALL.iter().map(|known| {
        format!(
            "| {} | {} | {} | {} |",
            known.what, known.etcd, known.raftery, known.why
        )
    });
    let rows: Vec<String> = rows.collect();
    let documented = section("### In answers")?;
    // The first two lines are the head of the table.
    let documented = documented
        .iter()
        .filter(|line| line.starts_with('|'))
        .skip(2);
    let documented: Vec<&String> = documented.collect();
    assert_eq!(
        documented,
        rows.iter().collect::<Vec<_>>(),
        "the table must contain these rows:\n{}",
        rows.join("\n")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn all_calls_answer() -> Outcome {
    let both = SideBySide::start(1).await?;
    for call in CALLS {
        let (etcd, raftery) = (
            code(&both.etcd, call).await,
            code(&both.raftery, call).await,
        );
        assert_ne!(etcd, Code::Unimplemented, "{call}");
        assert_ne!(raftery, Code::Unimplemented, "{call}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_of_etcd_have_its_labels_and_buckets() -> Outcome {
    let both = SideBySide::start(3).await?;
    // etcd has no series for a peer before its first use, and measures calls only with --metrics=extensive.
    let is_etcds = |shape: &&String| {
        let own = [
            "raftery_",
            "grpc_server_handling_seconds",
            "etcd_network_peer_sent_failures",
        ];
        !own.iter().any(|prefix| shape.starts_with(prefix))
    };
    let are_the_same = async || {
        let [theirs, ours] = [metrics(&both.etcd).await?, metrics(&both.raftery).await?];
        let unknown = Vec::from_iter(ours.difference(&theirs).filter(is_etcds));
        ensure!(unknown.is_empty(), "etcd lacks {unknown:?}");
        ensure!(ours.contains("etcd_network_peer_round_trip_time_seconds_bucket To le=3.2768"));
        Ok(())
    };
    wait::until(
        "the metrics are etcd's",
        Duration::from_secs(90),
        are_the_same,
    )
    .await?;
    Ok(())
}

/// Returns each series as its name, the names of its labels, and its bucket.
async fn metrics(system: &System) -> Result<BTreeSet<String>> {
    let url = format!("{}/metrics", system.cluster.nodes[0].client_url());
    let (_, page) = http::get(&url).await?;
    let shape = |line: &str| {
        let (series, _) = line.rsplit_once(' ').unwrap_or_default();
        let (name, labels) = series.split_once('{').unwrap_or((series, ""));
        let labels = labels.split(',').filter_map(|label| label.split_once('='));
        let labels = labels.map(|(label, value)| {
            match (label, value.trim_matches(['"', '}']).parse::<f64>()) {
                ("le", Ok(bound)) => format!(" le={bound}"),
                _ => format!(" {label}"),
            }
        });
        name.to_owned() + &String::from_iter(BTreeSet::from_iter(labels))
    };
    Ok(page
        .lines()
        .filter(|line| !line.starts_with('#'))
        .map(shape)
        .collect())
}

/// How long to wait for the answer to an empty request.
const STREAM_WAIT: Duration = Duration::from_secs(2);

/// Sends an empty request.
async fn code(system: &System, call: &'static str) -> Code {
    let mut client = tonic::client::Grpc::new(system.channel());
    let codec = LeanCodec::<StatusRequest, StatusRequest>::default();
    let answer = async {
        let ready = client.ready().await;
        ready.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::from_static(call);
        let request = Request::new(StatusRequest {});
        client.unary(request, path, codec).await.map(drop)
    };
    // A stream exists if it waits for further requests.
    let answer = tokio::time::timeout(STREAM_WAIT, answer).await;
    answer.map_or(Code::Ok, |answer| {
        answer.map_or_else(|status| status.code(), |()| Code::Ok)
    })
}

/// All calls of etcd 3.7 that answer an empty request.
const CALLS: &[&str] = &[
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.KV/RangeStream",
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.KV/DeleteRange",
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.KV/Compact",
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseGrant",
    "/etcdserverpb.Lease/LeaseRevoke",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Lease/LeaseLeases",
    "/etcdserverpb.Cluster/MemberAdd",
    "/etcdserverpb.Cluster/MemberRemove",
    "/etcdserverpb.Cluster/MemberUpdate",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Cluster/MemberPromote",
    "/etcdserverpb.Maintenance/Alarm",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/Defragment",
    "/etcdserverpb.Maintenance/Hash",
    "/etcdserverpb.Maintenance/HashKV",
    "/etcdserverpb.Maintenance/Snapshot",
    "/etcdserverpb.Maintenance/MoveLeader",
    "/etcdserverpb.Maintenance/Downgrade",
    "/etcdserverpb.Auth/AuthEnable",
    "/etcdserverpb.Auth/AuthDisable",
    "/etcdserverpb.Auth/AuthStatus",
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Auth/UserAdd",
    "/etcdserverpb.Auth/UserGet",
    "/etcdserverpb.Auth/UserList",
    "/etcdserverpb.Auth/UserDelete",
    "/etcdserverpb.Auth/UserChangePassword",
    "/etcdserverpb.Auth/UserGrantRole",
    "/etcdserverpb.Auth/UserRevokeRole",
    "/etcdserverpb.Auth/RoleAdd",
    "/etcdserverpb.Auth/RoleGet",
    "/etcdserverpb.Auth/RoleList",
    "/etcdserverpb.Auth/RoleDelete",
    "/etcdserverpb.Auth/RoleGrantPermission",
    "/etcdserverpb.Auth/RoleRevokePermission",
    "/v3lockpb.Lock/Lock",
    "/v3lockpb.Lock/Unlock",
    "/v3electionpb.Election/Campaign",
    "/v3electionpb.Election/Proclaim",
    "/v3electionpb.Election/Leader",
    "/v3electionpb.Election/Resign",
    "/grpc.health.v1.Health/List",
];
