//! Events that several watchers share.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use raftery_store::{Event, KeyValue};

/// Memory that an event takes besides its keys and values.
const EVENT_OVERHEAD_BYTES: usize = 256;
/// The most that the encoding of an event adds to each of its key-value pairs.
const ENCODED_OVERHEAD_BYTES: usize = 64;

/// Events in the order of revisions. All watchers of the same range share one list.
#[derive(Debug, Default)]
pub struct EventList {
    events: Vec<Arc<Event>>,
    bytes: usize,
    /// The encoded events, without and with previous key-value pairs.
    encoded: [OnceLock<Bytes>; 2],
}

impl EventList {
    /// Creates a list.
    #[must_use]
    pub fn new(events: Vec<Arc<Event>>) -> Self {
        Self {
            bytes: events.iter().map(|event| event_bytes(event)).sum(),
            events,
            encoded: Default::default(),
        }
    }

    /// Returns the events.
    #[must_use]
    pub fn events(&self) -> &[Arc<Event>] {
        &self.events
    }

    /// Returns the memory that the events take.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the encoded events. `encode` is called once for all watchers.
    pub fn encoded(&self, prev_kv: bool, encode: impl FnOnce(&[Arc<Event>]) -> Bytes) -> Bytes {
        let encoded = &self.encoded[usize::from(prev_kv)];
        encoded.get_or_init(|| encode(&self.events)).clone()
    }
}

/// Returns the memory that an event takes.
#[must_use]
pub fn event_bytes(event: &Event) -> usize {
    let pair_bytes = |kv: &KeyValue| kv.key.len() + kv.value.len();
    EVENT_OVERHEAD_BYTES + pair_bytes(&event.kv) + event.prev_kv.as_ref().map_or(0, pair_bytes)
}

/// Returns the most that an event takes in a response.
#[must_use]
pub fn encoded_bytes_max(event: &Event) -> usize {
    let pair_bytes = |kv: &KeyValue| ENCODED_OVERHEAD_BYTES + kv.key.len() + kv.value.len();
    pair_bytes(&event.kv) + event.prev_kv.as_ref().map_or(0, pair_bytes)
}
