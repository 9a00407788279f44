//! Applies entries to a member's state without changing its files.

use std::path::Path;

use raftery_raft::{Entry, LogIndex};
use raftery_state::{ApplyOptions, ClusterVersion, State, StateError};
use raftery_store::StoreOptions;

use super::overlay::Overlay;

/// A member's state whose changes stay in memory.
#[derive(Debug)]
pub(crate) struct ScratchState {
    pub(crate) state: State<Overlay>,
    pub(super) files: Overlay,
}

impl ScratchState {
    /// Opens the state as a start would, which knows that the entries up to `durable` were durable.
    pub(crate) fn open(data_dir: &Path, durable: LogIndex) -> Result<Self, StateError> {
        let (files, options) = (Overlay::default(), StoreOptions::default());
        let version = ClusterVersion::HIGHEST;
        let state = State::open(files.clone(), data_dir, options, version, durable.0)?;
        Ok(Self { state, files })
    }

    /// Applies the next entries until one fails, for instance because it needs a lost value. Returns the revision.
    pub(crate) fn apply(&mut self, entries: &[Entry]) -> i64 {
        let options = ApplyOptions {
            is_awaited: false,
            may_take_long: true,
        };
        for entry in entries {
            if self.state.apply(entry, options).is_err() {
                break;
            }
        }
        self.state.store.revision()
    }
}
