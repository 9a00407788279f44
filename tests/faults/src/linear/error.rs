//! Violations that a history can contain.

use std::time::Duration;

/// The reason why a history isn't accepted.
#[derive(Debug, PartialEq, Eq)]
pub enum Violation {
    /// No order of a key's operations explains the answers.
    NotLinearizable {
        /// The key.
        key: String,
        /// Number of operations in the longest valid order, and number of all operations.
        explained: (usize, usize),
        /// The key's value after that order.
        value: String,
        /// Operations that saw this value, but would have to come after it is replaced.
        readers: Vec<String>,
        /// Operations of which one would have to come next.
        next: Vec<String>,
    },
    /// An answer has a lower revision than an answer that was received before its request was sent.
    RevisionWentBack {
        /// The operation that was answered first.
        earlier: String,
        /// The operation that began afterwards and got a lower revision.
        later: String,
    },
    /// A revision has two values, or a value has two revisions.
    RevisionIsAmbiguous {
        /// The key.
        key: String,
        /// The operation whose answer shows one of them.
        one: String,
        /// The operation whose answer shows the other one.
        other: String,
    },
    /// A value was read that was never written to this key.
    NeverWritten {
        /// The operation that saw it.
        operation: String,
    },
    /// A value was read before its write began.
    BeforeItsWrite {
        /// The operation that saw it.
        operation: String,
    },
    /// The search reached its time limit, so the history is neither accepted nor refuted.
    Undecided {
        /// The key.
        key: String,
        /// Number of operations on the key.
        operations: usize,
        /// The time limit.
        limit: Duration,
    },
}

impl std::error::Error for Violation {}

impl std::fmt::Display for Violation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotLinearizable {
                key,
                explained: (explained, all),
                value,
                readers,
                next,
            } => {
                write!(
                    f,
                    "{key} is not linearizable: the longest valid order has {explained} of {all} \
                     operations and ends with the value {value}; none of these can follow:"
                )?;
                next.iter().try_for_each(|one| write!(f, "\n  {one}"))?;
                if !readers.is_empty() {
                    write!(
                        f,
                        "\nthese read this value and must come before it is replaced:"
                    )?;
                }
                readers.iter().try_for_each(|one| write!(f, "\n  {one}"))
            }
            Self::RevisionWentBack { earlier, later } => write!(
                f,
                "revisions decreased: this operation was answered first\n  {earlier}\n\
                 and this one began afterwards\n  {later}"
            ),
            Self::RevisionIsAmbiguous { key, one, other } => {
                write!(
                    f,
                    "answers for {key} contradict each other: {one}, and {other}"
                )
            }
            Self::NeverWritten { operation } => {
                write!(f, "a value was read that was never written: {operation}")
            }
            Self::BeforeItsWrite { operation } => {
                write!(f, "a value was read before its write began: {operation}")
            }
            Self::Undecided {
                key,
                operations,
                limit,
            } => write!(
                f,
                "undecided: the search for {key} with {operations} operations exceeded {limit:?}"
            ),
        }
    }
}
