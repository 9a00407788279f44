//! Takes the step of a plan, through the Kubernetes API or the nodes' admin service.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use raftery_plan::{Grace, Step, Workload};
use raftery_proto::admin::{self, admin_client::AdminClient};
use serde_json::json;
use tonic::Status;

use super::writer::{Writer, worst};
use crate::error::Error;
use crate::kubernetes::LeaseDeadline;
use crate::observe::{CHANGE_TIMEOUT, NodeChannel, with_deadline};
use crate::resources::{MEMBER_ID_ANNOTATION, client_url, peer_url};
use crate::template::Template;

/// A step can be taken although an object could not be written.
pub(crate) struct StepOutcome {
    pub(crate) is_taken: bool,
    pub(crate) result: Result<(), Error>,
}

impl Writer<'_> {
    /// Applies the workload, then takes the step if the objects that it relies on are in place.
    /// `leader` is the ordinal of the leader.
    pub(crate) async fn advance(
        &mut self,
        workload: &Workload,
        template: &Template,
        step: Option<&Step>,
        leader: Option<u32>,
        lease: &LeaseDeadline,
    ) -> StepOutcome {
        let budget = self.apply_budget(workload).await;
        let snapshot = self.snapshot;
        let template = snapshot
            .children
            .templates
            .get(&workload.template)
            .unwrap_or(template);
        let mut set = self.apply_config_map(template).await;
        let mut is_in_place = false;
        if set.is_ok() {
            set = self.apply_statefulset(workload, template).await;
            let was_in_place = snapshot.observed.statefulset.as_ref().is_some_and(|seen| {
                seen.replicas == workload.replicas && seen.template == workload.template
            });
            // A conflict means that the observation is outdated.
            is_in_place = set
                .as_ref()
                .err()
                .is_none_or(|error| was_in_place && !error.is_conflict());
        }
        let step = step.filter(|step| match step {
            // The notes say already that these are done.
            Step::MarkFounded
            | Step::StartReplacement { .. }
            | Step::CancelReplacement { .. }
            | Step::DeclineTransfer
            | Step::StartRecovery { .. }
            | Step::DeclineRecovery
            | Step::Compare { .. }
            | Step::Transfer { .. } => true,
            Step::EvictPod { .. } => set.is_ok() && budget.is_ok(),
            // After a conflict, the budget will be right in a moment. A refusal may last.
            _ => is_in_place && !budget.as_ref().is_err_and(Error::is_conflict),
        });
        let mut check = Ok(());
        if let Some(Step::RecreateStatefulSet { .. }) = step {
            check = self.check_next_statefulset(workload, template).await;
        }
        let taken = match step.filter(|_| check.is_ok()) {
            Some(step) => Box::pin(self.take(step, leader, lease)).await,
            None => Ok(false),
        };
        StepOutcome {
            is_taken: matches!(taken, Ok(true)),
            result: worst([set, budget, check, taken.map(drop)]),
        }
    }

    /// Returns false if the disruption budget or the clients of a member do not allow the step yet.
    async fn take(
        &self,
        step: &Step,
        leader: Option<u32>,
        lease: &LeaseDeadline,
    ) -> Result<bool, Error> {
        let (objects, goal) = (self.objects, &self.desired.goal);
        lease.check()?;
        if !self.drain(step).await? {
            return Ok(false);
        }
        match step {
            Step::MarkFounded
            | Step::StartReplacement { .. }
            | Step::CancelReplacement { .. }
            | Step::DeclineTransfer
            | Step::StartRecovery { .. }
            | Step::DeclineRecovery => {}
            Step::MarkClaim {
                id,
                ordinal,
                version,
            } => {
                let patch = json!({"metadata": {"annotations": {MEMBER_ID_ANNOTATION: id}}});
                objects
                    .patch::<PersistentVolumeClaim>(&goal.claim_name(*ordinal), version, patch)
                    .await?;
            }
            Step::DeleteClaim { ordinal, version } => {
                objects
                    .delete::<PersistentVolumeClaim>(&goal.claim_name(*ordinal), version, None)
                    .await?;
            }
            Step::DeletePod {
                ordinal,
                version,
                grace,
            } => {
                let seconds = match grace {
                    Grace::Normal => None,
                    Grace::Short => Some(1),
                    Grace::Force => Some(0),
                };
                objects
                    .delete::<Pod>(&goal.pod_name(*ordinal), version, seconds)
                    .await?;
            }
            Step::EvictPod { ordinal, uid } => {
                match objects.evict(&goal.pod_name(*ordinal), uid).await {
                    Err(error) if error.code() == Some(429) => return Ok(false),
                    result => result?,
                }
            }
            Step::RecreateStatefulSet { version } => {
                objects.orphan::<StatefulSet>(&goal.name, version).await?;
            }
            Step::AssignIdentity { ordinal, .. }
            | Step::Compare { ordinal, .. }
            | Step::Recover { ordinal, .. }
            | Step::EndLineage { ordinal, .. } => {
                self.call(*ordinal, step).await?;
            }
            Step::AddLearner { .. }
            | Step::Promote { .. }
            | Step::Remove { .. }
            | Step::Swap { .. }
            | Step::Transfer { .. }
            | Step::Open
            | Step::AwaitImport
            | Step::Configure { .. } => {
                let leader = leader.expect("these steps are only planned with a leader");
                self.call(leader, step).await?;
            }
        }
        Ok(true)
    }

    async fn call(&self, ordinal: u32, step: &Step) -> Result<(), Error> {
        let pod = &self.snapshot.children.pods[&ordinal];
        let client = &self.snapshot.credentials.node_client;
        client
            .call(pod, CHANGE_TIMEOUT, |node| self.send(node, step))
            .await
            .map_err(|status| {
                Error::from_node(self.desired.goal.pod_name(ordinal), step.kind(), &status)
            })
    }

    async fn send(&self, mut node: AdminClient<NodeChannel>, step: &Step) -> Result<(), Status> {
        let desired = self.desired;
        match *step {
            Step::AssignIdentity {
                id,
                incarnation,
                cluster_id,
                lineage,
                creates_cluster,
                cluster_version,
                ..
            } => {
                let request = admin::AssignRequest {
                    incarnation: incarnation.0,
                    cluster_id: cluster_id.0,
                    lineage: lineage.0,
                    member_id: id.0,
                    creates_cluster,
                    cluster_version,
                };
                node.assign(with_deadline(request)).await.map(drop)
            }
            Step::Recover {
                id,
                lineage,
                bump_revision,
                ..
            } => {
                let request = admin::RecoverRequest {
                    member_id: id.0,
                    lineage: lineage.0,
                    bump_revision,
                };
                node.recover(with_deadline(request)).await.map(drop)
            }
            Step::EndLineage { id, lineage, .. } => {
                let request = admin::EndLineageRequest {
                    member_id: id.0,
                    lineage: lineage.0,
                };
                node.end_lineage(with_deadline(request)).await.map(drop)
            }
            Step::AddLearner {
                id,
                ordinal,
                incarnation,
                config_index,
            } => {
                let request = admin::AddLearnerRequest {
                    id: id.0,
                    incarnation: incarnation.0,
                    name: desired.goal.pod_name(ordinal),
                    peer_urls: vec![peer_url(desired, ordinal)],
                    client_urls: vec![client_url(desired, ordinal)],
                    expected_config_index: config_index,
                };
                node.add_learner(with_deadline(request)).await.map(drop)
            }
            Step::Promote {
                id, config_index, ..
            } => {
                let request = admin::PromoteRequest {
                    id: id.0,
                    expected_config_index: config_index,
                };
                node.promote(with_deadline(request)).await.map(drop)
            }
            Step::Remove {
                id, config_index, ..
            } => {
                let request = admin::RemoveRequest {
                    id: id.0,
                    expected_config_index: config_index,
                };
                node.remove(with_deadline(request)).await.map(drop)
            }
            Step::Swap {
                id,
                promote,
                config_index,
                ..
            } => {
                let request = admin::SwapRequest {
                    promote: promote.0,
                    remove: id.0,
                    expected_config_index: config_index,
                };
                node.swap(with_deadline(request)).await.map(drop)
            }
            Step::Compare { ref with, .. } => {
                let member_ids = with.iter().map(|id| id.0).collect();
                let request = admin::CompareRequest { member_ids };
                node.compare(with_deadline(request)).await.map(drop)
            }
            Step::Transfer {
                id, is_requested, ..
            } => {
                let request = admin::TransferRequest {
                    to: id.0,
                    is_automatic: !is_requested,
                };
                node.transfer(with_deadline(request)).await.map(drop)
            }
            Step::AwaitImport => {
                let request = admin::AwaitImportRequest {};
                node.await_import(with_deadline(request)).await.map(drop)
            }
            Step::Open => node
                .open(with_deadline(admin::OpenRequest {}))
                .await
                .map(drop),
            Step::Configure { scoring } => {
                let request = admin::ConfigureRequest {
                    prefix_quotas: None,
                    cluster_config: Some(scoring.into()),
                };
                node.configure(with_deadline(request)).await.map(drop)
            }
            _ => unreachable!("{} is not an admin request", step.kind()),
        }
    }
}
