//! Stores a plan in the status, then carries it out.

use std::time::Duration;

use raftery_plan::{ClusterView, Obstacle, PlanState, Step, Workload};
use raftery_status::names::conditions::{BACKUP_CURRENT, QUOTAS_APPLIED};
use tracing::{debug, info};

use super::certificates::check_interval;
use super::memory::{LONG_WAIT_INTERVAL, SHORT_INTERVAL, STEP_INTERVAL, is_due, record};
use super::pass::Pass;
use super::prepare::Prepared;
use crate::act::Writer;
use crate::api::{ImportPhase, RaftClusterStatus};
use crate::error::Error;
use crate::events;
use crate::observe::flush_backup;
use crate::resources::needs_network_policy;
use crate::status::{Failure, StatusInputs, compute_status, restore_problem};

/// Growth should begin in time for clients that write this fast.
const WRITTEN_BYTES_PER_SECOND: u64 = 16 << 20;

impl Pass<'_> {
    /// Returns when to reconcile again.
    pub(super) async fn execute(&mut self, prepared: &Prepared) -> Result<Duration, Error> {
        let (plan, observed) = (&prepared.plan, &prepared.snapshot.observed);
        let view = ClusterView::new(
            &prepared.desired.goal,
            observed,
            plan.notes.clone(),
            prepared.now,
        );
        let set = observed.statefulset.as_ref();
        // Rendering the objects only to find them unchanged would be most of the work when idle.
        let declares = self.is_declaration_due(&prepared.users);
        let sets_quotas = self.check_quotas(prepared, &view);
        let configures = declares || sets_quotas;
        let is_news = plan.step.is_some() || configures || plan.notes != self.status.notes();
        if is_news && !self.memory.answers.confirm() {
            return Ok(Duration::ZERO);
        }
        self.offer_to_teams(&prepared.desired, &prepared.users, false);
        let workload = plan
            .workload
            .as_ref()
            .filter(|_| configures || !self.memory.is_settled(plan));
        let Some(workload) = workload else {
            self.memory.step_failure = None;
            self.memory.upkeep_failure = None;
            self.store_plan(prepared, &view, false).await?;
            let is_taken = set.is_some() && self.certify(prepared).await;
            // MongoDB does not depend on the members, and its certificates expire, too.
            if plan.stalled == Some(Obstacle::OldMembers) && !prepared.desired.goal.paused {
                self.keep_mongodb(prepared).await;
            }
            self.back_up(prepared).await;
            if self.monitor(prepared).await {
                self.update_status(self.next_status(prepared, &view))
                    .await?;
            }
            return Ok(self.next_delay(prepared, is_taken));
        };
        let changes_pods = set.is_none_or(|set| {
            set.replicas != workload.replicas || set.template != workload.template
        });
        let changes_service = observed.fence != plan.notes.fence
            || prepared.snapshot.admission.attempt != plan.notes.attempt
            || prepared.desired.is_restoring();
        let needs_proof = plan.step.is_some() || changes_pods || changes_service || configures;
        self.store_plan(prepared, &view, needs_proof).await?;
        // The first pods should find their DNS names and their Secrets. Later, the step
        // comes first, because its plan gets older with each request.
        if set.is_none() {
            self.certify(prepared).await;
            self.keep_up(prepared, workload, &view).await;
        }
        let mut is_taken = self.advance(prepared, workload, &view).await;
        if declares {
            let (desired, snapshot) = (&prepared.desired, &prepared.snapshot);
            if self
                .keep_users(desired, snapshot, &view, &prepared.users)
                .await
            {
                self.offer_to_teams(desired, &prepared.users, true);
                is_taken = true;
            }
        }
        if sets_quotas {
            is_taken |= self.keep_quotas(prepared, &view).await;
        }
        if set.is_some() {
            is_taken |= self.certify(prepared).await;
            self.keep_up(prepared, workload, &view).await;
        }
        self.back_up(prepared).await;
        self.monitor(prepared).await;
        self.update_status(self.next_status(prepared, &view))
            .await?;
        Ok(self.next_delay(prepared, is_taken))
    }

    /// `is_fence` also writes an unchanged status, to prove that the RaftCluster is current.
    async fn store_plan(
        &mut self,
        prepared: &Prepared,
        view: &ClusterView<'_>,
        is_fence: bool,
    ) -> Result<(), Error> {
        let next = self.next_status(prepared, view);
        let slowness = events::of_slowness(view, &self.status, &next);
        let restore = events::of_restore(
            &prepared.desired,
            prepared.backup.report(),
            &self.status,
            &next,
        );
        if is_fence {
            self.write_status(next).await?;
        } else {
            self.update_status(next).await?;
        }
        self.events.extend(slowness.into_iter().chain(restore));
        let mut warnings = events::of_requests(&prepared.desired, view);
        warnings.extend(events::of_adoption(&prepared.desired, &prepared.snapshot));
        let overcommitment = prepared.snapshot.quotas_overcommitment(view);
        warnings.extend(overcommitment.map(|note| ("QuotasOvercommitted", note)));
        warnings.extend(events::of_secrets(
            &prepared.snapshot,
            &prepared.users.passwords,
        ));
        warnings.extend(prepared.mongodb_plan.warnings());
        warnings.extend(self.memory.live_bytes.warning());
        self.warn_once(warnings);
        Ok(())
    }

    /// Publishes the warnings that the last reconciliation did not have. Each is a reason and a note.
    fn warn_once(&mut self, warnings: Vec<(&'static str, String)>) {
        let new = warnings
            .iter()
            .filter(|warning| !self.memory.warnings.contains(warning));
        self.events
            .extend(new.map(|(reason, note)| events::warning(reason, note)));
        self.memory.warnings = warnings;
    }

    /// A failure stays in the status until the write succeeds, so the status does not flap.
    fn next_status(&self, prepared: &Prepared, view: &ClusterView<'_>) -> RaftClusterStatus {
        let problem = |failure: &Failure| failure.problem(self.objects.namespace);
        let failures = self.memory.write_failures().map(problem);
        let (desired, backup) = (&prepared.desired, &prepared.backup);
        let restore = restore_problem(desired, backup.stage, &self.status, prepared.now);
        let inputs = StatusInputs {
            desired,
            snapshot: &prepared.snapshot,
            view,
            is_template_refused: prepared.is_template_refused,
            plan: &prepared.plan,
            certificates: &prepared.certificates,
            users: &prepared.users,
            problems: failures
                .chain(prepared.problems.iter().cloned())
                .chain(restore)
                .collect(),
            mongodb: prepared.mongodb.as_ref(),
            mongodb_plan: &prepared.mongodb_plan,
            mongodb_problem: self.memory.mongodb_failure.as_ref().map(problem),
            mongodb_held: self.memory.mongodb_held.as_deref(),
            is_mongodb_refused: self.memory.is_mongodb_refused,
            backup,
            backup_problem: self.memory.backup_failure.as_ref().map(problem),
            rollout: prepared.rollout.as_ref(),
            monitoring: self.monitoring_condition(desired),
        };
        compute_status(&inputs, prepared.notes.clone(), &self.status, prepared.now)
    }

    /// Applies the workload, and returns whether the step was taken.
    async fn advance(
        &mut self,
        prepared: &Prepared,
        workload: &Workload,
        view: &ClusterView<'_>,
    ) -> bool {
        let (context, plan) = (self.context, &prepared.plan);
        let leader = view.leader.map(|leader| leader.ordinal);
        let outcome = self
            .writer(prepared)
            .advance(
                workload,
                &prepared.template,
                plan.step.as_ref(),
                leader,
                &context.lease,
            )
            .await;
        // With a cache that lags behind, the same step can succeed twice.
        if let Some(step) = &plan.step
            && outcome.is_taken
            && self.memory.last_step != plan.step
        {
            info!(step = step.kind(), "{}", plan.summary);
            context.metrics.count_step(step.kind());
            self.events.extend(events::of_step(step, &plan.summary));
            self.memory.last_step = Some(step.clone())
                .filter(|step| !matches!(step, Step::DeclineTransfer | Step::DeclineRecovery));
        }
        // A requested transfer is only tried once, so its error soon leaves the status.
        if let (Some(Step::Transfer { .. }), Err(error @ Error::Node { .. })) =
            (&plan.step, &outcome.result)
            && self.memory.step_failure.is_none()
        {
            self.events
                .push(events::warning("TransferFailed", &error.to_string()));
        }
        record(&mut self.memory.step_failure, outcome.result);
        outcome.is_taken
    }

    async fn certify(&mut self, prepared: &Prepared) -> bool {
        self.keep_certificates(
            &prepared.desired,
            &prepared.snapshot,
            &prepared.certificates,
        )
        .await
    }

    async fn back_up(&mut self, prepared: &Prepared) {
        let may_write = prepared.plan.workload.is_some() && prepared.backup.held.is_none();
        let result = match &prepared.backup.planned {
            Some((plan, seen)) if may_write => {
                if prepared.backup.is_stopping()
                    && let Some(address) = seen
                        .report()
                        .and(seen.pod.as_ref())
                        .and_then(|it| it.address)
                    && let Err(error) = flush_backup(address).await
                {
                    debug!(error, "cannot request an upload from the backup pod");
                }
                Box::pin(self.writer(prepared).apply_backup(seen, plan)).await
            }
            Some(_) => Ok(()),
            None => return,
        };
        record(&mut self.memory.backup_failure, result);
    }

    async fn keep_up(&mut self, prepared: &Prepared, workload: &Workload, view: &ClusterView<'_>) {
        if is_due(self.memory.upkeep_failure.as_ref()) {
            let version = prepared
                .notes
                .release
                .as_ref()
                .map(|release| &*release.version);
            let result = self
                .writer(prepared)
                .keep_up(
                    &prepared.plan,
                    view,
                    workload,
                    version,
                    &prepared.notes.team_namespaces,
                )
                .await;
            record(&mut self.memory.upkeep_failure, result);
        }
        self.keep_mongodb(prepared).await;
    }

    async fn keep_mongodb(&mut self, prepared: &Prepared) {
        if let Some(seen) = &prepared.mongodb
            && is_due(self.memory.mongodb_failure.as_ref())
        {
            let plan = &prepared.mongodb_plan;
            let kept = Box::pin(self.keep_mongodb_pool(&prepared.desired, seen)).await;
            let (kept, advice) = kept.unzip();
            let (desired, snapshot) = (
                kept.as_deref().unwrap_or(&prepared.desired),
                &prepared.snapshot,
            );
            let held = Box::pin(self.check_mongodb(desired, snapshot, seen, plan)).await;
            let mut writer = self.writer(prepared);
            writer.desired = desired;
            let result = writer.apply_mongodb(seen, plan, held.is_none()).await;
            record(&mut self.memory.mongodb_failure, result);
            let (wanted, proven) = (
                desired.spec.ledger.managed(),
                &prepared.notes.proven_mongodb,
            );
            let is_changed = (wanted.zip(proven.as_ref())).is_some_and(|(wanted, proven)| {
                serde_json::json!(wanted.resources) != proven.settings
            });
            self.memory.is_mongodb_refused = held.is_some() && is_changed;
            self.memory.mongodb_held = held.or(advice);
        }
    }

    fn writer<'a>(&'a mut self, prepared: &'a Prepared) -> Writer<'a> {
        Writer {
            objects: self.objects,
            desired: &prepared.desired,
            snapshot: &prepared.snapshot,
            applied: &mut self.memory.applied,
            secrets: &mut self.memory.secrets,
        }
    }

    fn next_delay(&mut self, prepared: &Prepared, is_taken: bool) -> Duration {
        let plan = &prepared.plan;
        let has_failure = self.memory.write_failures().next().is_some();
        let lacks_uri = prepared.desired.spec.ledger.mongodb.is_some()
            && prepared.mongodb.as_ref().is_none_or(|seen| !seen.has_uri);
        let lacks_policy = prepared.snapshot.children.foreign_policy.is_some()
            && needs_network_policy(&prepared.desired);
        // No object changes during an import, so only asking the nodes shows its progress.
        let is_importing = (self.status.import.as_ref())
            .is_some_and(|import| import.phase != ImportPhase::Finished);
        // The same holds for the pod of the backup.
        let awaits_backup = self.memory.backup_failure.is_some()
            || prepared.desired.is_restoring()
            || (self.status.condition(BACKUP_CURRENT)).is_some_and(|it| it.status != "True");
        let awaits_quotas =
            (self.status.condition(QUOTAS_APPLIED)).is_some_and(|it| it.reason == "Pending");
        let is_done = plan.state == PlanState::Steady && plan.is_rolled_out;
        let is_steady = (is_done || plan.only_awaits_slot())
            && !is_importing
            && !awaits_backup
            && !awaits_quotas
            && !has_failure
            && !prepared.users.is_pending()
            && !lacks_uri
            && !lacks_policy;
        let is_at_rest = is_steady || matches!(plan.state, PlanState::Paused | PlanState::Stopped);
        if is_at_rest && !prepared.backup.is_stopping() {
            return self
                .delay_for_certificates(prepared, is_taken)
                .min(self.longest_rest(prepared));
        }
        let at_first = match plan.state {
            _ if is_taken => Some(STEP_INTERVAL),
            PlanState::Founding => Some(SHORT_INTERVAL),
            _ => None,
        };
        self.memory.wait(&plan.summary, at_first)
    }

    /// Nothing that the operator watches changes when data grows, a slot is freed or a Kubernetes
    /// node is cordoned.
    fn longest_rest(&self, prepared: &Prepared) -> Duration {
        let goal = &prepared.desired.goal;
        let polls = (prepared.plan.only_awaits_slot() && !prepared.plan.only_awaits_window)
            || goal.leaves_cordoned_nodes
            || prepared.plan.notes.spread.wants_move();
        let rest = if polls && !self.pace.is_stretched() {
            LONG_WAIT_INTERVAL
        } else {
            Duration::MAX
        };
        let storage = self
            .status
            .storage
            .as_ref()
            .filter(|_| goal.growth.is_some());
        storage.map_or(rest, |storage| {
            let seconds = storage.quota_bytes.unsigned_abs() / 4 / WRITTEN_BYTES_PER_SECOND;
            rest.min(Duration::from_secs(seconds.max(2)))
        })
    }

    /// Returns when to reconcile a cluster whose membership needs no attention.
    fn delay_for_certificates(&mut self, prepared: &Prepared, is_taken: bool) -> Duration {
        let (steps, report) = (&prepared.certificates.steps, &prepared.certificates.report);
        if !steps.is_empty() || report.idle_for.is_zero() {
            return self
                .memory
                .wait(&report.summary, is_taken.then_some(STEP_INTERVAL));
        }
        if self.memory.mongodb_failure.is_none() && self.memory.mongodb_held.is_none() {
            self.memory.settle(&prepared.plan);
        }
        let limit = report
            .idle_for
            .clamp(SHORT_INTERVAL, check_interval(&prepared.desired));
        self.memory.rest().min(limit)
    }
}
