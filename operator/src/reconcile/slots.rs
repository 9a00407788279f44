//! Counts the clusters that hold a slot for a rollout.
//!
//! A cluster's status holds its slot before any pod changes. The count begins with a list from the
//! API server, and then follows the operator's own writes. It never asks the cache, which may lag.
//!
//! There is no object for the fleet, because it could disagree with the statuses after a crash.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};
use tokio::sync::OnceCell;

use crate::error::Error;
use crate::kubernetes::{Objects, WatchedCluster};

/// A deleted cluster writes no status. So while others wait, each holder is read this often.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// A slot that is not in the status after this long was never used.
const WRITE_TIME_MAX: Duration = Duration::from_secs(300);
/// An undo reaches the clusters one by one. Those that it has not reached must not get the slots.
const REST_AFTER_FAILURE: Duration = Duration::from_secs(60);
const CLUSTERS_PER_PAGE: u32 = 20;

#[derive(Default)]
pub(super) struct Slots {
    /// `None` stands for all namespaces.
    namespaces: Vec<Option<String>>,
    listed: OnceCell<()>,
    /// By UID.
    holders: Mutex<HashMap<String, Holder>>,
    /// The clusters whose rollout was failing a moment ago.
    resting: Mutex<HashMap<String, Holder>>,
}

#[derive(Clone)]
struct Holder {
    namespace: String,
    name: String,
    noted: Instant,
    checked: Instant,
}

impl Slots {
    pub(super) fn new(namespaces: Vec<Option<String>>) -> Self {
        Self {
            namespaces,
            ..Self::default()
        }
    }

    /// Must succeed before [`Self::admit`].
    pub(super) async fn refresh(&self, client: &Client, installation: &str) -> Result<(), Error> {
        self.listed
            .get_or_try_init(|| self.list(client, installation))
            .await?;
        if let Some((uid, holder)) = self.next_to_check() {
            let live = Objects::new(client, &holder.namespace)
                .get::<WatchedCluster>(&holder.name)
                .await?;
            let live = live.filter(|it| {
                it.uid().as_ref() == Some(&uid) && it.meta().deletion_timestamp.is_none()
            });
            self.lock().retain(|other, known| {
                *other != uid
                    || live.as_ref().is_some_and(|live| {
                        holds_slot(live, installation) || known.noted.elapsed() < WRITE_TIME_MAX
                    })
            });
        }
        Ok(())
    }

    /// Fails with the names of the holders if no slot is free. Otherwise the cluster has one if it `takes` it.
    pub(super) fn admit(
        &self,
        cluster: &WatchedCluster,
        limit: usize,
        takes: bool,
    ) -> Result<(), Vec<String>> {
        let (uid, mut holders) = (cluster.uid().unwrap_or_default(), self.lock());
        let mut resting = self.resting.lock().unwrap_or_else(PoisonError::into_inner);
        resting.retain(|_, it| it.noted.elapsed() < REST_AFTER_FAILURE);
        let taken: HashMap<_, _> = holders.iter().chain(&*resting).collect();
        if taken.len() >= limit && !taken.contains_key(&uid) {
            let mut names = Vec::from_iter(
                taken
                    .values()
                    .map(|it| format!("{}/{}", it.namespace, it.name)),
            );
            names.sort();
            return Err(names);
        }
        if takes {
            holders.insert(uid, Holder::new(cluster));
        }
        Ok(())
    }

    /// Notes what the API server has just stored or listed.
    pub(super) fn note(&self, cluster: &WatchedCluster, holds_slot: bool) {
        let uid = cluster.uid().unwrap_or_default();
        if holds_slot {
            self.lock().insert(uid, Holder::new(cluster));
        } else {
            self.lock().remove(&uid);
        }
    }

    /// Keeps the slot of a failed rollout taken for a while, even if the cluster gives it back.
    pub(super) fn note_failure(&self, cluster: &WatchedCluster) {
        let mut resting = self.resting.lock().unwrap_or_else(PoisonError::into_inner);
        resting.insert(cluster.uid().unwrap_or_default(), Holder::new(cluster));
    }

    async fn list(&self, client: &Client, installation: &str) -> Result<(), Error> {
        for namespace in &self.namespaces {
            let api: Api<WatchedCluster> = match namespace {
                Some(namespace) => Api::namespaced(client.clone(), namespace),
                None => Api::all(client.clone()),
            };
            let mut params = ListParams::default().limit(CLUSTERS_PER_PAGE);
            loop {
                let page = api.list(&params).await;
                let page = match page.map_err(|error| Error::from_kube("list RaftClusters", error))
                {
                    // A watched namespace that was deleted has taken the operator's Role with it.
                    Err(error) if namespace.is_some() && error.code() == Some(403) => break,
                    page => page?,
                };
                for cluster in page.iter().filter(|it| holds_slot(it, installation)) {
                    self.note(cluster, true);
                }
                params.continue_token = page.metadata.continue_.filter(|it| !it.is_empty());
                if params.continue_token.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    fn next_to_check(&self) -> Option<(String, Holder)> {
        let mut holders = self.lock();
        let (uid, holder) = holders
            .iter_mut()
            .min_by_key(|(_, it)| it.checked)
            .filter(|(_, it)| it.checked.elapsed() >= CHECK_INTERVAL)?;
        holder.checked = Instant::now();
        Some((uid.clone(), holder.clone()))
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, Holder>> {
        self.holders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Holder {
    fn new(cluster: &WatchedCluster) -> Self {
        Self {
            namespace: cluster.namespace().unwrap_or_default(),
            name: cluster.name_any(),
            noted: Instant::now(),
            checked: Instant::now(),
        }
    }
}

fn holds_slot(cluster: &WatchedCluster, installation: &str) -> bool {
    let status = cluster.0.as_ref().ok().and_then(|it| it.status.as_ref());
    status.is_some_and(|it| it.operator.holds_slot_of(installation))
}

#[cfg(test)]
impl Slots {
    pub(super) fn make_checks_due(&self) {
        for holder in self.lock().values_mut() {
            holder.checked -= CHECK_INTERVAL;
        }
    }
}
