//! Tests of the operator's order to erase the data from before a restore in place.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_e2e::bare::{Cluster, Node, add_voter};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, wait};
use raftery_proto::admin::{AssignRequest, OpenRequest, StatusResponse};
use raftery_state::ClusterVersion;

use crate::versions::wait_for_trial;

const TIMEOUT: Duration = Duration::from_secs(30);
const FLAG: &str = "reset-data-of";

#[tokio::test(flavor = "multi_thread")]
async fn members_erase_the_named_data_exactly_once() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.start_managed().await?;
    let [first, damaged, absent] = &mut cluster.nodes[..] else {
        unreachable!("the cluster has three nodes");
    };
    first.client().await?.put("key-old", "", None).await?;
    let old = damaged.wait_for_status(TIMEOUT).await?;
    assert!(old.can_reset);
    let other_cluster = format!("1/{:x}", old.incarnation);
    assert!(!restart(damaged, &other_cluster).await?.blank);

    damaged.kill()?;
    for segment in fs::read_dir(damaged.data.join("wal"))? {
        fs::write(segment?.path(), [7; 8192])?;
    }
    damaged.set(FLAG, &format!("{:x}/", old.cluster_id));
    assert_eq!(exit_code(damaged).await?, 12);
    let order = format!("{:x}/{:x}", old.cluster_id, old.incarnation);
    damaged.set(FLAG, &order);
    damaged.start()?;
    let blank = damaged.wait_for_status(TIMEOUT).await?;
    assert!(blank.blank && blank.incarnation != old.incarnation);
    assert_eq!(
        restart(damaged, &order).await?.incarnation,
        blank.incarnation
    );

    // The third member still calls these addresses as a member of the old cluster.
    let identity = AssignRequest {
        incarnation: restart(first, &order).await?.incarnation,
        cluster_id: 1,
        lineage: 1,
        member_id: 1,
        creates_cluster: true,
        cluster_version: None,
    };
    first.admin()?.client().assign(identity).await?;
    let open = async || Ok(first.admin()?.client().open(OpenRequest {}).await?);
    wait::until("the cluster is open", TIMEOUT, open).await?;
    first.serves(TIMEOUT).await?;
    first.client().await?.put("key-new", "", None).await?;
    add_voter(first, damaged, 2).await?;
    assert!(restart(absent, &order).await?.blank);
    add_voter(first, absent, 3).await?;
    for node in [first, damaged, absent] {
        assert_eq!(restart(node, &order).await?.cluster_id, 1);
        node.serves(TIMEOUT).await?;
        let pairs = etcd::read_locally(&node.client_url(), "key").await?;
        assert_eq!(Vec::from_iter(pairs.into_keys()), ["key-new"]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_keeps_the_trial_until_it_ends() -> Outcome {
    const HIGHEST: u32 = ClusterVersion::HIGHEST.0;
    const OLD: u32 = HIGHEST - 1;
    let mut cluster = Cluster::new(1)?;
    cluster.set("upgrade-delay", "1h");
    cluster.start_managed().await?;
    let node = &mut cluster.nodes[0];
    let order = format!("{:x}/", node.wait_for_status(TIMEOUT).await?.cluster_id);
    let identity = AssignRequest {
        incarnation: restart(node, &order).await?.incarnation,
        cluster_id: 1,
        lineage: 1,
        member_id: 1,
        creates_cluster: true,
        cluster_version: Some(OLD),
    };
    node.admin()?.client().assign(identity).await?;
    let open = async || Ok(node.admin()?.client().open(OpenRequest {}).await?);
    wait::until("the cluster is open", TIMEOUT, open).await?;
    wait_for_trial(&cluster, OLD, Some(HIGHEST)).await?;

    // A lower limit of the cluster version stands in for the earlier release.
    for (supported, delay) in [(OLD, "1h"), (HIGHEST, "1s")] {
        let node = &mut cluster.nodes[0];
        node.set("test-cluster-version-max", &supported.to_string());
        node.set("upgrade-delay", delay);
        restart(node, &order).await?;
        node.serves(TIMEOUT).await?;
        wait_for_trial(&cluster, supported, None).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_reset_continues_without_the_order() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.start_managed().await?;
    let node = &mut cluster.nodes[0];
    node.kill()?;
    let marker = node.data.join("reset-in-progress");
    fs::rename(node.data.join("incarnation"), &marker)?;
    fs::remove_dir_all(node.data.join("wal"))?;
    node.start()?;
    assert!(node.wait_for_status(TIMEOUT).await?.blank);
    assert!(!marker.exists() && !node.data.join("store").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_an_operator_refuses_the_order() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set(FLAG, "1/1");
    assert_eq!(exit_code(&mut cluster.nodes[0]).await?, 2);
    assert!(cluster.nodes[0].log().contains("reserved for the operator"));
    Ok(())
}

async fn restart(node: &mut Node, order: &str) -> Result<StatusResponse> {
    node.kill()?;
    node.set(FLAG, order);
    node.start()?;
    node.wait_for_status(TIMEOUT).await
}

async fn exit_code(node: &mut Node) -> Result<i32> {
    node.start()?;
    let status = node.process()?.ended(TIMEOUT).await?;
    status.code().context("a signal has ended the node")
}
