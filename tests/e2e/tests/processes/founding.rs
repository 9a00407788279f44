//! The first start of nodes that are configured with etcd's flags.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, LOOPBACK, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, wait};
use raftery_proto::peer::GetBootstrapInfoRequest;
use raftery_proto::peer::peer_client::PeerClient;
use raftery_state::ClusterVersion;
use tonic::Code;

const TIMEOUT: Duration = Duration::from_secs(30);
const EXIT_REFUSED: i32 = 13;
const WITHOUT_ALL: &str = "bootstrapping the cluster without all members";

async fn logs(node: &Node, text: &str) -> Result<()> {
    let what = format!("{} logs {text:?}", node.name);
    let check = async || {
        let log = node.log();
        ensure!(log.contains(text), "{log}");
        Ok(())
    };
    wait::until(&what, TIMEOUT, check).await.map(drop)
}

async fn start_and_serve(nodes: &mut [Node]) -> Result<()> {
    for node in &mut *nodes {
        node.start()?;
    }
    for node in nodes {
        node.serves(TIMEOUT).await?;
    }
    Ok(())
}

fn wipe(node: &mut Node) -> Result<()> {
    node.kill()?;
    Ok(std::fs::remove_dir_all(&node.data)?)
}

async fn is_refused(node: &mut Node) -> Result<bool> {
    node.start()?;
    Ok(node.process()?.ended(TIMEOUT).await?.code() == Some(EXIT_REFUSED))
}

