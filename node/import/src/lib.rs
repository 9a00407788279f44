//! Sends a snapshot or a data directory of etcd to a cluster that waits for an import. `raftery import` and
//! the node itself use this.
//!
//! ```text
//! Prepared::open   reads all of the file, so that a bad one is refused before the cluster gets anything
//! send             Begin, Records…, Leases…, Finish. After a failure, Begin says where to continue
//! ```

mod obstacles;
mod packed;
mod prepare;
mod send;
mod step_size;
mod users;

pub use self::obstacles::{Obstacle, RECORD_BYTES_MAX};
pub use self::packed::{UnpackError, Unpacker};
pub use self::prepare::{Options, PrepareError, Prepared};
pub use self::send::{
    LEASES_PER_STEP, RECORD_OVERHEAD_BYTES, SendError, encode, send, send_within,
};
pub use self::step_size::{STEP_BYTES, StepSize};
