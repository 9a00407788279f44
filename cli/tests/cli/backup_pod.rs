//! Runs `raftery backup list`, `wait` and `choose` for a RaftCluster through a stand-in for the API server and kubelet.

use std::process::Output;

use anyhow::Result;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::get;
use axum::{Json, Router};
use futures::SinkExt;
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::Role;

use crate::mock::{CLUSTERS, complaint, failure, printed, raftery, serve};

async fn list(name: &str, phase: &str, messages: &'static [&'static str]) -> Result<Output> {
    let words = ["backup", "list", name, "-o", "json"];
    run(&words, "list -o json", phase, messages).await
}

/// The pod must get the `remote` arguments. Each message begins with its channel. Without any, the user may not run
/// commands in pods.
async fn run(
    words: &[&str],
    remote: &'static str,
    phase: &str,
    messages: &'static [&'static str],
) -> Result<Output> {
    let clusters = json!({"items": [
        {"metadata": {"name": "demo"}, "spec": {"backup": {"url": "s3://b/$a&b"}}},
        {"metadata": {"name": "bare"}},
    ]});
    let backup = json!({"name": "backup", "args": ["backup", "run", "s3://b/$$a&b"]});
    let pods = [("evicted", "Failed"), ("new", phase)].map(|(name, phase)| {
        let spec = json!({"containers": [{"name": "mesh"}, backup]});
        json!({"metadata": {"name": name}, "spec": spec, "status": {"phase": phase}})
    });
    let exec = async move |request: Request| {
        if messages.is_empty() {
            return failure(StatusCode::FORBIDDEN).into_response();
        }
        assert_eq!(
            request
                .uri()
                .query()
                .unwrap_or_default()
                .replace("&command=", " "),
            format!(
                "container=backup&stdout=true&stderr=true /raftery backup {remote} -- s3://b/%24a%26b"
            )
        );
        tokio::spawn(kubelet(request, messages));
        let headers = [
            ("connection", "Upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-protocol", "v4.channel.k8s.io"),
        ];
        (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
    };
    let router = Router::new()
        .route(CLUSTERS, get(Json(clusters)))
        .route(
            "/api/v1/namespaces/shop/pods",
            get(Json(json!({"items": pods}))),
        )
        .route("/api/v1/namespaces/shop/pods/new/exec", get(exec));
    raftery(&serve(router).await?, words).await
}

async fn kubelet(request: Request, messages: &'static [&'static str]) -> Result<()> {
    let socket = TokioIo::new(hyper::upgrade::on(request).await?);
    let mut socket = WebSocketStream::from_raw_socket(socket, Role::Server, None).await;
    for message in messages {
        socket.send(Message::binary(message.as_bytes())).await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_backup_pod_lists_the_backup_of_a_raft_cluster() -> Result<()> {
    let messages = &[
        "\x01",
        "\x01{",
        "\x02Warning",
        "\x01}\n",
        "\x03{\"status\":\"Success\"}",
    ];
    for name in ["demo", "raftcluster/demo"] {
        assert_eq!(printed(list(name, "Running", messages).await?)?, "{}\n");
    }
    Ok(())
}

#[tokio::test]
async fn the_backup_pod_waits_and_chooses_for_a_raft_cluster() -> Result<()> {
    let messages = &["\x01done\n", "\x03{\"status\":\"Success\"}"];
    for (line, remote) in [
        (
            "backup wait --cluster demo --rev 7 --restorable",
            "wait --timeout%3D60000ms --revision%3D7 --restorable",
        ),
        (
            "backup choose --cluster demo --history 0002-00000000000000bb",
            "choose --history%3D0002-00000000000000bb",
        ),
    ] {
        let words = Vec::from_iter(line.split(' '));
        let output = run(&words, remote, "Running", messages).await?;
        assert_eq!(printed(output)?, "done\n");
    }
    Ok(())
}

#[tokio::test]
async fn a_listing_that_fails_says_why() -> Result<()> {
    let denied = &["\x02access denied", "\x03{\"status\":\"Failure\"}"];
    for (name, phase, messages, expected) in [
        ("demo", "Running", &denied[..], "access denied"),
        ("demo", "Running", &["\x01{"], "closed early"),
        ("demo", "Running", &[], "get and create on pods/exec"),
        ("demo", "Pending", &[], "backup list 's3://b/$a&b'"),
        ("bare", "Running", &[], "has no backup"),
        ("backups", "Running", &[], "write ./backups"),
        ("./demo", "Running", &[], "instead of a URL"),
    ] {
        let error = complaint(list(name, phase, messages).await?)?;
        assert!(error.contains(expected), "{error}");
    }
    Ok(())
}