async fn cluster_id(node: &Node) -> Result<u64> {
    Ok(node.admin()?.status().await?.cluster_id)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_serves_and_a_latecomer_is_bound_once() -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    // A new cluster has no trial period, whatever this option says.
    cluster.set("upgrade-delay", "never");
    start_and_serve(&mut cluster.nodes[..2]).await?;
    let [first, second, late] = &mut cluster.nodes[..] else {
        unreachable!()
    };
    assert!(first.log().contains(WITHOUT_ALL));
    first.client().await?.put("early", "yes", None).await?;
    wait::until("the cluster version is raised", TIMEOUT, async || {
        let version = first.admin()?.status().await?.cluster_version;
        ensure!(version == ClusterVersion::HIGHEST.0, "it is {version}");
        Ok(())
    })
    .await?;

    late.start()?;
    late.serves(TIMEOUT).await?;
    assert_eq!(cluster_id(late).await?, cluster_id(first).await?);
    let versions = late.admin()?.status().await?.versions.unwrap_or_default();
    assert_eq!(
        (versions.cluster_version, versions.trial),
        (ClusterVersion::HIGHEST.0, None)
    );
    first.kill()?;
    late.serves(TIMEOUT).await?;
    let found = late.client().await?.get("early", None).await?;
    assert_eq!(found.kvs()[0].value(), b"yes");

    wipe(late)?;
    assert!(is_refused(late).await?);

    // The refused disk has reached the cluster, so it doesn't make a majority with another blank one.
    second.kill()?;
    wipe(first)?;
    first.start()?;
    late.start()?;
    logs(late, "waiting to join cluster").await?;
    logs(first, "wait for an earlier cluster").await?;
    assert!(first.serves(Duration::from_secs(4)).await.is_err());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_waits_for_a_founder_that_awaits_data() -> Outcome {
    for keeps_import in [true, false] {
        let mut cluster = Cluster::new(3)?;
        let (importer, blank) = cluster.nodes.split_first_mut().expect("three nodes");
        importer.set("wait-for-import", "true");
        importer.start()?;
        for node in &mut *blank {
            node.start()?;
            logs(node, "not bootstrapping an empty cluster").await?;
        }
        if keeps_import {
            // The third node joins them without the flag.
            blank[0].kill()?;
            blank[0].set("wait-for-import", "true");
            blank[0].start()?;
            logs(&blank[1], "joining the cluster that the peers").await?;
            assert!(!blank[1].wait_for_status(TIMEOUT).await?.open);
        } else {
            importer.kill()?;
            assert!(blank[0].serves(Duration::from_secs(5)).await.is_err());
            blank.iter_mut().try_for_each(Node::kill)?;
            start_and_serve(blank).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_replaced_in_place_under_another_token() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let old = cluster_id(&cluster.nodes[0]).await?;
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        wipe(node)?;
        node.set("initial-cluster-token", "second");
        node.start()?;
        match index {
            0 => logs(node, "another --initial-cluster-token").await?,
            _ => drop(node.serves(TIMEOUT).await?),
        }
    }
    let new = cluster_id(&cluster.nodes[0]).await?;
    assert_ne!(new, old);
    for node in &cluster.nodes {
        assert_eq!(cluster_id(node).await?, new);
        assert!(!node.log().contains("two clusters"));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_clusters_with_one_token_report_each_other() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (old, blank) = cluster.nodes.split_first_mut().expect("three nodes");
    old.kill()?;
    blank.iter_mut().try_for_each(wipe)?;
    start_and_serve(blank).await?;
    // The member remembers the token with which it was founded.
    old.unset("initial-cluster-token");
    old.start()?;
    for node in &cluster.nodes {
        logs(node, "two clusters have the same --initial-cluster-token").await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_are_killed_while_founding_form_one_cluster() -> Outcome {
    let mut rng = fastrand::Rng::with_seed(raftery_e2e::environment::seed()?);
    let rounds = if raftery_e2e::environment::is_soak() {
        40
    } else {
        3
    };
    for _ in 0..rounds {
        let mut cluster = Cluster::new(3)?;
        for node in &mut cluster.nodes {
            node.start()?;
        }
        for _ in 0..20 {
            tokio::time::sleep(Duration::from_millis(rng.u64(..15))).await;
            let node = &mut cluster.nodes[rng.usize(..3)];
            node.kill()?;
            node.start()?;
        }
        cluster.wait_until_all_ready(TIMEOUT).await?;
        let id = cluster_id(&cluster.nodes[0]).await?;
        for node in &cluster.nodes {
            assert_eq!(cluster_id(node).await?, id);
        }
    }
    Ok(())
}

/// Such a caller would found a cluster as soon as it knows all incarnations.
#[tokio::test(flavor = "multi_thread")]
async fn a_blank_node_hides_its_disk_from_earlier_releases() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    let node = &mut cluster.nodes[0];
    node.start()?;
    let ask = async |keeps_agreements| -> Result<_> {
        let request = GetBootstrapInfoRequest {
            keeps_agreements,
            ..Default::default()
        };
        let mut client = PeerClient::connect(node.peer_url()).await?;
        Ok(client.get_bootstrap_info(request).await)
    };
    wait::until("the node answers", TIMEOUT, async || Ok(ask(true).await??)).await?;
    let refused = ask(false).await?.expect_err("no incarnation");
    assert_eq!(refused.code(), Code::Unavailable);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn blank_nodes_that_all_want_to_join_name_the_remedy() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.set("initial-cluster-state", "existing");
    let majority = &mut cluster.nodes[..2];
    majority.iter_mut().try_for_each(Node::start)?;
    for node in &mut *majority {
        logs(node, "restart all members with --initial-cluster-state=new").await?;
        node.set("initial-cluster-state", "new");
    }
    majority.iter_mut().try_for_each(Node::kill)?;
    Ok(start_and_serve(majority).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_under_another_name_for_its_address() -> Outcome {
    let mut cluster = Cluster::started(1).await?;
    let etcdctl = cluster.etcdctl();
    etcdctl.run(&["put", "before", "it came"]).await?;
    cluster.add_node();
    let new = &mut cluster.nodes[1];
    new.start()?;
    logs(new, "cannot join: no member has this node's peer URLs").await?;
    let by_name = format!(
        "--peer-urls={}",
        new.peer_url().replace(LOOPBACK, "localhost")
    );
    etcdctl.run(&["member", "add", "m2", &by_name]).await?;
    new.serves(TIMEOUT).await?;
    let own = etcd::read_locally(&new.client_url(), "before").await?;
    assert_eq!(own["before"], "it came");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_warns_about_a_bump_that_it_ignores() -> Outcome {
    let mut cluster = Cluster::started(1).await?;
    let node = &mut cluster.nodes[0];
    node.kill()?;
    node.set("bump-revision", "1000");
    node.start()?;
    Ok(logs(node, "--bump-revision is ignored").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_moved_names_the_command_that_helps() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let id = cluster.nodes[2].admin()?.status().await?.member_id;
    let url = format!("http://{LOOPBACK}:{}", raftery_e2e::ports::free_port());
    let moved = &mut cluster.nodes[2];
    moved.kill()?;
    moved.set("listen-peer-urls", &url);
    moved.set("initial-advertise-peer-urls", &url);
    moved.start()?;
    logs(moved, &format!("{id:x} --peer-urls={url}")).await?;
    let update = async || {
        Ok(cluster.nodes[0]
            .client()
            .await?
            .member_update(id, [url.clone()])
            .await?)
    };
    wait::until("the member is updated", TIMEOUT, update).await?;
    cluster.nodes[2].serves(TIMEOUT).await?;
    Ok(())
}
