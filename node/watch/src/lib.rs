//! Watchers: who follows which keys, how far each has got, and what it gets next.
//!
//! [`Watchers`] is a plain value. The caller reads the store's history, passes the events in, and gets
//! responses for the clients' streams. There are two kinds of watchers:
//!
//! ```text
//! up to date   the newest events are read once for all of them
//!    │    ▲
//!    │    │ has read everything
//!    ▼    │
//! lagging      its stream had no room, or it starts in the past. It has a position in the history and
//!              reads on at its own pace, together with the others of its stream
//! ```
//!
//! Each watcher gets every event of its keys once, in the order of revisions, and all events of a
//! revision in one response; or it is told which revision was compacted. A watcher that allows fragments
//! reads a large revision alone, and gets each part as it is read.

mod events;
mod id_set;
mod index;
mod interval_tree;
mod range;
mod request;
mod response;
mod shrink;
mod stream;
mod watchers;

#[cfg(test)]
mod memory_test;
#[cfg(test)]
mod model_test;

pub use events::{EventList, encoded_bytes_max, event_bytes};
pub use request::{WatchError, WatchOptions, WatchRequest};
pub use response::{NO_WATCH_ID, WatchContent, WatchResponse};
pub use stream::StreamId;
pub use watchers::{CatchUp, HistoryPart, Laggard, SortedEvents, WatcherCounts, Watchers};
