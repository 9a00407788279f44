//! The requests and answers of clients.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

/// A value and the revision that wrote it, as shown by an answer. `None` if the key doesn't exist.
pub type Seen = Option<(u64, i64)>;

/// The condition of a compare-and-put.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expected {
    /// The key has this value.
    Value(u64),
    /// The key has this `mod_revision`. 0 means that the key doesn't exist.
    ModRevision(i64),
}

/// A request. Every write of a history has a unique value, which identifies it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// A linearizable read.
    Get,
    /// A write.
    Put(u64),
    /// A write if the condition holds, and a read otherwise, in one transaction.
    CompareAndPut {
        /// The condition.
        expected: Expected,
        /// The new value.
        value: u64,
    },
}

/// The result of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Answer {
    /// No answer, or an error that doesn't tell whether the request took effect.
    Unknown,
    /// The answer to a read.
    Got {
        /// Value and `mod_revision`.
        seen: Seen,
        /// Revision of the answer's header.
        revision: i64,
    },
    /// The write took effect. In a compare-and-put, the condition held.
    Written {
        /// Revision in the answer's header, which is the revision of the write.
        revision: i64,
    },
    /// The condition of a compare-and-put didn't hold.
    Differed {
        /// The actual value and `mod_revision`.
        seen: Seen,
        /// Revision of the answer's header.
        revision: i64,
    },
}

impl Answer {
    /// Returns the revision in the answer's header, if there was an answer.
    #[must_use]
    pub fn revision(&self) -> Option<i64> {
        match self {
            Self::Unknown => None,
            Self::Got { revision, .. }
            | Self::Written { revision }
            | Self::Differed { revision, .. } => Some(*revision),
        }
    }
}

/// A request of a client with its result. Times count from the beginning of the history, on one
/// monotonic clock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Operation {
    /// Number of the client. A client has one pending request at a time.
    pub client: u32,
    /// The key.
    pub key: String,
    pub action: Action,
    /// Time just before the request was sent.
    pub invoked: Duration,
    /// Time just after the answer was received. Meaningless for [`Answer::Unknown`], because such a
    /// request may take effect long after the client gave up.
    pub returned: Duration,
    pub answer: Answer,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.6} s to ", self.invoked.as_secs_f64())?;
        match self.answer {
            Answer::Unknown => write!(f, "?")?,
            _ => write!(f, "{:.6} s", self.returned.as_secs_f64())?,
        }
        write!(f, ", client {}: ", self.client)?;
        match self.action {
            Action::Get => write!(f, "get {}", self.key)?,
            Action::Put(value) => write!(f, "put {} = {value}", self.key)?,
            Action::CompareAndPut {
                expected: Expected::Value(expected),
                value,
            } => write!(f, "if {} = {expected} put {value}", self.key)?,
            Action::CompareAndPut {
                expected: Expected::ModRevision(expected),
                value,
            } => write!(
                f,
                "if mod_revision of {} = {expected} put {value}",
                self.key
            )?,
        }
        match self.answer {
            Answer::Unknown => write!(f, " -> no answer"),
            Answer::Got { seen, revision } => {
                write!(f, " -> {} at revision {revision}", describe(seen))
            }
            Answer::Written { revision } => write!(f, " -> written at revision {revision}"),
            Answer::Differed { seen, revision } => {
                write!(
                    f,
                    " -> condition failed: {} at revision {revision}",
                    describe(seen)
                )
            }
        }
    }
}

fn describe(seen: Seen) -> String {
    match seen {
        None => "absent".to_owned(),
        Some((value, written)) => format!("{value} (written at revision {written})"),
    }
}

/// All operations of all clients, in any order.
#[derive(Clone, Default, Debug)]
pub struct History {
    pub operations: Vec<Operation>,
}

impl History {
    /// Returns all keys of the history.
    #[must_use]
    pub fn keys(&self) -> BTreeSet<String> {
        let keys = self.operations.iter().map(|operation| &operation.key);
        keys.cloned().collect()
    }

    /// Returns the number of answered operations.
    #[must_use]
    pub fn answered(&self) -> usize {
        let answered = |operation: &&Operation| operation.answer != Answer::Unknown;
        self.operations.iter().filter(answered).count()
    }

    /// Returns the operations of a client, in the order of its requests.
    #[must_use]
    pub fn of_client(&self, client: u32) -> Vec<&Operation> {
        let of_client = |operation: &&Operation| operation.client == client;
        let mut own: Vec<_> = self.operations.iter().filter(of_client).collect();
        own.sort_by_key(|operation| operation.invoked);
        own
    }
}
