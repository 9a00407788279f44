//! Reads the ResourceQuotas of a namespace, and lets its clusters spend them one after the other.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::ResourceQuota;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use raftery_plan::{QuotaLimit, QuotaResource};
use tracing::warn;

use super::claims::observed_claim;
use crate::api::{DesiredCluster, parse_bytes};
use crate::error::format_error_chain;
use crate::kubernetes::Cache;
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

/// The API server enforces the status of a quota. One with scopes may not apply to the members.
fn limits_of(quota: &ResourceQuota) -> impl Iterator<Item = QuotaLimit> {
    let applies = quota.spec.iter().all(|spec| {
        let mut scopes = spec.scopes.iter().flatten();
        spec.scope_selector.is_none() && scopes.all(|it| it == "NotTerminating")
    });
    let status = quota.status.as_ref().filter(|_| applies);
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
