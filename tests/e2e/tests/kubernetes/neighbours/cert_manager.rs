//! `examples/cert-manager.yaml`, with certificates that cert-manager renews.

use anyhow::{Context, Result, ensure};
use k8s_openapi::jiff::Timestamp;
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::writer::Writer;
use raftery_e2e::{environment, etcd, machines, wait};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::prometheus::wait_for_scrapes;
use crate::READY_LIMIT;
use crate::clusters::{plugin, pod_runs};

const NAMESPACE: &str = "e2e-cert-manager";
const CERTIFICATES: [&str; 3] = ["server", "app", "prometheus"];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs cert-manager: CASE=neighbours make soak"]
async fn a_renewal_costs_no_restart_and_no_put() -> Outcome {
    machines::add(&["policies", "cert-manager", "prometheus"])?;
    let sandbox = crate::sandbox(NAMESPACE).await?;
    let example = std::fs::read_to_string(environment::checkout("examples/cert-manager.yaml"))?;
    let example = example.replace(".default.svc", &format!(".{NAMESPACE}.svc"));
    sandbox.kube.apply(&example).await?;
    let demo = sandbox.kube.cluster("certified");
    let monitoring = json!({ "enabled": true, "labels": { "release": "prometheus" } });
    demo.patch(&json!({ "monitoring": monitoring })).await?;
    demo.settled(READY_LIMIT).await?;
    let job = format!("etcd/{NAMESPACE}/certified");
    wait_for_scrapes(NAMESPACE, &job, 3).await?;

    let pods = pod_runs(&demo).await?;
    let urls = Vec::from_iter((0..3).map(|ordinal| demo.member_url(ordinal)));
    let first = etcd::tls_options(&demo.secrets().credentials("app").await?)?;
    let (_sender, tls) = watch::channel(first);
    let writer = Writer::start_with(urls.clone(), Some(tls), "key", 30);
    for name in CERTIFICATES {
        renew(&demo, name).await?;
    }
    wait_until_loaded(&demo).await?;
    wait_for_scrapes(NAMESPACE, &job, 3).await?;
    let record = writer.stop().await;
    assert!(record.failed.is_empty(), "{}", record.summary());

    let renewed = demo.secrets().credentials("app").await?;
    for url in urls {
        let client = etcd::client_with(&[url], Some(etcd::tls_options(&renewed)?)).await?;
        record.check_through(client).await?;
    }
    let etcdctl = Etcdctl::new(&[demo.client_url()]).with_credentials(Some(renewed));
    etcdctl.run(&["put", "through", "the Service"]).await?;
    demo.settled(READY_LIMIT).await?;
    plugin(&demo, &["status", "certified"]).await?;
    assert_eq!(pod_runs(&demo).await?, pods);
    Ok(())
}

/// Makes a certificate due 20 s after it was issued, until cert-manager has renewed it.
async fn renew(demo: &RaftCluster, name: &str) -> Result<()> {
    let renew_before = async |time: Value| {
        let patch = format!("--patch={}", json!({ "spec": { "renewBefore": time } }));
        let object = format!("certificate/certified-{name}");
        let arguments = ["patch", &object, "--type=merge", &patch];
        demo.kube.kubectl(&arguments).await
    };
    let old = expiry(demo, name).await?;
    // cert-manager's certificates last 90 days.
    renew_before(json!("2159h59m40s")).await?;
    wait::until("cert-manager renews", READY_LIMIT, async || {
        ensure!(expiry(demo, name).await? != old, "{name} is unchanged");
        Ok(())
    })
    .await?;
    renew_before(Value::Null).await.map(drop)
}

async fn wait_until_loaded(demo: &RaftCluster) -> Result<()> {
    wait::until(
        "the members load the certificate",
        READY_LIMIT,
        async || {
            let wanted = expiry(demo, "server").await?;
            for ordinal in 0..3 {
                let tls = demo.admin(ordinal).await?.status().await?.tls;
                let loaded = tls.and_then(|tls| tls.client?.certificate);
                let loaded = loaded
                    .context("the client port has no certificate")?
                    .not_after_unix_seconds;
                ensure!(loaded == wanted, "pod {ordinal} has an older one");
            }
            Ok(())
        },
    )
    .await?;
    Ok(())
}

async fn expiry(demo: &RaftCluster, name: &str) -> Result<i64> {
    let credentials = demo.secrets().credentials(name).await?;
    Ok(Timestamp::try_from(credentials.certificate()?.not_after)?.as_second())
}
