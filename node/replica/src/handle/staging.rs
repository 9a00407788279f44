//! Passes the steps of a staged import to all members, and takes them on this one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use prost::Message;
use raftery_proto::Failure;
use raftery_proto::imports::{self as pb, Position};
use raftery_proto::peer::stage_request::Step;
use raftery_proto::peer::{StageRequest, StageState};
use raftery_raft::MemberId;
use raftery_state::command::Command;
use raftery_state::{ClusterVersion, Growth, ImportError, ImportSource, ImportStep, MemoryLimit};
use tokio::time::timeout;
use tonic::Status;
use tracing::warn;

use super::Imports;
use super::importing::imported_write;
use crate::error::RequestError;
use crate::running::RunningMember;
use crate::staging::fan_out::{FanOut, newest_of};
use crate::transport::failure_reason;

/// Senders give a step up after 20 s, and should learn the cause before.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(18);
/// Steps under way take at most this fraction (1/32) of the memory that the keys leave.
const WINDOW_FRACTION: u64 = 32;

impl Imports<'_> {
    /// Serves the step `Stage` of `imports.proto`.
    ///
    /// # Errors
    /// See there.
    pub async fn stage(&self, stage: pb::Stage) -> Result<pb::Progress, Status> {
        let running = self.running()?;
        if stage.records.is_none() {
            self.check_takes_stage().await?;
            *running.fan_out.lock() =
                Arc::new(Mutex::new(FanOut::for_import_of(stage.total_bytes)));
        }
        let last = (stage.records.as_ref()).and_then(|it| it.records.last());
        let last = last.map(|it| (it.revision, it.sub));
        // A member that needs no records only tells when it has them, so that none is far behind at the end.
        let marker = pb::Stage {
            records: Some(pb::Records {
                after: last.map(|(revision, sub)| Position { revision, sub }),
                records: Vec::new(),
            }),
            ..stage
        };
        let encode = |stage: &pb::Stage| Step::Stage(stage.encode_to_vec().into());
        let mut whole = None;
        let step_for = |fan_out: &FanOut, id| match last {
            Some(_) if !fan_out.needs_records(id, last) => encode(&marker),
            _ => whole.get_or_insert_with(|| encode(&stage)).clone(),
        };
        let own = self.stage_here(stage.clone());
        let states = ask_members(running, stage.encoded_len(), own, step_for).await?;
        let own = states[&running.me.id];
        let members = running.raft_status().membership.members().count();
        let members_left_out = members.saturating_sub(states.len()) as u32;
        let window = |limit: MemoryLimit| {
            let room = limit
                .bytes_max(Growth::Import)
                .saturating_sub(running.shared.memory.bytes());
            room / WINDOW_FRACTION + 1
        };
        let fed = states.into_values().filter(|it| !it.is_self_fed);
        Ok(pb::Progress {
            window_bytes: running.memory_gate.limit().map_or(0, window),
            members_left_out,
            ..progress(&fed.min_by_key(newest_of).unwrap_or(own), &stage)
        })
    }

    /// Like `stage`, for this member alone, which has the same file as the sender.
    ///
    /// # Errors
    /// See there.
    pub async fn stage_alone(&self, stage: pb::Stage) -> Result<pb::Progress, Status> {
        if stage.records.is_none() {
            self.check_takes_stage().await?;
        }
        let described = pb::Stage {
            records: None,
            ..stage
        };
        Ok(progress(&self.stage_here(stage).await?, &described))
    }

    /// Tells senders whether this member is calling `stage_alone`, and so needs no records.
    pub fn set_stages_alone(&self, is_self_fed: bool) {
        if let Ok(running) = self.running() {
            (running.staging.status).send_modify(|it| it.is_self_fed = is_self_fed);
        }
    }

    /// Returns when another member last sent a step of a stage.
    #[must_use]
    pub fn stage_asked_at(&self) -> Option<Instant> {
        self.running().ok()?.staging.status.borrow().asked_at
    }

    /// Serves the step `Adopt` of `imports.proto`.
    ///
    /// # Errors
    /// See there.
    pub async fn adopt(&self, source: ImportSource) -> Result<(), Status> {
        let running = self.running()?;
        if !self.awaits_stage_of(source).await {
            self.linearizable_barrier().await?;
        }
        let step = ImportStep::Adopt(source);
        let is_new = (running.read_state_between_entries().await).check_import(&step);
        if !is_new.map_err(RequestError::from)? {
            return Ok(());
        }
        let seal = Step::SealAfter(running.read_state().await.applied().index.0);
        let own = self.take_stage_step(seal.clone());
        ask_members(running, 0, own, |_, _| seal.clone()).await?;
        let adopt = Step::AdoptOrPassTo(running.me.id.0);
        let adopted = match running.shared.leader().ok_or(RequestError::NoLeader)? {
            leader if leader == running.me.id => self.take_stage_step(adopt).await,
            leader => ask(running, &Mutex::default(), leader, adopt).await,
        };
        // The sender takes some codes for final, such as that of a former leader.
        adopted.map_err(|status| Status::unavailable(status.message()))?;
        Ok(self.linearizable_barrier().await?)
    }

    /// Takes a step that a peer has sent.
    ///
    /// # Errors
    /// See `imports.proto`.
    pub async fn stage_for_peer(&self, step: Step) -> Result<StageState, Status> {
        let running = self.running()?;
        // A member that lags may not know yet that the cluster waits for an import.
        match running.read_state().await.check_stage() {
            Ok(()) | Err(ImportError::NotAwaited) => {}
            Err(refusal) => return Err(RequestError::from(refusal).into()),
        }
        let status = &running.staging.status;
        status.send_modify(|it| it.asked_at = Some(Instant::now()));
        self.take_stage_step(step).await
    }

    async fn check_takes_stage(&self) -> Result<(), RequestError> {
        let running = self.running()?;
        // The barrier may need a member that waits for its stage.
        if !self.is_importing() || self.view().cluster_version() < ClusterVersion::STAGES {
            self.linearizable_barrier().await?;
        }
        if !self.is_open() && !self.is_importing() {
            return Err(RequestError::NotOpen);
        }
        running.read_state().await.check_stage()?;
        match self.reaches_version(ClusterVersion::STAGES).await {
            true => Ok(()),
            // The sender falls back to the log, which needs no higher version.
            false => Err(ImportError::NoStages.into()),
        }
    }

    async fn take_stage_step(&self, step: Step) -> Result<StageState, Status> {
        let running = self.running()?;
        let begun = async || {
            let source = self.import_progress().await.and_then(|it| it.source);
            source.ok_or(RequestError::Import(ImportError::OtherPosition))
        };
        match step {
            Step::Stage(encoded) => {
                let malformed = |_| Status::invalid_argument("the step is malformed");
                return (self.stage_here(pb::Stage::decode(encoded).map_err(malformed)?)).await;
            }
            Step::SealAfter(index) => {
                let mut applied = running.applied.clone();
                // After a timeout, the member may not know the source.
                let _ = timeout(QUORUM_TIMEOUT, applied.wait_for(|it| it.0 >= index)).await;
                running.staging.seal(begun().await?).await?;
            }
            Step::AdoptOrPassTo(_) if self.view().cluster_version() < ClusterVersion::STAGES => {
                return Err(RequestError::from(ImportError::NoStages).into());
            }
            Step::AdoptOrPassTo(_) if self.is_open() => {}
            Step::AdoptOrPassTo(_) if running.staging.status.borrow().is_final => {
                let command = Command::Import(ImportStep::Adopt(begun().await?));
                self.replicate_as_leader(&command).await?;
            }
            Step::AdoptOrPassTo(id) => {
                begun().await?;
                self.membership()
                    .pass_leadership(Some(MemberId(id)))
                    .await?;
            }
        }
        Ok(state_of(running))
    }

    async fn stage_here(&self, mut stage: pb::Stage) -> Result<StageState, Status> {
        let running = self.running()?;
        let Some(pb::Records { after, records }) = stage.records.take() else {
            running.staging.open(stage).await?;
            return Ok(state_of(running));
        };
        let after = after.map(|at| (at.revision, at.sub));
        let writes = Vec::from_iter(records.into_iter().map(imported_write));
        ImportStep::validate_writes(after, &writes, i64::MAX).map_err(RequestError::from)?;
        let check_quota = |bytes| ImportSource::check_size(bytes, self.quota_bytes());
        let done_bytes = state_of(running).done_bytes;
        // The estimate decides nothing, but tells better how much is needed.
        (check_quota(done_bytes).or_else(|_| check_quota(done_bytes.max(stage.total_bytes))))
            .map_err(RequestError::from)?;
        let limit = running.memory_gate.limit();
        running
            .staging
            .append(stage.id, after, writes, limit)
            .await?;
        Ok(state_of(running))
    }
}

