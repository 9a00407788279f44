//! Observes a cluster and makes the plan. Nothing is changed here.

use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use raftery_plan::{Plan, certificates};
use tracing::debug;

use super::admission::explain;
use super::memory::{DryRun, record};
use super::pass::Pass;
use super::rollback::{self, Change};
use super::target::{
    forget_old_templates, has_members, latch, latch_images, proven_settings, running_template,
    wanted_template,
};
use super::window;
use crate::act::apply;
use crate::api::{
    AfterDisaster, BackupJob, COMPACTION_CHOICE, DesiredCluster, OperatorNotes, RolloutStatus,
};
use crate::error::Error;
use crate::observe::{LiveBytes, ObservedMongodb, Passwords, Snapshot, read_limit_ranges};
use crate::resources::{needs_network_policy, statefulset, user_secrets};
use crate::status::{BackupInputs, Failure, Problem, UsersInputs};
use crate::template::{TEMPLATE_BYTES_MAX, Template};

/// A refused template is checked again after this time, because a policy may have changed.
const DRY_RUN_INTERVAL: Duration = Duration::from_secs(10);

/// A plan, and everything that it is based on.
pub(super) struct Prepared {
    pub(super) desired: DesiredCluster,
    pub(super) snapshot: Snapshot,
    /// `None` if it could not be read.
    pub(super) mongodb: Option<ObservedMongodb>,
    pub(super) mongodb_plan: raftery_plan::mongodb::Plan,
    /// The template of the spec, or the one that runs if the spec cannot be applied. Outside the maintenance windows,
    /// it may have only a part of the spec's changes, which also counts as refused.
    pub(super) template: Template,
    pub(super) is_template_refused: bool,
    pub(super) notes: OperatorNotes,
    pub(super) problems: Vec<Problem>,
    pub(super) plan: Plan,
    pub(super) certificates: certificates::Plan,
    pub(super) users: UsersInputs,
    pub(super) backup: BackupInputs,
    pub(super) rollout: Option<RolloutStatus>,
    pub(super) now: Timestamp,
}

