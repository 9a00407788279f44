//! What this replica remembers about each cluster. It only saves requests and affects timing, so
//! losing it in a restart is harmless.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::LimitRangeItem;
use kube::api::ObjectMeta;
use raftery_plan::{Plan, Step, certificates, mongodb};
use tracing::warn;

use crate::act::Applied;
use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::{Answers, Pace};
use crate::observe::{
    BackupSilence, Credentials, LiveBytes, Probes, QuotaRefusals, Secrets, VolumeAffinities,
};
use crate::status::{ConditionValue, Failure, Problem};
use crate::template::fingerprint;

/// The times between two reconciliations of a cluster, from the busiest to the calmest.
pub(super) const STEP_INTERVAL: Duration = Duration::from_millis(100);
pub(super) const SHORT_INTERVAL: Duration = Duration::from_millis(300);
const WAIT_INTERVAL: Duration = Duration::from_secs(1);
pub(super) const LONG_WAIT_INTERVAL: Duration = Duration::from_secs(5);
pub(super) const IDLE_INTERVAL: Duration = Duration::from_secs(10);
const STEADY_INTERVAL: Duration = Duration::from_secs(20);

const SHORT_WAIT: Duration = Duration::from_secs(5);
const LONG_WAIT: Duration = Duration::from_secs(60);
const SECRET_AGE_MAX: Duration = Duration::from_secs(3);
const IDLE_SECRET_AGE_MAX: Duration = Duration::from_secs(100);
/// A cluster that was not reconciled for this long has been deleted.
const FORGET_AFTER: Duration = Duration::from_secs(300);

/// The memory of each RaftCluster by UID, with the time of its last use.
#[derive(Default)]
pub(super) struct Memories(Mutex<HashMap<String, (Instant, Memory)>>);

impl Memories {
    /// The controller never runs two reconciliations of one cluster at the same time.
    pub(super) fn take(&self, uid: &str) -> Memory {
        self.lock()
            .remove(uid)
            .map(|(_, memory)| memory)
            .unwrap_or_default()
    }

