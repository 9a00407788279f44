//! Combines the objects of a cluster with the reports of its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::try_join_all;
use k8s_openapi::api::apps::v1 as apps;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use raftery_plan::certificates::{self, Contact};
use raftery_plan::{
    Admission, ClusterView, Container, Notes, Observed, Ordinal, Plan, StatefulSet, WaitingFor,
    format_bytes, quotas,
};
use raftery_proto::admin::TlsStatus;
use raftery_proto::upgrade::Versions;

use super::certificates::{observed_ports, server_certificate_expiry};
use super::children::Children;
use super::claims::{observed_claim, observed_template, volume_of};
use super::credentials::Credentials;
use super::node_client::NoStatus;
use super::pod::{node_name, observed_pod};
use super::{events, machine, report};
use crate::api::{ClientAccess, DesiredCluster, PodSettings};
use crate::error::Error;
use crate::kubernetes::{Cache, Objects};
use crate::resources::fence_of;
use crate::resources::restore::attempt_of;

/// The state of a cluster.
#[derive(Default)]
pub(crate) struct Snapshot {
    /// What the planner sees.
    pub(crate) observed: Observed,
    /// What Kubernetes would do with a new pod of a member.
    pub(crate) admission: Admission,
    /// The scheduling rules of a member's pod with the template of the spec, after admission.
    pub(crate) placement: Box<PodSettings>,
    pub(crate) children: Children,
    pub(crate) credentials: Arc<Credentials>,
    /// What the nodes report about their ports, by ordinal.
    pub(crate) tls: BTreeMap<u32, TlsStatus>,
    /// What the members report about quotas by prefix, by ordinal.
    pub(crate) quotas: BTreeMap<u32, quotas::Report>,
    /// The cluster version that each member reports, by ordinal.
    pub(crate) versions: BTreeMap<u32, Versions>,
    /// MongoDB refuses the user of the leader's export.
    pub(crate) is_export_denied: bool,
    /// The size of MongoDB's file system, if the leader finds it nearly full.
    pub(crate) full_volume_mib: Option<u64>,
}

/// The parts of a node's answer that the planner does not see.
#[derive(Default)]
struct Details {
    tls: Option<TlsStatus>,
    quotas: Option<quotas::Report>,
    versions: Option<Versions>,
    is_export_denied: bool,
    full_volume_mib: Option<u64>,
}

impl Snapshot {
    pub(crate) async fn read(
        objects: Objects<'_>,
        cache: &Cache,
        credentials: Arc<Credentials>,
        desired: &DesiredCluster,
        notes: &Notes,
    ) -> Result<Self, Error> {
        let mut snapshot = Self {
            children: Children::read(objects, cache, desired, notes).await?,
            credentials,
            ..Self::default()
        };
        snapshot.observed.blocker = snapshot.credentials.blocker.clone();
        let service = snapshot.children.client_service.as_deref();
        snapshot.observed.fence = service.and_then(fence_of);
        snapshot.admission.attempt = service.and_then(attempt_of);
        snapshot.admission.abandon = desired.abandon_restore;
        snapshot.observed.templates = snapshot.children.templates.keys().cloned().collect();
        snapshot.observed.images = (snapshot.children.templates.iter())
            .map(|(hash, template)| (hash.clone(), template.inputs.image.clone()))
            .collect();
        snapshot.observed.statefulset = snapshot.observe_statefulset(objects, desired).await;
        snapshot.observe_ordinals(objects, desired).await?;
        Ok(snapshot)
    }

    /// Finds the ready pods that are due for a restart, but could not be scheduled again.
    pub(crate) async fn find_cordoned(
        &mut self,
        objects: Objects<'_>,
        template: &str,
    ) -> Result<(), Error> {
        for (ordinal, seen) in &mut self.observed.ordinals {
            let is_expanding = self.observed.supply.expansions.contains_key(ordinal);
            if seen.machine.is_none()
                && seen
                    .pod
                    .as_ref()
                    .is_some_and(|pod| pod.ready && (pod.template != template || is_expanding))
                && let Some(node) = self
                    .children
                    .pods
                    .get(ordinal)
                    .and_then(|pod| node_name(pod))
                && let Some(volume) = self
                    .children
                    .claims
                    .get(ordinal)
                    .and_then(|claim| volume_of(claim))
            {
                seen.machine = Box::pin(machine::cordoned(objects.client, node, volume)).await?;
            }
        }
        Ok(())
    }

    /// Returns the StatefulSet unless Kubernetes refuses its pods.
    pub(crate) fn working_statefulset(&self) -> Option<&apps::StatefulSet> {
        let seen = self.observed.statefulset.as_ref()?;
        (self.children.statefulset.as_deref()).filter(|_| seen.create_error.is_none())
    }

