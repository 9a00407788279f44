//! `spec.backup` and `spec.bootstrap.backup`: a disaster, and a restore to a time.

mod histories;
mod in_place;
mod lockout;
mod rollback;
mod stops;
mod upgrade;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use age::secrecy::ExposeSecret;
use anyhow::{Context, Result, ensure};
use etcd_client::{Client, DeleteOptions, GetOptions, PutOptions};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::jiff::Timestamp;
use raftery_e2e::kube::{Kube, RaftCluster, Status};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::s3::S3Server;
use raftery_e2e::{environment, ports, process, wait};
use serde_json::{Value, json};
use tokio::process::Command;

use crate::clusters::{self, plugin, pod_runs, wait_for_count, wait_for_event};
use crate::{READY_LIMIT, REPLACED_LIMIT};

const VOLUME_URL: &str = "file:///backup/shop/demo";
const BUMP: i64 = 1_000_000_000;
const BULK_VALUE_BYTES: usize = 100_000;
const RESTORE_LIMIT: Duration = Duration::from_secs(900);

/// The revision of each acknowledged put, by key.
type Puts = BTreeMap<String, i64>;

#[tokio::test(flavor = "multi_thread")]
async fn the_same_manifest_restores_a_deleted_namespace() -> Outcome {
    let sandbox = crate::sandbox("e2e-disaster").await?;
    let (kube, directory) = (&sandbox.kube, tempfile::tempdir()?);
    let mut s3 = S3Server::start(control_plane_address().await?, directory.path()).await?;
    let manifest = manifest(&s3);
    kube.apply(&manifest.to_string()).await?;
    let demo = kube.cluster("demo");
    demo.settled(READY_LIMIT).await?;
    wait_for_event(&demo, "StartedEmpty", &s3.url("demo")).await?;
    wait_until_current(&demo).await?;

    let root = clusters::etcdctl(&demo).await?;
    root.run(&["user", "add", "by-hand:secret"]).await?;
    let mut client = demo.client(0).await?;
    let lease = client.lease_grant(3600, None).await?.id();
    let leased = Some(PutOptions::new().with_lease(lease));
    client.put("leased", "", leased).await?;
    let bulk = if environment::is_soak() { 10_000 } else { 10 };
    put_bulk(&client, bulk).await?;
    let safe = put(&mut client, "key/first").await?;
    let mut stored = Command::new(environment::raftery()?);
    stored.args(["backup", "wait", &s3.url("demo"), "--timeout=10m"]);
    process::run(stored.envs(s3.variables())).await?;

    let writer = tokio::spawn(put_until_failure(client));
    kube.kubectl(&["delete", "namespace", &kube.namespace])
        .await?;
    let mut puts = writer.await?;
    puts.insert("key/first".to_owned(), safe);
    kube.kubectl(&["create", "namespace", &kube.namespace])
        .await?;
    if !environment::is_soak() {
        s3.kill();
        expect_wait(&demo, &manifest, &["cannot list", "--start-empty"]).await?;
        // The pod must not restore before it has the wrong credentials.
        let mut wrong = manifest.clone();
        wrong["items"][0]["stringData"]["AWS_SECRET_ACCESS_KEY"] = json!("wrong");
        kube.apply(&wrong.to_string()).await?;
        let pod = ["delete", "pod", "-l", "raftery.dev/component=backup"];
        kube.kubectl(&pod).await?;
        s3.restart().await?;
        let words = ["SignatureDoesNotMatch", "AWS_SECRET_ACCESS_KEY"];
        expect_wait(&demo, &wrong, &words).await?;
    }

    let applied = Instant::now();
    kube.apply(&manifest.to_string()).await?;
    let serves = |status: &Status| status.has("Writable", "True");
    let status = demo.wait_until("it serves", RESTORE_LIMIT, serves).await?;
    if environment::is_soak() {
        let (megabytes, took) = (bulk * BULK_VALUE_BYTES / 1_000_000, applied.elapsed());
        println!(
            "figure: {megabytes} MB serve {took:.1?} after the manifest is applied (promised 120s)"
        );
    }
    let restored = status.import["revision"].as_i64().context("no import")?;
    assert!(restored >= safe, "{restored} is before {safe}");
    wait_for_event(&demo, "Restored", &format!("revision {restored}")).await?;
    demo.settled(READY_LIMIT).await?;

    let mut client = demo.client(1).await?;
    puts.retain(|_, revision| *revision <= restored);
    let mut found = read(&mut client).await?;
    // The last put may have been stored although it failed.
    found.retain(|key, revision| puts.contains_key(key) || *revision != restored);
    assert_eq!(found, puts);
    let count = Some(GetOptions::new().with_prefix().with_count_only());
    assert_eq!(client.get("bulk/", count).await?.count(), bulk as i64);
    assert!(client.lease_time_to_live(lease, None).await?.ttl() > 0);
    let root = clusters::etcdctl(&demo).await?;
    let users = root.run(&["user", "list"]).await?;
    assert!(
        users.lines().eq(["app", "by-hand", "demo-client"]),
        "{users}"
    );
    let watch = ["watch", "key/first", &format!("--rev={}", safe + 1)].map(str::to_owned);
    let output = tokio::time::timeout(READY_LIMIT, root.output(&watch, "")).await??;
    assert!(output.contains("compacted"), "{output}");

    let backup = wait_until_current(&demo).await?.backup;
    assert!(backup["revision"].as_i64() > Some(BUMP), "{backup}");
    let shown = plugin(&demo, &["status", "demo"]).await?;
    assert!(shown.contains("Backup:  s3://"), "{shown}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_cluster_starts_empty_with_the_printed_command() -> Outcome {
    let sandbox = crate::sandbox("e2e-start-empty").await?;
    let backup = json!({ "url": "s3://none/demo", "credentialsSecretRef": { "name": "missing" } });
    let spec = json!({ "replicas": 1, "backup": backup });
    let demo = clusters::apply(&sandbox.kube, "demo", &spec).await?;
    let waits = |it: &Status| it.reports("BackupCurrent", "SecretMissing", &["--start-empty"]);
    let status = demo.wait_until("it waits", READY_LIMIT, waits).await?;
    assert!(status.has("Writable", "False"), "{status}");

    let condition = status.condition("BackupCurrent").context("no condition")?;
    let mut parts = condition.message.split('`');
    let command = parts.find(|it| it.contains("--start-empty"));
    let command = command.context("it names no command")?;
    wait::until("the command succeeds", READY_LIMIT, async || {
        process::run(Command::new("sh").args(["-c", command])).await
    })
    .await?;
    demo.settled(READY_LIMIT).await?;
    put(&mut demo.client(0).await?, "key/first").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_added_and_restored_to_a_time() -> Outcome {
    let sandbox = crate::sandbox("e2e-backup").await?;
    let kube = &sandbox.kube;
    let demo = clusters::create(kube, "demo", &json!({ "replicas": 1 })).await?;
    let status = demo.status().await?;
    assert!(
        status.reports("DisasterRecoveryReady", "NoBackup", &["spec.backup"]),
        "{status}"
    );
    let members = pod_runs(&demo).await?;
    let place = json!({
        "url": VOLUME_URL,
        "volumeClaimName": "backups",
        "keySecretRef": { "name": "key" },
    });
    demo.patch(&json!({ "backup": place })).await?;
    demo.patch(&json!({ "backup": { "interval": "1s" } }))
        .await?;
    create_volume(kube).await?;
    for (reason, words, key) in [
        ("SecretMissing", "Secret key", "no key of age".to_owned()),
        ("PodFailing", "line 1 is not an age secret key", new_key()),
    ] {
        let fails = |status: &Status| status.reports("BackupCurrent", reason, &[words]);
        let status = demo.wait_until(reason, READY_LIMIT, fails).await?;
        assert!(
            status.has("Ready", "True") && status.has("Stalled", "False"),
            "{status}"
        );
        kube.apply(&secret("key", &json!({ "key": key })).to_string())
            .await?;
    }
    wait_until_current(&demo).await?;
    let pods = pod_runs(&demo).await?;
    assert!(pods.len() > 1 && pods.contains(&members[0]), "{pods:?}");
    let slices = kube
        .kubectl(&["get", "endpointslices", "--output=json"])
        .await?;
    assert!(
        slices.contains("demo-0") && !slices.contains("demo-backup"),
        "{slices}"
    );

    // A restore goes by the time at which a write has reached the backup's pod.
    let mut client = demo.client(0).await?;
    let early = put(&mut client, "key/early").await?;
    wait_until_stored(&demo, early).await?;
    let time = Timestamp::now();
    let late = put(&mut client, "key/late").await?;
    wait_until_stored(&demo, late).await?;
    rewind_a_compacted_delete(&demo, &mut client, time).await?;
    demo.patch(&json!({ "backup": null })).await?;

    let mut restore = place;
    create_claim(kube, "scratch").await?;
    restore["scratchClaimName"] = json!("scratch");
    restore["time"] = json!(time);
    let spec = json!({ "replicas": 1, "bootstrap": { "backup": restore } });
    let copy = clusters::create(kube, "copy", &spec).await?;
    let found = read(&mut copy.client(0).await?).await?;
    assert_eq!(found, [("key/early".to_owned(), early)].into());
    wait_for_count::<Deployment>(kube, 0).await?;
    Ok(())
}

/// Deletes both keys, and gets back the one that existed at `time`. Only the backup's pod can still read it.
async fn rewind_a_compacted_delete(
    demo: &RaftCluster,
    client: &mut Client,
    time: Timestamp,
) -> Result<()> {
    client
        .delete("key/", Some(DeleteOptions::new().with_prefix()))
        .await?;
    let last = put(client, "other").await?;
    wait_until_stored(demo, last).await?;
    client.compact(last, None).await?;

    let history = plugin(demo, &["history", "demo", "--prefix=key/", "--format=json"]).await?;
    let history: Value = serde_json::from_str(&history)?;
    let periods = history["periods"].as_array().context("no periods")?;
    let deleted = periods.iter().filter_map(|it| it["deleted"].as_u64());
    assert_eq!(deleted.sum::<u64>(), 2, "{history}");

    let directory = tempfile::tempdir()?;
    let plan = format!("--plan={}", directory.path().join("plan").display());
    let time = format!("--time={time}");
    plugin(
        demo,
        &["rewind", "demo", "--prefix=key/", &time, &plan, "--yes"],
    )
    .await?;
    assert_eq!(keys(client).await?, ["key/early"]);
    Ok(())
}

async fn create_volume(kube: &Kube) -> Result<()> {
    create_claim(kube, "backups").await
}

async fn create_claim(kube: &Kube, name: &str) -> Result<()> {
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": name },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    kube.apply(&claim.to_string()).await.map(drop)
}

/// Returns the spec of one member with a backup on that claim.
fn on_volume(url: &str, interval: &str) -> Value {
    json!({ "replicas": 1, "backup": { "url": url, "volumeClaimName": "backups", "interval": interval } })
}

/// Returns the manifest for one member without a key, which is the same each time.
fn small_manifest(s3: &S3Server) -> String {
    let mut manifest = manifest(s3);
    let spec = &mut manifest["items"][2]["spec"];
    spec["replicas"] = json!(1);
    if let Some(backup) = spec["backup"].as_object_mut() {
        backup.remove("keySecretRef");
    }
    manifest.to_string()
}

/// Waits until the cluster is ready and backed up, and connects to it.
async fn connect(demo: &RaftCluster) -> Result<Client> {
    demo.settled(READY_LIMIT).await?;
    wait_until_current(demo).await?;
    demo.client(0).await
}

/// Stops a cluster whose last write has this revision, and expects a complete backup.
async fn stop_at(demo: &RaftCluster, revision: i64) -> Result<()> {
    demo.patch(&json!({ "replicas": 0 })).await?;
    let is_over = |status: &Status| !status.backup["stoppedAtRevision"].is_null();
    let status = demo
        .wait_until("it has stopped", REPLACED_LIMIT, is_over)
        .await?;
    let backup = &status.backup;
    ensure!(
        status.reports("BackupCurrent", "Stopped", &[])
            && backup["complete"] == true
            && backup["revision"] == revision,
        "expected revision {revision}: {backup}, {status}"
    );
    Ok(())
}

/// Deletes a cluster and its data, as docs/guides/recover.md says.
async fn destroy(demo: &RaftCluster) -> Result<()> {
    let claims = format!(
        "raftery.dev/cluster={},raftery.dev/component=node",
        demo.name
    );
    demo.kube
        .kubectl(&["delete", "raftcluster", &demo.name])
        .await?;
    demo.kube.kubectl(&["delete", "pvc", "-l", &claims]).await?;
    Ok(())
}

async fn keys(client: &mut Client) -> Result<Vec<String>> {
    Ok(read(client).await?.into_keys().collect())
}

/// The test runs in the network of the control plane, which no process outside the cluster reaches.
pub(crate) async fn control_plane_address() -> Result<SocketAddr> {
    let path = "--output=jsonpath={.endpoints[0].addresses[0]}";
    let get = ["get", "endpointslice", "kubernetes", path];
    let ip = Kube::at("default").await?.kubectl(&get).await?;
    Ok(SocketAddr::new(ip.trim().parse()?, ports::free_port()))
}

fn manifest(s3: &S3Server) -> Value {
    let [endpoint, region, id, password] = s3.variables();
    let env = [endpoint, region].map(|(name, value)| json!({ "name": name, "value": value }));
    let cluster = json!({
        "apiVersion": "raftery.dev/v1alpha1",
        "kind": "RaftCluster",
        "metadata": { "name": "demo" },
        "spec": {
            "auth": { "users": [{ "name": "app", "read": ["key/"] }] },
            "backup": {
                "url": s3.url("demo"),
                "interval": "1s",
                "env": env,
                "credentialsSecretRef": { "name": "s3" },
                "keySecretRef": { "name": "key" },
            },
        },
    });
    let credentials = secret("s3", &json!({ id.0: id.1, password.0: password.1 }));
    let key = secret("key", &json!({ "key": new_key() }));
    json!({ "apiVersion": "v1", "kind": "List", "items": [credentials, key, cluster] })
}

pub(crate) fn secret(name: &str, data: &Value) -> Value {
    json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name }, "stringData": data })
}

