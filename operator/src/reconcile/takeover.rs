//! Reconciles a cluster of the release e2a9e84 until its old pods are gone, and keeps its ways of
//! access afterwards.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::takeover::{self, Obstacle, Phase, Plan, Step};
use raftery_plan::{Blocker, certificates};
use tracing::info;

use super::memory::{IDLE_INTERVAL, SHORT_INTERVAL, STEP_INTERVAL, record};
use super::pass::Pass;
use super::target::wanted_template;
use crate::act::{apply, delete_old_pod, delete_old_statefulset, disown, label_old_object};
use crate::api::{
    ClientAccess, DesiredCluster, OperatorNotes, TAKE_OVER_ANNOTATION, V0_4, WhenDeleted,
    is_at_least,
};
use crate::error::Error;
use crate::events;
use crate::observe::{ObservedMongodb, OldCluster, Origin, Snapshot};
use crate::resources::config_map;
use crate::status::{Failure, Problem, status_of_takeover};

/// Gives the fields that the owner has not set the values with which the old cluster ran. The spec
/// itself stays as it is, so applying the old manifest again changes nothing.
pub(super) fn inherit_access(desired: &mut DesiredCluster) {
    desired.is_taken_over = true;
    // A CA for clients asks for their certificates.
    if desired.tls.client_ca_secret.is_none() {
        let access = &mut desired.spec.client_access;
        access.get_or_insert(ClientAccess::Plaintext);
    }
    desired.spec.plain_metrics.get_or_insert(true);
    if let Some(mongodb) = &mut desired.spec.ledger.mongodb {
        mongodb.require_tls.get_or_insert(false);
    }
}

/// Returns true if the spec leaves nothing to [`inherit_access`], and nothing to the old network rules.
fn chooses_all_access(desired: &DesiredCluster) -> bool {
    let spec = &desired.spec;
    let mongodb = spec.ledger.mongodb.as_ref();
    (spec.client_access.is_some() || desired.tls.client_ca_secret.is_some())
        && spec.plain_metrics.is_some()
        && spec.network.clients.is_some()
        && spec.network.monitoring.is_some()
        && mongodb.is_none_or(|mongodb| mongodb.require_tls.is_some())
}

