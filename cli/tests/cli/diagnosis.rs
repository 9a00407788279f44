//! `raftery status` adds the members' own figures to the operator's view of a RaftCluster.

use anyhow::Result;
use axum::Router;
use axum::routing::post;
use raftery_proto::insight::{MemberResponse, Peer, Process, Sample};
use serde_json::{Value, json};
use tonic::Code;

use crate::member::{answer, sending, snapshot};
use crate::mock::{certificates_for, printed, raftery, serve};
use crate::port_forward::{SERVICE, api_server, secret, serve_member};

/// Returns an API server whose pods lead to a member with this fsync latency.
async fn cluster(sync_micros: u32) -> Result<String> {
    let view = MemberResponse {
        id: 1,
        leader: 1,
        has_quorum: true,
        is_open: true,
        is_serving: true,
        members: vec![Peer {
            id: 1,
            name: "demo-2".to_owned(),
            ..Peer::default()
        }],
        process: Some(Process::default()),
        recent: Some(Sample {
            syncs: 10,
            sync_mean_micros: sync_micros,
            sync_p99_micros: sync_micros,
            ..Sample::default()
        }),
        ..MemberResponse::default()
    };
    let describe = post(async move || answer(&[view], Code::Ok));
    let member = Router::new().route("/raftery.insight.v1.Insight/Member", describe);
    let own = certificates_for(SERVICE)?;
    let port = serve_member(member.merge(sending(&snapshot(&[]), 1, true)), &own, true).await?;
    serve(api_server(
        &json!({}),
        json!({"demo-client": secret(&own)}),
        port,
    ))
    .await
}

#[tokio::test]
async fn slow_disks_of_a_raft_cluster_are_a_problem() -> Result<()> {
    let text = printed(raftery(&cluster(1_000).await?, &["status", "--exit-code"]).await?)?;
    assert!(
        text.contains("<1 ms") && text.contains("Nothing to do"),
        "{text}"
    );

    let slow = cluster(128_000).await?;
    let output = raftery(&slow, &["status", "--exit-code"]).await?;
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8(output.stdout)?;
    assert!(
        text.contains("Next:    Resolve the problem \"Slow disk on demo-2\""),
        "{text}"
    );
    let command = text.rsplit('`').nth(1).unwrap();
    assert!(
        command.starts_with("raftery report demo -n shop --kubeconfig "),
        "{text}"
    );
    assert_eq!(command.matches("--kubeconfig").count(), 1, "{text}");

    let line = ["status", "--exit-code=unwritable", "-o", "json"];
    let status: Value = serde_json::from_str(&printed(raftery(&slow, &line).await?)?)?;
    assert_eq!(status["diagnosis"]["findings"][0]["runbook"], "Slow disks");
    Ok(())
}

#[tokio::test]
async fn a_forbidden_port_forward_only_adds_a_note() -> Result<()> {
    let plaintext = json!({"clientAccess": "Plaintext"});
    let server = serve(api_server(&plaintext, json!({}), 0)).await?;
    let text = printed(raftery(&server, &["status"]).await?)?;
    let text = Vec::from_iter(text.split_whitespace()).join(" ");
    assert!(text.contains("members could not be queried"), "{text}");
    assert!(
        text.contains("permission") && text.contains("demo-1 Follower"),
        "{text}"
    );
    Ok(())
}
