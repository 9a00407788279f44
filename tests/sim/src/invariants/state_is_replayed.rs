//! A member's users and keys, including the history, are what a replay of the log returns. The replay
//! skips each write whose user lacks a right at that place in the log. Checked after each start, after
//! each snapshot, from time to time, and at the end of the run.

use super::{Invariant, Observation};
use crate::model::Model;

#[derive(Debug)]
pub(super) struct StateIsReplayed {
    model: Model,
}

impl Default for StateIsReplayed {
    fn default() -> Self {
        Self {
            model: Model::new(),
        }
    }
}

impl Invariant for StateIsReplayed {
    fn name(&self) -> &'static str {
        "the state matches the log"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        match observation {
            Observation::Applied { entries, .. } => {
                for entry in *entries {
                    self.model.apply(entry);
                }
                Ok(())
            }
            Observation::State { member, state } => self
                .model
                .check(state)
                .map_err(|what| format!("{member}: {what}")),
            _ => Ok(()),
        }
    }
}