    pub(crate) fn plan(&self, desired: &DesiredCluster, notes: Notes, now: Timestamp) -> Plan {
        let (observed, admission) = (&self.observed, &self.admission);
        raftery_plan::plan(&desired.goal, observed, admission, notes, now)
    }

    pub(crate) fn view<'a>(
        &'a self,
        desired: &'a DesiredCluster,
        notes: &Notes,
    ) -> ClusterView<'a> {
        ClusterView::new(
            &desired.goal,
            &self.observed,
            notes.clone(),
            Timestamp::now(),
        )
    }

    pub(crate) fn leaders_quotas(&self, view: &ClusterView<'_>) -> Option<&quotas::Report> {
        self.quotas.get(&view.leader?.ordinal)
    }

    pub(crate) fn leaders_versions(&self, view: &ClusterView<'_>) -> Option<&Versions> {
        self.versions.get(&view.leader?.ordinal)
    }

    /// `main` is the plan for the membership.
    pub(crate) fn plan_quotas(
        &self,
        desired: &DesiredCluster,
        view: &ClusterView<'_>,
        main: &Plan,
    ) -> quotas::Plan {
        let wanted = desired.quotas.as_deref().ok();
        let running = (self.children.templates.values()).map(|it| &it.inputs.options);
        let mut options = running.chain([&desired.spec.options]);
        let is_undecided = options.any(|it| it.is_compaction_undecided());
        quotas::plan(view, main, wanted, self.leaders_quotas(view), is_undecided)
    }

    /// Returns a warning if the prefixes together can fill the cluster.
    pub(crate) fn quotas_overcommitment(&self, view: &ClusterView<'_>) -> Option<String> {
        let quota_bytes = view.leader?.identity.space?.quota_bytes;
        self.leaders_quotas(view)?.overcommits(quota_bytes).then(|| {
            format!(
                "the sizes in spec.quotas add up to more than 80 % of the cluster's quota of {}, so the \
                 prefixes together can stop all writes. Lower the sizes, or raise spec.storage.quota",
                format_bytes(quota_bytes)
            )
        })
    }

    /// Returns the way of access that each pod serves.
    pub(crate) fn served_access(&self) -> impl Iterator<Item = ClientAccess> {
        self.observed.ordinals.values().filter_map(|seen| {
            let template = self.children.templates.get(&seen.pod.as_ref()?.template)?;
            Some(template.inputs.client_access.unwrap_or_default())
        })
    }

    /// Returns what the plan for the certificates depends on.
    pub(crate) fn certificates(
        &self,
        desired: &DesiredCluster,
        credentials: &Credentials,
        notes: &Notes,
    ) -> certificates::Observed {
        let members = &notes.members;
        let fence = notes.fence.as_ref().or(self.observed.fence.as_ref());
        let mut observed = credentials.observed.clone();
        observed.auth = self.view(desired, notes).auth().cloned();
        // Until a leader has listed the members, each pod may be one.
        let assumed = (0..desired.goal.replicas).filter(|_| members.is_empty());
        let expected = members.iter().map(|note| note.ordinal).chain(assumed);
        observed.nodes = expected.map(|ordinal| (ordinal, Contact::Absent)).collect();
        for (&ordinal, seen) in &self.observed.ordinals {
            let own = seen.node.as_ref().and_then(|node| node.identity.as_ref());
            if (fence.zip(own))
                .is_some_and(|(fence, own)| fence.excludes(own.member_id, own.lineage))
            {
                continue;
            }
            let contact = match self.tls.get(&ordinal) {
                Some(tls) => Contact::Reports(observed_ports(desired, ordinal, tls)),
                None if seen.refuses_operator => Contact::Refused,
                None => continue,
            };
            observed.nodes.insert(ordinal, contact);
        }
        observed
    }

    async fn observe_statefulset(
        &self,
        objects: Objects<'_>,
        desired: &DesiredCluster,
    ) -> Option<StatefulSet> {
        let set = self.children.statefulset.as_deref()?;
        let replicas = set.spec.replicas.unwrap_or(1).unsigned_abs();
        let seen = set
            .status
            .as_ref()
            .and_then(|status| status.observed_generation);
        let lacks_pod = (0..replicas).any(|ordinal| !self.children.pods.contains_key(&ordinal));
        Some(StatefulSet {
            replicas,
            template: self
                .children
                .statefulset_template()
                .unwrap_or_default()
                .to_owned(),
            is_settled: seen.is_some() && seen == set.metadata.generation,
            create_error: if lacks_pod {
                events::why_not_created(objects, set).await
            } else {
                None
            },
            claims: observed_template(set, &self.children.claim_template(desired)),
        })
    }

    async fn observe_ordinals(
        &mut self,
        objects: Objects<'_>,
        desired: &DesiredCluster,
    ) -> Result<(), Error> {
        let Children { pods, claims, .. } = &self.children;
        let ordinals: BTreeSet<u32> = pods.keys().chain(claims.keys()).copied().collect();
        let seen = try_join_all(
            ordinals
                .iter()
                .map(|ordinal| self.observe_ordinal(objects, desired, *ordinal)),
        )
        .await?;
        for (ordinal, (seen, details)) in ordinals.into_iter().zip(seen) {
            self.observed.ordinals.insert(ordinal, seen);
            self.is_export_denied |= details.is_export_denied;
            self.full_volume_mib = self.full_volume_mib.max(details.full_volume_mib);
            self.tls.extend(details.tls.map(|it| (ordinal, it)));
            self.quotas.extend(details.quotas.map(|it| (ordinal, it)));
            self.versions
                .extend(details.versions.map(|it| (ordinal, it)));
        }
        Ok(())
    }

    async fn observe_ordinal(
        &self,
        objects: Objects<'_>,
        desired: &DesiredCluster,
        ordinal: u32,
    ) -> Result<(Ordinal, Details), Error> {
        let claim = self.children.claims.get(&ordinal).map(AsRef::as_ref);
        let mut seen = Ordinal {
            claim: claim.map(observed_claim),
            ..Ordinal::default()
        };
        let Some(object) = self.children.pods.get(&ordinal) else {
            return Ok((seen, Details::default()));
        };
        let mut pod = observed_pod(object);
        let mut details = Details::default();
        let claim_uid = claim.and_then(|it| it.metadata.uid.as_deref());
        let node = &self.credentials.node_client;
        match node.status(object, claim_uid.unwrap_or_default()).await {
            Ok(mut answer) => {
                details.tls = answer.tls.take();
                details.is_export_denied = answer.ledger.iter().any(report::is_export_denied);
                details.full_volume_mib = answer.ledger.as_ref().and_then(|it| it.full_volume_mib);
                // Members before 0.12.0 report only the number.
                details.versions = (answer.cluster_version > 0).then(|| Versions {
                    cluster_version: answer.cluster_version,
                    ..answer.versions.take().unwrap_or_default()
                });
                details.quotas = answer.prefix_quotas.take().map(super::quotas::from_wire);
                seen.has_reported = true;
                seen.is_too_old = report::is_too_old(&answer);
                seen.certificate_expires = details.tls.as_ref().and_then(server_certificate_expiry);
                pod.ready = is_ready(pod.ready, seen.certificate_expires, Timestamp::now());
                seen.node = report::from_wire(answer, desired.goal.scoring);
            }
            Err(why) => seen.refuses_operator = why == NoStatus::Refused,
        }
        if seen.node.is_none() || !pod.ready || pod.terminating {
            let volume = claim.and_then(volume_of);
            seen.machine = Box::pin(diagnose(objects, object, volume, &mut pod.container)).await?;
        }
        seen.pod = Some(pod);
        Ok((seen, details))
    }
}

