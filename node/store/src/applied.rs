//! Identifies the last applied entry.

/// The term and index of an entry in the Raft log. The store has its own type for this, because it
/// doesn't depend on the Raft crate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, PartialOrd, Ord, derive_more::Display)]
#[display("{index} of term {term}")]
pub struct AppliedId {
    /// The entry's term.
    pub term: u64,
    /// The entry's index; 0 if no entry has been applied.
    pub index: u64,
}