/// Sends a step to all members that keep up. Succeeds if this member and a quorum have taken it.
async fn ask_members(
    running: &RunningMember,
    bytes: usize,
    own: impl Future<Output = Result<StageState, Status>> + Send,
    mut step_for: impl FnMut(&FanOut, MemberId) -> Step + Send,
) -> Result<BTreeMap<MemberId, StageState>, Status> {
    use futures::future::Either::{Left, Right};
    let (me, began) = (running.me.id, Instant::now());
    let membership = running.raft_status().membership.clone();
    let fan_out = &*Arc::clone(&running.fan_out.lock());
    let asked = membership
        .members()
        .filter(|id| !fan_out.lock().is_left_out(*id));
    let mut pending = BTreeSet::from_iter(asked.chain([me]));
    let calls = pending.iter().filter(|id| **id != me).map(|&id| {
        let step = step_for(&fan_out.lock(), id);
        Left(async move { (id, ask(running, fan_out, id, step).await) })
    });
    let mut calls = FuturesUnordered::from_iter(calls);
    calls.push(Right(async { (me, own.await) }));
    let record = |id: MemberId, response: Result<StageState, Status>| {
        if let (Err(status), false) = (&response, fan_out.lock().is_left_out(id)) {
            warn!(member = %id, reason = status.message(), "a member cannot stage the import");
        }
        fan_out.lock().on_response(id, response);
    };
    let (mut states, mut enough_at) = (BTreeMap::new(), None);
    let mut deadline = began + QUORUM_TIMEOUT;
    while let Ok(Some((id, response))) =
        tokio::time::timeout_at(deadline.into(), calls.next()).await
    {
        pending.remove(&id);
        states.extend(response.as_ref().ok().map(|state| (id, *state)));
        record(id, response);
        let is_enough = |has: &dyn Fn(MemberId) -> bool| has(me) && membership.has_quorum(has);
        if !is_enough(&|id| states.contains_key(&id) || pending.contains(&id)) {
            return Err(fan_out.lock().failure());
        }
        if enough_at.is_none() && is_enough(&|id| states.contains_key(&id)) {
            let now = *enough_at.insert(Instant::now());
            deadline = deadline.min(now + fan_out.lock().extra_wait(bytes, now - began));
        }
    }
    for id in pending {
        record(id, Err(Status::unavailable("it responds too slowly")));
    }
    let enough_at = enough_at.ok_or_else(|| fan_out.lock().failure())?;
    fan_out.lock().on_waited(enough_at.elapsed());
    Ok(states)
}

