//! Reads the ResourceQuotas of a namespace, and lets its clusters spend them one after the other.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Container, Pod, ResourceQuota};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use raftery_plan::{QuotaLimit, QuotaResource};
use tracing::warn;

use super::claims::observed_claim;
use crate::api::{DesiredCluster, parse_bytes, parse_millis};
use crate::error::format_error_chain;
use crate::kubernetes::{Cache, Objects};
use crate::resources::LABEL_CLUSTER;

/// A cluster may begin to expand its PVCs for this long. Its writes get as long again to arrive.
const TURN_TIME: Duration = Duration::from_secs(10);
/// A cluster whose expansions keep failing must leave turns to the others.
const TURN_INTERVAL: Duration = Duration::from_secs(60);

/// The cluster that last began to expand its volumes, by namespace. Two clusters that read the
/// quota at the same moment would both count on the same room.
#[derive(Default)]
pub(super) struct Turns(Mutex<HashMap<String, (String, Instant)>>);

impl Turns {
    pub(super) fn take(&self, namespace: &str, cluster: &str, now: Instant) -> bool {
        let mut turns = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        turns.retain(|_, (_, since)| now - *since < TURN_INTERVAL);
        match turns.get(namespace) {
            Some((holder, since)) if holder == cluster => now - *since < TURN_TIME,
            Some((_, since)) if now - *since < 2 * TURN_TIME => false,
            Some(_) | None => {
                turns.insert(namespace.to_owned(), (cluster.to_owned(), now));
                true
            }
        }
    }
}

/// Returns `None` after a failure that may pass, and no limits without the permission.
pub(crate) async fn read_limits(
    client: &Client,
    cache: &Cache,
    desired: &DesiredCluster,
) -> Option<Vec<QuotaLimit>> {
    let api: Api<ResourceQuota> = Api::namespaced(client.clone(), desired.namespace());
    let mut limits: Vec<_> = match api.list(&ListParams::default()).await {
        Ok(quotas) => quotas.iter().flat_map(limits_of).collect(),
        Err(error) => {
            warn!(
                error = format_error_chain(&error),
                "cannot list ResourceQuotas"
            );
            return matches!(error, kube::Error::Api(it) if it.code == 403).then(Vec::new);
        }
    };
    let neighbours = cache.claims.state().into_iter().filter(|claim| {
        claim.metadata.namespace.as_deref() == Some(desired.namespace())
            && (claim.labels().get(LABEL_CLUSTER)).is_some_and(|it| it != desired.name())
    });
    for claim in neighbours
        .map(|it| observed_claim(&it))
        .filter(|it| it.member.is_some())
    {
        for limit in limits
            .iter_mut()
            .filter(|it| it.covers(claim.class.as_deref()))
        {
            limit.neighbour_bytes = limit.neighbour_bytes.max(claim.size.requested_bytes);
        }
    }
    Some(limits)
}

/// A dry run counts a pod in addition to the one named `running`, and its `refusal` names only the first
/// quota that it exceeds. Returns why `successor` would not fit in place of the running one either.
pub(super) async fn why_not_fitting(
    objects: Objects<'_>,
    refusal: &str,
    successor: &Pod,
    running: &str,
) -> Option<String> {
    let (_, details) = refusal.split_once("exceeded quota: ")?;
    let (named, amounts) = details.split_once(", requested: ")?;
    let (requested, _) = amounts.split_once(", used: ")?;
    // The cache lacks the resources of pods.
    let running: Pod = objects.get(running).await.ok()??;
    let api: Api<ResourceQuota> = Api::namespaced(objects.client.clone(), objects.namespace);
    let quotas = api.list(&ListParams::default()).await.ok()?;
    let mut applying = (quotas.iter()).filter(|it| it.name_any() == named || counts_all_pods(it));
    applying.find_map(|quota| {
        let status = quota.status.as_ref()?;
        let key = status.hard.as_ref()?.keys().find(|key| {
            let held = usage_millis(&running, key);
            let freed = if counts_class(quota, &running) {
                held
            } else {
                0
            };
            let mut amounts = requested.split(',').filter_map(|it| it.split_once('='));
            let own = amounts.find(|(name, _)| *name == key.as_str());
            // Without an amount of its own, the successor gets the same defaults as the running pod.
            let declared = Some(usage_millis(successor, key)).filter(|it| *it > 0);
            let needed = own
                .and_then(|(_, it)| parse_millis(it))
                .or(declared)
                .unwrap_or(held);
            let free = millis(status.hard.as_ref(), key).zip(millis(status.used.as_ref(), key));
            needed > 0 && free.is_some_and(|(hard, used)| needed - freed > hard - used)
        })?;
        Some(format!(
            "{refusal}. Even without the running pod, it exceeds {key} of ResourceQuota {}",
            quota.name_any()
        ))
    })
}

