//! Two of three members are lost, the third continues alone, and the two return with their data.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::ResourceExt;
use kube::api::ListParams;
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use raftery_e2e::{pods, wait};
use serde_json::{Value, json};

use crate::clusters::{self, plugin};
use crate::{READY_LIMIT, REPLACED_LIMIT};

const SURVIVOR: u32 = 1;
const LOST: [u32; 2] = [0, 2];
const BUMP: i64 = 1_000_000_000;
/// The exit code of a member that is removed, or whose lineage has ended.
const EXIT_REMOVED: i64 = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[tokio::test(flavor = "multi_thread")]
async fn one_survivor_continues_and_the_old_majority_never_serves() -> Outcome {
    let sandbox = crate::sandbox("e2e-recovery").await?;
    // A busy machine must not cause a replacement.
    let spec = json!({ "auth": {}, "healing": { "unresponsiveAfter": "10m" } });
    let demo = clusters::create(&sandbox.kube, "demo", &spec).await?;
    let etcdctl = clusters::etcdctl(&demo).await?;
    for number in 0..5 {
        let put = ["put", &format!("key-{number}"), "before"];
        wait::until("a put works", READY_LIMIT, async || etcdctl.run(&put).await).await?;
    }
    let (revision, keys) = read(&demo, SURVIVOR).await?;
    assert_eq!(keys.len(), 5);
    let survivor = demo.member_id(SURVIVOR).await?;
    let old = [demo.pod(LOST[0]).await?, demo.pod(LOST[1]).await?];

    // Kubernetes restarts a frozen node only after a minute and the grace period of its pod.
    for ordinal in LOST {
        pods::freeze(&demo, ordinal).await?;
    }
    let lost = demo
        .wait_until("the survivors are listed", READY_LIMIT, |status| {
            status.recovery.is_object() && status.advice.contains("kubectl raftery recover demo")
        })
        .await?;
    assert_eq!(lost.recovery["best"], survivor);
    assert_eq!(lost.recovery["silent"], json!(["demo-0", "demo-2"]));
    let is_out = async || ensure_no_endpoint(&demo, &old).await;
    wait::until("the Service has dropped them", READY_LIMIT, is_out).await?;

    let mut ended = BTreeSet::new();
    let recovery = async {
        let command = recover(&demo, &etcdctl);
        tokio::try_join!(command, return_after_recovery(&demo, &old, &lost.lineage))?;
        demo.settled(REPLACED_LIMIT).await
    };
    tokio::select! {
        result = recovery => result.map(drop)?,
        Err(error) = observe_old_pods(&demo, &old, &mut ended) => Err(error)?,
    }
    assert!(!ended.is_empty(), "no old member has learned of its end");

    assert_eq!(demo.member_id(SURVIVOR).await?, survivor);
    assert_ne!(demo.status().await?.lineage, lost.lineage);
    for ordinal in 0..3 {
        let (raised, found) = read(&demo, ordinal).await?;
        assert!(raised > revision + BUMP, "demo-{ordinal} is at {raised}");
        assert_eq!(found, keys, "demo-{ordinal}");
    }
    let watch = [
        "watch".to_owned(),
        "key-0".to_owned(),
        format!("--rev={}", revision + 1),
    ];
    let output = tokio::time::timeout(READY_LIMIT, etcdctl.output(&watch, "")).await??;
    assert!(output.contains("compacted"), "{output}");
    wait::until("the Service leads to all pods", READY_LIMIT, async || {
        let get = [
            "get",
            "service",
            "demo-client",
            "--output=jsonpath={.spec.selector}",
        ];
        let selector = demo.kube.kubectl(&get).await?;
        let count = ready_endpoints(&demo).await?.len();
        ensure!(
            count == 3 && !selector.contains("lineage"),
            "{count}, {selector}"
        );
        Ok(())
    })
    .await?;
    Ok(())
}

async fn recover(demo: &RaftCluster, etcdctl: &Etcdctl) -> Result<()> {
    let mut figure = Figure::new("writes work after a recovery", Duration::from_secs(30));
    let began = Instant::now();
    println!("{}", plugin(demo, &["recover", "demo", "--yes"]).await?);
    let put = async || etcdctl.run(&["put", "after", "yes"]).await;
    wait::until("a put through the Service works", READY_LIMIT, put).await?;
    figure.add(began.elapsed());
    figure.print();
    Ok(())
}

/// Thaws the old members as soon as the survivor has left their lineage. The operator may have
/// deleted the first of them by then.
async fn return_after_recovery(demo: &RaftCluster, old: &[Pod], lineage: &str) -> Result<()> {
    wait::until("the survivor has a new lineage", READY_LIMIT, async || {
        let own = demo.admin(SURVIVOR).await?.status().await?;
        let is_new = own.lineage != 0 && format!("{:x}", own.lineage) != lineage;
        ensure!(is_new, "it has lineage {:x}", own.lineage);
        Ok(())
    })
    .await?;
    let thawed = old.iter().filter(|pod| pods::thaw(pod).is_ok()).count();
    ensure!(thawed > 0, "no old member is left to return");
    Ok(())
}

/// Fails if an old pod gets clients. Collects the names of those whose node ends as removed.
async fn observe_old_pods(
    demo: &RaftCluster,
    old: &[Pod],
    ended: &mut BTreeSet<String>,
) -> Result<Infallible> {
    loop {
        ensure_no_endpoint(demo, old).await?;
        for pod in demo.pods().await? {
            let container = &json!(pod.status)["containerStatuses"][0];
            let has_ended =
                |state: &&str| container[state]["terminated"]["exitCode"] == EXIT_REMOVED;
            if old.iter().any(|own| own.uid() == pod.uid())
                && ["state", "lastState"].iter().any(has_ended)
            {
                ended.insert(pod.name_any());
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn ensure_no_endpoint(demo: &RaftCluster, old: &[Pod]) -> Result<()> {
    let ready = ready_endpoints(demo).await?;
    for pod in old {
        let is_in = ready.contains(&json!(pod.uid()));
        ensure!(!is_in, "the Service leads to the old {}", pod.name_any());
    }
    Ok(())
}

/// Returns the UIDs of the pods to which the client Service leads.
async fn ready_endpoints(demo: &RaftCluster) -> Result<Vec<Value>> {
    let own = ListParams::default().labels("kubernetes.io/service-name=demo-client");
    let mut uids = Vec::new();
    for slice in demo.kube.objects::<EndpointSlice>().list(&own).await? {
        for endpoint in json!(slice)["endpoints"].as_array().into_iter().flatten() {
            let uid = &endpoint["targetRef"]["uid"];
            if endpoint["conditions"]["ready"] != false && !uids.contains(uid) {
                uids.push(uid.clone());
            }
        }
    }
    Ok(uids)
}

/// Returns the revision, and each key with its mod revision, by a linearizable read from one member.
async fn read(demo: &RaftCluster, ordinal: u32) -> Result<(i64, Vec<(Vec<u8>, i64)>)> {
    let (answer, _) = wait::until("a member serves reads", READY_LIMIT, async || {
        let options = etcd_client::GetOptions::new().with_prefix();
        Ok(demo
            .client(ordinal)
            .await?
            .get("key-", Some(options))
            .await?)
    })
    .await?;
    let revision = answer
        .header()
        .context("an answer has a header")?
        .revision();
    let keys = answer.kvs().iter();
    Ok((
        revision,
        keys.map(|pair| (pair.key().to_vec(), pair.mod_revision()))
            .collect(),
    ))
}
