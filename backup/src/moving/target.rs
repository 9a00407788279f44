//! Takes the steps of `Import.Move`. Each may be repeated after its answer was lost.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use raftery_client::{Endpoint, LONG_CALL_TIMEOUT, Session, describe, is_denial};
use raftery_etcd_file::Lease;
use raftery_import::{LEASES_PER_STEP, StepSize};
use raftery_proto::Failure;
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::move_request::Step;
use raftery_proto::imports::move_state::Phase;
use raftery_proto::imports::{self as pb, MoveRequest, MoveState, Position, Users};
use tonic::{Code, Status};

use super::Plan;
use crate::client::Hash;

const STEP_TIMEOUT: Duration = Duration::from_secs(20);
/// A step with writes may need long on a slow link. Pings find a dead member sooner.
const WRITES_TIMEOUT: Duration = Duration::from_secs(300);
/// A step is repeated for so long while the target has no leader.
const PATIENCE: Duration = Duration::from_secs(15);

pub(super) struct Target {
    session: Session,
    pub(super) step_size: StepSize,
    source_id: Cell<u64>,
    source_urls: Vec<String>,
    /// The last answer.
    state: RefCell<MoveState>,
    /// Set before a Hold is sent, so that a failure afterwards takes the fence back.
    has_held: Cell<bool>,
    /// Set while this process has begun an attempt, and has sent no Seal for it.
    is_unsealed: Cell<bool>,
}

impl Target {
    /// Returns `None` if the cluster serves clients, but says no more.
    pub(super) async fn look(plan: &Plan) -> Result<Option<Self>> {
        let session = Session::new(Rc::clone(&plan.target));
        Ok(session.import_state().await?.map(|state| Self {
            session,
            step_size: StepSize::default(),
            source_id: Cell::new(state.source_id),
            source_urls: plan.source.all.iter().map(Endpoint::name).collect(),
            has_held: Cell::new(matches!(state.phase(), Phase::Holding | Phase::Sealed)),
            is_unsealed: Cell::new(false),
            state: RefCell::new(state),
        }))
    }

    pub(super) fn state(&self) -> MoveState {
        self.state.borrow().clone()
    }

    pub(super) fn source_id(&self) -> u64 {
        self.source_id.get()
    }

    pub(super) fn position(&self) -> (i64, u32) {
        self.state
            .borrow()
            .position
            .map_or((0, 0), |at| (at.revision, at.sub))
    }

    pub(super) fn has_held(&self) -> bool {
        self.has_held.get()
    }

    pub(super) fn is_unsealed(&self) -> bool {
        self.is_unsealed.get()
    }

    /// Fails if the target has begun a move from another cluster.
    pub(super) fn expect_source(&self, source_id: u64) -> Result<()> {
        let begun = self.source_id();
        ensure!(
            begun == 0 || begun == source_id,
            "the target has begun a migration from the cluster {begun:x}, but --from leads to {source_id:x}. Correct --from, or use a new target"
        );
        Ok(())
    }

    /// Fails unless the cluster answers.
    pub(super) async fn probe(&self) -> Result<()> {
        self.session.import_state().await.map(drop)
    }

    pub(super) async fn begin(&self, source_id: u64) -> Result<()> {
        self.source_id.set(source_id);
        self.step(0, Step::Begin(pb::Begin {}), |_| false).await
    }

    /// The target then compacts at `compact_revision`, unless that is 0.
    pub(super) async fn write(&self, records: &[pb::Record], compact_revision: i64) -> Result<()> {
        let after = self.state.borrow().position;
        let last = records
            .last()
            .map_or(self.position(), |it| (it.revision, it.sub));
        let end = if compact_revision > last.0 {
            (compact_revision, u32::MAX)
        } else {
            last
        };
        let is_done = |state: &MoveState| {
            state.position
                == Some(Position {
                    revision: end.0,
                    sub: end.1,
                })
        };
        self.step(
            0,
            Step::Writes(pb::Writes {
                after,
                records: records.to_vec(),
                compact_revision,
            }),
            is_done,
        )
        .await
    }

    /// Returns the new attempt.
    pub(super) async fn hold(&self) -> Result<u64> {
        self.has_held.set(true);
        self.step(0, Step::Hold(pb::Hold {}), |_| false).await?;
        self.is_unsealed.set(true);
        Ok(self.state.borrow().attempt)
    }

