//! Starts a reconciliation when a RaftCluster or one of its objects changes, or when it is due.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;

use futures::{StreamExt, future, stream};
use kube::ResourceExt;
use kube::runtime::controller::{Action, Config, Controller, Error};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{Instrument, info_span};

use crate::http::HttpEndpoints;
use crate::kubernetes::{Cache, Triggers, WatchedCluster};
use crate::reconcile::{Context, Fleet, Reconciler};
use crate::teams::{self, Directory};

/// Limits the connections and the memory when many clusters are due at once. A cluster with a
/// silent member keeps its place for seconds, so this must exceed the number of such clusters.
const RECONCILIATIONS_MAX: u16 = 64;

/// Runs one controller for all namespaces, or one for each namespace in the list, until `stop` is
/// cancelled.
pub(crate) async fn run(
    mut context: Context,
    namespaces: Vec<String>,
    endpoints: HttpEndpoints,
    stop: CancellationToken,
) {
    let mut scopes: BTreeSet<_> = namespaces
        .into_iter()
        .filter(|name| !name.is_empty())
        .map(Some)
        .collect();
    if scopes.is_empty() {
        scopes.insert(None);
    }
    let watches = Vec::from_iter(
        scopes
            .iter()
            .map(|it| Cache::watch(&context.client, it.as_deref())),
    );
    let clusters = watches.iter().map(|(cache, _)| cache.clusters.clone());
    let scopes = Vec::from_iter(scopes.into_iter().zip(clusters));
    let (directory, mut feeds) = Directory::new(scopes.clone());
    (context.fleet, context.teams) = (Arc::new(Fleet::new(scopes)), Arc::new(directory));
    let watches = watches
        .into_iter()
        .zip(std::mem::take(&mut feeds.due_clusters));
    let controllers = watches.map(|((cache, mut triggers), due)| {
        triggers.push(due);
        run_controller(context.clone(), (cache, triggers), &endpoints, stop.clone())
    });
    let (client, installation) = (context.client.clone(), context.installation.clone());
    let users = teams::run(client, installation, Arc::clone(&context.teams), feeds);
    let _users = AbortOnDropHandle::new(tokio::spawn(users));
    future::join_all(controllers).await;
}

async fn run_controller(
    context: Context,
    (cache, triggers): (Cache, Triggers),
    endpoints: &HttpEndpoints,
    stop: CancellationToken,
) {
    endpoints.expect_reconciliations(cache.clusters.clone());
    let teams = Arc::clone(&context.teams);
    Controller::for_stream(stream::pending(), cache.clusters.clone())
        .reconcile_on(triggers)
        .with_config(Config::default().concurrency(RECONCILIATIONS_MAX))
        .graceful_shutdown_on(stop.cancelled_owned())
        .run(
            reconcile,
            |_, never, _| match *never {},
            Arc::new(Reconciler::new(context, cache)),
        )
        .for_each(|result| {
            match result {
                Ok(_) => endpoints.record_reconciliation(),
                Err(Error::ObjectNotFound(gone)) => {
                    teams
                        .wake_users_of((gone.namespace.as_deref().unwrap_or_default(), &gone.name));
                }
                Err(_) => {}
            }
            future::ready(())
        })
        .await;
}

async fn reconcile(
    cluster: Arc<WatchedCluster>,
    reconciler: Arc<Reconciler>,
) -> Result<Action, Infallible> {
    let span = info_span!(
        "reconcile",
        namespace = cluster.namespace(),
        name = cluster.name_any()
    );
    let delay = reconciler.reconcile(cluster).instrument(span).await;
    // A random share keeps the clusters from being due at the same time.
    Ok(Action::requeue(delay.mul_f64(0.9 + fastrand::f64() / 5.0)))
}