pub(crate) fn new_key() -> String {
    let key = age::pq::Identity::generate().to_string();
    format!("{}\n", key.expose_secret())
}

/// Applies a manifest whose backup cannot be read. The cluster must serve no client, and say why in these words.
async fn expect_wait(demo: &RaftCluster, manifest: &Value, words: &[&str]) -> Result<()> {
    demo.kube.apply(&manifest.to_string()).await?;
    let fails = |status: &Status| status.reports("BackupCurrent", "RestoreFailing", words);
    let status = demo
        .wait_until("the restore fails", REPLACED_LIMIT, fails)
        .await?;
    ensure!(
        status.import["phase"] == "Waiting" && status.has("Writable", "False"),
        "{status}"
    );
    Ok(())
}

async fn wait_until_current(demo: &RaftCluster) -> Result<Status> {
    let is_current = |status: &Status| status.has("BackupCurrent", "True");
    demo.wait_until("the backup is current", RESTORE_LIMIT, is_current)
        .await
}

/// Asks the pod, since the figures in the RaftCluster are only refreshed every 30 s.
async fn wait_until_stored(demo: &RaftCluster, revision: i64) -> Result<()> {
    let (wait, revision) = ("/raftery backup wait", format!("--revision={revision}"));
    let mut exec = vec!["exec", "deployment/demo-backup", "--"];
    exec.extend(wait.split(' ').chain([VOLUME_URL, &revision]));
    wait::until("the revision is stored", READY_LIMIT, async || {
        match demo.kube.kubectl(&exec).await {
            // The first base backup has the write.
            Err(error) if format!("{error:#}").contains("precedes a base backup") => Ok(()),
            result => result.map(drop),
        }
    })
    .await?;
    Ok(())
}

async fn put(client: &mut Client, key: &str) -> Result<i64> {
    let answer = client.put(key, key, None).await?;
    Ok(answer
        .header()
        .context("an answer has a header")?
        .revision())
}

/// The values are random, so that no compression shrinks them.
async fn put_bulk(client: &Client, count: usize) -> Result<()> {
    let mut client = client.clone();
    let mut value = vec![0; BULK_VALUE_BYTES];
    for number in 0..count {
        fastrand::fill(&mut value);
        client
            .put(format!("bulk/{number}"), value.clone(), None)
            .await?;
    }
    Ok(())
}

async fn put_until_failure(mut client: Client) -> Puts {
    let mut puts = Puts::new();
    loop {
        let key = format!("key/{}", puts.len());
        let Ok(revision) = put(&mut client, &key).await else {
            return puts;
        };
        puts.insert(key, revision);
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

async fn read(client: &mut Client) -> Result<Puts> {
    let all = client
        .get("key/", Some(GetOptions::new().with_prefix()))
        .await?;
    let pairs = all.kvs().iter();
    pairs
        .map(|pair| Ok((pair.key_str()?.to_owned(), pair.mod_revision())))
        .collect()
}
