//! Names a state of a cluster.

use jiff::Timestamp;

/// The state that is to be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, derive_more::Display)]
pub enum Moment {
    /// The newest revision that any object names.
    #[display("the newest revision")]
    Latest,
    /// This revision.
    #[display("revision {_0}")]
    Revision(i64),
    /// The newest revision that had arrived by then.
    #[display("the time {_0}")]
    Time(Timestamp),
}
