//! Checks whether the cluster behaved like one register per key, based only on the requests and
//! answers of clients.
//!
//! - [`History`]: all requests and answers, with times. An operation without an answer may take
//!   effect at any later time, or never.
//! - [`check`]: searches an order of each key's operations that agrees with their times and
//!   explains every answer ([linearizability][hw]). It also checks that revisions, which cover all
//!   keys, never decrease.
//! - [`leases`]: the same question for histories with leases, whose revocations change many keys at once.
//!
//! The search is [Wing and Gong's][wg] algorithm with [Lowe's][lowe] cache of configurations that
//! led to a dead end. It handles one key at a time, because linearizability is a local property.
//!
//! [hw]: https://doi.org/10.1145/78969.78972
//! [wg]: https://doi.org/10.1006/jpdc.1993.1015
//! [lowe]: https://doi.org/10.1002/cpe.3928

mod error;
mod history;
pub mod leases;
mod register;
mod revisions;
mod search;
#[cfg(test)]
mod simulated;

use std::time::Duration;

pub use error::Violation;
pub use history::{Action, Answer, Expected, History, Operation, Seen};

/// Checks a whole history. Returns [`Violation::Undecided`] if the search for one key takes longer
/// than `limit`.
pub fn check(history: &History, limit: Duration) -> Result<(), Violation> {
    revisions::check(history)?;
    for key in history.keys() {
        let steps = register::steps(history, &key)?;
        search::check(&key, &steps, limit)?;
    }
    Ok(())
}

#[cfg(test)]
#[path = "linear_test.rs"]
mod tests;
