//! Stores each distinct label once, because thousands of Nodes have mostly the same ones.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

/// A key and its value.
type Label = Arc<(String, String)>;

/// The labels of one Node, sorted by key.
#[derive(Clone, PartialEq)]
pub(super) struct Labels(Arc<[Label]>);

impl Labels {
    pub(super) fn get(&self, key: &str) -> Option<&String> {
        let at = self.0.binary_search_by(|it| it.0.as_str().cmp(key)).ok()?;
        Some(&self.0[at].1)
    }
}

/// The distinct labels of all Nodes.
#[derive(Default)]
pub(super) struct LabelPool(HashSet<Label>);

impl LabelPool {
    pub(super) fn share(&mut self, labels: &BTreeMap<String, String>) -> Labels {
        // Before the set grows, it drops the labels that no Node has any more.
        if self.0.len() + labels.len() > self.0.capacity() {
            self.0.retain(|it| Arc::strong_count(it) > 1);
            self.0.reserve(self.0.len() + labels.len());
        }
        let shared = labels.clone().into_iter().map(|label| {
            self.0.get(&label).cloned().unwrap_or_else(|| {
                let label = Arc::new(label);
                self.0.insert(Arc::clone(&label));
                label
            })
        });
        Labels(shared.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_labels_are_stored_once_and_unused_ones_dropped() {
        let labels = |host: usize| {
            let pairs = [("host", host.to_string()), ("os", "linux".to_owned())];
            BTreeMap::from(pairs.map(|(key, value)| (key.to_owned(), value)))
        };
        let mut pool = LabelPool::default();
        let first = pool.share(&labels(0));
        for host in 1..1000 {
            let other = pool.share(&labels(host));
            assert!(Arc::ptr_eq(&first.0[1], &other.0[1]));
            assert_eq!(other.get("host"), Some(&host.to_string()));
            assert_eq!(other.get("zone"), None);
        }
        assert!(pool.0.len() < 50, "{}", pool.0.len());
    }
}
