//! The operator and the members of a release are upgraded to this build and rolled back, under load.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_config::oldest_release;
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::kube::{RaftCluster, Sandbox, Status};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Progress;
use raftery_e2e::wait;
use raftery_rig::writer::{History, Pace, Protocol, Put, Settings, Writer, value_of};
use raftery_state::ClusterVersion;
use serde_json::{Value, json};

use super::{VOLUME_URL, create_volume, on_volume, wait_until_stored};
use crate::clusters::{self, VERSION, plugin, pod_runs, wait_for_replacement};
use crate::released::{install_release, upgrade_operator};
use crate::watched::Watched;
use crate::{READY_LIMIT, REPLACED_LIMIT};

const HIGHEST: u32 = ClusterVersion::HIGHEST.0;
const PUT_TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a development cluster without the chart: CASE=operator-rollback-63ef9bf make soak"]
async fn members_and_operator_return_to_the_release() -> Outcome {
    let progress = Progress::default();
    let sandbox = Sandbox::new("e2e-rollback").await?;
    install_release().await?;
    create_volume(&sandbox.kube).await?;
    let mut spec = on_volume(VOLUME_URL, "1s");
    spec["replicas"] = json!(3);
    spec["healing"] = json!({ "maxReplacementsPerHour": 100 });
    spec["auth"] = json!({ "users": [{ "name": "app", "read": ["app/"], "write": ["app/"] }] });
    spec["ledger"] = json!({ "mongodb": { "managed": {} } });
    let demo = clusters::apply(&sandbox.kube, "demo", &spec).await?;
    let before = wait_until_healthy(&demo).await?;
    let release = before.version.as_str();
    assert_ne!(release, VERSION);
    let held = demo.admin(0).await?.status().await?.cluster_version_max;
    let has_trial = held < HIGHEST;
    let (application, watched) = (
        start_application(&demo).await?,
        Watched::at_rate(&demo, 12).await?,
    );
    progress.print("the release runs");

    upgrade(&demo, held).await?;
    progress.print("the members run the new version");
    let replaced = demo.member_id(1).await?;
    plugin(&demo, &["replace", "demo-1"]).await?;
    wait_for_replacement(&demo, 1, &replaced).await?;
    wait_for_version(&demo, held, has_trial).await?;
    progress.print("a member is replaced");

    // Without a trial, both releases have the same cluster version.
    let flags: &[&str] = match has_trial {
        true => &[],
        false => &["--allow-downgrade"],
    };
    change_version(&demo, release, flags).await?;
    wait_for_version(&demo, held, false).await?;
    progress.print("the members run the release again");
    let members = member_runs(&demo).await?;
    install_release().await?;
    reconcile(&demo).await?;
    let after = wait_until_healthy(&demo).await?;
    assert_eq!(member_runs(&demo).await?, members);
    progress.print("the operator of the release runs again");

    application
        .wait_for_put_after(Instant::now(), READY_LIMIT)
        .await?;
    let puts = application.stop().await;
    println!("figure: {release} and back: {}", puts.summary());
    puts.check_no_failure()?;
    // An additional member holds the vote during a replacement.
    watched.finish(3 + 2).await?;
    check_hashes(&demo, &puts).await?;
    for field in ["history", "fork"] {
        assert_eq!(after.backup[field], before.backup[field], "{field}");
    }
    check_backup(&demo, &puts).await?;

    if has_trial {
        upgrade(&demo, held).await?;
        finalize_and_refuse_a_downgrade(&demo, release).await?;
        progress.print("the trial has ended, and a downgrade is refused");
    }
    Ok(())
}

/// Upgrades the operator, and then the members. `held` is the cluster version of the release.
async fn upgrade(demo: &RaftCluster, held: u32) -> Result<()> {
    let members = member_runs(demo).await?;
    upgrade_operator().await?;
    reconcile(demo).await?;
    ensure!(
        member_runs(demo).await? == members,
        "a member has restarted"
    );
    change_version(demo, VERSION, &[]).await?;
    wait_for_version(demo, held, held < HIGHEST).await
}

async fn finalize_and_refuse_a_downgrade(demo: &RaftCluster, release: &str) -> Result<()> {
    let ended = plugin(demo, &["upgrade", "demo", "--finalize", "--yes"]).await?;
    ensure!(ended.contains("The trial has ended"), "{ended}");
    demo.wait_until("the version has risen", READY_LIMIT, |status| {
        status.cluster_version["current"] == HIGHEST && status.cluster_version["trial"].is_null()
    })
    .await?;

    let pods = pod_runs(demo).await?;
    let downgrade = ["upgrade", "demo", "--to", release, "--allow-downgrade"];
    let refusal = match plugin(demo, &downgrade).await {
        Ok(output) => anyhow::bail!("the plugin accepts the downgrade: {output}"),
        Err(error) => format!("{error:#}"),
    };
    ensure!(refusal.contains("snapshot"), "{refusal}");
    demo.patch(&json!({ "version": release })).await?;
    demo.wait_until("the downgrade is refused", READY_LIMIT, |status| {
        status.is_stalled("InvalidSpec", &["spec.version", "snapshot"])
    })
    .await?;
    // A rollout would have deleted its first pod by then.
    tokio::time::sleep(Duration::from_secs(15)).await;
    demo.patch(&json!({ "version": VERSION })).await?;
    wait_until_healthy(demo).await?;
    let later = pod_runs(demo).await?;
    ensure!(later == pods, "{pods:?} have become {later:?}");
    Ok(())
}

