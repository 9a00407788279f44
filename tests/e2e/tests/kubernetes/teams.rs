//! RaftUsers: teams get their access with an object in their own namespace.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Secret;
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::kube::{Kube, RaftCluster, Sandbox, credentials_in};
use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, pods, wait};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::users::{DENIED, refused, works};
use crate::{READY_LIMIT, REPLACED_LIMIT, clusters};

const PREFIX: &str = "/teams/e2e-team-a/";

fn admitting() -> Value {
    let selector = json!({ "matchLabels": { "e2e-store": "yes" } });
    json!({
        "replicas": 1,
        "tls": { "caOverlap": "1s" },
        "quotas": [{ "name": "teams", "prefix": "/teams/", "each": true, "size": "1Mi" }],
        "auth": { "raftUsers": { "namespaceSelector": selector, "prefix": "/teams/{namespace}/" } },
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_team_gets_its_prefix_and_nothing_else() -> Outcome {
    let sandbox = crate::sandbox("e2e-teams").await?;
    let demo = clusters::create(&sandbox.kube, "demo", &admitting()).await?;
    for weaker in [json!({ "quotas": null }), json!({ "clientAccess": "TLS" })] {
        let error = demo.patch(&weaker).await.err().context("it is accepted")?;
        assert!(format!("{error:#}").contains("spec.auth.raftUsers requires"));
    }
    let team = Sandbox::new("e2e-team-a").await?;
    let (kube, root) = (&team.kube, clusters::etcdctl(&demo).await?);
    apply(kube, "app", "e2e-teams", json!({})).await?;
    wait_for(kube, "app", "NotAdmitted").await?;
    assert_eq!(
        kube.kubectl(&["get", "secrets", "--output=name"]).await?,
        ""
    );
    label(kube, "e2e-store=yes").await?;
    wait_for(kube, "app", "Admitted").await?;
    let (_files, app) = client(kube, "app").await?;
    works(&app, &format!("put {PREFIX}a b")).await?;
    for command in [
        "put /teams/b/a b",
        "get /teams/ --prefix",
        "watch /teams/b/",
        "user list",
    ] {
        refused(&app, command, "denied").await?;
    }
    let policy = ["get", "networkpolicy", "demo", "--output=yaml"];
    wait::until("the policy admits the team", READY_LIMIT, async || {
        ensure!(demo.kube.kubectl(&policy).await?.contains("- e2e-team-a"));
        Ok(())
    })
    .await?;

    kube.kubectl(&["create", "secret", "generic", "taken", "--from-literal=a=b"])
        .await?;
    apply(kube, "taken", "e2e-teams", json!({})).await?;
    apply(kube, "greedy", "e2e-teams", json!({ "read": ["/teams/"] })).await?;
    apply(kube, "lost", "e2e-nowhere", json!({})).await?;
    for (name, reason) in [
        ("taken", "NameTaken"),
        ("greedy", "OutsidePrefix"),
        ("lost", "ClusterNotFound"),
    ] {
        wait_for(kube, name, reason).await?;
    }
    let empty = apply(kube, "empty", "e2e-teams", json!({ "read": [] })).await;
    assert!(format!("{:#}", empty.unwrap_err()).contains("at least 1 items"));
    let secrets = kube.kubectl(&["get", "secrets", "--output=name"]).await?;
    assert_eq!(
        Vec::from_iter(secrets.lines()),
        ["secret/app", "secret/taken"]
    );

    kube.kubectl(&["delete", "raftuser", "app"]).await?;
    apply(kube, "app", "e2e-teams", json!({ "read": [PREFIX] })).await?;
    wait_for(kube, "app", "Admitted").await?;
    let (_files, reader) = client(kube, "app").await?;
    let get = format!("get {PREFIX}a");
    works(&reader, &get).await?;
    refused(&reader, &format!("put {PREFIX}a c"), DENIED).await?;
    refused(&app, &get, DENIED).await?;

    label(kube, "e2e-store-").await?;
    refused(&reader, &get, DENIED).await?;
    demo.patch(&json!({ "auth": null })).await?;
    demo.settled(READY_LIMIT).await?;
    root.run(&["auth", "disable"]).await?;
    refused(&reader, &get, DENIED).await?;
    assert_eq!(
        root.run(&["get", &format!("{PREFIX}a"), "--print-value-only"])
            .await?
            .trim(),
        "b"
    );
    (demo.kube.kubectl(&["delete", "raftcluster", "demo"])).await?;
    wait_for(kube, "app", "ClusterNotFound").await?;
    Ok(())
}

/// The rotation takes minutes, because kubelets are slow to update Secrets.
#[tokio::test(flavor = "multi_thread")]
async fn hundreds_of_users_outlast_a_restart_and_a_rotation() -> Outcome {
    let sandbox = crate::sandbox("e2e-teams-many").await?;
    let demo = clusters::create(&sandbox.kube, "demo", &admitting()).await?;
    let mut teams = Vec::new();
    for count in [5, 50] {
        while teams.len() < count {
            let team = Sandbox::new(&format!("e2e-team-{}", teams.len())).await?;
            label(&team.kube, "e2e-store=yes").await?;
            teams.push(team.deleted_in_background());
        }
        let (began, before) = (Instant::now(), operator_usage().await?);
        let users = (0..count * 10).map(|it| {
            let mut user = user(&format!("u{}", it % 10), "e2e-teams-many", json!({}));
            user["metadata"]["namespace"] = json!(format!("e2e-team-{}", it / 10));
            user
        });
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": Vec::from_iter(users) });
        apply_anywhere(&list).await?;
        wait_for_admitted(&demo, count * 10).await?;
        let (took, busy) = (began.elapsed(), operator_usage().await?);
        tokio::time::sleep(Duration::from_secs(30)).await;
        let resting = operator_usage().await?;
        println!(
            "figure: {} RaftUsers: the new ones are ready in {took:.1?}, with {} API requests and {} CPU ticks; \
             {} KiB; then {} requests in 30 s",
            count * 10,
            busy[0] - before[0],
            busy[1] - before[1],
            resting[2],
            resting[0] - busy[0],
        );
        assert!(busy[0] - before[0] < 100 + 8 * 10 * count as u64 && resting[0] - busy[0] < 60);
    }
    let kube = &teams[7].kube;
    let (_files, old) = client(kube, "u3").await?;
    let put = "put /teams/e2e-team-7/a b";
    let stopped = Installation::MAIN.stop_temporarily().await?;
    kube.kubectl(&["delete", "raftuser", "u4"]).await?;
    works(&old, put).await?;
    drop(stopped);
    Installation::MAIN.settled().await?;
    demo.annotate("raftery.dev/rotate-ca=2027-01-01T00:00:00Z")
        .await?;
    demo.wait_until("the CAs are rotated", 2 * REPLACED_LIMIT, |status| {
        status.handled.rotate_ca.is_some() && status.reports("CertificatesReady", "Valid", &[])
    })
    .await?;
    wait_for_admitted(&demo, 499).await?;
    let (_files, new) = client(kube, "u3").await?;
    works(&new, put).await?;
    let users = clusters::etcdctl(&demo)
        .await?
        .run(&["user", "list"])
        .await?;
    assert_eq!(users.matches("raftery:team:").count(), 499);
    Ok(())
}

fn user(name: &str, cluster_namespace: &str, mut spec: Value) -> Value {
    spec["clusterRef"] = json!({ "name": "demo", "namespace": cluster_namespace });
    json!({ "apiVersion": "raftery.dev/v1alpha1", "kind": "RaftUser", "metadata": { "name": name }, "spec": spec })
}

async fn apply(kube: &Kube, name: &str, cluster_namespace: &str, spec: Value) -> Result<String> {
    kube.apply(&user(name, cluster_namespace, spec).to_string())
        .await
}

async fn apply_anywhere(objects: &Value) -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, objects.to_string())?;
    let mut kubectl = tokio::process::Command::new(environment::tool("kubectl")?);
    let output = kubectl
        .args(["apply", "--filename"])
        .arg(file.path())
        .output()
        .await?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

async fn label(kube: &Kube, label: &str) -> Result<String> {
    kube.kubectl(&["label", "namespace", &kube.namespace, label])
        .await
}

async fn wait_for(kube: &Kube, name: &str, reason: &str) -> Result<()> {
    wait::until(&format!("{name} is {reason}"), READY_LIMIT, async || {
        let row = kube
            .kubectl(&["get", "raftuser", name, "--output=wide"])
            .await?;
        ensure!(row.contains(&format!(" {reason} ")), "{row}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn wait_for_admitted(demo: &RaftCluster, count: usize) -> Result<()> {
    wait::until("the RaftUsers are ready", READY_LIMIT, async || {
        let rows = demo
            .kube
            .kubectl(&["get", "raftusers", "--all-namespaces"])
            .await?;
        let admitted = rows.matches(" Admitted ").count();
        ensure!(admitted == count, "{admitted} are ready");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Returns the operator's API requests, its CPU time in ticks, and its memory in KiB.
async fn operator_usage() -> Result<[u64; 3]> {
    let pod = Installation::MAIN.active_replica().await?;
    let process = pods::operator_process(&pod)?;
    // By default, the metrics are served on the pod's loopback interface only.
    let mut curl = tokio::process::Command::new("nsenter");
    curl.args([
        "--net",
        "--target",
        &process.to_string(),
        "curl",
        "--silent",
        "http://127.0.0.1:8081/metrics",
    ]);
    let metrics = String::from_utf8(curl.output().await?.stdout)?;
    let [stat, status] =
        ["stat", "status"].map(|it| std::fs::read_to_string(format!("/proc/{process}/{it}")));
    let after = |text: &str, name: &str| -> Option<u64> {
        let rest = text.lines().find_map(|it| it.strip_prefix(name))?;
        rest.split_whitespace().next()?.parse().ok()
    };
    Ok([
        after(&metrics, "raftery_operator_api_requests_total ").context("no metric")?,
        stat?
            .split(' ')
            .skip(13)
            .take(2)
            .flat_map(str::parse::<u64>)
            .sum(),
        after(&status?, "VmRSS:").context("no memory")?,
    ])
}

/// Returns a client that has nothing but the Secret of a RaftUser.
async fn client(kube: &Kube, name: &str) -> Result<(TempDir, Etcdctl)> {
    let (secret, directory) = (
        kube.objects::<Secret>().get(name).await?,
        tempfile::tempdir()?,
    );
    for (key, value) in secret.data.unwrap_or_default() {
        std::fs::write(directory.path().join(key), value.0)?;
    }
    let endpoints = std::fs::read_to_string(directory.path().join("endpoints"))?;
    let files = credentials_in(directory.path());
    Ok((
        directory,
        Etcdctl::new(&[endpoints]).with_credentials(Some(files)),
    ))
}
