//! Changes many RaftClusters, against a stand-in for the API server and the operator.

use std::process::Stdio;
use std::sync::Arc;

use anyhow::{Context, Result};
use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use axum::routing::{get, patch};
use axum::{Json, Router};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::sync::Mutex;

use crate::mock::{complaint, failure, printed, raftery, serve, with_kubeconfig};

/// Each cluster is called demo. Its namespace is its index.
#[derive(Default)]
struct Fleet {
    clusters: Vec<Value>,
    /// The clusters that were patched after each list.
    waves: Vec<Vec<usize>>,
    query: Option<String>,
    is_frozen: bool,
    /// The answer to the next patch.
    refusal: Option<StatusCode>,
}

type Shared = Arc<Mutex<Fleet>>;

async fn start(size: usize) -> Result<(String, Shared)> {
    let cluster = |at: usize| {
        json!({
            "metadata": {"name": "demo", "namespace": at.to_string(), "resourceVersion": "7"},
            "spec": {"version": "0.9.0"},
            "status": {"observedGeneration": 0, "conditions": [{"type": "Ready", "status": "True"}]},
        })
    };
    let fleet = Shared::default();
    fleet.lock().await.clusters = (0..size).map(cluster).collect();
    let router = Router::new()
        .route("/apis/raftery.dev/v1alpha1/raftclusters", get(list))
        .route(
            "/apis/raftery.dev/v1alpha1/namespaces/{at}/raftclusters/demo",
            patch(change),
        );
    Ok((serve(router.with_state(Arc::clone(&fleet))).await?, fleet))
}

async fn list(State(fleet): State<Shared>, uri: Uri) -> (StatusCode, Json<Value>) {
    let mut fleet = fleet.lock().await;
    fleet.query = uri.query().map(str::to_owned);
    let follows_patch = fleet.waves.last().is_some_and(|it| !it.is_empty());
    fleet.waves.push(Vec::new());
    if follows_patch && fleet.query.is_some() {
        return failure(StatusCode::INTERNAL_SERVER_ERROR);
    }
    if !fleet.is_frozen {
        fleet.clusters.iter_mut().for_each(reconcile);
    }
    (StatusCode::OK, Json(json!({"items": fleet.clusters})))
}

fn reconcile(cluster: &mut Value) {
    if cluster["spec"]["image"] == "bad" {
        cluster["status"]["conditions"] = json!([{"type": "Stalled", "status": "True", "reason": "RolloutFailed", "message": "no such image"}]);
        return;
    }
    cluster["status"] = json!({
        "observedGeneration": 0,
        "version": cluster["spec"]["version"],
        "handled": {"restart": cluster["metadata"]["annotations"]["raftery.dev/restart"]},
        "conditions": [{"type": "Ready", "status": "True"}],
    });
}

async fn change(
    State(fleet): State<Shared>,
    Path(at): Path<usize>,
    Json(body): Json<Value>,
) -> (StatusCode, Json<Value>) {
    let mut fleet = fleet.lock().await;
    assert_eq!(body["metadata"]["resourceVersion"], "7");
    if let Some(code) = fleet.refusal.take() {
        return failure(code);
    }
    if let Some(wave) = fleet.waves.last_mut() {
        wave.push(at);
    }
    match body.get("spec") {
        Some(spec) => fleet.clusters[at]["spec"] = spec.clone(),
        None => {
            fleet.clusters[at]["metadata"]["annotations"] = body["metadata"]["annotations"].clone();
        }
    }
    (StatusCode::OK, Json(json!({"metadata": {}})))
}

async fn waves(fleet: &Shared) -> Value {
    let all = std::mem::take(&mut fleet.lock().await.waves);
    all.into_iter().filter(|it| !it.is_empty()).collect()
}

async fn run(server: &str, line: &str) -> Result<std::process::Output> {
    raftery(server, &Vec::from_iter(line.split(' '))).await
}

