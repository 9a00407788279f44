//! Sends a snapshot or a data directory of etcd to a cluster that waits for an import. `raftery import` and
//! the node itself use this.
//!
//! ```text
//! Prepared::open   reads all of the file, so that a bad one is refused before the cluster gets anything
//! send             Begin, Stage…, Adopt, Leases…, Finish. After a failure, the cluster says where to continue
//! Sender           does so for any source. If only its end describes the source, Stage… comes before Begin
//! ```
//!
//! A cluster below version 10 gets Records…, which go through the Raft log, in place of Stage… and Adopt.

mod batches;
mod error;
mod memory;
mod obstacles;
mod packed;
mod patience;
mod prepare;
mod send;
mod sender;
mod source;
mod step_size;
mod users;

#[cfg(test)]
mod sender_test;

pub use self::batches::{RECORD_OVERHEAD_BYTES, encode};
pub use self::error::{SendError, SourceError};
pub use self::memory::{FitError, ImportMemory};
pub use self::obstacles::{OVER_QUOTA, Obstacle, RECORD_BYTES_MAX, quota_warning};
pub use self::packed::{UnpackError, Unpacker};
pub use self::prepare::{Options, PrepareError, Prepared};
pub use self::send::send;
pub use self::sender::{LEASES_PER_STEP, Sender};
pub use self::source::{Description, Ending, RecordSource, Stopped, Tally, stage_id};
pub use self::step_size::{STEP_BYTES, StepSize};
