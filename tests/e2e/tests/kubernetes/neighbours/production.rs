//! `examples/production.yaml` with enforced NetworkPolicies, a bucket and Prometheus.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::ListParams;
use raftery_e2e::kube::{Kube, OPERATOR_NAMESPACE, RaftCluster, Sandbox, Status, ip};
use raftery_e2e::operator::Installation;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pods::Network;
use raftery_e2e::s3::S3Server;
use raftery_e2e::{environment, etcd, machines, wait};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::prometheus::{wait_for_quiet_rules, wait_for_scrapes};
use crate::backup::{control_plane_address, new_key, secret};
use crate::certificates::Certificates;
use crate::clusters::{lose_disk, plugin};
use crate::watched::Watched;
use crate::{READY_LIMIT, REPLACED_LIMIT};

const NAMESPACE: &str = "e2e-production";
const SHOP: &str = "app.kubernetes.io/part-of=shop";
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs enforced policies and the Prometheus Operator: CASE=neighbours make soak"]
async fn production_heals_backs_up_and_is_scraped_behind_policies() -> Outcome {
    machines::add(&["policies", "prometheus"])?;
    let directory = tempfile::tempdir()?;
    let s3 = S3Server::start(control_plane_address().await?, directory.path()).await?;
    let sandbox = crate::sandbox(NAMESPACE).await?;
    let values = [
        "monitoring.enabled=true",
        "monitoring.labels.release=prometheus",
    ];
    let _monitoring = Installation::MAIN.upgrade_temporarily(&values).await?;
    let (kube, class) = (&sandbox.kube, ["priorityclass/raftery-member-first"]);
    let _class = kube.apply_temporarily(&manifest(&s3)?, &class).await?;
    let demo = kube.cluster("production");
    demo.settled(REPLACED_LIMIT).await?;

    let watched = Watched::start(&demo).await?;
    lose_disk(&demo, demo.leader(READY_LIMIT).await?).await?;
    watched.finish(5 + 1).await?;

    let shop = Network::of_new_pod(kube, "shop", SHOP).await?;
    wait_for_ports(kube, &shop, &[2379, 2381]).await?;
    let other = Network::of_new_pod(kube, "other", "app=other").await?;
    wait_for_ports(kube, &other, &[2381]).await?;
    // The labels of a client and of the operator count only in their own namespaces.
    let abroad = Sandbox::new("e2e-production-foreign").await?;
    let labels = format!("{SHOP},app.kubernetes.io/name=raftery-operator");
    let foreign = Network::of_new_pod(&abroad.kube, "foreign", &labels).await?;
    wait_for_ports(kube, &foreign, &[2381]).await?;
    check_backup_and_scrapes(&demo, &shop).await?;

    // Prometheus has only a copy of its Secret, which its operator must keep up to date.
    let old = Certificates::of(&demo).await?;
    demo.patch(&json!({ "tls": { "caOverlap": "10s" } }))
        .await?;
    plugin(&demo, &["rotate-ca", "production"]).await?;
    old.wait_for_new_authorities(&demo).await?;
    check_backup_and_scrapes(&demo, &shop).await?;
    wait_for_scrapes(OPERATOR_NAMESPACE, "raftery-operator", 2).await?;
    wait_for_quiet_rules().await?;

    let deletion = kube.kubectl(&["delete", "raftcluster", "production"]).await;
    let refusal = format!("{:#}", deletion.err().context("it was deleted")?);
    assert!(refusal.contains("deletionProtection"), "{refusal}");
    Ok(())
}

/// Returns the example and its Secrets. Only the bucket differs, and the requests fit a small machine.
fn manifest(s3: &S3Server) -> Result<String> {
    let example = std::fs::read_to_string(environment::checkout("examples/production.yaml"))?;
    let (class, cluster) = example
        .split_once("\n---\n")
        .context("expected two objects")?;
    let class: Value = serde_yaml::from_str(class)?;
    let mut cluster: Value = serde_yaml::from_str(cluster)?;
    let [endpoint, region, id, password] = s3.variables();
    let env = [endpoint, region].map(|(name, value)| json!({ "name": name, "value": value }));
    let spec = &mut cluster["spec"];
    spec["backup"]["url"] = json!(s3.url("production"));
    spec["backup"]["env"] = json!(env);
    spec["resources"]["requests"] = json!({ "cpu": "100m", "memory": "512Mi" });
    let credentials = secret(
        "production-s3",
        &json!({ id.0: id.1, password.0: password.1 }),
    );
    let key = secret("production-backup-key", &json!({ "key": new_key() }));
    let items = [class, credentials, key, cluster];
    Ok(json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string())
}

/// Puts a key from the application's pod, and waits until the backup has it and all pods are scraped.
async fn check_backup_and_scrapes(demo: &RaftCluster, shop: &Network) -> Result<()> {
    let tls = etcd::tls_options(&demo.secrets().credentials("user-shop").await?)?;
    let answer = shop.run(async {
        let mut client = etcd::client_with(&[demo.client_url()], Some(tls)).await?;
        Ok(client.put("/shop/order", "paid", None).await?)
    })?;
    let revision = answer
        .header()
        .context("an answer has a header")?
        .revision();
    let has_it = |status: &Status| {
        status.has("BackupCurrent", "True") && status.backup["revision"].as_i64() >= Some(revision)
    };
    demo.wait_until("the put is backed up", REPLACED_LIMIT, has_it)
        .await?;
    wait_for_scrapes(NAMESPACE, &format!("etcd/{NAMESPACE}/production"), 5).await?;
    wait_for_scrapes(NAMESPACE, "raftery-backup", 1).await
}

/// Waits until a pod reaches exactly these ports of each member, and none of the backup.
async fn wait_for_ports(kube: &Kube, from: &Network, of_members: &[u16]) -> Result<()> {
    let selector = ListParams::default().labels("raftery.dev/cluster=production");
    wait::until("the policies hold", READY_LIMIT, async || {
        let pods = kube.objects::<Pod>().list(&selector).await?.items;
        ensure!(pods.len() == 5 + 1, "{} pods", pods.len());
        for pod in &pods {
            let is_member = pod.labels()["raftery.dev/component"] == "node";
            let expected = if is_member { of_members } else { &[] };
            let open = from.run(open_ports(pod))?;
            ensure!(open == expected, "{} admits to {open:?}", pod.name_any());
        }
        Ok(())
    })
    .await?;
    Ok(())
}

async fn open_ports(pod: &Pod) -> Result<Vec<u16>> {
    let (ip, ports) = (&ip(pod)?, Network::of(pod)?.listening_ports()?);
    ensure!(!ports.is_empty(), "{} doesn't listen", pod.name_any());
    let attempts = ports.into_iter().map(|port| async move {
        let connected =
            tokio::time::timeout(CONNECT_LIMIT, TcpStream::connect((ip.as_str(), port)));
        matches!(connected.await, Ok(Ok(_))).then_some(port)
    });
    Ok(join_all(attempts).await.into_iter().flatten().collect())
}