/// Returns the thousandths that a pod uses of this entry of a quota.
fn usage_millis(pod: &Pod, key: &str) -> i64 {
    let Some(spec) = (pod.spec.as_ref()).filter(|_| !matches!(key, "pods" | "count/pods")) else {
        return 1000;
    };
    let limited = key.strip_prefix("limits.");
    let name = limited.unwrap_or_else(|| key.trim_start_matches("requests."));
    let amount = |container: &Container| {
        let amounts = container.resources.as_ref().and_then(|it| match limited {
            Some(_) => it.limits.as_ref(),
            None => it.requests.as_ref(),
        });
        millis(amounts, name).unwrap_or(0)
    };
    let init = || spec.init_containers.iter().flatten();
    let sidecars = init().filter(|it| it.restart_policy.is_some());
    let lasting: i64 = spec.containers.iter().chain(sidecars).map(amount).sum();
    init().map(amount).fold(lasting, i64::max) + millis(spec.overhead.as_ref(), name).unwrap_or(0)
}

fn millis(amounts: Option<&BTreeMap<String, Quantity>>, key: &str) -> Option<i64> {
    parse_millis(&amounts?.get(key)?.0)
}

/// Returns false if the quota is limited to other priority classes than that of the pod.
fn counts_class(quota: &ResourceQuota, pod: &Pod) -> bool {
    let class = (pod.spec.as_ref()).and_then(|it| it.priority_class_name.as_ref());
    let selectors = quota.spec.iter().flat_map(|it| &it.scope_selector);
    let rules = selectors.flat_map(|it| &it.match_expressions).flatten();
    rules
        .filter(|it| it.scope_name == "PriorityClass")
        .all(|rule| {
            let is_listed = rule.values.iter().flatten().any(|it| Some(it) == class);
            match rule.operator.as_str() {
                "In" => is_listed,
                "NotIn" => !is_listed,
                "Exists" => class.is_some(),
                _ => class.is_none(),
            }
        })
}

/// A quota with scopes may not apply to the cluster's pods.
fn counts_all_pods(quota: &ResourceQuota) -> bool {
    quota.spec.iter().all(|spec| {
        let mut scopes = spec.scopes.iter().flatten();
        spec.scope_selector.is_none() && scopes.all(|it| it == "NotTerminating")
    })
}

/// The API server enforces the status of a quota.
fn limits_of(quota: &ResourceQuota) -> impl Iterator<Item = QuotaLimit> {
    let status = quota.status.as_ref().filter(|_| counts_all_pods(quota));
    let entries = status.into_iter().flat_map(|it| &it.hard).flatten();
    entries.filter_map(move |(key, hard)| {
        let of_class = key.split_once(".storageclass.storage.k8s.io/");
        let resource = match of_class.map_or(key.as_str(), |(_, name)| name) {
            "requests.storage" => QuotaResource::Storage,
            "persistentvolumeclaims" | "count/persistentvolumeclaims" => QuotaResource::Claims,
            "pods" | "count/pods" => QuotaResource::Pods,
            _ => return None,
        };
        Some(QuotaLimit {
            quota: quota.name_any(),
            resource,
            class: of_class.map(|(class, _)| class.to_owned()),
            hard: parse_bytes(&hard.0)?.unsigned_abs(),
            used: parse_bytes(&status?.used.as_ref()?.get(key)?.0)?.unsigned_abs(),
            neighbour_bytes: 0,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_of_one_namespace_take_turns() {
        let (turns, start) = (Turns::default(), Instant::now());
        for (second, namespace, cluster, may) in [
            (0, "n", "a", true),
            (1, "n", "b", false),
            (1, "m", "b", true),
            (9, "n", "a", true),
            (15, "n", "b", false),
            (25, "n", "a", false),
            (25, "n", "b", true),
            (90, "n", "b", true),
        ] {
            let now = start + Duration::from_secs(second);
            assert_eq!(turns.take(namespace, cluster, now), may, "{second}");
        }
    }
}
