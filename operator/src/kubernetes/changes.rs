//! Tells whether any cached object of a cluster may have changed.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicU32, Ordering};

/// Clusters share the counters, so a deleted one leaves nothing behind.
const COUNTERS: usize = 1024;

pub(crate) struct Changes([AtomicU32; COUNTERS]);

impl Changes {
    pub(super) fn new() -> Self {
        Self([const { AtomicU32::new(0) }; COUNTERS])
    }

    /// Returns a number that differs after each change. Read it before the objects.
    pub(crate) fn count(&self, namespace: &str, cluster: &str) -> u32 {
        self.counter(namespace, cluster).load(Ordering::Acquire)
    }

    pub(super) fn note(&self, namespace: &str, cluster: &str) {
        self.counter(namespace, cluster)
            .fetch_add(1, Ordering::Release);
    }

    fn counter(&self, namespace: &str, cluster: &str) -> &AtomicU32 {
        let mut hasher = DefaultHasher::new();
        (namespace, cluster).hash(&mut hasher);
        &self.0[hasher.finish() as usize % COUNTERS]
    }
}
