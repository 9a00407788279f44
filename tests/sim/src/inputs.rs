//! Counts the inputs of drivers, so that a test notices if simulations never reach a decision.

use std::fmt;

use raftery_driver::{Clients, Driver, Input, InputKind, Response};
use raftery_raft::Instant;

/// The number of inputs of each kind.
#[derive(Clone, Copy)]
pub struct InputCounts([u64; InputKind::ALL.len()]);

impl InputCounts {
    /// Counts an input and passes it to `driver`.
    pub(crate) fn pass<C: Clients>(
        &mut self,
        driver: &mut Driver<C>,
        now: Instant,
        input: Input<C>,
    ) -> Response {
        self.0[input.kind() as usize] += 1;
        driver.step(now, input)
    }

    /// Returns each kind with its count.
    pub fn kinds(&self) -> impl Iterator<Item = (InputKind, u64)> {
        InputKind::ALL.iter().copied().zip(self.0)
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (sum, count) in self.0.iter_mut().zip(other.0) {
            *sum += count;
        }
    }
}

impl Default for InputCounts {
    fn default() -> Self {
        Self([0; InputKind::ALL.len()])
    }
}

impl fmt::Debug for InputCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.kinds()).finish()
    }
}
