//! Watches RaftClusters and their objects, and keeps a copy of them in memory.

use std::future::ready;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt, Stream, StreamExt};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    Affinity, ConfigMap, Container, PersistentVolumeClaim, Pod, PodSpec, Service,
};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::DeserializeGuard;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, Resource, ResourceExt};
use tracing::warn;

use super::changes::Changes;
use super::labelled::Labelled;
use super::objects::Object;
use super::outage::Outage;
use super::trimmed::Trimmed;
use crate::api::RaftCluster;
use crate::error::format_error_chain;
use crate::resources::LABEL_CLUSTER;

/// Pause after a watch has failed. It does not grow, because the cache is outdated meanwhile.
const WATCH_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Objects per page of a list. It limits the memory for objects that are not trimmed yet.
const LIST_PAGE_SIZE: u32 = 10;
/// A page that fails after this long was probably too much work for the API server.
const SLOW_PAGE_TIME: Duration = Duration::from_secs(5);

/// A RaftCluster, or why it cannot be parsed. One such object must not stop the watch of all.
pub(crate) type WatchedCluster = DeserializeGuard<RaftCluster>;

/// The RaftClusters that need a reconciliation.
pub(crate) type Triggers = SelectAll<BoxStream<'static, ObjectRef<WatchedCluster>>>;

/// All RaftClusters, and the objects with the label `raftery.dev/cluster`.
pub(crate) struct Cache {
    pub(crate) clusters: Store<WatchedCluster>,
    pub(crate) pods: Labelled<Pod>,
    pub(crate) claims: Labelled<PersistentVolumeClaim>,
    pub(crate) statefulsets: Labelled<StatefulSet>,
    pub(crate) services: Labelled<Service>,
    pub(crate) config_maps: Labelled<ConfigMap>,
    pub(crate) budgets: Labelled<PodDisruptionBudget>,
    pub(crate) network_policies: Labelled<NetworkPolicy>,
    pub(crate) changes: Arc<Changes>,
    /// By kind.
    outages: Vec<(String, Outage)>,
}

impl Cache {
    /// Watches one namespace or all. The cache is updated while the triggers are polled.
    pub(crate) fn watch(client: &Client, namespace: Option<&str>) -> (Self, Triggers) {
        let mut watches = Watches {
            client,
            namespace,
            triggers: Triggers::new(),
            changes: Arc::new(Changes::new()),
            outages: Vec::new(),
        };
        let cache = Self {
            clusters: Store::clone(&watches.add(
                watcher::Config::default(),
                |_| {},
                edited_cluster,
            )),
            pods: watches.add_labelled(trim_pod),
            claims: watches.add_labelled(|_| {}),
            statefulsets: watches.add_labelled(|_| {}),
            services: watches.add_labelled(|_| {}),
            config_maps: watches.add_labelled(|_| {}),
            budgets: watches.add_labelled(|_| {}),
            network_policies: watches.add_labelled(|_| {}),
            changes: watches.changes,
            outages: watches.outages,
        };
        (cache, watches.triggers)
    }

    /// Returns a kind that has not been listed yet, or whose watch keeps failing.
    pub(crate) fn missing_kind(&self) -> Option<String> {
        fn missing<K: Object>(store: &Store<K>) -> Option<String> {
            let listed = store.wait_until_ready().now_or_never();
            listed.is_none().then(|| K::kind(&()).into_owned())
        }
        let failing = self.outages.iter().find(|(_, outage)| outage.is_long());
        missing(&self.pods)
            .or(missing(&self.claims))
            .or(missing(&self.statefulsets))
            .or(missing(&self.services))
            .or(missing(&self.config_maps))
            .or(missing(&self.budgets))
            .or(missing(&self.network_policies))
            .or(failing.map(|(kind, _)| kind.clone()))
    }
}

struct Watches<'a> {
    client: &'a Client,
    namespace: Option<&'a str>,
    triggers: Triggers,
    changes: Arc<Changes>,
    outages: Vec<(String, Outage)>,
}

/// Returns the RaftCluster to reconcile, given an object and its previous version.
type Affected<K> = fn(&K, Option<&K>) -> Option<ObjectRef<WatchedCluster>>;

impl Watches<'_> {
    fn add_labelled<K: Object>(&mut self, trim: fn(&mut K)) -> Labelled<K> {
        self.add(
            watcher::Config::default().labels(LABEL_CLUSTER),
            trim,
            |object, _| {
                let name = object.labels().get(LABEL_CLUSTER)?;
                Some(ObjectRef::new(name).within(&object.namespace()?))
            },
        )
    }

    fn add<K: Object>(
        &mut self,
        config: watcher::Config,
        trim: fn(&mut K),
        affected: Affected<K>,
    ) -> Labelled<K> {
        let outage = Outage::default();
        let client = outage.track(self.client.clone());
        self.outages.push((K::kind(&()).into_owned(), outage));
        let api: Api<Trimmed<K>> = match self.namespace {
            Some(namespace) => Api::namespaced(client, namespace),
            None => Api::all(client),
        };
        let (store, mut writer) = reflector::store();
        let store = Labelled::new(store);
        let (known, changes) = (store.clone(), Arc::clone(&self.changes));
        // For one page with a label selector, the API server may read all objects of the kind from
        // etcd. A list from its own cache is cheap, but may come in one piece and be older.
        let config = config.page_size(LIST_PAGE_SIZE);
        let events = until_slow_page(
            watcher::watcher(api.clone(), config.clone()),
            SLOW_PAGE_TIME,
        )
        .chain(watcher::watcher(api, config.any_semantic()));
        let triggers = events.filter_map(pause_after_error).flat_map(move |event| {
            let Some(mut event) = readable(event, &known) else {
                return stream::iter(Vec::new());
            };
            if let Event::Apply(object) | Event::InitApply(object) = &mut event {
                trim(object);
            }
            let mut clusters = Vec::from_iter(match &event {
                Event::Apply(object) => {
                    affected(object, known.get(&ObjectRef::from_obj(object)).as_deref())
                }
                Event::Delete(object) => affected(object, None),
                Event::Init | Event::InitApply(_) | Event::InitDone => None,
            });
            known.apply(&mut writer, &event);
            // The objects of a list only appear in the store once the list is complete.
            if matches!(event, Event::InitDone) {
                clusters.extend(
                    known
                        .state()
                        .iter()
                        .filter_map(|object| affected(object, None)),
                );
            }
            for cluster in &clusters {
                changes.note(
                    cluster.namespace.as_deref().unwrap_or_default(),
                    &cluster.name,
                );
            }
            stream::iter(clusters)
        });
        self.triggers.push(triggers.boxed());
        store
    }
}