    pub(super) fn put(&self, uid: String, memory: Memory) {
        let (mut all, now) = (self.lock(), Instant::now());
        // About once in each round of all clusters, so that a round costs linear time.
        if fastrand::usize(..=all.len()) == 0 {
            all.retain(|_, (used, _)| now - *used < FORGET_AFTER);
        }
        all.insert(uid, (now, memory));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<String, (Instant, Memory)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
pub(super) struct Memory {
    pub(super) secrets: Secrets,
    pub(super) answers: Answers,
    pub(super) live_bytes: LiveBytes,
    pub(super) quota_refusals: QuotaRefusals,
    /// The cordoned Kubernetes nodes, if the members should leave them.
    pub(super) cordoned: BTreeSet<String>,
    pub(super) credentials: Arc<Credentials>,
    pub(super) applied: Applied,
    /// A plan whose objects were all in place, and how many Secrets had been read by then.
    settled: Option<(Plan, u64)>,
    /// A resource version of the RaftCluster that the cache has not shown yet. It is empty if the
    /// last write of the status failed.
    pub(super) awaited_version: Option<String>,
    pub(super) status_written: Option<Instant>,
    pub(super) dry_run: Option<DryRun>,
    pub(super) probes: Probes,
    pub(super) volume_affinities: VolumeAffinities,
    /// The last dry run of a pod was not possible.
    pub(super) lacks_dry_run: bool,
    /// The hash of the template that the backup and MongoDB follow.
    proven_template: Option<String>,
    /// The fingerprint of the settings of the backup and of MongoDB that are in force.
    settings: String,
    pub(super) limit_ranges: Vec<LimitRangeItem>,
    limit_ranges_read: Option<Instant>,
    /// Since when the Lease of the installation that manages the cluster has looked abandoned.
    pub(super) owner_absent_since: Option<Instant>,
    pub(super) last_step: Option<Step>,
    /// The warnings about requests that were published already.
    pub(super) warnings: Vec<(&'static str, String)>,
    /// Why the last reconciliation ended early.
    pub(super) pass_failure: Option<Failure>,
    pub(super) step_failure: Option<Failure>,
    pub(super) upkeep_failure: Option<Failure>,
    pub(super) users_failure: Option<Failure>,
    pub(super) quotas_failure: Option<Failure>,
    pub(super) mongodb_failure: Option<Failure>,
    /// Why a working MongoDB does not get its due restart.
    pub(super) mongodb_held: Option<String>,
    pub(super) is_mongodb_refused: bool,
    mongodb_plan: mongodb::Plan,
    pub(super) backup_failure: Option<Failure>,
    pub(super) backup_silence: BackupSilence,
    pub(super) monitor_check: Option<MonitorCheck>,
    pub(super) certificate_failures: BTreeMap<certificates::Step, Option<Failure>>,
    /// What the operator waits for, and since when. `None` while the cluster is idle.
    waiting: Option<(String, Instant)>,
    generation: i64,
    /// The fingerprint of the generation and the annotations.
    edit: String,
    /// The count of changes in the cache when this reconciliation began.
    changes: u32,
}

/// What the API server said about a new template.
pub(super) struct DryRun {
    pub(super) hash: String,
    pub(super) result: Result<(), Problem>,
    /// The error behind the result, unless it is the fault of the spec.
    pub(super) failure: Option<Failure>,
    pub(super) at: Instant,
}

/// The last attempt to bring the PodMonitor up to date.
pub(super) struct MonitorCheck {
    /// The fingerprint of what was wanted.
    pub(super) inputs: String,
    pub(super) at: Instant,
    /// `None` once the PodMonitor is removed.
    pub(super) condition: Option<ConditionValue>,
}

impl Memory {
    /// Forgets what is too old, or belongs to an earlier spec.
    pub(super) fn expire(&mut self, cluster: &ObjectMeta, changes: u32, pace: Pace) {
        let generation = cluster.generation.unwrap_or_default();
        let edit = fingerprint(&(generation, &cluster.annotations));
        if self.edit != edit {
            self.edit = edit;
            self.answers.forget_all();
        }
        if (self.generation, self.changes) != (generation, changes) {
            self.changes = changes;
            self.answers.doubt();
            self.settled = None;
            if self.waiting.is_none() {
                self.answers.keep_only_secrets();
                self.secrets.forget_all();
            }
        }
        if self.generation != generation {
            self.generation = generation;
            self.secrets.forget_all();
            self.applied.clear();
            self.limit_ranges_read = None;
            self.upkeep_failure = None;
            self.users_failure = None;
            self.quotas_failure = None;
            self.mongodb_failure = None;
            self.backup_failure = None;
        }
        let age = if self.waiting.is_some() {
            SECRET_AGE_MAX
        } else if pace.is_stretched() {
            // Otherwise all clusters would read their Secrets in the same seconds.
            IDLE_SECRET_AGE_MAX.mul_f64(fastrand::f64())
        } else {
            IDLE_SECRET_AGE_MAX
        };
        self.secrets.forget_older_than(age);
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// They only matter when a pod is created, so an idle cluster does not read them again.
    pub(super) fn needs_limit_ranges(&self) -> bool {
        let is_old = |at: Instant| self.waiting.is_some() && at.elapsed() >= IDLE_INTERVAL;
        self.limit_ranges_read.is_none_or(is_old)
    }

    /// Keeps the known ones if they could not be read.
    pub(super) fn set_limit_ranges(&mut self, ranges: Option<Vec<LimitRangeItem>>) {
        self.limit_ranges_read = Some(Instant::now());
        if let Some(ranges) = ranges {
            self.limit_ranges = ranges;
        }
    }

    pub(super) fn write_failures(&self) -> impl Iterator<Item = &Failure> {
        self.step_failure
            .iter()
            .chain(&self.upkeep_failure)
            .chain(&self.users_failure)
            .chain(&self.quotas_failure)
            .chain(self.certificate_failures.values().flatten())
    }

    /// Notes that this plan needs no more writes.
    pub(super) fn settle(&mut self, plan: &Plan) {
        self.settled = Some((plan.clone(), self.secrets.reads));
    }

    /// A timeout or a report of the leader changes this plan, although no object has changed.
    pub(super) fn note_mongodb_plan(&mut self, plan: &mongodb::Plan) {
        if self.mongodb_plan != *plan {
            self.mongodb_plan.clone_from(plan);
            self.settled = None;
        }
    }

    /// MongoDB follows the proven template one reconciliation after the plan that names it.
    pub(super) fn note_proven_template(&mut self, hash: Option<&String>) {
        if self.proven_template.as_ref() != hash {
            (self.proven_template, self.settled) = (hash.cloned(), None);
        }
    }

    /// A rollback changes these settings, although the generation stays.
    pub(super) fn note_settings(&mut self, desired: &DesiredCluster) {
        let settings = fingerprint(&(&desired.spec.backup, &desired.spec.ledger));
        if self.settings != settings {
            (self.settings, self.settled) = (settings, None);
        }
    }

    pub(super) fn unsettle(&mut self) {
        self.settled = None;
    }

    /// Returns whether nothing has changed since this plan needed no more writes.
    pub(super) fn is_settled(&self, plan: &Plan) -> bool {
        self.settled
            .as_ref()
            .is_some_and(|(known, reads)| known == plan && *reads == self.secrets.reads)
    }

    /// Returns the time until the next reconciliation. It grows while `what` stays the same.
    pub(super) fn wait(&mut self, what: &str, at_first: Option<Duration>) -> Duration {
        self.settled = None;
        self.waiting.take_if(|(known, _)| known != what);
        let (_, since) = self
            .waiting
            .get_or_insert_with(|| (what.to_owned(), Instant::now()));
        match since.elapsed() {
            waited if waited < SHORT_WAIT => at_first.unwrap_or(WAIT_INTERVAL),
            waited if waited < LONG_WAIT => WAIT_INTERVAL,
            _ => LONG_WAIT_INTERVAL,
        }
    }

    pub(super) fn rest(&mut self) -> Duration {
        self.waiting = None;
        self.last_step = None;
        STEADY_INTERVAL
    }
}

/// Updates a failure with the result of another attempt. A conflict tells nothing about it.
pub(super) fn record(known: &mut Option<Failure>, result: Result<(), Error>) {
    match result {
        Ok(()) => *known = None,
        Err(error) if error.is_conflict() => {}
        Err(error) => {
            let failure = Failure::new(&error, known.as_ref());
            if known
                .as_ref()
                .is_none_or(|known| known.message != failure.message)
            {
                warn!(
                    class = failure.class.name(),
                    error = failure.message,
                    "reconciliation failed"
                );
            }
            *known = Some(failure);
        }
    }
}

/// Returns whether to try again. A request that hangs must not delay every step.
pub(super) fn is_due(failure: Option<&Failure>) -> bool {
    failure.is_none_or(|failure| failure.last_tried.elapsed() >= LONG_WAIT_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_backs_off_until_something_changes() {
        let mut memory = Memory::default();
        assert_eq!(memory.wait("a", Some(STEP_INTERVAL)), STEP_INTERVAL);
        for (waited, interval) in [(SHORT_WAIT, WAIT_INTERVAL), (LONG_WAIT, LONG_WAIT_INTERVAL)] {
            memory.waiting.as_mut().unwrap().1 -= waited;
            assert_eq!(memory.wait("a", Some(STEP_INTERVAL)), interval);
        }
        assert_eq!(memory.wait("b", None), WAIT_INTERVAL);
    }
}
