//! An import whose source goes on changing: a move from a running cluster.
//!
//! ```text
//!          Begin            Hold            Seal          Finish
//! waiting ──────> Copying ───────> Holding ──────> Sealed ──────> open
//!                    ^─────────────────┴─── Cancel ───┘
//! ```
//!
//! Hold and Cancel each begin a new attempt. Steps of an earlier attempt are refused, so after a Cancel no
//! late Finish can open the cluster while the source serves again.

use raftery_fs::Fs;
use raftery_store::{IMPORTED_REVISION_MAX, ImportedWrite, Store, WritePosition};
use serde::{Deserialize, Serialize};

use crate::auth::{TokenKey, UserTable};

/// Each checkpoint has the URLs of the source until the attempt ends.
const SOURCE_URLS_BYTES_MAX: usize = 64 << 10;

/// A step of a move. Log entries contain it, so new variants go at the end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MoveStep {
    /// Names the source.
    Begin,
    /// Appends writes.
    Writes {
        /// The store's [`position`].
        after: WritePosition,
        /// The writes, in order.
        writes: Vec<ImportedWrite>,
        /// The store then compacts here, and has at least this revision.
        compact: Option<i64>,
    },
    /// Begins an attempt to finish.
    Hold,
    /// Collects leases.
    Leases {
        /// The present attempt.
        attempt: u64,
        /// The ID and the time to live in seconds of each lease.
        leases: Vec<(i64, u64)>,
    },
    /// States that the cluster has all data.
    Seal {
        /// The present attempt.
        attempt: u64,
        /// The store's [`position`].
        after: WritePosition,
        /// The number of collected leases.
        leases: u32,
        /// Leases that keys name, but the source lacks.
        missing_leases: Vec<i64>,
        /// The users and roles of the source.
        users: UserTable,
    },
    /// Opens the cluster.
    Finish {
        /// The present attempt.
        attempt: u64,
        /// The key for tokens, if the move turns authentication on.
        key: TokenKey,
    },
    /// Ends an attempt.
    Cancel,
    /// Names the members that must have stopped before the cluster opens. It precedes the seal.
    SourceUrls {
        /// The present attempt.
        attempt: u64,
        /// Their client URLs.
        urls: Vec<String>,
    },
}

/// The state of a move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The cluster ID of the source.
    pub source_id: u64,
    /// Counts Hold and Cancel.
    pub attempt: u64,
    /// It has no meaning once the cluster is open.
    pub phase: MovePhase,
}

/// How far a move has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MovePhase {
    /// The source serves its clients.
    Copying,
    /// The source may be fenced. Clients' requests wait.
    Holding,
    /// The cluster has all data of the source. Clients' requests wait.
    Sealed {
        /// Leases that keys name, but the source lacks.
        missing_leases: Vec<i64>,
        /// The users and roles of the source.
        users: UserTable,
    },
}

/// Returns the position after which a store takes its next write.
#[must_use]
pub fn position<F: Fs>(store: &Store<F>) -> WritePosition {
    let revision = store.revision();
    let newest = store.newest_write().filter(|at| at.0 == revision);
    newest.unwrap_or((revision, u32::MAX))
}

impl MoveStep {
    /// Returns what is wrong with a step, as far as that shows without the state.
    pub(crate) fn defect(&self) -> Option<&'static str> {
        match self {
            Self::Writes {
                after,
                writes,
                compact,
            } => {
                let positions = std::iter::once(after).chain(writes.iter().map(|it| &it.position));
                if !positions.is_sorted_by(|a, b| a < b) {
                    Some("its writes are out of order")
                } else if !writes.iter().all(ImportedWrite::is_possible) {
                    Some("it has an impossible write")
                } else if compact.is_some_and(|at| !(1..=IMPORTED_REVISION_MAX).contains(&at)) {
                    Some("its compact revision is out of range")
                } else {
                    None
                }
            }
            Self::Leases { leases, .. } => {
                (!crate::leases::are_possible(leases)).then_some("it has an impossible lease")
            }
            Self::Seal { missing_leases, .. } => {
                (missing_leases.contains(&0)).then_some("it has an impossible lease")
            }
            Self::SourceUrls { urls, .. } => {
                let bytes: usize = urls.iter().map(|url| url.len() + 1).sum();
                (bytes > SOURCE_URLS_BYTES_MAX).then_some("the URLs of its members are too long")
            }
            Self::Begin | Self::Hold | Self::Finish { .. } | Self::Cancel => None,
        }
    }
}

impl Move {
    /// Returns true if a step belongs to this phase and attempt, and continues the store.
    pub(crate) fn admits<F: Fs>(&self, step: &MoveStep, store: &Store<F>) -> bool {
        let is_sealed = matches!(self.phase, MovePhase::Sealed { .. });
        let is_holding =
            |attempt: &u64| *attempt == self.attempt && self.phase == MovePhase::Holding;
        match step {
            MoveStep::Begin | MoveStep::Hold | MoveStep::Cancel => true,
            MoveStep::Writes { after, .. } => !is_sealed && *after == position(store),
            MoveStep::Leases { attempt, .. } | MoveStep::SourceUrls { attempt, .. } => {
                is_holding(attempt)
            }
            MoveStep::Seal { attempt, after, .. } => {
                is_holding(attempt) && *after == position(store)
            }
            MoveStep::Finish { attempt, .. } => is_sealed && *attempt == self.attempt,
        }
    }
}
