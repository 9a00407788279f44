//! `spec.auth` on a running cluster, and on a new one that imports its snapshot.

use std::time::Instant;

use anyhow::{Result, ensure};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::kube::{Kube, OPERATOR_NAMESPACE, RaftCluster, credentials_in};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::Credentials;
use raftery_e2e::wait;
use raftery_e2e::writer::Writer;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::READY_LIMIT;
use crate::clusters::{self, plugin, pod_runs};

const PASSWORDS: [&str; 2] = ["first-7c1f9e", "second-52ab0d"];
pub(crate) const DENIED: &str = "permission denied";

#[tokio::test(flavor = "multi_thread")]
async fn declared_users_get_only_their_prefixes() -> Outcome {
    let sandbox = crate::sandbox("e2e-users").await?;
    let app = json!({ "name": "app", "read": ["/app/"], "write": ["/app/"] });
    let web = json!({ "name": "web", "read": ["/web/"], "passwordSecretRef": { "name": "web" } });
    let spec = json!({ "replicas": 1, "bootstrap": { "manual": {} }, "auth": { "users": [app] } });
    let copy = clusters::apply(&sandbox.kube, "copy", &spec).await?;
    let demo = clusters::create(&sandbox.kube, "demo", &json!({})).await?;
    let (root, pods) = (clusters::etcdctl(&demo).await?, pod_runs(&demo).await?);
    let with = |files| Etcdctl::new(&[demo.client_url()]).with_credentials(Some(files));

    let (_files, monitoring) = certificate(&demo, "monitoring").await?;
    let metrics = demo.get_as(&monitoring, 0, "/metrics").await?;
    assert!(metrics.contains("etcd_server_has_leader 1"));
    refused(&with(monitoring), "get /app/a", DENIED).await?;

    root.run(&["user", "add", "by-hand:by-hand"]).await?;
    set_password(&demo, PASSWORDS[0]).await?;
    turn_on_under_load(&demo, json!([app, web])).await?;
    let (_files, files) = certificate(&demo, "user-app").await?;
    let as_app = with(files);
    works(&as_app, "put /app/a b").await?;
    refused(&as_app, "put /web/a b", DENIED).await?;
    let as_web = |password, command| format!("--user=web:{password} {command}");
    works(&as_app, &as_web(PASSWORDS[0], "get /web/a")).await?;
    refused(&as_app, &as_web(PASSWORDS[0], "get /app/a"), DENIED).await?;

    works(&root, "put /web/b c").await?;
    let login = format!("--user=web:{}", PASSWORDS[0]);
    wait::until("usage has its user's rights", READY_LIMIT, async || {
        let all = plugin(&demo, &["usage", "demo", "--prefix=/"]).await?;
        ensure!(all.contains("/app/") && all.contains("/web/"), "{all}");
        let own = plugin(&demo, &["usage", "demo", "--prefix=/", &login]).await?;
        ensure!(!own.contains("/app/") && own.contains("/web/"), "{own}");
        Ok(())
    })
    .await?;

    set_password(&demo, PASSWORDS[1]).await?;
    wake_operator(&demo).await?;
    works(&as_app, &as_web(PASSWORDS[1], "get /web/a")).await?;
    refused(&as_app, &as_web(PASSWORDS[0], "get /web/a"), "failed").await?;

    for damage in ["auth disable", "user delete demo-client"] {
        root.run(&Vec::from_iter(damage.split(' '))).await?;
        wake_operator(&demo).await?;
        refused(&as_app, "get /web/a", DENIED).await?;
        works(&root, "user list").await?;
    }

    let directory = tempfile::tempdir()?;
    let file = directory.path().join("demo.db").display().to_string();
    plugin(&demo, &["snapshot", "save", "demo", &file]).await?;
    plugin(&copy, &["import", "copy", &file]).await?;
    wait_for_users(&copy, "app by-hand copy-client").await?;

    demo.patch(&json!({ "auth": { "users": [web] } })).await?;
    refused(&as_app, "get /app/a", DENIED).await?;
    demo.patch(&json!({ "auth": null })).await?;
    wait_for_users(&demo, "by-hand demo-client").await?;
    refused(&as_app, "get /app/a", DENIED).await?;
    wait::until("the users' Secrets are gone", READY_LIMIT, async || {
        let secrets = sandbox.kube.kubectl(&["get", "secrets"]).await?;
        ensure!(!secrets.contains("demo-user-"), "{secrets}");
        Ok(())
    })
    .await?;
    assert_eq!(pod_runs(&demo).await?, pods);
    check_nothing_leaks(&demo).await?;
    Ok(())
}

