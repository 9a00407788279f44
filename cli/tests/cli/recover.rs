//! Runs `raftery recover` against a stand-in for the API server and the operator.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use axum::routing::{get, patch};
use axum::{Json, Router};
use serde_json::{Value, json};

use crate::mock::{CLUSTERS, complaint, printed, raftery, serve};

const RECOVER: &str = "raftery.dev/recover";

/// Returns a RaftCluster after these values of the annotation. An earlier request was declined.
fn cluster(values: &[Value]) -> Value {
    let recovery =
        json!({"lineage": "aa", "best": "b1", "survivors": [{"id": "b1", "pod": "demo-1"}]});
    let status = match values.len() {
        0 => {
            json!({"observedGeneration": 0, "recovery": recovery, "handled": {"recover": "b1@aa"}})
        }
        1 => json!({"observedGeneration": 0, "recovery": recovery}),
        _ => json!({"lineage": "bb", "conditions": [{"type": "Writable", "status": "True"}]}),
    };
    json!({"metadata": {"name": "demo", "namespace": "shop"}, "status": status})
}

#[tokio::test]
async fn a_recovery_needs_consent_and_renews_a_declined_request() -> Result<()> {
    let values = Arc::new(Mutex::new(Vec::new()));
    let (read, written) = (Arc::clone(&values), Arc::clone(&values));
    let list = async move || Json(json!({"items": [cluster(&read.lock().unwrap())]}));
    let annotate = async move |Json(body): Json<Value>| {
        written
            .lock()
            .unwrap()
            .push(body["metadata"]["annotations"].clone());
        Json(json!({"metadata": {}}))
    };
    let router = Router::new()
        .route(CLUSTERS, get(list))
        .route(&format!("{CLUSTERS}/demo"), patch(annotate));
    let server = serve(router).await?;

    let error = complaint(raftery(&server, &["recover", "demo"]).await?)?;
    assert!(error.contains("add --yes"), "{error}");
    assert!(values.lock().unwrap().is_empty());

    let text = printed(raftery(&server, &["recover", "demo", "--yes"]).await?)?;
    assert!(
        text.contains("will be wiped") && text.contains("serves clients again"),
        "{text}"
    );
    assert_eq!(
        *values.lock().unwrap(),
        [json!({RECOVER: null}), json!({RECOVER: "b1@aa"})]
    );
    Ok(())
}

#[tokio::test]
async fn without_a_name_the_command_points_to_the_manual() -> Result<()> {
    let output = raftery(&serve(Router::new()).await?, &["recover"]).await?;
    let error = String::from_utf8(output.stderr)?;
    assert!(error.contains("Recover without Kubernetes"), "{error}");
    assert_eq!(output.status.code(), Some(2));
    Ok(())
}