    pub(super) async fn seal(&self, attempt: u64, leases: &[Lease], users: Users) -> Result<()> {
        let after = self.state.borrow().position;
        for chunk in leases.chunks(LEASES_PER_STEP) {
            let leases = chunk
                .iter()
                .map(|it| pb::Lease {
                    id: it.id,
                    ttl_seconds: it.ttl_seconds.unsigned_abs(),
                })
                .collect();
            self.step(attempt, Step::Leases(pb::Leases { leases }), |_| false)
                .await?;
        }
        self.is_unsealed.set(false);
        let seal = pb::Seal {
            after,
            leases: leases.len() as u32,
            users: Some(users),
            source_urls: self.source_urls.clone(),
        };
        self.step(attempt, Step::Seal(seal), |state| {
            state.phase() == Phase::Sealed && state.attempt == attempt
        })
        .await
    }

    pub(super) async fn finish(&self, attempt: u64) -> Result<()> {
        self.step(attempt, Step::Finish(pb::Finish {}), |_| false)
            .await
    }

    /// Afterwards no earlier attempt can open the target.
    pub(super) async fn cancel(&self) -> Result<()> {
        if self.source_id() != 0 {
            self.step(0, Step::Cancel(pb::Cancel {}), |_| false).await?;
        }
        Ok(())
    }

    pub(super) async fn hash(&self, revision: i64) -> Result<Hash> {
        let request = MoveRequest {
            step: Some(Step::HashRevision(revision)),
            ..MoveRequest::default()
        };
        let call = async |channel| ImportClient::new(channel).r#move(request.clone()).await;
        let answer = self.session.call(LONG_CALL_TIMEOUT, PATIENCE, call).await;
        let answer = answer
            .map_err(|status| anyhow!("cannot read the target's hash: {}", describe(&status)))?
            .into_inner();
        Ok(Hash {
            revision,
            compact_revision: answer.compact_revision,
            hash: answer.hash,
        })
    }

    /// `is_done` recognises the effect of the step if its repetition is refused.
    async fn step(
        &self,
        attempt: u64,
        step: Step,
        is_done: impl Fn(&MoveState) -> bool,
    ) -> Result<()> {
        let limit = if matches!(step, Step::Writes(_)) {
            WRITES_TIMEOUT
        } else {
            STEP_TIMEOUT
        };
        let opens = matches!(step, Step::Finish(_));
        let request = MoveRequest {
            source_id: self.source_id(),
            attempt,
            step: Some(step),
        };
        let call = async |channel| {
            let answer = ImportClient::new(channel).r#move(request.clone()).await;
            answer.map_err(retry_if_full)
        };
        let state = match self.session.call(limit, PATIENCE, call).await {
            Ok(state) => Some(state.into_inner()),
            Err(status) if status.code() == Code::Aborted => {
                let state = self.session.import_state().await?;
                ensure!(
                    state.as_ref().is_none_or(is_done),
                    "another `raftery move` has changed the target"
                );
                state
            }
            // An open target may want a login.
            Err(status) if is_denial(&status) && self.session.serves_clients().await => None,
            Err(status) => {
                return Err(anyhow!(
                    "the target has refused a step: {}",
                    describe(&status)
                ));
            }
        };
        let state = state.unwrap_or_else(|| MoveState {
            phase: Phase::Open.into(),
            ..self.state()
        });
        let is_open = state.phase() == Phase::Open;
        self.state.replace(state);
        ensure!(
            opens || !is_open,
            "the target serves clients already, so etcd must stay stopped"
        );
        ensure!(is_open || !opens, "the target does not serve clients yet");
        Ok(())
    }
}

/// A full target may compact or grow within [`PATIENCE`], which is cheaper than a repeated migration.
fn retry_if_full(status: Status) -> Status {
    match Failure::of(&status).lacks_space() {
        true => Failure::Unavailable.mark(Status::unavailable(status.message())),
        false => status,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_repeated_while_the_target_is_full() {
        for (text, is_repeated) in [
            ("etcdserver: mvcc: database space exceeded", true),
            ("grpc: received message larger than max (3 vs. 2)", false),
        ] {
            let status = retry_if_full(Status::resource_exhausted(text));
            assert_eq!(raftery_client::is_transient(&status), is_repeated, "{text}");
        }
    }
}