/// Ends the events when a list fails after it has made no progress for `limit`.
fn until_slow_page<K>(
    events: impl Stream<Item = watcher::Result<Event<K>>>,
    limit: Duration,
) -> impl Stream<Item = watcher::Result<Event<K>>> {
    let mut last = Instant::now();
    events.take_while(move |event| {
        let waited = std::mem::replace(&mut last, Instant::now()).elapsed();
        let is_slow = matches!(event, Err(watcher::Error::InitialListFailed(_))) && waited >= limit;
        if is_slow {
            warn!(
                ?waited,
                "a list is too slow: using the API server's cache from now on"
            );
        }
        ready(!is_slow)
    })
}

/// Keeps an object that cannot be parsed out of the store. A cluster that needs it asks the API
/// server, and reports the error.
pub(super) fn readable<K: Resource<DynamicType = ()> + Clone>(
    event: Event<Trimmed<K>>,
    store: &Store<K>,
) -> Option<Event<K>> {
    Some(match event {
        Event::Init => Event::Init,
        Event::InitApply(object) => Event::InitApply(object.0.ok()?),
        Event::InitDone => Event::InitDone,
        Event::Apply(Trimmed(Ok(object))) => Event::Apply(object),
        Event::Apply(object) | Event::Delete(object) => {
            let mut key = ObjectRef::new(&object.name_any());
            key.namespace = object.namespace();
            Event::Delete(K::clone(&*store.get(&key)?))
        }
    })
}

async fn pause_after_error<K: Object>(event: watcher::Result<Event<K>>) -> Option<Event<K>> {
    if let Err(error) = &event {
        warn!(
            kind = &*K::kind(&()),
            error = format_error_chain(error),
            "cannot watch Kubernetes objects"
        );
        tokio::time::sleep(WATCH_RETRY_INTERVAL).await;
    }
    event.ok()
}

/// Ignores changes of the status, because the operator makes them itself.
fn edited_cluster(
    cluster: &WatchedCluster,
    previous: Option<&WatchedCluster>,
) -> Option<ObjectRef<WatchedCluster>> {
    let is_edited = previous.is_none_or(|previous| {
        previous.meta().generation != cluster.meta().generation
            || previous.annotations() != cluster.annotations()
    });
    is_edited.then(|| ObjectRef::from_obj(cluster))
}

fn trim_pod(pod: &mut Pod) {
    pod.spec = pod.spec.take().map(|spec| PodSpec {
        node_name: spec.node_name,
        hostname: spec.hostname,
        subdomain: spec.subdomain,
        // Admission may have added to the rules that select Kubernetes nodes.
        tolerations: spec.tolerations,
        node_selector: spec.node_selector,
        affinity: spec.affinity.map(|it| Affinity {
            node_affinity: it.node_affinity,
            ..Affinity::default()
        }),
        // The arguments tell whether a restore has fenced the pod.
        containers: Vec::from_iter(spec.containers.into_iter().map(|it| Container {
            args: it.args,
            ..Container::default()
        })),
        volumes: spec.volumes.map(|mut volumes| {
            volumes.retain(|volume| volume.persistent_volume_claim.is_some());
            volumes
        }),
        ..PodSpec::default()
    });
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[tokio::test]
    async fn only_a_slow_failure_ends_the_paged_lists() {
        for (limit, count) in [(Duration::ZERO, 1), (Duration::MAX, 3)] {
            let error = watcher::Error::InitialListFailed(kube::Error::Service("late".into()));
            let events = stream::iter([Ok(Event::<Pod>::Init), Err(error), Ok(Event::Init)]);
            assert_eq!(until_slow_page(events, limit).count().await, count);
        }
    }

    #[test]
    fn specs_and_annotations_trigger_but_status_writes_do_not() {
        let cluster = |key: &str, value: Value| -> WatchedCluster {
            let object = json!({"metadata": {"name": "demo", key: value}, "spec": {}});
            serde_json::from_value(object).unwrap()
        };
        let previous = cluster("resourceVersion", json!("1"));
        for (key, value, triggers) in [
            ("resourceVersion", json!("2"), false),
            ("generation", json!(2), true),
            ("annotations", json!({"raftery.dev/replace": "a"}), true),
        ] {
            let edited = edited_cluster(&cluster(key, value), Some(&previous));
            assert_eq!(edited.is_some(), triggers, "{key}");
        }
    }
}
