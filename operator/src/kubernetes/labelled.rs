//! Finds the cached objects of one cluster without a look at those of all others.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use kube::ResourceExt;
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{ObjectRef, Store};
use kube::runtime::watcher::Event;

use super::objects::Object;
use crate::resources::LABEL_CLUSTER;

/// Namespace, cluster, and name of the object.
type Key = (String, String, String);

/// A store with an index on the label `raftery.dev/cluster`.
#[derive(Clone)]
pub(crate) struct Labelled<K: Object> {
    store: Store<K>,
    index: Arc<Mutex<BTreeSet<Key>>>,
}

impl<K: Object> Labelled<K> {
    pub(super) fn new(store: Store<K>) -> Self {
        Self {
            store,
            index: Arc::default(),
        }
    }

    /// Changes the store and the index together.
    pub(super) fn apply(&self, writer: &mut Writer<K>, event: &Event<K>) {
        let mut index = self.lock();
        if let Event::Apply(object) | Event::Delete(object) = event
            && let Some(known) = self
                .get(&ObjectRef::from_obj(object))
                .and_then(|it| key(&*it))
        {
            index.remove(&known);
        }
        writer.apply_watcher_event(event);
        match event {
            Event::Apply(object) => index.extend(key(object)),
            Event::InitDone => *index = self.state().iter().filter_map(|it| key(&**it)).collect(),
            Event::Init | Event::InitApply(_) | Event::Delete(_) => {}
        }
    }

    pub(crate) fn of_cluster(&self, namespace: &str, cluster: &str) -> Vec<Arc<K>> {
        let first = (namespace.to_owned(), cluster.to_owned(), String::new());
        self.lock()
            .range(first..)
            .take_while(|key| key.0 == namespace && key.1 == cluster)
            .filter_map(|(.., name)| self.get(&ObjectRef::new(name).within(namespace)))
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeSet<Key>> {
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<K: Object> Deref for Labelled<K> {
    type Target = Store<K>;

    fn deref(&self) -> &Store<K> {
        &self.store
    }
}

fn key(object: &impl Object) -> Option<Key> {
    let cluster = object.labels().get(LABEL_CLUSTER)?;
    Some((object.namespace()?, cluster.clone(), object.name_any()))
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::json;

    use super::*;

    #[test]
    fn the_index_follows_labels_deletions_and_new_lists() {
        let pod = |name: &str, cluster: &str| -> Pod {
            let metadata =
                json!({"namespace": "n", "name": name, "labels": {LABEL_CLUSTER: cluster}});
            serde_json::from_value(json!({"metadata": metadata})).unwrap()
        };
        let mut writer = Writer::default();
        let pods = Labelled::new(writer.as_reader());
        for (event, counts) in [
            (Event::Apply(pod("x", "a")), [1, 0]),
            (Event::Apply(pod("y", "a")), [2, 0]),
            (Event::Apply(pod("x", "ab")), [1, 1]),
            (Event::Delete(pod("y", "a")), [0, 1]),
            (Event::Init, [0, 1]),
            (Event::InitApply(pod("z", "a")), [0, 1]),
            (Event::InitDone, [1, 0]),
        ] {
            pods.apply(&mut writer, &event);
            assert_eq!(["a", "ab"].map(|it| pods.of_cluster("n", it).len()), counts);
            assert_eq!(pods.lock().len(), pods.len());
        }
    }
}