impl Pass<'_> {
    /// If the template of the spec is refused, healing continues with the one that runs. Returns
    /// the problem instead of a plan if there is none.
    pub(super) async fn prepare(
        &mut self,
        mut desired: DesiredCluster,
    ) -> Result<Result<Prepared, Problem>, Error> {
        let known = self.status.notes();
        self.complete(&mut desired).await;
        let [backup_change, mongodb_change] = Change::begin(&mut desired, &self.status.operator);
        let windows = window::find_next(&mut desired, Timestamp::now());
        self.read_cordoned(&desired).await;
        let mut mongodb = self.read_mongodb(&desired).await;
        let backup = self.read_backup(&desired).await;
        let passwords = Passwords::read(self.objects, &mut self.memory.secrets, &desired).await;
        let credentials = self.read_credentials(&desired).await?;
        let mut snapshot =
            Snapshot::read(self.objects, self.cache, credentials, &desired, &known).await?;
        Box::pin(self.observe_volumes(&desired, &mut snapshot)).await?;
        self.memory.quota_refusals.mark(&mut snapshot.quotas);
        if let Some(seen) = &mut mongodb {
            seen.full_volume_mib = snapshot.full_volume_mib;
        }
        let now = Timestamp::now();
        let running = running_template(&snapshot, known.proven_template.as_deref()).cloned();
        let mut notes = latch(&self.status, &desired, &snapshot, running.as_ref());
        latch_images(
            &mut notes,
            &self.context.images,
            &snapshot,
            mongodb.as_ref(),
        );
        let release = self
            .context
            .images
            .release(&desired, notes.release.as_ref());
        let wanted = wanted_template(&desired, &release, &notes, &snapshot, mongodb.as_ref());
        desired.proven = proven_settings(&desired, &notes, &snapshot);
        (self.memory).note_proven_template(known.proven_template.as_ref());
        let view = snapshot.view(&desired, &known);
        let wanted = self.hold_back_access(&view, wanted, running.as_ref());
        notes.users = self.noted_users(&view, &snapshot);
        self.note_team_namespaces(&view, &mut notes);
        notes.restores_own_backup = (notes.restores_own_backup || desired.restores_own_backup())
            && view.leader.is_none_or(|leader| !leader.identity.open);
        let mongodb_plan =
            Box::pin(self.plan_mongodb(&desired, &view, mongodb.as_ref(), &mut notes)).await;
        let (whole, wanted) = (
            wanted.hash.clone(),
            window::defer(&mut desired, &snapshot, &known, &wanted),
        );
        snapshot
            .children
            .find_config_map(self.objects, &desired, &wanted.hash)
            .await?;
        if let Some(object) = snapshot.children.blocking.take() {
            snapshot.observed.blocker = Some(object.into());
        }
        forget_old_templates(&mut snapshot, &notes, running.as_ref());
        let checked = (self.check_release(&desired, &snapshot, &wanted, running.as_ref()))
            .and_then(|()| self.check_retention(&desired, &snapshot))
            .and_then(|()| windows.map_err(|error| self.invalid_spec(error)));
        let checked = match checked {
            Ok(()) => self.validate(&desired, &snapshot, &wanted).await?,
            refused => refused,
        };
        let (template, refusal) = match (checked, running) {
            (Ok(()), _) => (wanted, None),
            (Err(problem), Some(running)) => (running, Some(problem)),
            (Err(problem), None) => return Ok(Err(problem)),
        };
        if desired.removed_fields.is_some() && desired.proven.is_none() {
            // The spec lacks the settings of spec.pod, with which the backup and MongoDB run.
            let pod = template.inputs.pod_template.spec.clone();
            desired.proven = Some(Box::new((pod, desired.spec.inherited_metadata.clone())));
        }
        desired.goal.template.clone_from(&template.hash);
        Box::pin(self.observe_placement(&desired, &mut snapshot, &template)).await;
        let platform = &self.context.fleet.platform;
        Box::pin(platform.find_places(&self.context.client, &mut snapshot)).await;
        Box::pin(self.observe_mobility(&desired, &mut snapshot)).await;
        if known
            .failed_rollout
            .is_none_or(|failed| failed.template != template.hash)
        {
            snapshot.find_cordoned(self.objects, &template.hash).await?;
        }
        let bad_secret = self.find_bad_secret(&template).await?;
        snapshot.observed.has_bad_secret = bad_secret.is_some();
        let proven = notes.release.as_ref().unwrap_or(&release);
        let mut backup = self.plan_backup(&desired, &snapshot, backup, proven, &template.inputs);
        Box::pin(self.check_backup(&desired, &snapshot, &mut backup)).await;
        let is_served = snapshot
            .view(&desired, &self.status.notes())
            .leader
            .is_some();
        let evidence = rollback::of_backup(&desired, &backup, is_served);
        let backup_failure = backup_change.finish(&desired, &mut notes.proven_backup, evidence);
        backup.is_rolled_back = backup_failure.is_some();
        let evidence = rollback::of_mongodb(&desired, mongodb.as_ref(), &mongodb_plan);
        let mongodb_failure = mongodb_change.finish(&desired, &mut notes.proven_mongodb, evidence);
        self.memory.note_settings(&desired);
        snapshot.observed.restore = self.observe_restore(&desired, &snapshot, &backup, &template);
        desired.goal.backup_revision = backup.status.as_ref().and_then(|it| it.revision);
        desired.goal.stop_awaits_backup = backup.stop.is_some_and(|it| it.keeps_members());
        self.admit_move(&desired, &mut snapshot, now);
        Box::pin(self.check_members(&desired, &mut snapshot, &template, now)).await;
        let admission = Box::pin(self.admit_rollout(&desired, &snapshot, &template, now)).await;
        desired.goal.may_start_rollout = admission.is_ok();
        let (mut plan, taken) = self.plan(&desired, &mut snapshot, now).await?;
        explain(&mut plan, &desired, &snapshot);
        let view = snapshot.view(&desired, &plan.notes);
        let quotas = snapshot.plan_quotas(&desired, &view, &plan);
        quotas.delay_opening(&view, &mut plan);
        desired.restore.clone_from(&plan.notes.restore);
        desired.steering.clone_from(&plan.notes.spread.steering);
        desired.reset = plan.notes.reset_for_pods().cloned();
        debug!(%plan, "planned");
        let is_template_refused = template.hash != whole || refusal.is_some();
        if plan.notes.founded && plan.is_rolled_out && !is_template_refused {
            notes.release = Some(release);
            let inherited = desired.spec.inherited_metadata.clone();
            notes.inherited_metadata = Some(inherited.unwrap_or_default());
        }
        let policy = snapshot.children.foreign_policy.as_ref();
        let policy = policy
            .filter(|_| snapshot.observed.blocker.is_none() && needs_network_policy(&desired))
            .map(|object| Problem::policy_taken(self.objects.namespace, object));
        let problems = [
            refusal,
            bad_secret,
            taken,
            self.note_owner(&mut notes, now),
            policy,
            backup_failure,
            mongodb_failure,
        ]
        .into_iter()
        .flatten()
        .collect();
        let teams = self.admit_teams(&desired, &snapshot, &plan);
        Ok(Ok(Prepared {
            rollout: self.rollout_status(&plan, admission.err()),
            certificates: self.plan_certificates(&desired, &snapshot),
            users: self.plan_users(&desired, &snapshot, &plan, passwords, teams),
            desired,
            snapshot,
            mongodb,
            mongodb_plan,
            template,
            is_template_refused,
            notes,
            problems,
            plan,
            backup,
            now,
        }))
    }

    /// Adds the defaults of the namespace and of this installation.
    async fn complete(&mut self, desired: &mut DesiredCluster) {
        if self.memory.needs_limit_ranges() {
            self.memory
                .set_limit_ranges(read_limit_ranges(self.objects).await);
        }
        desired.limit_ranges.clone_from(&self.memory.limit_ranges);
        let pull_secrets = &self.context.images.image_pull_secrets;
        desired.default_pull_secrets.clone_from(pull_secrets);
        (desired.monitoring_defaults).clone_from(&self.context.monitoring);
        desired.after_disaster = AfterDisaster::predict(
            &desired.spec,
            &desired.applied_defaults,
            &self.context.defaults,
            desired.namespace(),
            desired.name(),
        );
    }

    async fn read_cordoned(&mut self, desired: &DesiredCluster) {
        let (platform, client) = (&self.context.fleet.platform, &self.context.client);
        let cordoned = Box::pin(platform.cordoned_nodes(client, desired)).await;
        if cordoned != self.memory.cordoned {
            self.memory.cordoned = cordoned;
            self.memory.answers.keep_only_secrets();
        }
    }

    /// Adds what the planner needs to move volumes and to grow them, if the spec asks for that.
    async fn observe_volumes(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &mut Snapshot,
    ) -> Result<(), Error> {
        let (context, memory) = (self.context, &mut self.memory);
        snapshot
            .find_stranded(self.objects.client, &memory.cordoned)
            .await?;
        if desired.goal.growth.is_some() {
            context
                .fleet
                .platform
                .find_fixed_claims(&context.client, snapshot)
                .await;
        }
        let view = snapshot.view(desired, &self.status.notes());
        match view.leader.map(|leader| leader.ordinal) {
            Some(leader) if view.wants_live_bytes() && !desired.spec.options.keeps_history() => {
                let reading = (memory.live_bytes).read(
                    self.objects,
                    &mut memory.secrets,
                    desired,
                    snapshot,
                    leader,
                );
                snapshot.observed.live_bytes = reading.await;
            }
            Some(_) => memory.live_bytes = LiveBytes::default(),
            None => {}
        }
        let (clients, notes) = ((self.objects, &context.client), self.status.notes());
        let (supply, platform) = (&context.fleet.supply, &context.fleet.platform);
        Box::pin(supply.read(clients, self.cache, platform, desired, &notes, snapshot)).await;
        Ok(())
    }

    async fn read_mongodb(&mut self, desired: &DesiredCluster) -> Option<ObservedMongodb> {
        let seen =
            ObservedMongodb::read(self.objects, self.cache, &mut self.memory.secrets, desired)
                .await;
        seen.map_err(|error| record(&mut self.memory.mongodb_failure, Err(error)))
            .ok()
    }

    /// Checks the version and the image of the spec, and that it leaves no setting to an earlier release.
    fn check_release(
        &self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        wanted: &Template,
        running: Option<&Template>,
    ) -> Result<(), Problem> {
        if let Some(removed) = &desired.removed_fields {
            return Err(self.invalid_spec(removed));
        }
        let (wanted, running) = (&wanted.inputs, running.map(|it| &it.inputs));
        let checked = (self.context.images).validate(desired, running.map(|it| &it.version));
        checked.map_err(|error| self.invalid_spec(error))?;
        let Some(running) = running else {
            return Ok(());
        };
        if let Some(fields) = &desired.inherited_access
            && (&wanted.version, &wanted.image) != (&running.version, &running.image)
        {
            return Err(self.invalid_spec(format!(
                "this cluster inherits its access from the build e2a9e84, so its members keep their \
                 version and image until the spec says who may connect, and how: set {fields}"
            )));
        }
        (self.cluster_version(snapshot))
            .map_or(Ok(()), |version| wanted.check_downgrade(running, version))
            .map_err(|error| self.invalid_spec(error))
    }

    /// Refuses a new retention that the quotas by prefix would shorten. One that pods already have stays.
    fn check_retention(
        &self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
    ) -> Result<(), Problem> {
        let known = &snapshot.children.templates;
        let is_new = !known.is_empty()
            && (known.values()).all(|it| !it.inputs.options.is_compaction_undecided());
        let spec = &desired.spec;
        if is_new && spec.options.is_compaction_undecided() && !spec.quotas.is_empty() {
            return Err(self.invalid_spec(COMPACTION_CHOICE));
        }
        Ok(())
    }

    /// Checks a template before any pod gets it. One that has a ConfigMap was checked before.
    async fn validate(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        template: &Template,
    ) -> Result<Result<(), Problem>, Error> {
        let is_new = !self.status.founded && !desired.is_taken_over && !has_members(snapshot);
        if is_new
            && desired.spec.backup.is_none()
            && let Some(Err(error)) = BackupJob::restore(&desired.spec)
        {
            return Ok(Err(self.invalid_spec(error)));
        }
        if template.text.len() > TEMPLATE_BYTES_MAX {
            return Ok(Err(self.invalid_spec(format!(
                "spec.podTemplate is too large: the limit is about {TEMPLATE_BYTES_MAX} bytes"
            ))));
        }
        if snapshot.observed.blocker.is_some()
            || snapshot.children.config_maps.contains_key(&template.hash)
        {
            return Ok(Ok(()));
        }
        if let Some(problem) = self.find_bad_secret(template).await? {
            return Ok(Err(problem));
        }
        if let Some(known) = &self.memory.dry_run
            && known.hash == template.hash
            && (known.result.is_ok() || known.at.elapsed() < DRY_RUN_INTERVAL)
        {
            return Ok(known.result.clone());
        }
        let live = snapshot.children.statefulset.as_deref();
        let wanted = statefulset(desired, template, desired.goal.replicas, live);
        let mut failure = None;
        let result = match Box::pin(apply(self.objects.dry_run(), live, wanted)).await {
            Ok(_) => Ok(()),
            Err(Error::Api {
                code: 400 | 422,
                message,
                ..
            }) => Err(self.invalid_spec(with_own_field_names(&message))),
            Err(error) if error.is_conflict() => return Err(error),
            Err(error) => {
                let known = self
                    .memory
                    .dry_run
                    .as_ref()
                    .and_then(|known| known.failure.as_ref());
                Err(failure
                    .insert(Failure::new(&error, known))
                    .problem(self.objects.namespace))
            }
        };
        self.memory.dry_run = Some(DryRun {
            hash: template.hash.clone(),
            result: result.clone(),
            failure,
            at: Instant::now(),
        });
        Ok(result)
    }

    async fn find_bad_secret(&mut self, template: &Template) -> Result<Option<Problem>, Error> {
        let (objects, secrets) = (self.objects, &mut self.memory.secrets);
        for secret in user_secrets(&template.inputs) {
            let (name, keys) = (secret.name, secret.keys);
            let problem = if let Some(what) = secrets.find_missing(objects, name, keys).await? {
                Problem::secret_missing(objects.namespace, secret.field, &what)
            } else if secrets.is_loadable(objects, name, keys).await? {
                continue;
            } else {
                Problem::secret_malformed(objects.namespace, secret.field, name)
            };
            // It may be corrected any moment, even if the cluster is idle.
            secrets.forget(name);
            return Ok(Some(problem));
        }
        Ok(None)
    }

    /// Plans, and keeps the StatefulSet from growing over a claim or a pod of somebody else. That
    /// stops a founding, but not the healing of a cluster that runs.
    async fn plan(
        &self,
        desired: &DesiredCluster,
        snapshot: &mut Snapshot,
        now: Timestamp,
    ) -> Result<(Plan, Option<Problem>), Error> {
        let plan_for = |snapshot: &Snapshot| snapshot.plan(desired, self.status.notes(), now);
        let mut plan = plan_for(snapshot);
        let Some(workload) = &mut plan.workload else {
            return Ok((plan, None));
        };
        let present = snapshot
            .observed
            .statefulset
            .as_ref()
            .map_or(0, |set| set.replicas)
            .min(workload.replicas);
        let new_ones_first = (present..workload.replicas).chain(0..present);
        let taken = snapshot
            .children
            .find_taken_ordinal(self.objects, self.cache, desired, new_ones_first)
            .await?;
        let Some((ordinal, object)) = taken else {
            return Ok((plan, None));
        };
        if !plan.notes.founded {
            snapshot.observed.blocker = Some(object.into());
            return Ok((plan_for(snapshot), None));
        }
        if ordinal >= present {
            workload.replicas = ordinal;
        }
        Ok((
            plan,
            Some(Problem::name_taken(self.objects.namespace, object)),
        ))
    }
}

/// Replaces the paths in a StatefulSet with those that the user wrote.
fn with_own_field_names(message: &str) -> String {
    [
        ("spec.template.spec.containers[0].", "spec."),
        ("spec.template.labels", "spec.podTemplate.metadata.labels"),
        (
            "spec.template.annotations",
            "spec.podTemplate.metadata.annotations",
        ),
        ("spec.template.", "spec.podTemplate."),
    ]
    .iter()
    .fold(message.to_owned(), |text, (from, to)| {
        text.replace(from, to)
    })
}
