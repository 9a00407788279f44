//! The RaftUsers and Namespaces that the operator has seen, and what each cluster offers to its RaftUsers.

use std::collections::HashMap;
use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, future};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::ObjectMeta;
use kube::runtime::reflector::store::Writer;
use kube::runtime::reflector::{self, ObjectRef, Store};
use kube::runtime::watcher::Event;
use kube::{Api, Client, Resource, ResourceExt};
use raftery_plan::teams::Verdicts;

use crate::api::RaftUser;
use crate::kubernetes::{WatchedCluster, watch_optional};
use crate::observe::Credentials;

/// Changes of RaftUsers within this time share one declaration. That costs in proportion to all users, so the time
/// grows with them.
const BATCH_TIME_PER_USER: Duration = Duration::from_millis(10);
const BATCH_TIME_MIN: Duration = Duration::from_millis(500);
const BATCH_TIME_MAX: Duration = Duration::from_secs(5);
const BATCH_MAX: usize = 100_000;

/// Shared by the controllers of all namespaces. The default watches nothing.
#[derive(Default)]
pub(crate) struct Directory {
    scopes: Vec<Scope>,
    namespaces: Option<Store<Namespace>>,
    /// By namespace and name of the RaftCluster.
    offers: Mutex<HashMap<(String, String), Offer>>,
}

/// One watched namespace, or all.
struct Scope {
    namespace: Option<String>,
    clusters: Store<WatchedCluster>,
    users: Store<RaftUser>,
    wake_cluster: UnboundedSender<ObjectRef<WatchedCluster>>,
    wake_user: UnboundedSender<ObjectRef<RaftUser>>,
}

/// What keeps a [`Directory`] up to date, and the RaftUsers that it asks to reconcile.
pub(crate) struct Feeds {
    namespaces: Writer<Namespace>,
    users: Vec<Writer<RaftUser>>,
    pub(super) due_users: Vec<(Store<RaftUser>, UnboundedReceiver<ObjectRef<RaftUser>>)>,
    /// For each scope, the RaftClusters to reconcile.
    pub(crate) due_clusters: Vec<BoxStream<'static, ObjectRef<WatchedCluster>>>,
}

/// What a RaftUser needs from its cluster.
#[derive(Clone, Default)]
pub(super) struct Offer {
    cluster_uid: String,
    /// The leader has the users that these verdicts grant.
    pub(super) verdicts: Arc<Verdicts>,
    pub(super) issuing: Option<Issuing>,
}

/// The CAs of a cluster, and the lifetime of its certificates.
#[derive(Clone)]
pub(crate) struct Issuing {
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) lifetime: Duration,
}

impl Directory {
    /// Takes the RaftClusters of each watched namespace. `None` stands for all namespaces.
    pub(crate) fn new(
        scopes: impl IntoIterator<Item = (Option<String>, Store<WatchedCluster>)>,
    ) -> (Self, Feeds) {
        let (namespaces, writer) = reflector::store();
        let mut own = Self {
            namespaces: Some(namespaces),
            ..Self::default()
        };
        let mut feeds = Feeds {
            namespaces: writer,
            users: Vec::new(),
            due_users: Vec::new(),
            due_clusters: Vec::new(),
        };
        for (namespace, clusters) in scopes {
            let (users, writer) = reflector::store();
            let ((wake_cluster, due_clusters), (wake_user, due_users)) =
                (mpsc::unbounded(), mpsc::unbounded());
            let known = users.clone();
            let batches = due_clusters.ready_chunks(BATCH_MAX).then(move |batch| {
                let time = BATCH_TIME_PER_USER.mul_f64(known.len() as f64);
                tokio::time::sleep(time.clamp(BATCH_TIME_MIN, BATCH_TIME_MAX))
                    .map(|()| stream::iter(batch))
            });
            feeds.due_clusters.push(batches.flatten().boxed());
            feeds.due_users.push((users.clone(), due_users));
            feeds.users.push(writer);
            own.scopes.push(Scope {
                namespace,
                clusters,
                users,
                wake_cluster,
                wake_user,
            });
        }
        (own, feeds)
    }

    /// Watches the RaftUsers and the Namespaces. Never completes.
    pub(crate) async fn follow(&self, client: &Client, feeds: Feeds) {
        let users = self
            .scopes
            .iter()
            .zip(feeds.users)
            .map(|(scope, mut writer)| {
                let api = match &scope.namespace {
                    Some(namespace) => Api::namespaced(client.clone(), namespace),
                    None => Api::all(client.clone()),
                };
                watch_optional(api, scope.users.clone()).for_each(
                    move |mut event: Event<RaftUser>| {
                        self.note_user(scope, &mut writer, &mut event);
                        ready(())
                    },
                )
            });
        let mut writer = feeds.namespaces;
        let namespaces =
            watch_optional(Api::all(client.clone()), writer.as_reader()).for_each(|mut event| {
                if let Event::Apply(it) | Event::InitApply(it) = &mut event {
                    it.metadata.annotations = None;
                }
                writer.apply_watcher_event(&event);
                match &event {
                    Event::Apply(namespace) => {
                        self.wake_clusters(|it| it.metadata.namespace == namespace.metadata.name);
                    }
                    Event::InitDone => self.wake_clusters(|_| true),
                    Event::Init | Event::InitApply(_) | Event::Delete(_) => {}
                }
                ready(())
            });
        future::join(future::join_all(users), namespaces).await;
    }

    /// Returns the RaftUsers that name this cluster.
    pub(crate) fn users_of(&self, cluster: (&str, &str)) -> Vec<Arc<RaftUser>> {
        let users = self.scopes.iter().flat_map(|it| it.users.state());
        users.filter(|it| it.cluster() == cluster).collect()
    }

