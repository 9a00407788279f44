//! What this node tells peers that want to found a cluster with it.

use std::collections::BTreeSet;
use std::sync::Arc;

use raftery_config::{ClusterStart, NodeConfig};
use raftery_proto::peer as proto;
use raftery_raft::MemberId;
use raftery_replica::RunningMember;
use raftery_state::Members;
use tokio::sync::{Notify, watch};
use tonic::Status;

/// Describes this node to peers that bootstrap a cluster with it. Clones share the description.
#[derive(Clone, Debug)]
pub struct BootstrapInfo {
    own: watch::Sender<proto::GetBootstrapInfoResponse>,
    other_cluster_called: Arc<Notify>,
}

impl BootstrapInfo {
    /// Collects the description. `incarnation` identifies this node's disk.
    #[must_use]
    pub fn new(config: &NodeConfig, incarnation: u64) -> Self {
        let token = match &config.start {
            ClusterStart::Static { token, .. } => token.clone(),
            ClusterStart::Managed => String::new(),
        };
        Self {
            own: watch::Sender::new(proto::GetBootstrapInfoResponse {
                token,
                incarnation,
                ..Default::default()
            }),
            other_cluster_called: Arc::default(),
        }
    }

    /// Shows peers what this disk has durably agreed to, and under which token.
    pub fn publish(&self, token: &str, founding: proto::Founding) {
        self.own.send_modify(|own| {
            token.clone_into(&mut own.token);
            own.founding = Some(founding);
        });
    }

    /// Returns the token that peers are told.
    #[must_use]
    pub fn token(&self) -> String {
        self.own.borrow().token.clone()
    }

    /// Waits until a member of another cluster has called since the last wait.
    pub async fn other_cluster_called(&self) {
        self.other_cluster_called.notified().await;
    }

    /// Describes members as they are shown to a node that needs the commands to join them.
    #[must_use]
    pub fn list_members(
        members: &Members,
        learners: &BTreeSet<MemberId>,
    ) -> Vec<proto::KnownMember> {
        Vec::from_iter(members.iter().map(|(id, record)| proto::KnownMember {
            id: id.0,
            name: record.name.clone(),
            peer_urls: record.peer_urls.clone(),
            client_urls: record.client_urls.clone(),
            is_learner: learners.contains(id),
        }))
    }

    pub(super) fn on_other_cluster(&self) {
        self.other_cluster_called.notify_one();
    }

    pub(super) async fn answer(
        &self,
        caller: &proto::GetBootstrapInfoRequest,
        running: Option<&Arc<RunningMember>>,
    ) -> Result<proto::GetBootstrapInfoResponse, Status> {
        if !caller.keeps_agreements {
            // With this disk's incarnation, it could bootstrap a cluster of all members while a majority bootstraps another.
            let why =
                "the caller runs a release before 0.11.0; use the same release on all members";
            return Err(Status::unavailable(why));
        }
        let mut answer = self.own.borrow().clone();
        let Some(running) = running else {
            return if answer.founding.is_some() {
                Ok(answer)
            } else {
                Err(Status::unavailable("this node has no identity yet"))
            };
        };
        answer.cluster_id = running.me.cluster_id;
        let state = running.read_state().await;
        let learners = &state.cluster.membership.learners;
        answer.members = Self::list_members(&state.cluster.members, learners);
        // After a start, the list of members is old or empty until the log has been applied.
        if state.cluster.members.is_empty() || state.applied().index < running.raft_status().commit
        {
            // The caller must learn that the cluster exists. It finds out the rest when it asks to join.
            return Ok(answer);
        }
        let mut records = state.cluster.members.values();
        let caller = records.find(|record| {
            let mut urls = record.peer_urls.iter();
            urls.any(|url| caller.peer_urls.contains(url))
        });
        answer.caller_incarnation = caller.and_then(|record| record.incarnation).unwrap_or(0);
        Ok(answer)
    }
}
