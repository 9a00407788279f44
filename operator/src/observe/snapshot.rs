//! Combines the objects of a cluster with the reports of its nodes.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use k8s_openapi::api::core::v1::Pod;
use raftery_plan::{Blocker, Claim, Container, Notes, Observed, Ordinal, StatefulSet, WaitingFor};
use tonic::Code;

use super::blocking_object::Owner;
use super::children::{Children, member_of, volume_of};
use super::node_client::NodeClient;
use super::pod::{node_name, observed_pod};
use super::secrets::{Secrets, text_of};
use super::{events, machine, report};
use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::{Cache, Objects, version_of};
use crate::resources::{ADMIN_TOKEN_KEY, COMPONENT_NODE, admin_secret_name};

/// The state of a cluster.
#[derive(Default)]
pub(crate) struct Snapshot {
    /// What the planner sees.
    pub(crate) observed: Observed,
    pub(crate) children: Children,
    pub(crate) has_admin_secret: bool,
    pub(crate) node_client: NodeClient,
}

impl Snapshot {
    pub(crate) async fn read(
        objects: Objects<'_>,
        cache: &Cache,
        secrets: &mut Secrets,
        desired: &DesiredCluster,
        notes: &Notes,
    ) -> Result<Self, Error> {
        let mut snapshot = Self {
            children: Children::read(objects, cache, desired, notes).await?,
            ..Self::default()
        };
        snapshot.read_token(objects, secrets, desired).await?;
        snapshot.observed.templates = snapshot.children.templates.keys().cloned().collect();
        snapshot.observed.statefulset = snapshot.observe_statefulset(objects).await;
        snapshot.observed.ordinals = snapshot.observe_ordinals(objects, desired).await?;
        Ok(snapshot)
    }

    /// Finds the ready pods without this template that could not be scheduled again.
    pub(crate) async fn find_cordoned(
        &mut self,
        objects: Objects<'_>,
        template: &str,
    ) -> Result<(), Error> {
        for (ordinal, seen) in &mut self.observed.ordinals {
            if seen.machine.is_none()
                && seen
                    .pod
                    .as_ref()
                    .is_some_and(|pod| pod.ready && pod.template != template)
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

    async fn read_token(
        &mut self,
        objects: Objects<'_>,
        secrets: &mut Secrets,
        desired: &DesiredCluster,
    ) -> Result<(), Error> {
        let name = admin_secret_name(desired.name());
        let secret = secrets.get(objects, &name).await?;
        let Some(secret) = self
            .children
            .admit(&Owner::new(desired, COMPONENT_NODE), secret)
        else {
            return Ok(());
        };
        self.has_admin_secret = true;
        if let Some(client) = text_of(&secret, ADMIN_TOKEN_KEY).and_then(NodeClient::with_token) {
            self.node_client = client;
            return Ok(());
        }
        self.observed.blocker = Some(Blocker::SecretIncomplete(format!(
            "Secret {name} has no valid admin token. To let the operator create a new one, run \
             `kubectl delete secret {name} -n {}`",
            objects.namespace
        )));
        Ok(())
    }

    async fn observe_statefulset(&self, objects: Objects<'_>) -> Option<StatefulSet> {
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
        })
    }

    async fn observe_ordinals(
        &self,
        objects: Objects<'_>,
        desired: &DesiredCluster,
    ) -> Result<BTreeMap<u32, Ordinal>, Error> {
        let Children { pods, claims, .. } = &self.children;
        let ordinals: BTreeSet<u32> = pods.keys().chain(claims.keys()).copied().collect();
        let seen = try_join_all(
            ordinals
                .iter()
                .map(|ordinal| self.observe_ordinal(objects, desired, *ordinal)),
        )
        .await?;
        Ok(ordinals.into_iter().zip(seen).collect())
    }

    async fn observe_ordinal(
        &self,
        objects: Objects<'_>,
        desired: &DesiredCluster,
        ordinal: u32,
    ) -> Result<Ordinal, Error> {
        let claim = self.children.claims.get(&ordinal).map(AsRef::as_ref);
        let mut seen = Ordinal {
            claim: claim.map(|claim| Claim {
                version: version_of(claim),
                terminating: claim.metadata.deletion_timestamp.is_some(),
                member: member_of(claim),
            }),
            ..Ordinal::default()
        };
        let Some(object) = self.children.pods.get(&ordinal) else {
            return Ok(seen);
        };
        let mut pod = observed_pod(object);
        match self.node_client.status(object).await {
            Ok(answer) => seen.node = report::from_wire(answer, desired.goal.scoring),
            Err(status) => seen.refuses_token = status.code() == Code::Unauthenticated,
        }
        if seen.node.is_none() || !pod.ready || pod.terminating {
            let volume = claim.and_then(volume_of);
            seen.machine = Box::pin(diagnose(objects, object, volume, &mut pod.container)).await?;
        }
        seen.pod = Some(pod);
        Ok(seen)
    }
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