#[tokio::test]
async fn an_upgrade_goes_in_waves_despite_conflicts_and_errors() -> Result<()> {
    let (server, fleet) = start(4).await?;
    fleet.lock().await.clusters[2]["spec"]["paused"] = json!(true);
    fleet.lock().await.refusal = Some(StatusCode::CONFLICT);
    let line = "upgrade -A -l tier=test --to 0.10.0 --max-concurrent 2";

    let text = printed(run(&server, &format!("{line} --dry-run")).await?)?;
    assert!(text.contains("3 left, 1 skipped."), "{text}");
    assert_eq!(waves(&fleet).await, json!([]));

    let text = printed(run(&server, line).await?)?;
    assert!(text.contains("3 done, 1 skipped."), "{text}");
    assert_eq!(waves(&fleet).await, json!([[1], [0, 3]]));
    let query = fleet.lock().await.query.take().unwrap();
    assert!(query.ends_with("labelSelector=tier%3Dtest"), "{query}");
    Ok(())
}

#[tokio::test]
async fn a_bad_image_reaches_three_clusters_even_if_repeated() -> Result<()> {
    let (server, fleet) = start(9).await?;
    for _ in 0..2 {
        let output = run(&server, "upgrade -A --to 0.10.0 --image bad").await?;
        let text = String::from_utf8(output.stdout.clone())?;
        assert!(
            text.contains("no such image") && text.contains("3 failed, 6 left."),
            "{text}"
        );
        assert!(complaint(output)?.contains("status demo -n 0"));
    }
    assert_eq!(waves(&fleet).await, json!([[0, 1, 2]]));
    let text = printed(run(&server, "upgrade -A --to 0.9.0 --default-image").await?)?;
    assert!(text.contains("9 done."), "{text}");
    assert_eq!(waves(&fleet).await, json!([[0, 1, 2]]));
    Ok(())
}

#[tokio::test]
async fn an_interrupted_restart_continues_and_repeats_no_cluster() -> Result<()> {
    let (server, fleet) = start(5).await?;
    fleet.lock().await.is_frozen = true;
    let (mut command, _kubeconfig) =
        with_kubeconfig(&json!({"server": server}), &["restart", "-A"])?;
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let (mut progress, mut error) = (BufReader::new(child.stderr.take().unwrap()), String::new());
    while !error.contains("under way") {
        assert_ne!(progress.read_line(&mut error).await?, 0, "{error}");
    }
    kill_process(
        Pid::from_raw(child.id().unwrap().try_into()?).unwrap(),
        Signal::INT,
    )?;
    progress.read_to_string(&mut error).await?;
    let output = child.wait_with_output().await?;
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8(output.stdout)?.contains("3 under way, 2 left."));

    fleet.lock().await.is_frozen = false;
    let (_, option) = error
        .trim()
        .rsplit_once("same command with ")
        .context(error.clone())?;
    let text = printed(run(&server, &format!("restart -A {option}")).await?)?;
    assert!(text.contains("5 done."), "{text}");
    assert_eq!(waves(&fleet).await, json!([[0, 1, 2], [3, 4]]));
    Ok(())
}

#[tokio::test]
async fn work_that_was_not_done_is_a_failure() -> Result<()> {
    let (server, fleet) = start(2).await?;
    fleet.lock().await.refusal = Some(StatusCode::FORBIDDEN);
    let error = complaint(run(&server, "restart -A").await?)?;
    assert!(
        error.contains("cannot change RaftCluster 0/demo"),
        "{error}"
    );
    assert_eq!(waves(&fleet).await, json!([]));

    fleet.lock().await.clusters[0]["spec"]["image"] = json!("bad");
    let error = complaint(run(&server, "restart -A").await?)?;
    assert!(error.contains("had to skip 1 RaftCluster"), "{error}");
    assert_eq!(waves(&fleet).await, json!([[1]]));

    fleet.lock().await.clusters.clear();
    let error = complaint(run(&server, "rotate-ca -A").await?)?;
    assert!(error.contains("no RaftCluster in any namespace"), "{error}");
    Ok(())
}
