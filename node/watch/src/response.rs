//! Responses for the streams of clients.

use std::sync::Arc;

use crate::events::EventList;
use crate::request::{WatchError, WatchOptions};

/// The ID in responses that don't belong to a single watcher.
pub const NO_WATCH_ID: i64 = -1;

/// A response for one stream.
#[derive(Debug, Clone)]
pub struct WatchResponse {
    /// The watcher's ID, or [`NO_WATCH_ID`].
    pub watch_id: i64,
    /// The watcher has got all its events up to this revision with this response. As in etcd, this is 0
    /// if the watcher was cancelled by a compaction.
    pub revision: i64,
    /// What has happened.
    pub content: WatchContent,
}

/// What has happened to a watcher.
#[derive(Debug, Clone)]
pub enum WatchContent {
    /// It was created.
    Created,
    /// It wasn't created.
    Refused(WatchError),
    /// Its keys were written. The events have all previous key-value pairs; the options tell whether
    /// this watcher gets them.
    Events(Arc<EventList>, WatchOptions),
    /// Like `Events`, but the revision goes on in the watcher's next response. Its last response is `Events`,
    /// possibly with an empty list.
    Fragment(Arc<EventList>, WatchOptions),
    /// Nothing has happened to its keys.
    Progress,
    /// The client has cancelled it.
    Cancelled,
    /// The events that it needs next were compacted.
    Compacted {
        /// The oldest revision that can be watched.
        compact_revision: i64,
    },
    /// A single revision has more events than a response may contain.
    TooLarge {
        /// The revision.
        revision: i64,
    },
}
