//! Forms a cluster through the admin ports of its nodes, as the operator does.

use std::time::Duration;

use anyhow::Result;
use raftery_proto::admin::{AddLearnerRequest, AssignRequest, OpenRequest, PromoteRequest};

use super::node::Node;
use crate::wait;

const STEP_TIMEOUT: Duration = Duration::from_secs(30);
const CLUSTER_ID: u64 = 0x7c1a_57e2_0b5d_93f4;
const LINEAGE: u64 = 0x51ee_a6e0_8d27_4bc9;
const FIRST_MEMBER_ID: u64 = 0x3e3b_e250_96af_0001;

/// Makes all nodes voters and opens the cluster. They must run with `--managed` and blank disks.
pub(super) async fn form(nodes: &[Node]) -> Result<()> {
    let mut founder = nodes[0].admin()?.client();
    for (id, node) in (FIRST_MEMBER_ID..).zip(nodes) {
        let incarnation = node.wait_for_status(STEP_TIMEOUT).await?.incarnation;
        let creates_cluster = id == FIRST_MEMBER_ID;
        if !creates_cluster {
            let learner = AddLearnerRequest {
                id,
                incarnation,
                name: node.name.clone(),
                peer_urls: vec![node.peer_url()],
                client_urls: vec![node.client_url()],
                expected_config_index: 0,
            };
            let add = async || Ok(founder.add_learner(learner.clone()).await?);
            wait::until("the learner is added", STEP_TIMEOUT, add).await?;
        }
        let identity = AssignRequest {
            incarnation,
            cluster_id: CLUSTER_ID,
            lineage: LINEAGE,
            member_id: id,
            creates_cluster,
        };
        node.admin()?.client().assign(identity).await?;
        let voter = PromoteRequest {
            id,
            expected_config_index: 0,
        };
        let promote = async || Ok(founder.promote(voter).await?);
        wait::until("the member is a voter", STEP_TIMEOUT, promote).await?;
    }
    let open = async || Ok(founder.open(OpenRequest {}).await?);
    wait::until("the cluster is open", STEP_TIMEOUT, open).await?;
    Ok(())
}
