//! Runs `raftery replace` against a stand-in for the Kubernetes API server.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use axum::http::StatusCode;
use axum::routing::{get, patch};
use axum::{Json, Router};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::Command;

const CLUSTERS: &str = "/apis/raftery.dev/v1alpha1/namespaces/shop/raftclusters";

async fn serve(router: Router) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, router).into_future());
    Ok(url)
}

/// Returns the error message if the command fails.
async fn replace(server: &str) -> Result<Option<String>> {
    let file = tempfile::NamedTempFile::new()?;
    let kubeconfig = json!({
        "clusters": [{"name": "c", "cluster": {"server": server}}],
        "contexts": [{"name": "test", "context": {"cluster": "c", "namespace": "shop"}}],
    });
    std::fs::write(&file, kubeconfig.to_string())?;
    let output = Command::new(env!("CARGO_BIN_EXE_raftery"))
        .env_clear()
        .args(["replace", "demo-1", "--context", "test", "--kubeconfig"])
        .arg(file.path())
        .output()
        .await?;
    Ok((!output.status.success()).then_some(String::from_utf8(output.stderr)?))
}

fn failure(code: StatusCode) -> (StatusCode, Json<Value>) {
    (code, Json(json!({"code": code.as_u16(), "message": "no"})))
}

#[tokio::test]
async fn a_request_is_repeated_after_a_conflict() -> Result<()> {
    let patches = Arc::new(Mutex::new(Vec::new()));
    let (seen, stored) = (Arc::clone(&patches), Arc::clone(&patches));
    let list = move || async move {
        let version = seen.lock().unwrap().len().to_string();
        Json(json!({"metadata": {}, "items": [{
            "metadata": {"name": "demo", "resourceVersion": version},
            "status": {"members": [{"name": "demo-1", "id": "b1"}]},
        }]}))
    };
    let annotate = move |Json(body): Json<Value>| async move {
        stored.lock().unwrap().push(body.clone());
        if body["metadata"]["resourceVersion"] == "0" {
            return failure(StatusCode::CONFLICT);
        }
        (StatusCode::OK, Json(body))
    };
    let router = Router::new()
        .route(CLUSTERS, get(list))
        .route(&format!("{CLUSTERS}/demo"), patch(annotate));
    assert_eq!(replace(&serve(router).await?).await?, None);
    let annotations = json!({"raftery.dev/replace": "b1"});
    let expected = ["0", "1"]
        .map(|at| json!({"metadata": {"resourceVersion": at, "annotations": annotations}}));
    assert_eq!(*patches.lock().unwrap(), expected);
    Ok(())
}

#[tokio::test]
async fn errors_say_what_to_do() -> Result<()> {
    let refuse = |code| serve(Router::new().fallback(move || async move { failure(code) }));
    for (server, advice) in [
        (
            serve(Router::new()).await?,
            "install the Raftery Helm chart",
        ),
        (refuse(StatusCode::UNAUTHORIZED).await?, "log in again"),
        (refuse(StatusCode::FORBIDDEN).await?, "ask an administrator"),
        ("https://127.0.0.1:1".to_owned(), "check the network"),
    ] {
        let error = replace(&server).await?.unwrap();
        assert!(error.contains(advice), "{error}");
    }
    Ok(())
}
