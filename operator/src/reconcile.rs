//! One reconciliation: observe the cluster, plan the next step, write the status, and act.

mod admission;
mod backup;
mod certificates;
mod execute;
mod first_build;
mod fleet;
mod installation;
mod memory;
mod mongodb;
mod monitoring;
mod pass;
mod prepare;
mod quotas;
mod restore;
mod rollback;
mod rollout;
mod slots;
mod target;
mod teams;
mod users;
mod window;

#[cfg(test)]
mod access_test;
#[cfg(test)]
mod admission_test;
#[cfg(test)]
mod advertised_test;
#[cfg(test)]
mod backup_test;
#[cfg(test)]
mod certificates_test;
#[cfg(test)]
mod defaults_test;
#[cfg(test)]
mod draining_test;
#[cfg(test)]
mod failures_test;
#[cfg(test)]
mod first_build_test;
#[cfg(test)]
mod fleet_test;
#[cfg(test)]
mod growth_test;
#[cfg(test)]
mod mongodb_test;
#[cfg(test)]
mod monitoring_test;
#[cfg(test)]
mod old_members_test;
#[cfg(test)]
mod ownership_test;
#[cfg(test)]
mod quotas_test;
#[cfg(test)]
mod recovery_test;
#[cfg(test)]
mod removed_test;
#[cfg(test)]
mod restore_test;
#[cfg(test)]
mod steps_test;
#[cfg(test)]
mod supply_test;
#[cfg(test)]
mod templates_test;
#[cfg(test)]
mod users_test;
#[cfg(test)]
mod volumes_test;
#[cfg(test)]
mod world_test;

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use kube::{Resource, ResourceExt};
use serde_json::Value;
use tracing::debug;

use crate::act::disown_claims;
use crate::api::{DesiredCluster, RaftCluster, WhenDeleted};
use crate::error::Error;
use crate::kubernetes::{CACHE_TIMEOUT, Cache, Objects, Pace, WatchedCluster};
use crate::observe::read_recorded_defaults;
use crate::status::Problem;
use memory::{IDLE_INTERVAL, Memories, SHORT_INTERVAL, record};
use pass::Pass;

pub(crate) use fleet::Fleet;
pub(crate) use pass::Context;

/// Reconciles the RaftClusters in one cache.
pub(crate) struct Reconciler {
    context: Context,
    cache: Cache,
    memories: Memories,
    started: Instant,
}

impl Reconciler {
    pub(crate) fn new(context: Context, cache: Cache) -> Self {
        Self {
            context,
            cache,
            memories: Memories::default(),
            started: Instant::now(),
        }
    }

    /// Reconciles a cluster once, and returns when to do so again.
    pub(crate) async fn reconcile(&self, cluster: Arc<WatchedCluster>) -> Duration {
        Box::pin(self.reconcile_at(self.context.fleet.pace(), cluster)).await
    }

    async fn reconcile_at(&self, pace: Pace, cluster: Arc<WatchedCluster>) -> Duration {
        if self.started.elapsed() < CACHE_TIMEOUT && self.cache.missing_kind().is_some() {
            return SHORT_INTERVAL;
        }
        let began = Instant::now();
        let (uid, namespace) = (
            cluster.uid().unwrap_or_default(),
            cluster.namespace().unwrap_or_default(),
        );
        let memory = self.memories.take(&uid);
        let client = (memory.answers).client(&self.context.client, pace, memory.is_waiting());
        let mut pass = Pass::new(&self.context, &self.cache, &namespace, cluster, memory);
        (pass.objects, pass.pace) = (Objects::new(&client, &namespace), pace);
        // A panic must not end the controller, because it also serves all other clusters.
        let result = AssertUnwindSafe(Box::pin(pass.run())).catch_unwind().await;
        let result =
            result.unwrap_or_else(|panic| Err(Error::Panic(panic_message(panic.as_ref()))));
        let delay = match result {
            Ok(delay) => {
                pass.memory.pass_failure = None;
                delay
            }
            Err(error) if error.is_conflict() => SHORT_INTERVAL,
            Err(error) => pass.fail(error).await,
        };
        pass.publish_events().await;
        let memory = pass.memory;
        let failed = memory
            .pass_failure
            .iter()
            .chain(memory.write_failures())
            .next();
        self.context
            .metrics
            .count_reconciliation(failed.map(|failure| failure.class), began.elapsed());
        self.memories.put(uid, memory);
        delay
    }
}

