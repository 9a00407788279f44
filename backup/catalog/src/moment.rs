//! Names a state of a cluster.

use std::fmt;

use jiff::Timestamp;

/// The state that is to be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Moment {
    /// The newest revision that any object names.
    Latest,
    /// This revision.
    Revision(i64),
    /// The newest revision that had arrived by then.
    Time(Timestamp),
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("the newest revision"),
            Self::Revision(revision) => write!(f, "revision {revision}"),
            Self::Time(time) => write!(f, "the time {time}"),
        }
    }
}
