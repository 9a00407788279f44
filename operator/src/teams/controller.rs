//! Reconciles each RaftUser: its Secret and its status.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use futures::{StreamExt, future, stream};
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::{Action, Controller};
use kube::{Client, ResourceExt};
use raftery_plan::teams::Verdict;
use raftery_status::names::conditions::READY;
use serde_json::json;
use tokio::sync::Semaphore;
use tracing::warn;

use super::directory::{Directory, Feeds, Offer};
use super::secret;
use crate::api::{RaftUser, RaftUserStatus};
use crate::error::format_error_chain;
use crate::kubernetes::{Objects, version_of};
use crate::status::{ConditionValue, merge_conditions};

/// The operator may not watch Secrets, so it finds a deleted one only after this time.
const CHECK_INTERVAL: Duration = Duration::from_mins(10);
const FAILURE_INTERVAL: Duration = Duration::from_secs(30);
/// For a conflict, and for the Secret of a deleted RaftUser of the same name.
const SHORT_INTERVAL: Duration = Duration::from_secs(2);
const NAMESPACES_AT_ONCE: usize = 16;

struct Server {
    client: Client,
    installation: String,
    directory: Arc<Directory>,
    /// Each namespace has one turn, so one with many RaftUsers or a slow webhook takes only one permit.
    turns: Mutex<HashMap<String, Weak<Semaphore>>>,
    permits: Semaphore,
}

/// Serves the RaftUsers of the directory. Never completes.
pub(crate) async fn run(
    client: Client,
    installation: String,
    directory: Arc<Directory>,
    mut feeds: Feeds,
) {
    let server = Arc::new(Server {
        client,
        installation,
        directory,
        turns: Mutex::default(),
        permits: Semaphore::new(NAMESPACES_AT_ONCE),
    });
    let controllers = std::mem::take(&mut feeds.due_users)
        .into_iter()
        .map(|(users, due)| {
            Controller::for_stream(stream::pending(), users)
                .reconcile_on(due)
                .run(
                    reconcile,
                    |_, never, _| match *never {},
                    Arc::clone(&server),
                )
                .for_each(|_| future::ready(()))
        });
    let watches = Box::pin(server.directory.follow(&server.client, feeds));
    future::join(future::join_all(controllers), watches).await;
}

async fn reconcile(user: Arc<RaftUser>, server: Arc<Server>) -> Result<Action, Infallible> {
    let turn = server.turn(user.namespace().unwrap_or_default());
    let _permits = (turn.acquire().await, server.permits.acquire().await);
    let delay = Box::pin(server.serve(&user)).await;
    Ok(Action::requeue(delay.mul_f64(0.75 + fastrand::f64() / 4.0)))
}

impl Server {
    fn turn(&self, namespace: String) -> Arc<Semaphore> {
        let mut turns = self.turns.lock().unwrap_or_else(PoisonError::into_inner);
        if turns.len() == turns.capacity() {
            turns.retain(|_, it| it.strong_count() > 0);
        }
        let known = turns.entry(namespace).or_default();
        let turn = known
            .upgrade()
            .unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        *known = Arc::downgrade(&turn);
        turn
    }

    /// Returns when to look at the RaftUser again.
    async fn serve(&self, user: &RaftUser) -> Duration {
        let (namespace, previous) = (
            user.namespace().unwrap_or_default(),
            user.status.clone().unwrap_or_default(),
        );
        let objects = Objects::new(&self.client, &namespace);
        let mut next = RaftUserStatus {
            observed_generation: user.metadata.generation,
            user_name: Some(user.user_name()),
            installation: Some(self.installation.clone()),
            ..RaftUserStatus::default()
        };
        let (ready, delay) = match self.directory.offer(user.cluster()).await {
            Some(offer) => judge(objects, user, &offer, &mut next.prefix).await,
            // Another installation may watch that cluster.
            None if previous.installation.is_some()
                && previous.installation != next.installation =>
            {
                (None, CHECK_INTERVAL)
            }
            None => {
                let (namespace, name) = user.cluster();
                let message = format!(
                    "the operator knows no RaftCluster {name} in the namespace {namespace}. Check spec.clusterRef"
                );
                (
                    Some(ConditionValue::no("ClusterNotFound", message)),
                    CHECK_INTERVAL,
                )
            }
        };
        let Some(ready) = ready else {
            return delay;
        };
        let generation = user.metadata.generation.unwrap_or_default();
        next.conditions = merge_conditions(
            &previous.conditions,
            [(READY, ready)],
            generation,
            Timestamp::now(),
        );
        if next == previous {
            return delay;
        }
        match objects
            .replace_status::<RaftUser>(&user.name_any(), &version_of(user), json!(next))
            .await
        {
            Ok(_) => delay,
            Err(error) if error.is_conflict() => SHORT_INTERVAL,
            Err(error) => {
                warn!(
                    namespace,
                    error = format_error_chain(&error),
                    "cannot write the status of a RaftUser"
                );
                FAILURE_INTERVAL
            }
        }
    }
}

/// Writes the Secret of a user that has access. Returns the condition `Ready`, unless the status should stay as it is.
async fn judge(
    objects: Objects<'_>,
    user: &RaftUser,
    offer: &Offer,
    prefix: &mut Option<String>,
) -> (Option<ConditionValue>, Duration) {
    let verdict = offer
        .verdicts
        .get(&user.user_name())
        .filter(|it| it.0 == user.metadata.generation);
    let is_granted = match verdict.map(|it| &it.1) {
        Some(Verdict::Refused { reason, message }) => {
            return (Some(ConditionValue::no(reason, message)), CHECK_INTERVAL);
        }
        Some(Verdict::Granted {
            prefix: granted, ..
        }) => {
            *prefix = Some(granted.clone());
            true
        }
        // A renewal gives no new permission, so it continues without a leader and with an invalid spec.
        Some(Verdict::Kept) | None => {
            *prefix = user.status.as_ref().and_then(|it| it.prefix.clone());
            false
        }
    };
    let Some((prefix, issuing)) = prefix.as_ref().zip(offer.issuing.as_ref()) else {
        let is_new = user
            .status
            .as_ref()
            .is_none_or(|it| it.conditions.is_empty());
        let message =
            "waiting for the RaftCluster, which must have a leader and must not be paused";
        return (
            is_new.then(|| ConditionValue::no("Pending", message)),
            CHECK_INTERVAL,
        );
    };
    let (ready, delay) = match secret::keep(objects, user, (prefix, is_granted), issuing).await {
        Ok(None) => {
            let message = format!(
                "Secret {} has the endpoints and the certificate",
                user.name_any()
            );
            let delay = CHECK_INTERVAL.min(issuing.lifetime / 12);
            return (
                is_granted.then(|| ConditionValue::yes("Admitted", message)),
                delay,
            );
        }
        Ok(Some(object)) if object.is_left_over() => return (None, SHORT_INTERVAL),
        Ok(Some(_)) => {
            let name = user.name_any();
            let message = format!(
                "Secret {name} exists, and does not belong to this RaftUser. Give the RaftUser another name"
            );
            (ConditionValue::no("NameTaken", message), FAILURE_INTERVAL)
        }
        Err(error) if error.is_conflict() => return (None, SHORT_INTERVAL),
        Err(error) => (
            ConditionValue::no("SecretNotWritten", format_error_chain(&error)),
            FAILURE_INTERVAL,
        ),
    };
    (Some(ready), delay)
}
