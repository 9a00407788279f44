//! Handles lost values in this member's store, and the exit requests of damaged peers.
//!
//! The member first [asks its peers](super::value_repair). If values stay lost, or if damage recurs:
//!
//! ```text
//! the Raft log still has the values ──> restart, which applies those entries again
//! it is the only voter, and stalled ──> exit
//! it leads ───────────────────────────> transfer leadership to a voter with a better store, if there is one
//! it follows ─────────────────────────> ask the leader, and exit if the log has granted that
//! ```
//!
//! [`raftery_state::ExitRequest`] has the leader's decision.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use raftery_proto::peer as proto;
use raftery_raft::{MemberId, PeerState};
use raftery_state::{ExitRefusal, ExitRequest, StoreCondition};
use raftery_store::StoreIoError;
use tokio::time::timeout;
use tonic::Status;
use tracing::{error, info, warn};

use super::Handle;
use super::log_reports::report_log;
use super::membership::successors;
use super::value_repair::ValueRepair;
use crate::availability::Availability;
use crate::events::EventSender;
use crate::grpc_status::to_status;
use crate::metrics::{Gauge, Metrics};
use crate::running::RunningMember;
use crate::tasks::maintenance::MaintenanceEvent;
use crate::transport::failure_reason;

impl Handle {
    /// Returns the number of values that are still needed, but that this member can't read.
    #[must_use]
    pub fn lost_values(&self) -> u64 {
        (self.running()).map_or(0, |it| it.shared.store.damage().lost_values as u64)
    }

    /// Acts on lost values in this member's store, until the member stops.
    pub async fn respond_to_damage(self) {
        let Ok(running) = self.running() else {
            return;
        };
        let stalled = stalled_gauge(self.metrics());
        let mut repair = ValueRepair::new(&self.config().data_dir, self.metrics());
        let (mut found_at, mut logged) = (None, String::new());
        loop {
            let health = &running.shared.store;
            let has_unrepaired = repair.step(running).await;
            self.report_repair(running);
            let damage = health.damage();
            stalled.set(health.is_stalled().into());
            if !has_unrepaired && !health.is_recurring() {
                if damage.lost_values == 0 {
                    found_at = None;
                    logged.clear();
                }
                health.changed().await;
                continue;
            }
            if has_unrepaired && damage.needs_replay {
                warn!("restarting to restore the damaged values from the write-ahead log");
                self.membership().hand_over_leadership().await;
                // The log may have been cut meanwhile.
                if health.damage().needs_replay {
                    return running.stop();
                }
                continue;
            }
            let found_at = *found_at.get_or_insert_with(Instant::now);
            let wants_exit = health.is_recurring() || repair.has_given_up(running);
            match self.try_to_leave(running, found_at, wants_exit).await {
                Ok(why) => {
                    let state = running.read_state().await;
                    // A compaction may have removed the lost values meanwhile.
                    let is_lost = state.store.damage().lost_values > 0;
                    let lost = state.store.check().err().filter(|_| is_lost);
                    let recurring = health.is_recurring().then(|| StoreIoError::Damaged {
                        path: self.config().data_dir.clone(),
                        offset: 0,
                        reason: "this disk has damaged values three times within a day",
                    });
                    let Some(damage) = lost.or(recurring) else {
                        continue;
                    };
                    error!("exiting because of damage in the store: {why}");
                    let failure = MaintenanceEvent::Failed(damage.into());
                    // Ignore an error: the driver has ended.
                    let _ = EventSender::new(&running.driver.inputs).send(failure);
                    return;
                }
                Err(reason) if reason == logged => {}
                Err(reason) => {
                    warn!(reason, "this member keeps running with a damaged store");
                    logged = reason;
                }
            }
            health.changed().await;
        }
    }

    /// Returns why this member may exit, or why it may not.
    async fn try_to_leave(
        &self,
        running: &RunningMember,
        found_at: Instant,
        wants_exit: bool,
    ) -> Result<&'static str, String> {
        let health = &running.shared.store;
        let (me, condition) = (running.me.id, health.condition());
        let is_alone = running.raft_status().membership.has_quorum(|id| id == me);
        if is_alone {
            // Lost blocks of the ledger would keep this member from saving snapshots and from adding members.
            let state = Arc::clone(&running.state);
            let give_up = move || state.write().store.drop_lost_blobs();
            // An error means that the runtime is shutting down.
            let _ = tokio::task::spawn_blocking(give_up).await;
            // After a repair, the next start can open the store, and `salvage` knows exactly what is lost.
            return match condition == StoreCondition::Stalled && !health.damage().is_repairing {
                true => Ok("it is the only voter, and cannot apply the next entry"),
                false => Err("it is the only voter".to_owned()),
            };
        }
        let leader = running.shared.leader().ok_or("there is no leader")?;
        if leader == me {
            let successors = successors(running).await;
            let conditions = conditions_of_peers(running).await;
            let ranked = (successors.iter()).filter_map(|id| Some((*id, *conditions.get(id)?)));
            let best = ranked.min_by_key(|(_, theirs)| *theirs);
            let (to, _) = (best.filter(|(_, theirs)| *theirs < condition))
                .ok_or("no other voter has a better store")?;
            info!(%to, "transferring leadership: this member's store is damaged");
            // The next check tries again.
            let _ = self.membership().pass_leadership(Some(to)).await;
            return Err("it must give up leadership first".to_owned());
        }
        if !wants_exit {
            return Err("it is trying to fetch the values from its peers".to_owned());
        }
        let exit = proto::ExitRequest {
            condition: encode(condition).into(),
            found_ms_ago: u64::try_from(found_at.elapsed().as_millis()).unwrap_or(u64::MAX),
        };
        match ask(running, leader, Some(exit)).await {
            Ok(answer) if answer.may_exit => Ok("the cluster can spare this member; replace it"),
            Ok(answer) => Err(answer.refusal),
            Err(status) => Err(format!(
                "cannot ask the leader: {}",
                failure_reason(&status)
            )),
        }
    }

    /// Tells a peer the condition of this member's store. A leader also decides the peer's request to exit.
    ///
    /// # Errors
    /// If the cluster can't count on this member, or if the decision can't be replicated.
    pub async fn check_store_for_peer(
        &self,
        request: proto::CheckStoreRequest,
    ) -> Result<proto::CheckStoreResponse, Status> {
        let running = self.running().map_err(|error| to_status(&error))?;
        if request.wants_log {
            return Ok(proto::CheckStoreResponse {
                log: report_log(running, request).await,
                ..proto::CheckStoreResponse::default()
            });
        }
        let condition = running.shared.store.condition();
        let may_vote = {
            let status = running.raft_status();
            status.rolled_back.is_none() && !status.repairing
        };
        let keeps_up = match running.shared.availability() {
            Availability::Serving => true,
            Availability::Quarantined => false,
            _ => condition == StoreCondition::Stalled,
        };
        if !may_vote || !keeps_up {
            return Err(Status::unavailable("the member is not in service"));
        }
        let refusal = match request.exit {
            Some(exit) => Some(decide_exit(running, MemberId(request.from), exit).await?),
            None => None,
        };
        Ok(proto::CheckStoreResponse {
            condition: encode(condition).into(),
            may_exit: refusal == Some(None),
            refusal: (refusal.flatten()).map_or_else(String::new, |it| it.to_string()),
            log: None,
        })
    }
}