impl Pass<'_> {
    /// Returns when to reconcile again, or `None` if the main plan is responsible for the cluster.
    pub(super) async fn take_over(
        &mut self,
        desired: &mut DesiredCluster,
    ) -> Result<Option<Duration>, Error> {
        let Some(phase) = self.find_phase(desired).await? else {
            return Ok(None);
        };
        let inherits_nothing = chooses_all_access(desired);
        inherit_access(desired);
        if phase == Phase::Done {
            return Ok(None);
        }
        self.complete(desired).await;
        let mut old = OldCluster::read(self.objects, self.cache, desired).await?;
        if desired.spec.storage.when_deleted == WhenDeleted::Retain {
            disown(self.objects, &old.claims, &desired.uid).await?;
        }
        old.observed.request = format!("{TAKE_OVER_ANNOTATION}={}", desired.uid);
        old.observed.is_requested =
            desired.take_over || (old.observed.is_converted && inherits_nothing);
        if phase == Phase::Waiting {
            self.check_readiness(desired, &mut old).await?;
        }
        let plan = takeover::plan(&desired.goal, &old.observed, phase, Timestamp::now());
        self.store_takeover(desired, &plan, &old).await?;
        let Some(step) = &plan.step else {
            return Ok(Some(match (plan.phase, &plan.stalled) {
                (Phase::Waiting, _) | (_, Some(_)) => IDLE_INTERVAL,
                (Phase::Stopping, None) => SHORT_INTERVAL,
                (Phase::Done, None) => STEP_INTERVAL,
            }));
        };
        let is_taken = self.take(desired, step, &plan.summary).await;
        let at_first = if is_taken {
            STEP_INTERVAL
        } else {
            SHORT_INTERVAL
        };
        Ok(Some(self.memory.wait(&plan.summary, Some(at_first))))
    }

    /// Returns `None` for a cluster that never was an old one.
    async fn find_phase(&mut self, desired: &DesiredCluster) -> Result<Option<Phase>, Error> {
        let noted = self.status.operator.takeover;
        if matches!(noted, Some(Phase::Stopping | Phase::Done)) {
            return Ok(noted);
        }
        // A leader has answered, and old members never answer this operator.
        if !self.status.notes().members.is_empty() {
            return Ok(None);
        }
        let mut next = self.status.clone();
        next.operator.takeover = match Origin::read(self.objects, self.cache, desired).await? {
            Origin::Old => return Ok(Some(Phase::Waiting)),
            Origin::Current => None,
            // The status was lost.
            Origin::TakenOver(claims) => {
                next.set_notes(next.notes().after_takeover(claims));
                Some(Phase::Done)
            }
        };
        self.update_status(next).await?;
        Ok(self.status.operator.takeover)
    }

    /// Finds out whether the new members could start, and whether their certificates are there.
    async fn check_readiness(
        &mut self,
        desired: &DesiredCluster,
        old: &mut OldCluster,
    ) -> Result<(), Error> {
        let namespace = self.objects.namespace;
        let mut problem = match old.blocking.take() {
            Some(object) => Some(Problem::name_taken(namespace, object)),
            None => self.check_spec(desired, old).await?,
        };
        // Until the Secrets have their labels, they may look like those of somebody else.
        if old.observed.unlabelled.is_empty() {
            self.memory.secrets.forget_all();
            let credentials = self.read_credentials(desired).await?;
            let steps = self.plan_certificates(desired, &Snapshot::default()).steps;
            old.observed.has_certificates = !steps.iter().any(|step| {
                use certificates::Step::{CreateCa, PublishAdmin};
                matches!(step, CreateCa | PublishAdmin { .. })
            });
            if let Some(
                Blocker::NameTaken(why) | Blocker::LeftOver(why) | Blocker::SecretIncomplete(why),
            ) = &credentials.blocker
            {
                problem.get_or_insert(Problem {
                    advice: format!("See {}.", desired.goal.kubectl("get secrets")),
                    ..Problem::name_taken(namespace, why)
                });
            }
        }
        old.observed.obstacle = problem.map(|problem| Obstacle {
            summary: problem.summary,
            advice: problem.advice,
        });
        Ok(())
    }

    async fn check_spec(
        &mut self,
        desired: &DesiredCluster,
        old: &OldCluster,
    ) -> Result<Option<Problem>, Error> {
        let release = self.context.images.release(desired, None);
        if !is_at_least(&release.version, V0_4) || old.node_image.as_ref() == Some(&release.image) {
            return Ok(Some(self.invalid_spec(format!(
                "only members of version 0.4 or later can convert the volumes, but the spec and the \
                 operator's settings select the image {}. Remove spec.image and spec.version, or set \
                 both to a later version; the chart's nodeImage must be a later one, too",
                release.image
            ))));
        }
        let (snapshot, mongodb) = (Snapshot::default(), ObservedMongodb::default());
        let notes = OperatorNotes::default();
        let template = wanted_template(desired, &release, &notes, &snapshot, Some(&mongodb));
        if let Err(problem) = self.validate(desired, &snapshot, &template).await? {
            return Ok(Some(problem));
        }
        if let Some(problem) = Box::pin(self.check_takeover(desired, old, &template)).await {
            return Ok(Some(problem));
        }
        let map = config_map(desired, &template, None);
        match Box::pin(apply(self.objects.dry_run(), None, map)).await {
            Err(error) if !error.is_conflict() => {
                let failure = Failure::new(&error, None);
                Ok(Some(failure.problem(self.objects.namespace)))
            }
            Ok(_) | Err(_) => Ok(None),
        }
    }

    /// Before a step, this also proves that the RaftCluster was current when the objects were read.
    async fn store_takeover(
        &mut self,
        desired: &DesiredCluster,
        plan: &Plan,
        old: &OldCluster,
    ) -> Result<(), Error> {
        if plan.step.is_none() {
            self.memory.step_failure = None;
        }
        let mut notes = self.status.operator.clone();
        notes.takeover = Some(plan.phase);
        notes.deprecation.clone_from(&desired.deprecation);
        let retired = self.status.retired_image().map(str::to_owned);
        notes.retired_image = retired.or_else(|| old.node_image.clone());
        // An earlier operator may have latched its own version, which cannot read the volumes.
        notes.release = None;
        // Another version of MongoDB may not open the files.
        notes.mongodb_image = old.mongodb_image.clone().or(notes.mongodb_image);
        self.note_owner(&mut notes, Timestamp::now());
        let failure = self.memory.write_failures().next();
        let failure = failure.map(|failure| failure.problem(self.objects.namespace));
        let figures = (desired.goal.generation, old.ready_pods);
        let mut next = status_of_takeover(&self.status, notes, plan, failure, figures);
        if plan.phase == Phase::Done {
            // The old members had the nodes' default quota, and the data may need all of it.
            next.operator.fits_quota = Some(false);
            next.set_notes(next.notes().after_takeover(old.observed.claims.clone()));
            self.memory.secrets.forget_all();
            self.events.push(events::normal("TakenOver", &plan.summary));
        }
        if plan.step.is_some() {
            self.write_status(next).await?;
        } else {
            self.update_status(next).await?;
        }
        let ignored = desired.warnings.iter();
        self.warn_once(
            ignored
                .map(|note| ("InvalidAnnotation", note.clone()))
                .collect(),
        );
        Ok(())
    }

    /// Returns whether the step was taken.
    async fn take(&mut self, desired: &DesiredCluster, step: &Step, summary: &str) -> bool {
        let result = match step {
            Step::Label(object) => label_old_object(self.objects, desired, object).await,
            Step::DeleteStatefulSet(set) => delete_old_statefulset(self.objects, set).await,
            Step::DeletePod(pod) => delete_old_pod(self.objects, pod).await,
            Step::IssueCertificates => {
                let snapshot = Snapshot::default();
                let plan = self.plan_certificates(desired, &snapshot);
                return self.keep_certificates(desired, &snapshot, &plan).await;
            }
        };
        let is_taken = result.is_ok();
        if is_taken {
            info!(step = step.kind(), "{summary}");
            self.context.metrics.count_step(step.kind());
            self.events.push(events::normal(step.kind(), summary));
        }
        record(&mut self.memory.step_failure, result);
        is_taken
    }
}
