//! Runs `raftery restore` against a stand-in for the API server and the operator.

use std::process::{Output, Stdio};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::routing::{get, patch};
use axum::{Json, Router};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::sleep;

use crate::mock::{CLUSTERS, complaint, printed, serve, with_kubeconfig};

const EARLIER: &str = "aa,revision=5";

/// The restore has the first phase at the start, and the next one after each patch. An empty phase
/// is a patch that a GitOps tool has reverted, and at `Proving` the user presses Ctrl-C unless
/// there is a timeout.
/// Returns the annotations without their `id`.
async fn restore(options: &str, phases: &'static [&str]) -> Result<(Output, Vec<String>)> {
    let values = Arc::new(Mutex::new(vec![EARLIER.to_owned()]));
    let (read, written) = (Arc::clone(&values), Arc::clone(&values));
    let list = async move || {
        let values = read.lock().await;
        let taken = values
            .iter()
            .zip(phases)
            .rfind(|(_, phase)| !phase.is_empty());
        let backup = match taken {
            Some((_, &"Proving")) => json!({
                "type": "BackupCurrent", "status": "False", "reason": "PodFailing", "message": "OOMKilled",
            }),
            _ => json!({"type": "BackupCurrent", "status": "True"}),
        };
        let is_down = values.iter().any(|it| it.contains("revision=13"));
        let ready = json!({"type": "Ready", "status": if is_down { "False" } else { "True" }});
        Json(json!({"items": [{
            "metadata": {"name": "demo", "namespace": "shop"},
            "status": {
                "observedGeneration": 0, "lineage": "aa", "leader": "demo-0",
                "defaults": {"backup": {"url": "s3://b/shop/demo"}},
                "conditions": [ready, backup],
                "restore": taken.map(|(value, phase)| status(value, phase)),
            },
        }]}))
    };
    let annotate = async move |Json(body): Json<Value>| {
        let value = body["metadata"]["annotations"]["raftery.dev/restore"].as_str();
        written.lock().await.extend(value.map(str::to_owned));
        Json(json!({"metadata": {}}))
    };
    let router = Router::new()
        .route(CLUSTERS, get(list))
        .route(&format!("{CLUSTERS}/demo"), patch(annotate));
    let words = Vec::from_iter(
        ["restore", "demo"]
            .into_iter()
            .chain(options.split_whitespace()),
    );
    let server = json!({"server": serve(router).await?});
    let (mut command, _kubeconfig) = with_kubeconfig(&server, &words)?;
    command.stdin(Stdio::null()).kill_on_drop(true);
    let child = (command.stdout(Stdio::piped()).stderr(Stdio::piped())).spawn()?;
    if phases.contains(&"Proving") && !options.contains("--timeout") {
        while values.lock().await.len() < 2 {
            sleep(Duration::from_millis(10)).await;
        }
        let pid = child.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        kill_process(pid.context("it has ended")?, Signal::INT)?;
    }
    let output = child.wait_with_output().await?;
    let values = values.lock().await;
    Ok((
        output,
        values[1..].iter().map(|it| without(it, &["id="])).collect(),
    ))
}

fn status(value: &str, phase: &str) -> Value {
    json!({
        "request": without(value, &["dry-run", "discard", "cancel"]),
        "phase": phase, "message": format!("it is {phase}"),
        "progress": {"step": "Import", "percent": 40, "secondsLeft": 180},
        "advice": "Run `kubectl raftery restore demo --revision 9`.",
        "dryRun": value.ends_with("dry-run"), "discard": value.ends_with("discard"),
        "target": {"history": "0001-ab", "revision": 7, "time": "noon", "warnings": ["a gap"]},
    })
}

fn without(value: &str, starts: &[&str]) -> String {
    let parts = value
        .split(',')
        .filter(|part| !starts.iter().any(|it| part.starts_with(it)));
    Vec::from_iter(parts).join(",")
}

#[tokio::test]
async fn a_restore_proves_explains_outlasts_gitops_and_offers_undo() -> Result<()> {
    let (output, values) = restore(
        "--time 2020-01-01T01:00:00+01:00 --yes",
        &["Done", "Proven", "", "Done"],
    )
    .await?;
    let text = printed(output)?;
    for part in [
        "All writes after noon",
        "Warning: a gap",
        "`raftery restore demo --revision 9 --kubeconfig",
    ] {
        assert!(text.contains(part), "{text}");
    }
    let key = "aa,time=2020-01-01T00:00:00Z";
    assert_eq!(values, [&format!("{key},dry-run"), key, key]);
    Ok(())
}

#[tokio::test]
async fn without_consent_the_trial_is_withdrawn() -> Result<()> {
    for (options, phases, code) in [
        ("--discard", &["", "Proven", "Cancelled"], 1),
        ("--dry-run --yes", &["", "Proven", "Cancelled"], 0),
        ("--yes", &["", "Proving", "Cancelled"], 1),
    ] {
        let (output, values) = restore(options, phases).await?;
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        let trial = match options {
            "--discard" => "aa,discard,dry-run",
            _ => "aa,dry-run",
        };
        assert_eq!(values, [trial, "aa,cancel"]);
    }
    Ok(())
}

#[tokio::test]
async fn a_timeout_cancels_the_test_restore_and_shows_the_failing_pod() -> Result<()> {
    let (output, values) = restore("--yes --timeout 3s", &["", "Proving", "Cancelled"]).await?;
    let error = complaint(output)?;
    assert!(
        error.contains("OOMKilled") && error.contains("Nothing was restored"),
        "{error}"
    );
    assert_eq!(values, ["aa,dry-run", "aa,cancel"]);
    Ok(())
}

#[tokio::test]
async fn a_restore_that_cannot_go_on_says_why() -> Result<()> {
    for (options, phases, patches, cause) in [
        ("--yes", &["", "Refused"][..], 1, "it is Refused"),
        ("--yes", &["", "Proven", "Held"], 2, "it is Held. Run"),
        (
            "--yes --revision 50",
            &["Storing"],
            0,
            "another restore is in progress",
        ),
        (
            "--dry-run --discard",
            &["Held"],
            0,
            "another restore is in progress",
        ),
        ("--timeout 2s", &["Restoring"], 0, "Import, 40%, 3 min left"),
        (
            "--yes --revision 13 --timeout 3s",
            &["", "Proven", "Done"],
            2,
            "does not accept writes",
        ),
        ("--discard", &["Held"], 0, "add --yes"),
        ("--cancel", &["Storing", "Replacing"], 1, "too late"),
        ("--cancel", &["Done"], 0, "nothing to cancel"),
    ] {
        let (output, values) = restore(options, phases).await?;
        let error = complaint(output)?;
        assert!(error.contains(cause), "{options}: {error}");
        assert_eq!(values.len(), patches, "{options}: {values:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_test_restore_already_knows_of_a_discard() -> Result<()> {
    let (output, values) = restore("--discard --yes", &["", "Proven", "Done"]).await?;
    printed(output)?;
    assert_eq!(values, ["aa,discard,dry-run", "aa,discard"]);
    Ok(())
}

#[tokio::test]
async fn a_held_restore_is_discarded_or_cancelled() -> Result<()> {
    for (word, phases) in [
        ("discard", &["Held", "Done"]),
        ("cancel", &["Held", "Cancelled"]),
    ] {
        let (output, values) = restore(&format!("--{word} --yes"), phases).await?;
        printed(output)?;
        assert_eq!(values, [format!("{EARLIER},{word}")]);
    }
    Ok(())
}
