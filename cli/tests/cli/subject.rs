//! Whether a command goes to Kubernetes or to endpoints.

use anyhow::Result;
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::mock::{CLUSTERS, failure, serve, with_kubeconfig};

#[tokio::test]
async fn variables_count_unless_kubernetes_is_named() -> Result<()> {
    let listing =
        |items| serve(Router::new().route(CLUSTERS, get(Json(json!({ "items": items })))));
    let demo =
        listing(json!([{"metadata": {"name": "demo"}, "status": {"observedGeneration": 0}}]))
            .await?;
    let (empty, other) = (listing(json!([])).await?, serve(Router::new()).await?);
    let failing = serve(Router::new().fallback(failure(StatusCode::UNAUTHORIZED))).await?;
    let (typed, at_endpoint) = (format!("status --endpoint {other}"), "not a client port");
    for (server, line, expected) in [
        (&demo, "status --exit-code", at_endpoint),
        (&demo, "members", at_endpoint),
        (&demo, "upgrade --finalize --yes", at_endpoint),
        (&demo, "status demo", "RaftCluster /demo"),
        (&demo, "members -n shop", "The status lists no members"),
        (&demo, "transfer a -n shop", "no member in namespace shop"),
        (&demo, &typed, at_endpoint),
        (&demo, &format!("{typed} -n shop"), "not both"),
        (&empty, "status", at_endpoint),
        (&empty, "status demo", "has no RaftCluster"),
        (&other, "transfer a", at_endpoint),
        (&failing, "transfer a", at_endpoint),
    ] {
        let (_, kubeconfig) = with_kubeconfig(&json!({ "server": server }), &[])?;
        let mut file: Value = serde_json::from_slice(&std::fs::read(&kubeconfig)?)?;
        file["current-context"] = json!("test");
        std::fs::write(&kubeconfig, file.to_string())?;
        let output = Command::new(env!("CARGO_BIN_EXE_raftery"))
            .args(line.split(' '))
            .env_clear()
            .env("KUBECONFIG", kubeconfig.path())
            .env("ETCDCTL_CACERT", "")
            .envs(["RAFTERY_ENDPOINT", "ETCDCTL_ENDPOINTS"].map(|name| (name, &other)))
            .output()
            .await?;
        let all = String::from_utf8([output.stdout, output.stderr].concat())?;
        assert!(all.contains(expected), "{line}: {all}");
    }
    Ok(())
}