    /// Lets the RaftUsers of a deleted cluster report that.
    pub(crate) fn wake_users_of(&self, cluster: (&str, &str)) {
        for user in self.users_of(cluster) {
            self.wake_user(&user);
        }
    }

    /// Returns whether all RaftUsers of a namespace are known. One that the operator does not watch has none.
    pub(crate) fn is_listed(&self, namespace: &str) -> bool {
        (self.scope(namespace))
            .is_none_or(|it| it.users.wait_until_ready().now_or_never().is_some())
    }

    pub(crate) fn namespace(&self, name: &str) -> Option<Arc<Namespace>> {
        self.namespaces.as_ref()?.get(&ObjectRef::new(name))
    }

    /// Updates what a cluster offers, and wakes the RaftUsers that this concerns. `None` leaves a part as it is.
    pub(crate) fn publish(
        &self,
        cluster: &ObjectMeta,
        verdicts: Option<Arc<Verdicts>>,
        issuing: Option<Issuing>,
    ) {
        let [namespace, name, uid] = [&cluster.namespace, &cluster.name, &cluster.uid]
            .map(|it| it.clone().unwrap_or_default());
        let users = self.users_of((&namespace, &name));
        let mut offers = self.lock();
        let old = offers.remove(&(namespace.clone(), name.clone()));
        let old = old.filter(|it| it.cluster_uid == uid).unwrap_or_default();
        let new = Offer {
            cluster_uid: uid,
            verdicts: verdicts.unwrap_or_else(|| Arc::clone(&old.verdicts)),
            issuing: issuing.or_else(|| old.issuing.clone()),
        };
        let has_changed = |user: &&Arc<RaftUser>| {
            let name = user.user_name();
            old.issuing != new.issuing || old.verdicts.get(&name) != new.verdicts.get(&name)
        };
        users
            .iter()
            .filter(has_changed)
            .for_each(|it| self.wake_user(it));
        // So a deleted cluster leaves no keys behind, unless RaftUsers still name it.
        if !users.is_empty() {
            offers.insert((namespace, name), new);
        }
    }

    /// Returns `None` if the operator watches no such RaftCluster.
    pub(super) async fn offer(&self, (namespace, name): (&str, &str)) -> Option<Offer> {
        let (clusters, key) = (
            &self.scope(namespace)?.clusters,
            (namespace.to_owned(), name.to_owned()),
        );
        // It only fails when the controllers stop.
        clusters.wait_until_ready().await.ok()?;
        let uid = clusters
            .get(&ObjectRef::new(name).within(namespace))
            .and_then(|it| it.uid());
        let mut offers = self.lock();
        if offers
            .get(&key)
            .is_some_and(|it| Some(&it.cluster_uid) != uid.as_ref())
        {
            offers.remove(&key);
        }
        uid.map(|_| offers.get(&key).cloned().unwrap_or_default())
    }

    fn note_user(&self, scope: &Scope, writer: &mut Writer<RaftUser>, event: &mut Event<RaftUser>) {
        // Any team can make these large.
        if let Event::Apply(user) | Event::InitApply(user) = event {
            (user.metadata.labels, user.metadata.annotations) = (None, None);
        }
        let old = match &*event {
            Event::Apply(user) => scope.users.get(&ObjectRef::from_obj(user)),
            Event::Init | Event::InitApply(_) | Event::InitDone | Event::Delete(_) => None,
        };
        writer.apply_watcher_event(event);
        match &*event {
            Event::Apply(user) | Event::Delete(user) => {
                let edition = |it: &RaftUser| (it.uid(), it.meta().generation);
                if old.as_deref().map(edition) != Some(edition(user)) {
                    old.as_deref()
                        .into_iter()
                        .chain([user])
                        .for_each(|it| self.wake_cluster(it));
                }
                // The operator writes the status itself.
                if old.is_none_or(|it| it.status == user.status || edition(&it) != edition(user)) {
                    self.wake_user(user);
                }
            }
            Event::InitDone => {
                self.wake_clusters(|_| true);
                scope.users.state().iter().for_each(|it| self.wake_user(it));
            }
            Event::Init | Event::InitApply(_) => {}
        }
    }

    fn wake_clusters(&self, is_concerned: impl Fn(&RaftUser) -> bool) {
        let users = self.scopes.iter().flat_map(|it| it.users.state());
        users
            .filter(|it| is_concerned(it))
            .for_each(|it| self.wake_cluster(&it));
    }

    /// Sending only fails when the controllers stop.
    fn wake_cluster(&self, user: &RaftUser) {
        let (namespace, name) = user.cluster();
        if let Some(scope) = self.scope(namespace) {
            scope
                .wake_cluster
                .unbounded_send(ObjectRef::new(name).within(namespace))
                .ok();
        }
    }

    fn wake_user(&self, user: &RaftUser) {
        if let Some(scope) = self.scope(&user.namespace().unwrap_or_default()) {
            scope
                .wake_user
                .unbounded_send(ObjectRef::from_obj(user))
                .ok();
        }
    }

    fn scope(&self, namespace: &str) -> Option<&Scope> {
        self.scopes
            .iter()
            .find(|it| it.namespace.as_deref().is_none_or(|it| it == namespace))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<(String, String), Offer>> {
        self.offers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Equal values lead to the same Secrets.
impl PartialEq for Issuing {
    fn eq(&self, other: &Self) -> bool {
        let parts = |it: &Self| {
            let authorities = it.credentials.observed.authorities.as_ref();
            (
                it.lifetime,
                authorities.map(|it| (it.phase, it.signing.clone())),
            )
        };
        parts(self) == parts(other)
            && self.credentials.client.wanted == other.credentials.client.wanted
    }
}
