//! The service through which data enters a new cluster.

mod milestone;
mod moving;

use raftery_proto::imports::import_server::Import;
use raftery_proto::imports::move_request::Step as MoveStep;
use raftery_proto::imports::move_state::Phase;
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{self as pb, Position};
use raftery_replica::error::RequestError;
use raftery_replica::handle::{Handle, imported_write as write};
use raftery_replica::identity::random_token_key;
use raftery_replica::user_table;
use raftery_state::{ImportSource, ImportStep, LEASE_TTL_MAX_S};
use tonic::{Request, Response, Status};

use self::milestone::Milestone;

pub(crate) struct ImportService(pub(crate) Handle);

#[tonic::async_trait]
impl Import for ImportService {
    #[inline]
    async fn step(
        &self,
        request: Request<pb::StepRequest>,
    ) -> Result<Response<pb::Progress>, Status> {
        let request = request.into_inner();
        let milestone = match (request.source, &request.step) {
            (Some(_), Some(Step::Begin(_) | Step::BeginWithUsers(_))) => Some(Milestone::Begin),
            (Some(source), Some(Step::Finish(_) | Step::FinishWithUsers(_))) => {
                let revision = source.revision.saturating_add_unsigned(source.bump);
                Some(Milestone::Finish { revision })
            }
            (None, _)
            | (
                _,
                None | Some(Step::Records(_) | Step::Leases(_) | Step::Stage(_) | Step::Adopt(_)),
            ) => None,
        };
        let result = import_step(self.0.clone(), request).await;
        if let Some(milestone) = milestone {
            milestone.note(result.as_ref().map(|it| it.is_finished));
        }
        result.map(Response::new)
    }

    #[inline]
    async fn r#move(
        &self,
        request: Request<pb::MoveRequest>,
    ) -> Result<Response<pb::MoveState>, Status> {
        let request = request.into_inner();
        let milestone = request.step.as_ref().and_then(|step| match step {
            MoveStep::Begin(_) => Some(Milestone::Begin),
            MoveStep::Seal(_) => Some(Milestone::Seal),
            MoveStep::Cancel(_) => Some(Milestone::Cancel),
            // Waiting clients raise the revision as soon as this step is applied.
            MoveStep::Finish(_) => Some(Milestone::Finish {
                revision: self.0.header().revision,
            }),
            MoveStep::Writes(_)
            | MoveStep::Hold(_)
            | MoveStep::Leases(_)
            | MoveStep::HashRevision(_) => None,
        });
        let result = moving::step(&self.0, request).await;
        if let Some(milestone) = milestone {
            milestone.note(result.as_ref().map(|it| it.phase() == Phase::Open));
        }
        result.map(Response::new)
    }
}

/// Serves `Import.Step`. A node that imports a file itself calls this directly.
///
/// # Errors
/// See `imports.proto`.
pub async fn import_step(handle: Handle, request: pb::StepRequest) -> Result<pb::Progress, Status> {
    let needs_no_source = matches!(request.step, Some(Step::Stage(_)));
    let source = request.source.or(needs_no_source.then(pb::Source::default));
    let (Some(source), Some(step)) = (source, request.step) else {
        return Err(Status::invalid_argument(
            "the source or the step is missing",
        ));
    };
    let source = import_source(source);
    let table = |users| user_table::from_etcd(users).map_err(RequestError::from);
    let progress = match step {
        Step::Begin(pb::Begin {}) => handle.imports().import(ImportStep::Begin(source)).await,
        Step::BeginWithUsers(users) => {
            handle
                .imports()
                .begin_import_with(source, &table(users)?)
                .await
        }
        Step::Records(pb::Records { after, records }) => {
            let after = after.map(|at| (at.revision, at.sub));
            let writes = records.into_iter().map(write).collect();
            handle
                .imports()
                .import(ImportStep::Writes {
                    source,
                    after,
                    writes,
                })
                .await
        }
        Step::Stage(stage) => return handle.imports().stage(stage).await,
        Step::Adopt(pb::Adopt {}) => {
            handle.imports().adopt(source).await?;
            handle.imports().import(ImportStep::Begin(source)).await
        }
        Step::Leases(pb::Leases { leases }) => {
            let leases = leases.into_iter().map(lease).collect();
            handle
                .imports()
                .import(ImportStep::Leases { source, leases })
                .await
        }
        Step::Finish(pb::Finish {}) => {
            let missing_leases = Vec::new();
            handle
                .imports()
                .import(ImportStep::Finish {
                    source,
                    missing_leases,
                })
                .await
        }
        Step::FinishWithUsers(users) => {
            let (users, key) = (table(users)?, random_token_key()?);
            handle
                .imports()
                .finish_import_with(source, users, key)
                .await
        }
    }?;
    Ok(pb::Progress {
        newest: progress
            .newest
            .map(|(revision, sub)| Position { revision, sub }),
        done_bytes: progress.done_bytes,
        total_bytes: progress.total_bytes,
        is_finished: progress.is_finished,
        exceeds_quota: progress.is_finished && handle.imports().import_exceeds_quota(source),
        revision: handle.header().revision,
        ..pb::Progress::default()
    })
}

/// Converts the description of a source.
#[must_use]
pub fn import_source(source: pb::Source) -> ImportSource {
    ImportSource {
        revision: source.revision,
        compact_revision: source.compact_revision,
        writes: source.records,
        bytes: source.bytes,
        hash: source.hash,
        leases: source.leases,
        leases_hash: source.leases_hash,
        bump: source.bump,
    }
}

fn lease(lease: pb::Lease) -> (i64, u64) {
    (lease.id, lease.ttl_seconds.min(LEASE_TTL_MAX_S))
}
