//! The service through which data enters a new cluster.

mod moving;

use raftery_proto::imports::import_server::Import;
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{self as pb, Position};
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use raftery_replica::identity::random_token_key;
use raftery_replica::user_table;
use raftery_state::{ImportSource, ImportStep, LEASE_TTL_MAX_S};
use raftery_store::{ImportedPut, ImportedWrite};
use tonic::{Request, Response, Status};

pub(crate) struct ImportService(pub(crate) Handle);

#[tonic::async_trait]
impl Import for ImportService {
    async fn step(
        &self,
        request: Request<pb::StepRequest>,
    ) -> Result<Response<pb::Progress>, Status> {
        import_step(self.0.clone(), request.into_inner())
            .await
            .map(Response::new)
    }

    async fn r#move(
        &self,
        request: Request<pb::MoveRequest>,
    ) -> Result<Response<pb::MoveState>, Status> {
        moving::step(&self.0, request.into_inner())
            .await
            .map(Response::new)
    }
}

/// Serves `Import.Step`. A node that imports a file itself calls this directly.
///
/// # Errors
/// See `imports.proto`.
pub async fn import_step(handle: Handle, request: pb::StepRequest) -> Result<pb::Progress, Status> {
    let (Some(source), Some(step)) = (request.source, request.step) else {
        return Err(Status::invalid_argument(
            "the source or the step is missing",
        ));
    };
    let source = import_source(source);
    let table = |users| user_table::from_etcd(users).map_err(RequestError::from);
    let progress = match step {
        Step::Begin(pb::Begin {}) => handle.import(ImportStep::Begin(source)).await,
        Step::BeginWithUsers(users) => handle.begin_import_with(source, &table(users)?).await,
        Step::Records(pb::Records { after, records }) => {
            let after = after.map(|at| (at.revision, at.sub));
            let writes = records.into_iter().map(write).collect();
            handle
                .import(ImportStep::Writes {
                    source,
                    after,
                    writes,
                })
                .await
        }
        Step::Leases(pb::Leases { leases }) => {
            let leases = leases.into_iter().map(lease).collect();
            handle.import(ImportStep::Leases { source, leases }).await
        }
        Step::Finish(pb::Finish {}) => {
            let missing_leases = Vec::new();
            handle
                .import(ImportStep::Finish {
                    source,
                    missing_leases,
                })
                .await
        }
        Step::FinishWithUsers(users) => {
            let (users, key) = (table(users)?, random_token_key()?);
            handle.finish_import_with(source, users, key).await
        }
    }?;
    Ok(pb::Progress {
        newest: progress
            .newest
            .map(|(revision, sub)| Position { revision, sub }),
        done_bytes: progress.done_bytes,
        total_bytes: progress.total_bytes,
        is_finished: progress.is_finished,
        revision: handle.header().revision,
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

fn write(record: pb::Record) -> ImportedWrite {
    if record.key.is_empty() && record.sub == 0 && !record.is_delete {
        return ImportedWrite::bump(record.revision);
    }
    ImportedWrite {
        position: (record.revision, record.sub),
        key: record.key,
        put: (!record.is_delete).then_some(ImportedPut {
            create_revision: record.create_revision,
            version: record.version,
            lease: record.lease,
            value: record.value,
        }),
    }
}

fn lease(lease: pb::Lease) -> (i64, u64) {
    (lease.id, lease.ttl_seconds.min(LEASE_TTL_MAX_S))
}
