//! The members and alarms of the cluster. People ask for them when something is wrong, so a member
//! that lags or is quarantined gets them from another one.

use std::collections::BTreeSet;

use futures::future::select_ok;
use raftery_proto::peer as proto;
use raftery_raft::MemberId;
use raftery_state::{Alarms, Members};
use serde::{Deserialize, Serialize};

use super::StatusView;
use crate::availability::Availability;
use crate::error::RequestError;
use crate::running::RunningMember;

/// The members and alarms of the cluster.
#[derive(Debug, Serialize, Deserialize)]
pub struct Overview {
    /// The records of all members.
    pub members: Members,
    /// The members that don't vote.
    pub learners: BTreeSet<MemberId>,
    /// The alarms.
    pub alarms: Alarms,
}

impl StatusView<'_> {
    /// Returns the overview as this member has applied it. Doesn't wait for the state's lock.
    ///
    /// # Errors
    /// If the node has no identity yet.
    pub fn local_overview(&self) -> Result<Overview, RequestError> {
        let running = self.running()?;
        Ok(Overview {
            members: running.shared.members().borrow().clone(),
            learners: running.raft_status().membership.learners.clone(),
            alarms: running.shared.alarms(),
        })
    }

    /// Returns an overview that contains every change that was committed before the call.
    ///
    /// # Errors
    /// As [`Handle::linearizable_barrier`].
    pub async fn overview(&self) -> Result<Overview, RequestError> {
        let running = self.running()?;
        match self.availability() {
            Availability::Serving | Availability::Leaderless => self.own_overview().await,
            Availability::Behind | Availability::CatchingUp => tokio::select! {
                Some(overview) = ask_others(running) => Ok(overview),
                own = self.own_overview() => own,
            },
            Availability::Quarantined => {
                let asked = tokio::time::timeout(self.health_read_timeout(), ask_others(running));
                asked.await.ok().flatten().ok_or(RequestError::Quarantined)
            }
        }
    }

    /// Returns the encoded `overview` for a member that lags.
    ///
    /// # Errors
    /// As [`Handle::linearizable_barrier`].
    pub async fn overview_for_peer(&self) -> Result<Vec<u8>, RequestError> {
        let overview = self.own_overview().await?;
        Ok(postcard::to_vec(&overview).expect("an overview can always be encoded"))
    }

    async fn own_overview(&self) -> Result<Overview, RequestError> {
        self.linearizable_barrier().await?;
        self.local_overview()
    }
}

/// Returns the first answer of any other member.
async fn ask_others(running: &RunningMember) -> Option<Overview> {
    let request = proto::GetOverviewRequest {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
    };
    let ids: Vec<MemberId> = running.shared.members().borrow().keys().copied().collect();
    let others = ids.into_iter().filter(|id| *id != running.me.id);
    let calls: Vec<_> = others
        .filter_map(|id| running.client_for(id))
        .map(|mut client| Box::pin(async move { client.get_overview(request).await }))
        .collect();
    if calls.is_empty() {
        return None;
    }
    let (answer, _) = select_ok(calls).await.ok()?;
    postcard::from_bytes(&answer.into_inner().overview).ok()
}
