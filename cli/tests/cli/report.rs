//! Runs `raftery report` on a RaftCluster with planted secrets.

use anyhow::Result;
use axum::extract::RawQuery;
use axum::routing::{get, post};
use axum::{Json, Router};
use jiff::Timestamp;
use raftery_proto::insight::{Sample, ServedResponse};
use serde_json::json;
use tokio::process::Command;
use tonic::Code;

use crate::first_release::page;
use crate::member::{answer, sending, snapshot};
use crate::mock::{certificates_for, printed, raftery, serve};
use crate::port_forward::{SERVICE, api_server, secret, serve_member};

const LOG: &str = "\
WARN cannot reach mongodb://PLANTED:PLANTED@PLANTED/x
WARN the store refuses PLANTED-VARIABLE
WARN password=PLANTED
INFO ready to serve";

#[tokio::test]
async fn a_report_has_events_and_logs_but_no_secrets() -> Result<()> {
    let own = certificates_for(SERVICE)?;
    let member = Router::new()
        .route("/ledger", get(page))
        .route("/metrics", get("raftery_score 7"));
    let spec = json!({
        "auth": {"users": [{"name": "shop", "write": ["/PLANTED/"]}]},
        "backup": {"url": "s3://a:PLANTED@bucket/x", "env": [{"name": "A", "value": "PLANTED-VARIABLE"}]},
        "podTemplate": {"metadata": {"annotations": {"a": "PLANTED"}}},
    });
    let containers = ["node", "sidecar"].map(|name| json!({"name": name, "restartCount": 1}));
    let pods = ["demo-0", "demo-1"].map(|name| {
        json!({
            "metadata": {"name": name, "annotations": {"a": "PLANTED"}},
            "spec": {"containers": [{"args": ["PLANTED"]}]},
            "status": {"containerStatuses": containers, "message": LOG},
        })
    });
    let events = [
        (
            "demo",
            Timestamp::now(),
            "demo-1 is slow: https://blob/x?sig=PLANTED",
        ),
        ("demo", Timestamp::UNIX_EPOCH, "PLANTED long ago"),
        ("demo-1", Timestamp::now(), "PLANTED in another cluster"),
    ];
    let events = events.map(|(name, at, message)| {
        json!({
            "involvedObject": {"kind": "RaftCluster", "name": name}, "lastTimestamp": null, "eventTime": at,
            "reason": "StartReplacement", "message": message,
        })
    });
    let log = async |RawQuery(query): RawQuery| format!("{LOG} {}", query.unwrap_or_default());
    let namespace = Router::new()
        .route("/pods", get(Json(json!({ "items": pods }))))
        .route("/events", get(Json(json!({ "items": events }))))
        .route("/pods/demo-1/log", get(log));
    let port = serve_member(member, &own, true).await?;
    for (secrets, of_members) in [
        (
            json!({"demo-client": secret(&own)}),
            ["raftery_score 7", ". The leader has "],
        ),
        (
            json!({}),
            ["- the members: ", "no member returned its ledger"],
        ),
    ] {
        let api =
            api_server(&spec, secrets, port).nest("/api/v1/namespaces/shop", namespace.clone());
        let dir = tempfile::tempdir()?;
        let file = dir.path().join("a.tgz").display().to_string();
        let shown = printed(raftery(&serve(api).await?, &["report", "--file", &file]).await?)?;
        let all = shown + &printed(Command::new("tar").args(["-xzOf", &file]).output().await?)?;
        let of_kubernetes = [
            "Event StartReplacement of demo: demo-1 is slow",
            "- demo-0.log: ",
            "ready to serve container=node&previous=true&sinceSeconds=3600",
            "s3://[redacted]@bucket/x",
        ];
        for text in of_kubernetes.into_iter().chain(of_members) {
            assert!(all.contains(text), "{text} is not in {all}");
        }
        for text in ["PLANTED", "PRIVATE KEY", "container=sidecar"] {
            assert!(!all.contains(text), "{text} is in {all}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_member_that_counts_no_failures_must_be_upgraded() -> Result<()> {
    let served = ServedResponse {
        samples: vec![Sample::default()],
        ..ServedResponse::default()
    };
    let served = post(async move || answer(&[served], Code::Ok));
    let member = sending(&snapshot(&[]), 1, true)
        .route("/raftery.insight.v1.Insight/Served", served)
        .route("/metrics", get("raftery_score 7"))
        .fallback(async || answer::<Sample>(&[], Code::Unimplemented));
    let (url, dir) = (serve(member).await?, tempfile::tempdir()?);
    let mut command = Command::new(env!("CARGO_BIN_EXE_raftery"));
    command.env_clear().current_dir(&dir);
    let page = printed(
        command
            .args(["report", "--endpoint", &url])
            .output()
            .await?,
    )?;
    let page = Vec::from_iter(page.split_whitespace()).join(" ");
    for text in [
        "Failed requests and latency are unknown",
        "must be upgraded to 0.11.0 or later",
    ] {
        assert!(page.contains(text), "{text} is not in {page}");
    }
    Ok(())
}
