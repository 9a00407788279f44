//! Requests for watchers.

use raftery_store::KeyRange;

/// A request to create a watcher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchRequest {
    /// The watcher's ID in its stream; 0 to let the server choose one.
    pub watch_id: i64,
    /// The keys to watch.
    pub range: KeyRange,
    /// The first revision to watch; 0 for the next one.
    pub start_revision: i64,
    /// What the watcher gets.
    pub options: WatchOptions,
}

impl WatchRequest {
    /// Watches `range` from `start_revision` on, without options.
    #[must_use]
    pub fn new(range: KeyRange, start_revision: i64) -> Self {
        Self {
            watch_id: 0,
            range,
            start_revision,
            options: WatchOptions::default(),
        }
    }
}

/// What a watcher gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WatchOptions {
    /// Omit puts.
    pub no_put: bool,
    /// Omit deletes.
    pub no_delete: bool,
    /// Add the previous key-value pair to each event.
    pub prev_kv: bool,
    /// Large responses may be split.
    pub fragment: bool,
    /// Send the current revision from time to time if there are no events.
    pub progress_notify: bool,
}

/// The reason why a watcher wasn't created. Clients get these messages, which are etcd's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// The start revision is negative.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    NegativeRevision,
    /// The end of the range isn't after its start.
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// The stream has a watcher with this ID.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
    /// The client's watchers, or those of all clients, take as much memory as they may.
    #[error("etcdserver: too many requests")]
    TooManyWatchers,
    /// The client may not read the keys. The text is a gRPC status, as Go writes it.
    #[error("{0}")]
    Denied(&'static str),
}
