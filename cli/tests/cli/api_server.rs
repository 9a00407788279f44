//! Runs `raftery` against a stand-in for the Kubernetes API server.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use axum::http::StatusCode;
use axum::routing::{get, patch};
use axum::{Json, Router};
use serde_json::{Value, json};

use crate::mock::{CLUSTERS, failure, raftery, serve};

/// Returns the error message if the command fails.
async fn replace(server: &str) -> Result<Option<String>> {
    let output = raftery(server, &["replace", "demo-1"]).await?;
    Ok((!output.status.success()).then_some(String::from_utf8(output.stderr)?))
}

#[tokio::test]
async fn a_quarantined_member_is_replaced_only_with_consent() -> Result<()> {
    let list = Json(json!({"metadata": {}, "items": [{
        "metadata": {"name": "demo", "resourceVersion": "1"},
        "status": {"observedGeneration": 1, "members": [{"name": "demo-1", "id": "b1", "quarantined": "a proof"}]},
    }]}));
    let patches = Arc::new(Mutex::new(0));
    let count = Arc::clone(&patches);
    let annotate = move |body: Json<Value>| async move {
        *count.lock().unwrap() += 1;
        body
    };
    let router = Router::new()
        .route(CLUSTERS, get(list))
        .route(&format!("{CLUSTERS}/demo"), patch(annotate));
    let server = serve(router).await?;
    let refusal = replace(&server).await?.unwrap_or_default();
    for words in ["quarantined.db --member demo-1", "add --yes"] {
        assert!(refusal.contains(words), "{refusal}");
    }
    assert_eq!(*patches.lock().unwrap(), 0);
    raftery(&server, &["replace", "demo-1", "--yes"]).await?;
    assert_eq!(*patches.lock().unwrap(), 1);
    Ok(())
}

#[tokio::test]
async fn a_request_is_repeated_after_a_conflict() -> Result<()> {
    let patches = Arc::new(Mutex::new(Vec::new()));
    let (seen, stored) = (Arc::clone(&patches), Arc::clone(&patches));
    let list = move || async move {
        let version = seen.lock().unwrap().len().to_string();
        Json(json!({"metadata": {}, "items": [{
            "metadata": {"name": "demo", "resourceVersion": version},
            "status": {"observedGeneration": 1, "members": [{"name": "demo-1", "id": "b1"}]},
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

#[tokio::test]
async fn env_saves_the_secret_or_explains_its_absence() -> Result<()> {
    let clusters = Json(json!({"metadata": {}, "items": [
        {"metadata": {"name": "demo", "namespace": "shop"}},
        {"metadata": {"name": "new"}},
        {"metadata": {"name": "own"}, "spec": {"tls": {"clientCASecretRef": {"name": "ca"}}}},
    ]}));
    let secret = Json(json!({"metadata": {}, "data": {
        "endpoints": "dXJs", "ca.crt": "Y2E=", "tls.crt": "Y3J0", "tls.key": "a2V5",
    }}));
    let missing = Json(json!({"code": 404, "reason": "NotFound"}));
    let router = Router::new()
        .route(CLUSTERS, get(clusters))
        .route("/api/v1/namespaces/shop/secrets/demo-client", get(secret))
        .fallback((StatusCode::NOT_FOUND, missing));
    let server = serve(router).await?;
    let temporary = tempfile::tempdir()?;
    let dir = temporary.path().display().to_string();

    let output = raftery(&server, &["env", "demo", "--dir", &dir]).await?;
    let printed = String::from_utf8(output.stdout)?;
    let expected = format!(
        "export ETCDCTL_ENDPOINTS=url\n\
         export ETCDCTL_CACERT={dir}/ca.crt\n\
         export ETCDCTL_CERT={dir}/tls.crt\n\
         export ETCDCTL_KEY={dir}/tls.key\n\
         # From outside Kubernetes: kubectl port-forward service/demo-client 2379 -n shop --kubeconfig"
    );
    assert!(printed.starts_with(&expected), "{printed}");
    assert_eq!(std::fs::read(format!("{dir}/tls.key"))?, b"key");

    for (cluster, advice) in [
        ("new", "not created the Secret new-client"),
        ("own", "your own CA"),
    ] {
        let output = raftery(&server, &["env", cluster, "--dir", &dir]).await?;
        let error = String::from_utf8(output.stderr)?;
        assert!(
            error.contains(advice) && output.stdout.is_empty(),
            "{error}"
        );
    }
    Ok(())
}
