//! A member's part in a move from a running cluster; see [`raftery_state::live_move`].

use std::time::Duration;

use raftery_state::live_move::{self, Move, MovePhase, MoveStep};
use raftery_state::{ImportError, ImportSource};
use raftery_store::{ImportedWrite, WritePosition};
use tracing::info;

use super::Imports;
use crate::error::RequestError;

/// A request without a deadline waits so long for the end of a move.
const HOLD_MAX: Duration = Duration::from_secs(30);

/// The import of a cluster, as this member has applied it.
#[derive(Clone, Debug)]
pub struct MoveState {
    /// `None` unless a move has begun.
    pub live_move: Option<Move>,
    /// The URLs that the present attempt of the move has named.
    pub source_urls: Vec<String>,
    /// `None` unless the import of a file has begun.
    pub source: Option<ImportSource>,
    /// Whether the cluster serves clients.
    pub is_open: bool,
    /// See [`live_move::position`].
    pub position: WritePosition,
    /// −1 if there is none.
    pub compact_revision: i64,
}

impl Imports<'_> {
    /// Returns the state after all steps that any member has acknowledged.
    ///
    /// # Errors
    /// Without a quorum, or if the cluster neither serves nor imports yet.
    pub async fn move_state(&self) -> Result<MoveState, RequestError> {
        self.linearizable_barrier().await?;
        let state = self.running()?.read_state_between_entries().await;
        let cluster = &state.cluster;
        if !cluster.settings.is_open && !cluster.is_importing() {
            return Err(RequestError::NotOpen);
        }
        Ok(MoveState {
            live_move: cluster.live_move().cloned(),
            source_urls: cluster.source_urls().to_vec(),
            source: cluster.origin.import.as_ref().and_then(|it| it.source),
            is_open: cluster.settings.is_open,
            position: live_move::position(&state.store),
            compact_revision: state.store.compact_revision(),
        })
    }

    /// Returns true if clients' requests wait for the end of a move.
    #[must_use]
    pub fn holds_clients(&self) -> bool {
        let running = self.running_cell().get();
        running.is_some_and(|it| it.shared.is_importing() && *it.shared.holds_clients().borrow())
    }

    /// Returns true if a move has copied all data, but has not opened the cluster yet.
    pub async fn is_sealed(&self) -> bool {
        let Some(running) = self.running_cell().get().filter(|_| self.holds_clients()) else {
            return false;
        };
        let state = running.read_state().await;
        (state.cluster.live_move()).is_some_and(|it| matches!(it.phase, MovePhase::Sealed { .. }))
    }

    /// Returns true if an attempt to finish a move was cancelled, and no other has begun.
    #[must_use]
    pub fn is_move_taken_back(&self) -> bool {
        let running = self.running_cell().get();
        running.is_some_and(|it| it.shared.is_taken_back())
    }

    /// Waits until the attempt to finish a move has ended.
    ///
    /// # Errors
    /// `Importing` unless the cluster serves clients then.
    pub async fn hold_ended(&self) -> Result<(), RequestError> {
        let mut holds = self.running()?.shared.holds_clients().subscribe();
        // The result shows in `is_open`.
        drop(tokio::time::timeout(HOLD_MAX, holds.wait_for(|holds| !holds)).await);
        self.is_open().then_some(()).ok_or(RequestError::Importing)
    }

    /// Checks what depends on this member's settings, and logs the rare steps.
    pub(super) async fn check_move(
        &self,
        source_id: u64,
        step: &MoveStep,
    ) -> Result<(), RequestError> {
        let source = format!("{source_id:x}");
        match step {
            MoveStep::Begin => info!(source, "beginning a live migration"),
            MoveStep::Writes { writes, .. } if !writes.is_empty() => {
                let added: u64 = writes.iter().map(ImportedWrite::logical_bytes).sum();
                let (bytes, quota_bytes) = (self.view().db_bytes() + added, self.quota_bytes());
                if bytes > quota_bytes {
                    return Err(ImportError::TooLarge { bytes, quota_bytes }.into());
                }
            }
            MoveStep::Hold => info!(source, "client requests wait until the migration finishes"),
            MoveStep::Cancel => info!(source, "the attempt to finish the migration was cancelled"),
            MoveStep::Finish { .. } => info!(source, "finishing the migration"),
            MoveStep::Writes { .. }
            | MoveStep::Leases { .. }
            | MoveStep::SourceUrls { .. }
            | MoveStep::Seal { .. } => {}
        }
        Ok(())
    }
}
