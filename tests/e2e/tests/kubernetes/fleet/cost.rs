//! Measures an operator with 1, 20 and 200 clusters, of which a tenth are broken, and with 5,000 Nodes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use k8s_openapi::api::core::v1::Node;
use kube::Api;
use kube::api::DeleteParams;
use raftery_e2e::kube::Status;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::run;
use raftery_e2e::{procfs, wait};
use serde_json::json;
use tokio::time::sleep;
use tokio::try_join;

use super::cluster::{Fault, MEMBERS};
use super::control_plane::{ControlPlane, create};
use super::{CONCURRENT_PATCHES, Fleet, Statuses, check_settled, check_steady, heal};
use crate::{READY_LIMIT, REPLACED_LIMIT};

const MEMORY_MIB_MAX: f64 = 128.0;
/// For sound clusters without backup, users and monitoring.
const CPU_PERCENT_MAX: f64 = 5.0;
const REQUESTS_PER_SECOND_MAX: f64 = 10.0;
const HEALING_RATIO_MAX: u32 = 2;
/// One cluster of 200 may cost this much more than one of 20. Quadratic growth would give 10.
const GROWTH_RATIO_MAX: f64 = 1.5;

/// The largest size that Kubernetes supports.
const NODES: u32 = 5000;
/// About as many as Node Feature Discovery sets.
const LABELS_PER_NODE: u32 = 150;
const NODES_PER_PAGE: u32 = 100;

/// The operator looks at a new fault every second, for a minute.
const BACKING_OFF: Duration = Duration::from_secs(60);
/// Some reads are rarer than this, but the operator spreads them evenly.
const MEASURING_SECONDS: u64 = 120;