/// Waits until the members and the backup run this version.
async fn change_version(demo: &RaftCluster, version: &str, flags: &[&str]) -> Result<()> {
    wait_until_healthy(demo).await?;
    plugin(
        demo,
        &[&["upgrade", "demo", "--to", version], flags].concat(),
    )
    .await?;
    for ordinal in 0..3 {
        let read = async || demo.admin(ordinal).await?.status().await;
        let (status, _) = wait::until("the member responds", READY_LIMIT, read).await?;
        let runs = status.version;
        ensure!(runs == version, "ordinal {ordinal} runs {runs}");
    }
    wait::until("the backup has the version", READY_LIMIT, async || {
        let found = backup_pod(demo, &["--version"]).await?;
        ensure!(found.contains(version), "{found}");
        Ok(())
    })
    .await?;
    wait_until_healthy(demo).await.map(drop)
}

async fn wait_for_version(demo: &RaftCluster, current: u32, has_trial: bool) -> Result<()> {
    wait::until("the status has the version", READY_LIMIT, async || {
        let version = demo.status().await?.cluster_version;
        let trial = &version["trial"];
        let is_trial_right = match has_trial {
            true => trial["next"] == HIGHEST && trial["endsAt"].is_string(),
            false => trial.is_null(),
        };
        let is_right =
            version["current"] == current && version["oldestRelease"] == oldest_release(current);
        ensure!(is_right && is_trial_right, "{version}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn wait_until_healthy(demo: &RaftCluster) -> Result<Status> {
    demo.settled(REPLACED_LIMIT).await?;
    let conditions = ["Ready", "UsersReady", "BackupCurrent", "LedgerExported"];
    demo.wait_until("all parts work", REPLACED_LIMIT, |status| {
        !status.version.is_empty()
            && status.backup["history"].is_string()
            && conditions.iter().all(|it| status.has(it, "True"))
    })
    .await
}

/// Changes the spec and changes it back, so that the active operator must have reconciled.
async fn reconcile(demo: &RaftCluster) -> Result<()> {
    for limit in [99, 100] {
        demo.patch(&json!({ "healing": { "maxReplacementsPerHour": limit } }))
            .await?;
        demo.settled(READY_LIMIT).await?;
    }
    Ok(())
}

/// Like [`pod_runs`], without the pods of the backup and of MongoDB.
async fn member_runs(demo: &RaftCluster) -> Result<Vec<String>> {
    let mut runs = pod_runs(demo).await?;
    runs.retain(|it| !it.starts_with("demo-backup") && !it.starts_with("demo-mongodb"));
    Ok(runs)
}

async fn check_hashes(demo: &RaftCluster, puts: &History) -> Result<()> {
    let mut hashes = Vec::new();
    for ordinal in 0..3 {
        let mut client = demo.client(ordinal).await?;
        // The read waits until the member has applied all writes.
        client.get("app/", None).await?;
        hashes.push(client.hash_kv(puts.revision).await?.hash());
    }
    ensure!(hashes.iter().all(|it| *it == hashes[0]), "{hashes:?}");
    Ok(())
}

/// The pod must find one history without gaps, and restore it.
async fn check_backup(demo: &RaftCluster, puts: &History) -> Result<()> {
    wait_until_stored(demo, puts.revision).await?;
    let listed = backup_pod(demo, &["backup", "list", VOLUME_URL, "-o", "json"]).await?;
    let histories = serde_json::from_str::<Value>(&listed)?["histories"].take();
    let count = |list: &Value| list.as_array().map(Vec::len);
    let counts = [&histories, &histories[0]["spans"], &histories[0]["flaws"]].map(count);
    ensure!(counts == [Some(1), Some(1), Some(0)], "{listed}");
    let verify = ["backup", "verify", VOLUME_URL, "--scratch-dir=/scratch"];
    backup_pod(demo, &verify).await.map(drop)
}

/// Runs `raftery` in the pod of the backup.
async fn backup_pod(demo: &RaftCluster, arguments: &[&str]) -> Result<String> {
    let exec = ["exec", "deployment/demo-backup", "--", "/raftery"];
    demo.kube.kubectl(&[&exec, arguments].concat()).await
}

/// Starts a client that writes through the client Service, as the user `app`.
async fn start_application(demo: &RaftCluster) -> Result<Writer> {
    clusters::etcdctl(demo).await?;
    let credentials = demo.secrets().credentials("user-app").await?;
    let etcdctl = Etcdctl::new(&[demo.client_url()]).with_credentials(Some(credentials));
    let settings = Settings {
        clients: 1,
        pace: Pace::ClosedLoop,
        timeout: 2 * PUT_TIMEOUT,
    };
    let (puts, urls) = (GoPuts(etcdctl), vec![demo.client_url()]);
    Ok(Writer::start(puts, urls, settings, |tasks, it| {
        tasks.spawn(it.run())
    }))
}

/// Puts with Go's client, which finds another member when its own stops. Rust's client fails a request then.
struct GoPuts(Etcdctl);

impl Protocol for GoPuts {
    type Connection = Etcdctl;

    fn connect(&self, _: &str) -> impl Future<Output = Result<Etcdctl>> {
        std::future::ready(Ok(self.0.clone()))
    }

    fn key(&self, _: usize, sequence: u64) -> String {
        format!("app/{sequence}")
    }

    async fn put(&self, etcdctl: &mut Etcdctl, Put { key, .. }: &Put) -> Result<i64> {
        let seconds = PUT_TIMEOUT.as_secs();
        let [dial, command] = ["dial", "command"].map(|it| format!("--{it}-timeout={seconds}s"));
        let put = ["put", key, &value_of(key), &dial, &command];
        let answer = etcdctl.json(&put).await?;
        answer["header"]["revision"].as_i64().context("no revision")
    }

    fn think_time(&self, _: usize) -> Option<Duration> {
        Some(Duration::from_millis(250))
    }
}
