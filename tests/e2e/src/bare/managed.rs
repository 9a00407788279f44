//! Forms a cluster through the admin ports of its nodes, as the operator does.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use raftery_proto::admin::{AddLearnerRequest, AssignRequest, OpenRequest, PromoteRequest, Role};

use super::node::Node;
use crate::admin::Admin;
use crate::wait;

const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const CLUSTER_ID: u64 = 0x7c1a_57e2_0b5d_93f4;
const LINEAGE: u64 = 0x51ee_a6e0_8d27_4bc9;
const FIRST_MEMBER_ID: u64 = 0x3e3b_e250_96af_0001;

/// Makes all nodes voters and opens the cluster. They must run with `--managed` and blank disks.
pub(super) async fn form(nodes: &[Node]) -> Result<()> {
    found(nodes).await?;
    let members = Vec::from_iter(nodes);
    let open = async || {
        Ok(leader(&members)
            .await?
            .client()
            .open(OpenRequest {})
            .await?)
    };
    wait::until("the cluster is open", STEP_TIMEOUT, open).await?;
    Ok(())
}

/// Makes managed nodes with blank disks the voters of a cluster that isn't open yet. The first one is its first leader.
pub async fn found(nodes: &[Node]) -> Result<()> {
    let founder = &nodes[0];
    let identity = AssignRequest {
        incarnation: founder.wait_for_status(STEP_TIMEOUT).await?.incarnation,
        cluster_id: CLUSTER_ID,
        lineage: LINEAGE,
        member_id: FIRST_MEMBER_ID,
        creates_cluster: true,
        cluster_version: None,
    };
    founder.admin()?.client().assign(identity).await?;
    let mut members = vec![founder];
    for (id, node) in (FIRST_MEMBER_ID..).zip(nodes).skip(1) {
        join(&members, node, id).await?;
        promote(&members, node, id).await?;
        members.push(node);
    }
    Ok(())
}

/// Makes a managed node with a blank disk the learner `id` in the cluster of `leader`.
pub async fn add_learner(leader: &Node, node: &Node, id: u64) -> Result<()> {
    join(&[leader], node, id).await
}

/// Makes a managed node with a blank disk the voter `id` in the cluster of `leader`.
pub async fn add_voter(leader: &Node, node: &Node, id: u64) -> Result<()> {
    join(&[leader], node, id).await?;
    promote(&[leader], node, id).await
}

async fn join(members: &[&Node], node: &Node, id: u64) -> Result<()> {
    let cluster = members[0].wait_for_status(STEP_TIMEOUT).await?;
    let incarnation = node.wait_for_status(STEP_TIMEOUT).await?.incarnation;
    let learner = AddLearnerRequest {
        id,
        incarnation,
        name: node.name.clone(),
        peer_urls: vec![node.peer_url()],
        client_urls: vec![node.client_url()],
        expected_config_index: 0,
    };
    let add = async || {
        Ok(leader(members)
            .await?
            .client()
            .add_learner(learner.clone())
            .await?)
    };
    wait::until("the learner is added", STEP_TIMEOUT, add).await?;
    let identity = AssignRequest {
        incarnation,
        cluster_id: cluster.cluster_id,
        lineage: cluster.lineage,
        member_id: id,
        creates_cluster: false,
        cluster_version: None,
    };
    node.admin()?.client().assign(identity).await?;
    Ok(())
}

async fn promote(members: &[&Node], node: &Node, id: u64) -> Result<()> {
    let voter = PromoteRequest {
        id,
        expected_config_index: 0,
    };
    let promote = async || Ok(leader(members).await?.client().promote(voter).await?);
    wait::until("the member is a voter", STEP_TIMEOUT, promote).await?;
    // The member refuses writes until it has heard of its promotion.
    let knows = async || {
        let role = node.admin()?.status().await?.role();
        ensure!(role != Role::Learner, "it is still a learner");
        Ok(())
    };
    wait::until("the member knows that it votes", STEP_TIMEOUT, knows).await?;
    Ok(())
}

/// Returns a client of the member that leads now. The leader may change between two steps.
async fn leader(members: &[&Node]) -> Result<Admin> {
    for member in members {
        let admin = member.admin()?;
        if admin.status().await?.role() == Role::Leader {
            return Ok(admin);
        }
    }
    bail!("no member reports that it leads")
}