impl Pass<'_> {
    async fn run(&mut self) -> Result<Duration, Error> {
        self.context.lease.check()?;
        if !self.load().await?
            || self.cluster.meta().deletion_timestamp.is_some()
            || !self.may_manage().await?
        {
            return Ok(IDLE_INTERVAL);
        }
        let retained = match self.retain_claims().await {
            Err(error) if error.is_conflict() => return Err(error),
            result => result,
        };
        if let Some(kind) = self.cache.missing_kind() {
            return Err(Error::NotWatching(kind));
        }
        let mut parsed = self.parse();
        if parsed.as_ref().is_ok_and(DesiredCluster::is_restoring) {
            self.memory.answers.forget_all();
        }
        if let Ok(desired) = parsed {
            parsed = Box::pin(self.check_origin(desired)).await?;
            if parsed.is_err() {
                // The objects that a person must change lack the label by which the operator watches.
                self.memory.answers.forget_all();
            }
        }
        if let Ok(desired) = parsed {
            parsed = Box::pin(self.take_defaults(desired)).await?;
        }
        let prepared = match parsed {
            Ok(desired) => Box::pin(self.prepare(desired)).await?,
            Err(problem) => Err(problem),
        };
        // A failure must not stop healing. With a workload, the upkeep tries again and reports it.
        if !prepared
            .as_ref()
            .is_ok_and(|prepared| prepared.plan.workload.is_some())
        {
            retained?;
        }
        match prepared {
            Ok(prepared) => Box::pin(self.execute(&prepared)).await,
            Err(problem) => {
                self.report(&problem).await?;
                if let Err(error) = Box::pin(self.keep_certificates_of_invalid_spec()).await {
                    debug!(%error, "cannot check the certificates");
                }
                Ok(self.memory.wait(&problem.summary, None))
            }
        }
    }

    /// Applies `whenDeleted: Retain` in every state, because a user may delete the RaftCluster as
    /// soon as the status shows its generation.
    async fn retain_claims(&self) -> Result<(), Error> {
        let retains = match &self.cluster.0 {
            Ok(cluster) => cluster.spec.storage.when_deleted == WhenDeleted::Retain,
            Err(_) => self
                .objects
                .get_as::<RaftCluster, Value>(&self.cluster.name_any())
                .await?
                .is_some_and(|cluster| cluster["spec"]["storage"]["whenDeleted"] == "Retain"),
        };
        if retains {
            disown_claims(
                self.objects,
                self.cache,
                &self.cluster.name_any(),
                &self.cluster.uid().unwrap_or_default(),
            )
            .await?;
        }
        Ok(())
    }

    fn parse(&self) -> Result<DesiredCluster, Problem> {
        match &self.cluster.0 {
            Ok(cluster) => {
                DesiredCluster::from_cluster(cluster).map_err(|error| self.invalid_spec(error))
            }
            Err(error) => Err(self.invalid_spec(format!(
                "this version of the operator cannot read the RaftCluster: {error}"
            ))),
        }
    }

    /// Chooses the defaults of a cluster that has never had a plan. They are stored with the first
    /// one, before any object is written.
    async fn take_defaults(
        &self,
        desired: DesiredCluster,
    ) -> Result<Result<DesiredCluster, Problem>, Error> {
        let is_known = self.status.operator.installation.is_some()
            || self.status.founded
            || desired.is_taken_over;
        let (Ok(cluster), false) = (&self.cluster.0, is_known) else {
            return Ok(Ok(desired));
        };
        let recorded = read_recorded_defaults(self.objects, self.cache, &desired).await?;
        let defaults = recorded.unwrap_or_else(|| self.context.defaults.clone());
        Ok(DesiredCluster::with_defaults(cluster, defaults)
            .map_err(|error| self.invalid_spec(error)))
    }

    /// Reports an error that ended the reconciliation, and returns when to try again.
    async fn fail(&mut self, error: Error) -> Duration {
        record(&mut self.memory.pass_failure, Err(error));
        if let Some(failure) = &self.memory.pass_failure
            && self.is_loaded
            && self.other_owner().is_none()
            && let Err(error) = self.report(&failure.problem(self.objects.namespace)).await
        {
            debug!(%error, "cannot report the failure in the status");
        }
        self.memory.wait("the end of an error", None)
    }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    text.unwrap_or_else(|| "no message".to_owned())
}