/// Returns `None` if the log has granted the exit.
async fn decide_exit(
    running: &RunningMember,
    member: MemberId,
    exit: proto::ExitRequest,
) -> Result<Option<ExitRefusal>, Status> {
    if !running.is_leader() {
        return Err(Status::unavailable("the member is not the leader"));
    }
    let health = &running.shared.store;
    let is_leader_scrubbed = health.is_scrubbed_within(Duration::from_millis(exit.found_ms_ago));
    let mut others = conditions_of_peers(running).await;
    // A stalled member whose backlog is full still answers, but acknowledges no entries.
    others.retain(|id, condition| {
        let status = running.raft_status();
        *condition != StoreCondition::Stalled
            || (status.progress.get(id)).is_some_and(|peer| peer.matched >= status.commit)
    });
    others.insert(running.me.id, health.condition());
    let request = ExitRequest {
        member,
        condition: decode(exit.condition()),
        others,
        is_leader_damaged: running.read_state().await.store.check().is_err(),
        is_leader_scrubbed,
    };
    let decision = request.decide(&running.read_state().await.cluster);
    let command = match decision {
        Ok(command) => command,
        Err(refusal) => {
            if refusal == ExitRefusal::NotScrubbed {
                running.shared.set_suspects_rot(true);
            }
            return Ok(Some(refusal));
        }
    };
    let replicated = running.proposer.replicate(&command).await;
    replicated.map_err(|error| to_status(&error))?;
    let holder = running.read_state().await.cluster.exit_grant;
    if holder != Some(member) {
        return Err(Status::aborted("the cluster has changed meanwhile"));
    }
    warn!(%member, "the member's store is damaged, and it may exit to be replaced");
    Ok(None)
}

/// Returns the conditions of the members that are in service, and to which this leader replicates its log.
async fn conditions_of_peers(running: &RunningMember) -> BTreeMap<MemberId, StoreCondition> {
    let mut peers = running.raft_status().progress.clone();
    peers.retain(|id, peer| *id != running.me.id && peer.state == PeerState::Replicate);
    let answers = peers
        .into_keys()
        .map(async |id| Some((id, decode(ask(running, id, None).await.ok()?.condition()))));
    join_all(answers).await.into_iter().flatten().collect()
}

async fn ask(
    running: &RunningMember,
    id: MemberId,
    exit: Option<proto::ExitRequest>,
) -> Result<proto::CheckStoreResponse, Status> {
    let unknown = || Status::unavailable("its address is unknown");
    let mut client = running.client_for(id).ok_or_else(unknown)?;
    // Before the leader decides, it waits for the other members.
    let time = running.request_timeout * if exit.is_some() { 3 } else { 1 };
    let request = proto::CheckStoreRequest {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
        from: running.me.id.0,
        to: id.0,
        exit,
        ..Default::default()
    };
    let late = |_| Status::deadline_exceeded("it took too long");
    let answer = timeout(time, client.check_store(request)).await;
    Ok(answer.map_err(late)??.into_inner())
}

fn encode(condition: StoreCondition) -> proto::StoreCondition {
    match condition {
        StoreCondition::Intact => proto::StoreCondition::Intact,
        StoreCondition::Damaged => proto::StoreCondition::Damaged,
        StoreCondition::Stalled => proto::StoreCondition::Stalled,
    }
}

fn decode(condition: proto::StoreCondition) -> StoreCondition {
    match condition {
        proto::StoreCondition::Intact => StoreCondition::Intact,
        proto::StoreCondition::Damaged => StoreCondition::Damaged,
        proto::StoreCondition::Stalled => StoreCondition::Stalled,
    }
}

fn stalled_gauge(metrics: &Metrics) -> Gauge {
    metrics.get(
        "raftery_store_stalled",
        "1 while this member applies no entries, because the next one needs a damaged value",
    )
}
