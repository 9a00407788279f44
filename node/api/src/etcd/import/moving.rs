//! Serves `Import.Move`.

use raftery_proto::imports::move_request::Step;
use raftery_proto::imports::move_state::Phase;
use raftery_proto::imports::{self as pb, Position};
use raftery_replica::error::RequestError;
use raftery_replica::handle::{Handle, MoveState};
use raftery_replica::identity::random_token_key;
use raftery_replica::user_table;
use raftery_state::live_move::{MovePhase, MoveStep};
use raftery_state::{ClusterVersion, ImportSource, ImportStep};
use tonic::Status;

use super::{lease, write};

pub(super) async fn step(
    handle: &Handle,
    request: pb::MoveRequest,
) -> Result<pb::MoveState, Status> {
    let pb::MoveRequest {
        source_id,
        attempt,
        step,
    } = request;
    let position = |at: Option<Position>| at.map_or((0, 0), |at| (at.revision, at.sub));
    let step = match step {
        None => return Ok(describe(handle, &handle.imports().move_state().await?)),
        Some(Step::HashRevision(revision)) => {
            let hash = handle.hash_latest_keys(revision).await?;
            return Ok(pb::MoveState {
                hash: hash.hash,
                compact_revision: hash.compact_revision,
                ..describe(handle, &handle.imports().move_state().await?)
            });
        }
        Some(Step::Begin(pb::Begin {})) => MoveStep::Begin,
        Some(Step::Writes(writes)) => MoveStep::Writes {
            after: position(writes.after),
            writes: writes.records.into_iter().map(write).collect(),
            compact: Some(writes.compact_revision).filter(|at| *at != 0),
        },
        Some(Step::Hold(pb::Hold {})) => MoveStep::Hold,
        Some(Step::Leases(pb::Leases { leases })) => MoveStep::Leases {
            attempt,
            leases: leases.into_iter().map(lease).collect(),
        },
        Some(Step::Seal(seal)) => {
            let urls = seal.source_urls;
            if !urls.is_empty()
                && handle.view().cluster_version() >= ClusterVersion::STORES_SOURCE_URLS
            {
                let step = MoveStep::SourceUrls { attempt, urls };
                handle
                    .imports()
                    .import(ImportStep::Move { source_id, step })
                    .await?;
            }
            MoveStep::Seal {
                attempt,
                after: position(seal.after),
                leases: seal.leases,
                missing_leases: Vec::new(),
                users: user_table::from_etcd(seal.users.unwrap_or_default())
                    .map_err(RequestError::from)?,
            }
        }
        Some(Step::Finish(pb::Finish {})) => MoveStep::Finish {
            attempt,
            key: random_token_key()?,
        },
        Some(Step::Cancel(pb::Cancel {})) => MoveStep::Cancel,
    };
    handle
        .imports()
        .import(ImportStep::Move { source_id, step })
        .await?;
    Ok(describe(handle, &handle.imports().move_state().await?))
}

fn describe(handle: &Handle, state: &MoveState) -> pb::MoveState {
    let begun = state.live_move.as_ref();
    let (phase, users) = match begun.map(|it| &it.phase) {
        _ if state.is_open => (Phase::Open, None),
        None => (Phase::Waiting, None),
        Some(MovePhase::Copying) => (Phase::Copying, None),
        Some(MovePhase::Holding) => (Phase::Holding, None),
        Some(MovePhase::Sealed { users, .. }) => (Phase::Sealed, Some(users)),
    };
    let (revision, sub) = state.position;
    pb::MoveState {
        phase: phase.into(),
        cluster_id: handle.header().cluster_id,
        source_id: begun.map_or(0, |it| it.source_id),
        attempt: begun.map_or(0, |it| it.attempt),
        position: Some(Position { revision, sub }),
        compact_revision: state.compact_revision,
        quota_bytes: handle.quota_bytes(),
        hash: 0,
        users: users.map(|users| pb::Users {
            is_enabled: users.is_enabled,
            revision: users.revision,
            ..pb::Users::default()
        }),
        source_urls: state.source_urls.clone(),
        import: state.source.map(describe_source),
    }
}

fn describe_source(source: ImportSource) -> pb::Source {
    pb::Source {
        revision: source.revision,
        compact_revision: source.compact_revision,
        records: source.writes,
        bytes: source.bytes,
        hash: source.hash,
        leases: source.leases,
        leases_hash: source.leases_hash,
        bump: source.bump,
    }
}
