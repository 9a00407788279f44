//! Two kube-apiservers share a cluster, and one of them misbehaves.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use kube::api::{DeleteParams, ListParams, PostParams};
use kube::{Api, Client};
use raftery_e2e::api_server::ApiServer;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use raftery_e2e::wait;
use serde_json::{from_value, json};

use super::{NO_SPACE, TIMEOUT, check_compacted_without_alarm, keeping_an_hour, set, tenants};

const QUOTA_BYTES: usize = 32 << 20;
const TENANT_BYTES: u64 = 4 << 20;
const LARGE_BYTES: usize = 400_000;

#[tokio::test(flavor = "multi_thread")]
async fn one_api_server_cannot_stop_the_writes_of_another() -> Outcome {
    let mut cluster = keeping_an_hour(3, QUOTA_BYTES)?;
    cluster.set("auto-compaction-at-quota", "true");
    cluster.start().await?;
    set(&cluster, tenants(Some(TENANT_BYTES), None)).await?;
    let start = async |name: &str| {
        let flags = [
            format!("--etcd-prefix=/{name}"),
            "--etcd-compaction-interval=0".to_owned(),
        ];
        ApiServer::start_with_flags(
            &cluster.directory().join(name),
            &cluster.client_urls(),
            &flags,
        )
        .await
    };
    let (calm, loud) = tokio::try_join!(start("calm"), start("loud"))?;
    let is_done = Cell::new(false);
    let misbehave = async {
        let client = loud.client().await?;
        fill_and_clean_up(&client).await?;
        let maps = Api::default_namespaced(client);
        for number in 0..3 * QUOTA_BYTES / LARGE_BYTES {
            let map = config_map("again", LARGE_BYTES + number)?;
            maps.replace("again", &PostParams::default(), &map).await?;
        }
        is_done.set(true);
        Ok(())
    };
    let (rounds, ()) = tokio::try_join!(write_until(calm.client().await?, &is_done), misbehave)?;
    println!(
        "the other API server has created, updated and deleted {rounds} objects without an error"
    );
    Ok(check_compacted_without_alarm(&cluster).await?)
}

async fn write_until(client: Client, is_done: &Cell<bool>) -> Result<usize> {
    let (maps, post) = (Api::default_namespaced(client), PostParams::default());
    let mut rounds = 0;
    while !is_done.get() {
        let mut map = maps
            .create(&post, &config_map("calm", 2_000)?)
            .await
            .context("the other server's create")?;
        map.data = config_map("calm", 3_000)?.data;
        maps.replace("calm", &post, &map).await?;
        maps.delete("calm", &DeleteParams::default()).await?;
        rounds += 1;
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(rounds)
}

/// Fills the quota to the last object, deletes the namespace, and creates the ConfigMap `again`.
async fn fill_and_clean_up(client: &Client) -> Result<()> {
    let (post, delete) = (PostParams::default(), DeleteParams::default());
    let namespaces = Api::<Namespace>::all(client.clone());
    namespaces
        .create(
            &post,
            &from_value(json!({ "metadata": { "name": "full" } }))?,
        )
        .await?;
    let maps = Api::namespaced(client.clone(), "full");
    for bytes in [LARGE_BYTES, 30_000, 2_000, 0] {
        fill(&maps, bytes).await?;
    }
    namespaces.delete("full", &delete).await?;

    // These are the steps of the namespace controller.
    maps.delete_collection(&delete, &ListParams::default())
        .await?;
    let cleaned_at = Instant::now();
    let mut namespace = namespaces.get("full").await?;
    namespace.spec = None;
    let finalize = hyper::Request::put("/api/v1/namespaces/full/finalize");
    client
        .request_text(finalize.body(serde_json::to_vec(&namespace)?)?)
        .await?;

    let maps = Api::default_namespaced(client.clone());
    maps.create(&post, &config_map("again", LARGE_BYTES)?)
        .await?;
    let mut figure = Figure::new(
        "a full tenant writes after its cleanup",
        Duration::from_secs(1),
    );
    figure.add(cleaned_at.elapsed());
    figure.print();
    wait::until("the namespace is gone", TIMEOUT, async || {
        ensure!(namespaces.get_opt("full").await?.is_none(), "it exists");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn fill(maps: &Api<ConfigMap>, bytes: usize) -> Result<()> {
    for number in 0..20 {
        let map = config_map(&format!("map-{bytes}-{number}"), bytes)?;
        if let Err(error) = maps.create(&PostParams::default(), &map).await {
            ensure!(error.to_string().contains(NO_SPACE), "{error}");
            return Ok(());
        }
    }
    bail!("the quota does not stop objects of {bytes} bytes")
}

fn config_map(name: &str, bytes: usize) -> Result<ConfigMap> {
    let map = json!({ "metadata": { "name": name }, "data": { "text": "x".repeat(bytes) } });
    Ok(from_value(map)?)
}
