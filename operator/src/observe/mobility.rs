//! Finds out where members can move with their volumes. A cluster that neither changes its node pool
//! nor wants a better spread makes no request.

use std::collections::HashMap;

use k8s_openapi::api::core::v1::{NodeSelector, PersistentVolumeClaim};
use kube::Client;
use raftery_plan::{Notes, Place};

use super::claims::volume_of;
use super::machine::read_volume;
use super::platform::Platform;
use super::pod::{node_name, template_of};
use super::snapshot::Snapshot;
use super::topology::{NodeTraits, Nodes};
use crate::api::PodSettings;
use crate::kubernetes::Objects;

/// The required node affinity of PersistentVolumes, by name. They are kept while they are needed, so
/// that a failed request cancels no replacement.
#[derive(Default)]
pub(crate) struct VolumeAffinities(HashMap<String, Option<NodeSelector>>);

impl VolumeAffinities {
    /// Completes [`raftery_plan::Admission::mobility`]. `template` is the hash of the spec's template.
    pub(crate) async fn find_mobility(
        &mut self,
        (platform, client): (&Platform, &Client),
        template: &str,
        notes: &Notes,
        snapshot: &mut Snapshot,
    ) {
        let (children, observed) = (&snapshot.children, &snapshot.observed);
        let (pod, mobility) = (&*snapshot.placement, &mut snapshot.admission.mobility);
        let is_outdated = children.pods.values().any(|it| template_of(it) != template);
        let may_change_pool =
            (is_outdated || notes.holds_slot()) && !observed.schedulable.is_empty();
        let (watch, mut known) = (platform.nodes(client).await, std::mem::take(&mut self.0));
        for (ordinal, claim) in &children.claims {
            let host = children.pods.get(ordinal).and_then(|it| node_name(it));
            let stays =
                |name: &str| (watch.borrow().get(name)).is_some_and(|it| it.is_selected(name, pod));
            let may_leave = may_change_pool && !host.is_some_and(stays);
            let Some(name) = volume_of(claim).filter(|_| may_leave || notes.spread.wants_move())
            else {
                continue;
            };
            let affinity = match known.remove(name) {
                Some(affinity) => affinity,
                None => match read_volume(client, name).await {
                    Ok(Some(volume)) => volume.spec.and_then(|it| it.node_affinity?.required),
                    Ok(None) | Err(_) => continue,
                },
            };
            let nodes = watch.borrow();
            if may_leave && is_outside_pool(&nodes, affinity.as_ref(), pod) {
                mobility.outside_pool.insert(*ordinal);
            }
            let own = (observed.ordinals.get(ordinal)).and_then(|it| it.place.as_ref());
            let takes = |place: &&Place| {
                nodes.get(&place.node).is_some_and(|it| {
                    it.takes(&place.node, pod) && reaches(affinity.as_ref(), &place.node, it)
                })
            };
            let places = observed.schedulable.iter().chain(own).filter(takes);
            mobility
                .reachable
                .insert(*ordinal, places.cloned().collect());
            self.0.insert(name.to_owned(), affinity);
        }
    }
}

impl Platform {
    /// Returns whether the volume of a claim is known to reach none of the nodes that `pod` selects.
    pub(crate) async fn is_outside_pool(
        &self,
        client: &Client,
        objects: Objects<'_>,
        claim: &PersistentVolumeClaim,
        pod: &PodSettings,
    ) -> bool {
        let Some(name) = volume_of(claim) else {
            return false;
        };
        let volume = read_volume(objects.client, name).await.ok().flatten();
        let Some(affinity) = volume.and_then(|it| it.spec?.node_affinity?.required) else {
            return false;
        };
        is_outside_pool(&self.nodes(client).await.borrow(), Some(&affinity), pod)
    }
}

/// A volume that reaches no node at all is lost, which is a matter for healing.
fn is_outside_pool(nodes: &Nodes, affinity: Option<&NodeSelector>, pod: &PodSettings) -> bool {
    let reached = || {
        nodes
            .iter()
            .filter(|(name, it)| reaches(affinity, name, it))
    };
    reached().next().is_some() && reached().all(|(name, it)| !it.is_selected(name, pod))
}

fn reaches(affinity: Option<&NodeSelector>, name: &str, node: &NodeTraits) -> bool {
    affinity.is_none_or(|it| node.matches(name, it))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::http::Method;
    use serde_json::{from_value, json};

    use super::*;
    use crate::fake_api_test::FakeApi;

    #[tokio::test]
    async fn only_labels_put_a_known_volume_outside_the_pool() {
        let api = FakeApi::default();
        for (name, pool, is_cordoned) in
            [("a", "old", false), ("b", "new", true), ("c", "new", false)]
        {
            let metadata = json!({"name": name, "labels": {"pool": pool, "host": name}});
            let node = json!({"metadata": metadata, "spec": {"unschedulable": is_cordoned}});
            api.put(&format!("/api/v1/nodes/{name}"), node);
        }
        let mut snapshot = Snapshot::default();
        for (ordinal, host) in (0..).zip(["a", "b", "c", "deleted", "any", "unknown"]) {
            let rule = json!({"key": "host", "operator": "In", "values": [host]});
            let required = json!({"nodeSelectorTerms": [{"matchExpressions": [rule]}]});
            let affinity = (host != "any").then(|| json!({"required": required}));
            if host != "unknown" {
                let volume =
                    json!({"metadata": {"name": host}, "spec": {"nodeAffinity": affinity}});
                api.put(&format!("/api/v1/persistentvolumes/{host}"), volume);
            }
            let claim = from_value(json!({"spec": {"volumeName": host}})).unwrap();
            snapshot.children.claims.insert(ordinal, Arc::new(claim));
        }
        let notes: Notes = from_value(json!({"rollout": {"state": "Held", "from": "t"}})).unwrap();
        let (platform, client) = (Platform::default(), api.client());
        let mut affinities = VolumeAffinities::default();
        for (pool, outside) in [("new", vec![0]), ("new", vec![0]), ("typo", vec![])] {
            snapshot.placement = from_value(json!({"nodeSelector": {"pool": pool}})).unwrap();
            snapshot.admission = raftery_plan::Admission::default();
            platform.find_places(&client, &mut snapshot).await;
            (affinities.find_mobility((&platform, &client), "t", &notes, &mut snapshot)).await;
            let mobility = &snapshot.admission.mobility;
            assert_eq!(Vec::from_iter(mobility.outside_pool.clone()), outside);
            let counts = Vec::from_iter(mobility.reachable.values().map(Vec::len));
            assert!(
                outside.is_empty() || counts == [0, 0, 1, 0, 1],
                "{counts:?}"
            );
            api.fail(Method::GET, "persistentvolumes", 500);
        }
    }
}