/// The probe passes if no member has a valid certificate. Such a pod accepts no new client, and must not prove a
/// template.
fn is_ready(passes_probe: bool, certificate_expires: Option<Timestamp>, now: Timestamp) -> bool {
    passes_probe && certificate_expires.is_none_or(|it| it >= now)
}

/// Returns the Kubernetes node that a pod needs, and adds the reasons that its status does not show.
async fn diagnose(
    objects: Objects<'_>,
    pod: &Pod,
    volume: Option<&str>,
    container: &mut Container,
) -> Result<Option<raftery_plan::Machine>, Error> {
    if let Some(name) = node_name(pod) {
        // After a reboot, a pod that cannot mount its volume shows how its container ended.
        if matches!(container, Container::Creating | Container::Exited)
            && let Some(waiting) = events::why_not_started(objects, pod, volume).await
        {
            *container = waiting;
        }
        return machine::by_name(objects.client, name).await.map(Some);
    }
    let Some(name) = volume else {
        return Ok(None);
    };
    if let Some(volume) = machine::read_volume(objects.client, name).await? {
        return machine::of_volume(objects.client, volume).await;
    }
    *container = Container::Waiting(
        WaitingFor::Volume,
        format!("PersistentVolume {name} no longer exists"),
    );
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pod_with_an_expired_certificate_is_not_ready() {
        let at = |second: i64| Timestamp::from_second(second).unwrap();
        for (passes_probe, expires, expected) in [
            (true, None, true),
            (true, Some(101), true),
            (true, Some(100), true),
            (true, Some(99), false),
            (false, None, false),
            (false, Some(101), false),
        ] {
            let found = is_ready(passes_probe, expires.map(at), at(100));
            assert_eq!(found, expected, "{passes_probe}, {expires:?}");
        }
    }
}