async fn ask(
    running: &RunningMember,
    fan_out: &Mutex<FanOut>,
    id: MemberId,
    step: Step,
) -> Result<StageState, Status> {
    let known = fan_out.lock().clients.get(&id).cloned();
    let mut client = known.map_or_else(|| running.bulk_client_for(id), Ok)?;
    fan_out.lock().clients.insert(id, client.clone());
    let request = StageRequest {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
        to: id.0,
        step: Some(step),
    };
    match client.stage(request).await {
        Ok(response) => Ok(response.into_inner()),
        Err(status) => {
            let explained = Status::new(status.code(), failure_reason(&status));
            Err(Failure::of(&status).mark(explained))
        }
    }
}

fn state_of(running: &RunningMember) -> StageState {
    let status = *running.staging.status.borrow();
    let summary = status.summary.unwrap_or_default();
    let (revision, sub) = match status.is_final {
        true => (i64::MAX, 0),
        false => summary.newest.unwrap_or_default(),
    };
    StageState {
        revision,
        sub,
        done_bytes: summary.logical_bytes.max(running.shared.logical_bytes()),
        is_self_fed: status.is_self_fed,
    }
}

fn progress(state: &StageState, stage: &pb::Stage) -> pb::Progress {
    pb::Progress {
        newest: newest_of(state).map(|(revision, sub)| Position { revision, sub }),
        done_bytes: state.done_bytes,
        total_bytes: stage.total_bytes.max(state.done_bytes),
        ..pb::Progress::default()
    }
}