/// `FOR=seconds` measures for longer.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an idle machine: CASE=fleet make soak"]
async fn two_hundred_clusters_cost_little_and_heal_quickly() -> Outcome {
    let plane = ControlPlane::start().await?;
    let healing = json!({ "maxReplacementsPerHour": 100 });
    let one = Fleet::start(&plane, "one", 1, &healing).await?;
    let healing_alone = healing_time(&one).await?;
    let (some, many) = try_join!(
        Fleet::start(&plane, "some", 20, &healing),
        Fleet::start(&plane, "many", 200, &healing),
    )?;
    try_join!(break_a_tenth(&some), break_a_tenth(&many))?;

    // One period for all three saves time, and gives them the same noise.
    let (base, small, large) = try_join!(measure(&one), measure(&some), measure(&many))?;
    check_a_tenth_is_broken(&some.statuses().await?)?;
    check_a_tenth_is_broken(&many.statuses().await?)?;
    let healing_among_many = healing_time(&many).await?;
    println!(
        "figure: an emptied member is replaced in {healing_alone:.1?} alone, and in \
         {healing_among_many:.1?} among 200 clusters"
    );
    let limits = [
        ("MiB", MEMORY_MIB_MAX),
        ("% of a core", f64::INFINITY),
        ("API requests/s", REQUESTS_PER_SECOND_MAX),
    ];
    let mut missed = Vec::new();
    for (at, (unit, limit)) in limits.into_iter().enumerate() {
        let (base, small, large) = (base[at], small[at], large[at]);
        let (of_small, of_large) = ((small - base) / 19.0, (large - base) / 199.0);
        println!(
            "figure: {unit} with 1, 20 and 200 clusters: {base:.1}, {small:.1}, {large:.1}; \
             for each further cluster: {of_small:.3}, {of_large:.3}"
        );
        missed.extend((large > limit || of_large > of_small * GROWTH_RATIO_MAX).then_some(unit));
    }
    assert!(missed.is_empty(), "too many {missed:?}");
    assert!(healing_among_many <= healing_alone * HEALING_RATIO_MAX);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an idle machine: CASE=fleet make soak"]
async fn two_hundred_plain_clusters_cost_little() -> Outcome {
    let plane = ControlPlane::start().await?;
    let fleet = Fleet::start_plain(&plane, "plain", 200).await?;
    sleep(BACKING_OFF).await;
    let [memory, cpu, requests] = measure(&fleet).await?;
    check_settled(&fleet.statuses().await?)?;
    println!(
        "figure: 200 plain clusters: {memory} MiB, {cpu:.1} % of a core, {requests:.1} API requests/s"
    );
    assert!(
        memory <= MEMORY_MIB_MAX && cpu <= CPU_PERCENT_MAX && requests <= REQUESTS_PER_SECOND_MAX
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs an idle machine: CASE=fleet make soak"]
async fn five_thousand_nodes_fit_through_an_api_server_restart() -> Outcome {
    let mut plane = ControlPlane::start().await?;
    create_labelled_nodes(&plane).await?;
    let fleet = Fleet::start(&plane, "nodes", 1, &json!({})).await?;
    wait_for_a_list_of_nodes(&plane).await?;
    let before = fleet.operator.process.peak_memory_mib()?;
    plane.server.restart().await?;
    wait_for_a_list_of_nodes(&plane).await?;
    fleet.wait_until_steady().await?;
    let [memory, _, requests] = measure(&fleet).await?;
    println!(
        "figure: {NODES} Nodes with {LABELS_PER_NODE} labels: {before} MiB, {memory} MiB through a \
         restart of the API server, {requests:.1} API requests/s"
    );
    assert!(memory <= MEMORY_MIB_MAX && requests <= REQUESTS_PER_SECOND_MAX);
    Ok(())
}

async fn create_labelled_nodes(plane: &ControlPlane) -> Result<()> {
    let api = Api::<Node>::all(plane.client.clone());
    let feature = |n| format!("feature.node.kubernetes.io/cpu-cpuid.X{n}");
    let node = |n| {
        let name = format!("node-{n}");
        let mut labels = BTreeMap::from_iter((1..LABELS_PER_NODE).map(|n| (feature(n), "true")));
        labels.insert("kubernetes.io/hostname".to_owned(), name.as_str());
        json!({ "metadata": { "name": name, "labels": labels } })
    };
    stream::iter(0..NODES)
        .map(|n| create(&api, node(n)))
        .buffer_unordered(CONCURRENT_PATCHES)
        .try_collect::<()>()
        .await
}

/// Counts the pages since the API server started. Only the operator reads all of them.
async fn wait_for_a_list_of_nodes(plane: &ControlPlane) -> Result<()> {
    let words = [
        "apiserver_request_total{",
        r#"code="200""#,
        r#"resource="nodes""#,
        r#"verb="LIST""#,
    ];
    wait::until("all Nodes are listed", REPLACED_LIMIT, async || {
        sleep(Duration::from_secs(2)).await;
        let metrics = run(&mut plane.server.kubectl(&["get", "--raw", "/metrics"])?.into()).await?;
        let lines = (metrics.lines()).filter(|line| words.iter().all(|it| line.contains(it)));
        let pages: u32 = lines
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u32>().ok())
            .sum();
        ensure!(pages > NODES / NODES_PER_PAGE, "{pages} pages");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Returns the mean over all members of the last cluster.
async fn healing_time(fleet: &Fleet) -> Result<Duration> {
    let cluster = &fleet.clusters[fleet.clusters.len() - 1];
    let mut sum = Duration::ZERO;
    for ordinal in (0..MEMBERS).rev() {
        sum += heal(cluster, ordinal).await?;
        let id = format!("{:x}", cluster.lock().nodes[ordinal].id);
        wait::until("the cluster is steady again", READY_LIMIT, async || {
            let status = Status::current(&fleet.objects.get(&cluster.name).await?)?;
            ensure!(status.members.iter().any(|it| it.id == id), "{status}");
            check_steady((&cluster.name, &status))
        })
        .await?;
    }
    Ok(sum / u32::try_from(MEMBERS)?)
}

/// Gives the first clusters faults that only a person can repair. Half of them lose their quorum.
async fn break_a_tenth(fleet: &Fleet) -> Result<()> {
    for pair in fleet.clusters[..fleet.clusters.len() / 10].chunks(2) {
        pair[0].lock().nodes[0].fault = Some(Fault::Unreachable);
        pair[0].lock().nodes[1].fault = Some(Fault::OutOfMemory);

        let password = format!("{}-password", pair[1].name);
        fleet
            .secrets
            .delete(&password, &DeleteParams::default())
            .await?;
        pair[1].lock().nodes[2].fault = Some(Fault::ImageGone);
        pair[1].lock().backup_fault = Some(Fault::Unreachable);
    }
    fleet
        .wait_until("the faults are reported", check_a_tenth_is_broken)
        .await?;
    sleep(BACKING_OFF).await;
    Ok(())
}

fn check_a_tenth_is_broken(all: &Statuses) -> Result<()> {
    let broken = all.len() / 10;
    for (name, status) in all.iter().take(broken) {
        let is_reported = status.has("Ready", "False") && !status.has("BackupCurrent", "True");
        ensure!(is_reported, "{name}: {status}");
    }
    all.iter().skip(broken).try_for_each(check_steady)
}

/// Returns the peak memory in MiB, the percentage of a core, and the API requests a second. The peak
/// includes the creation of the clusters, as a container's memory limit does.
async fn measure(fleet: &Fleet) -> Result<[f64; 3]> {
    let operator = &fleet.operator;
    let cpu_time = || procfs::cpu_time(&[operator.process.id()]);
    let seconds = std::env::var("FOR").ok().filter(|text| !text.is_empty());
    let seconds = seconds.map_or(Ok(MEASURING_SECONDS), |text| text.parse())?;
    let (requests_before, cpu_before) = (operator.api_requests().await?, cpu_time()?);
    let began = Instant::now();
    sleep(Duration::from_secs(seconds)).await;
    let elapsed = began.elapsed();
    let cpu_percent = (cpu_time()? - cpu_before).div_duration_f64(elapsed) * 100.0;
    let requests = (operator.api_requests().await? - requests_before) / elapsed.as_secs_f64();

    // An operator that hangs would be cheap, too.
    for cluster in &fleet.clusters {
        let state = cluster.lock();
        let mut sound = state.nodes.iter().filter(|node| node.fault.is_none());
        ensure!(
            sound.all(|node| node.last_asked > Some(began)),
            "{} is ignored",
            cluster.name
        );
    }
    ensure!(requests > 0.0, "the operator does not count its requests");
    Ok([
        operator.process.peak_memory_mib()? as f64,
        cpu_percent,
        requests,
    ])
}
