//! Planned work fails no connection, although kube-proxy is late, and begins only in a maintenance window.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use raftery_e2e::environment;
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::{interval, sleep, timeout};

use crate::{READY_LIMIT, REPLACED_LIMIT, clusters};

const CONNECTION_PERIOD: Duration = Duration::from_millis(50);
/// A lost packet is sent again after a second, so a connection that takes longer has hung.
const HANGS_AFTER: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
async fn planned_work_waits_for_its_window_and_fails_no_connection() -> Outcome {
    let sandbox = crate::sandbox("e2e-planned-work").await?;
    let spec = json!({ "replicas": 5, "maintenance": window_in(SignedDuration::from_hours(12)) });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let service = demo.kube.objects::<Service>().get("demo-client").await?;
    let address = service
        .spec
        .and_then(|it| it.cluster_ip)
        .context("no address")?;
    let counts = Arc::new([0, 0].map(AtomicUsize::new));
    let result = tokio::select! {
        result = Box::pin(work(&demo, &counts)) => result,
        result = delay_proxy() => result,
        () = connect(address, &counts) => unreachable!(),
    };
    signal_proxy("CONT").await?;
    Ok(result?)
}

async fn work(demo: &RaftCluster, counts: &[AtomicUsize; 2]) -> Result<()> {
    let finish = async |what: &str| {
        demo.settled(REPLACED_LIMIT).await?;
        sleep(HANGS_AFTER).await;
        let [made, failed] = counts.each_ref().map(|it| it.swap(0, Ordering::Relaxed));
        println!("figure: {what}: {made} connections, {failed} refused or hung");
        ensure!(made > 0 && failed == 0, "{what}");
        Ok(())
    };
    demo.patch(&json!({ "replicas": 3 })).await?;
    finish("five members to three").await?;

    let old = pod_uids(demo).await?;
    demo.kube.kubectl(&["delete", "pod", "demo-1"]).await?;
    wait_for_new_pods(demo, &old[1..2]).await?;
    finish("a deleted pod, as in a drain").await?;

    let id = demo.member_id(2).await?;
    demo.annotate(&format!("raftery.dev/replace={id}")).await?;
    wait_for_new_pods(demo, &old[2..]).await?;
    finish("a replacement").await?;

    let old = pod_uids(demo).await?;
    demo.kube
        .kubectl(&["rollout", "restart", "statefulset/demo"])
        .await?;
    wait_for_new_pods(demo, &old).await?;
    finish("kubectl rollout restart").await?;

    let old = pod_uids(demo).await?;
    demo.patch(&json!({ "options": { "heartbeatInterval": "150ms" } }))
        .await?;
    demo.wait_until("the change waits", READY_LIMIT, |status| {
        status.reports("Ready", "WaitingForWindow", &["maintenance window at"])
    })
    .await?;
    ensure!(pod_uids(demo).await? == old);
    demo.patch(&json!({ "maintenance": window_in(SignedDuration::ZERO) }))
        .await?;
    wait_for_new_pods(demo, &old).await?;
    finish("a rollout in its window").await
}

fn window_in(time: SignedDuration) -> Value {
    let start = (Timestamp::now() + time).strftime("%H:%M").to_string();
    json!({ "timeZone": "Etc/UTC", "windows": [{ "start": start, "duration": "1h" }] })
}

async fn pod_uids(demo: &RaftCluster) -> Result<Vec<String>> {
    Ok(demo
        .pods()
        .await?
        .iter()
        .flat_map(ResourceExt::uid)
        .collect())
}

async fn wait_for_new_pods(demo: &RaftCluster, old: &[String]) -> Result<()> {
    wait::until("the old pods are gone", REPLACED_LIMIT, async || {
        let present = pod_uids(demo).await?;
        ensure!(present.iter().all(|it| !old.contains(it)));
        demo.ready_pods(3).await
    })
    .await?;
    Ok(())
}

/// Counts the connections that succeed, and those that fail.
async fn connect(address: String, counts: &Arc<[AtomicUsize; 2]>) {
    let mut ticks = interval(CONNECTION_PERIOD);
    loop {
        ticks.tick().await;
        let (address, counts) = (address.clone(), Arc::clone(counts));
        tokio::spawn(async move {
            let result = timeout(HANGS_AFTER, TcpStream::connect((address, 2379))).await;
            counts[usize::from(!matches!(result, Ok(Ok(_))))].fetch_add(1, Ordering::Relaxed);
        });
    }
}

/// Keeps the kube-proxy of this test's host two seconds behind.
async fn delay_proxy() -> Result<()> {
    // It must first learn of the new pods.
    sleep(Duration::from_secs(3)).await;
    loop {
        signal_proxy("STOP").await?;
        sleep(Duration::from_secs(2)).await;
        signal_proxy("CONT").await?;
        sleep(Duration::from_millis(300)).await;
    }
}

async fn signal_proxy(signal: &str) -> Result<()> {
    let mut node = tokio::process::Command::new(environment::checkout("hack/devcluster/node"));
    let output = node
        .args(["sig", "cp", "kube-proxy", signal])
        .output()
        .await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}