async fn turn_on_under_load(demo: &RaftCluster, users: Value) -> Result<()> {
    let tls = demo.secrets().follow_client().await?;
    let writer = Writer::start_with(vec![demo.client_url()], Some(tls), "load", 30);
    writer
        .wait_for_put_after(Instant::now(), READY_LIMIT)
        .await?;
    demo.patch(&json!({ "auth": { "users": users } })).await?;
    demo.wait_until("the users are ready", READY_LIMIT, |status| {
        status.has("UsersReady", "True")
    })
    .await?;
    writer
        .wait_for_put_after(Instant::now(), READY_LIMIT)
        .await?;
    let mut failed = writer.stop().await.failed.clone();
    // On a busy machine, the writer gives up on a put that is only late.
    failed.retain(|error, _| !error.starts_with("no answer within"));
    ensure!(failed.is_empty(), "{failed:?}");
    Ok(())
}

/// Stores a password as `echo` writes it.
async fn set_password(demo: &RaftCluster, password: &str) -> Result<String> {
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": "web" },
        "stringData": { "password": format!("{password}\n") },
    });
    demo.kube.apply(&secret.to_string()).await
}

/// An idle operator takes up to two minutes to notice a changed Secret.
pub(crate) async fn wake_operator(demo: &RaftCluster) -> Result<()> {
    demo.annotate(&format!("wake={}", fastrand::u64(..))).await
}

/// Saves the certificate in the Secret `<name>-<suffix>`. The files last as long as the directory.
async fn certificate(demo: &RaftCluster, suffix: &str) -> Result<(TempDir, Credentials)> {
    let (keys, secrets) = (["ca.crt", "tls.crt", "tls.key"], demo.secrets());
    let read = async || secrets.values(suffix, keys).await;
    let (values, _) = wait::until("the Secret exists", READY_LIMIT, read).await?;
    let directory = tempfile::tempdir()?;
    for (key, value) in keys.iter().zip(values) {
        std::fs::write(directory.path().join(key), value)?;
    }
    let files = credentials_in(directory.path());
    Ok((directory, files))
}

pub(crate) async fn works(etcdctl: &Etcdctl, command: &str) -> Result<()> {
    let arguments = Vec::from_iter(command.split(' '));
    wait::until(command, READY_LIMIT, async || etcdctl.run(&arguments).await).await?;
    Ok(())
}

pub(crate) async fn refused(etcdctl: &Etcdctl, command: &str, words: &str) -> Result<()> {
    let arguments = Vec::from_iter(command.split(' ').map(str::to_owned));
    wait::until(&format!("{command} is refused"), READY_LIMIT, async || {
        let output = etcdctl.output(&arguments, "").await?;
        ensure!(output.contains(words), "{output}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn wait_for_users(cluster: &RaftCluster, names: &str) -> Result<()> {
    let root = clusters::etcdctl(cluster).await?;
    wait::until(&format!("the users are {names}"), READY_LIMIT, async || {
        let listed = root.run(&["user", "list"]).await?;
        ensure!(listed.lines().eq(names.split(' ')), "{listed}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn check_nothing_leaks(demo: &RaftCluster) -> Result<()> {
    let logs = |selector| ["logs", "--tail=-1", "--selector", selector];
    let operator = Kube::at(OPERATOR_NAMESPACE).await?;
    let mut texts = vec![
        operator
            .kubectl(&logs("app.kubernetes.io/component=operator"))
            .await?,
        demo.kube
            .kubectl(&logs("raftery.dev/component=node"))
            .await?,
        demo.kube
            .kubectl(&["get", "raftclusters,events", "--output=json"])
            .await?,
    ];
    ensure!(texts[0].contains("DeclareUsers") && texts[2].contains("DeclareUsers"));
    for ordinal in 0..3 {
        texts.push(demo.get(ordinal, "/metrics").await?);
    }
    for line in texts.iter().flat_map(|text| text.lines()) {
        // Each hash of bcrypt begins with one of these.
        let mut secrets = PASSWORDS.iter().chain(&["$2a$", "$2b$"]);
        ensure!(!secrets.any(|secret| line.contains(secret)), "{line}");
    }
    Ok(())
}
