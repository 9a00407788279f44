//! Decides where each RaftCluster of a run stands, and which ones are asked next.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use raftery_status::names::conditions::{READY, STALLED};
use raftery_status::names::reasons::POD_NOT_READY;

use super::change::Change;
use crate::args::FleetArgs;
use crate::cluster::evidence::Evidence;
use crate::cluster::freshness::Freshness;
use crate::cluster::resource::{Condition, RaftCluster};

const NO_OPERATOR: &str = "no operator is managing it";

/// The clusters that were selected at the start. Later ones are not added.
pub(super) struct Run<'a> {
    pub(super) change: Change<'a>,
    args: &'a FleetArgs,
    /// By namespace and name.
    pub(super) entries: BTreeMap<(String, String), Entry>,
}

#[derive(Default)]
pub(super) struct Entry {
    pub(super) state: State,
    pub(super) detail: String,
    /// The cluster has had the request during this run, so its troubles stop the run.
    is_followed: bool,
    /// The request takes back an upgrade, whose troubles take a while to end.
    is_correcting: bool,
    /// Only a new detail is progress, since a pod that keeps crashing repeats the old ones.
    seen: HashSet<String>,
    /// Since the start of the run.
    progressed_at: Duration,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    /// It waits for its turn.
    #[default]
    Due,
    /// It is in the middle of another change, and takes a place meanwhile.
    Busy,
    UnderWay,
    /// It has the new version in its spec, and rolls it out in its maintenance window.
    Scheduled,
    Done,
    Failed,
    /// Its owner has paused, stopped or removed it.
    Excused,
    /// It was broken before its turn, or the change doesn't suit it.
    Unfit,
}

impl<'a> Run<'a> {
    pub(super) fn new(change: Change<'a>, args: &'a FleetArgs, clusters: &[&RaftCluster]) -> Self {
        let entries = clusters
            .iter()
            .map(|it| (key(it), Entry::default()))
            .collect();
        Self {
            change,
            args,
            entries,
        }
    }

    /// Judges all clusters again: a skipped one may have recovered, and a finished one may have broken.
    pub(super) fn observe(
        &mut self,
        clusters: &[RaftCluster],
        evidence: &Evidence,
        elapsed: Duration,
    ) {
        let clusters = BTreeMap::from_iter(clusters.iter().map(|it| (key(it), it)));
        let latest = self
            .entries
            .values()
            .map(|it| it.progressed_at)
            .max()
            .unwrap_or_default();
        for (key, entry) in &mut self.entries {
            let gone = "it was deleted, or is no longer selected";
            (entry.state, entry.detail) = match (clusters.get(key), entry.state) {
                (Some(cluster), _) => entry.judge(self.change, cluster, evidence),
                (None, State::Done) => continue,
                (None, State::UnderWay) => (State::Failed, gone.to_owned()),
                (None, _) => (State::Excused, gone.to_owned()),
            };
            entry.is_followed |= entry.state == State::UnderWay;
            if let Some(cluster) = clusters.get(key).filter(|_| entry.detail != NO_OPERATOR) {
                if self.change.awaits_clients(cluster) {
                    entry.progressed_at = elapsed;
                } else if cluster.is_queued() {
                    // Its turn comes closer while any other cluster advances.
                    entry.progressed_at = latest;
                }
            }
            entry.check_progress(elapsed, self.args.timeout);
        }
    }

    /// Returns the clusters to ask now.
    pub(super) fn next<'c>(&self, clusters: &'c [RaftCluster]) -> Vec<&'c RaftCluster> {
        if self.count(&[State::Failed]) > 0 {
            return Vec::new();
        }
        let is_due = |it: &&RaftCluster| {
            (self.entries.get(&key(it))).is_some_and(|it| it.state == State::Due)
        };
        let mut due = Vec::from_iter(clusters.iter().filter(is_due));
        // Failed rollouts come first, since they hold the places of the operator's own limit.
        due.sort_by_cached_key(|it| (!it.has_failed_rollout(), !self.change.corrects(it), key(it)));
        let places = |taken: &[State]| {
            usize::from(self.args.max_concurrent).saturating_sub(self.count(taken))
        };
        // A busy cluster may itself wait for a correction.
        let corrections = due.iter().take_while(|it| self.change.corrects(it)).count();
        let corrections = corrections.min(places(&[State::UnderWay]));
        due.truncate(places(&[State::UnderWay, State::Busy]).max(corrections));
        due
    }

    pub(super) fn note_request(&mut self, cluster: &RaftCluster) {
        if let Some(entry) = self.entries.get_mut(&key(cluster)) {
            (entry.state, entry.is_followed) = (State::UnderWay, true);
            entry.is_correcting = self.change.corrects(cluster);
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.count(&[State::Failed]) > 0
            || self.count(&[State::Due, State::Busy, State::UnderWay]) == 0
    }

    pub(super) fn count(&self, states: &[State]) -> usize {
        self.entries
            .values()
            .filter(|it| states.contains(&it.state))
            .count()
    }
}

impl Entry {
    fn judge(
        &self,
        change: Change<'_>,
        cluster: &RaftCluster,
        evidence: &Evidence,
    ) -> (State, String) {
        let is_requested = change.is_requested(cluster, evidence.local_now);
        let is_applied = is_requested && change.is_applied(cluster, evidence.local_now);
        if is_applied && cluster.is_at_rest() {
            let rotation = cluster.find_condition(Condition::is_ca_rotation);
            let detail = rotation.map(|it| it.message.clone());
            return (State::Done, detail.unwrap_or_default());
        }
        if let Some(excuse) = excuse(cluster) {
            // A person who pauses a cluster in the middle of the change has doubts about it.
            let state = match self.state {
                State::UnderWay => State::Failed,
                State::Done => State::Done,
                _ => State::Excused,
            };
            return (state, excuse.to_owned());
        }
        if self.is_followed && !is_requested {
            let cause = "the request was withdrawn; if a tool applies the manifest from Git, \
                         make the change there";
            return (State::Failed, cause.to_owned());
        }
        let is_ours = self.is_followed || (is_requested && !is_applied);
        if Freshness::new(cluster, evidence).lacks_operator() {
            let state = if self.is_followed {
                State::UnderWay
            } else {
                State::Unfit
            };
            return (state, NO_OPERATOR.to_owned());
        }
        let stalled = cluster
            .condition(STALLED, "True")
            .filter(|_| cluster.is_observed())
            .filter(|_| {
                !self.is_correcting || self.state == State::Done || cluster.has_failed_rollout()
            });
        match stalled {
            Some(it) if is_ours || change.has_failed_before(cluster) => {
                (State::Failed, it.to_string())
            }
            // The removal of spec.image shows in no field of the status, only in its rollout.
            Some(it) if is_requested && cluster.has_failed_rollout() && change.removes_image() => {
                (State::Failed, it.to_string())
            }
            None if is_ours && cluster.awaits_window() && matches!(change, Change::Upgrade(_)) => {
                (State::Scheduled, activity(cluster))
            }
            None if is_ours => (State::UnderWay, activity(cluster)),
            _ => match change.objection(cluster).filter(|_| !is_requested) {
                Some(objection) => (State::Unfit, objection),
                None => before_request(change, cluster),
            },
        }
    }

    fn check_progress(&mut self, elapsed: Duration, timeout: Duration) {
        let overdue = match self.state {
            State::UnderWay => State::Failed,
            State::Busy => State::Unfit,
            State::Due
            | State::Scheduled
            | State::Done
            | State::Failed
            | State::Excused
            | State::Unfit => {
                return self.seen.clear();
            }
        };
        if self.seen.insert(self.detail.clone()) {
            self.progressed_at = elapsed;
        } else if elapsed >= self.progressed_at + timeout {
            let timeout = humantime::format_duration(timeout);
            self.detail = format!("no progress for {timeout} (--timeout): {}", self.detail);
            self.state = overdue;
        }
    }
}

fn before_request(change: Change<'_>, cluster: &RaftCluster) -> (State, String) {
    if cluster.is_restoring() {
        return (State::Unfit, "it is being restored".to_owned());
    }
    if cluster.is_at_rest() || change.corrects(cluster) {
        return (State::Due, change.describe(cluster));
    }
    let unready = cluster
        .condition(READY, "False")
        .filter(|it| !it.is_rollout());
    match cluster.condition(STALLED, "True").or(unready) {
        Some(problem) if cluster.is_observed() => {
            // The last pod of a rollout has the new template before it is ready.
            match problem.kind == READY && problem.reason == POD_NOT_READY {
                true => (State::Busy, problem.to_string()),
                false => (State::Unfit, problem.to_string()),
            }
        }
        _ => (
            State::Busy,
            format!("busy with another change: {}", activity(cluster)),
        ),
    }
}

fn excuse(cluster: &RaftCluster) -> Option<&'static str> {
    if cluster.spec.paused {
        Some("it is paused")
    } else {
        cluster.is_stopped().then_some("it is stopped")
    }
}

fn activity(cluster: &RaftCluster) -> String {
    let is_rotating = cluster.find_condition(Condition::is_ca_rotation).is_some();
    let is_telling = cluster.is_observed() && (is_rotating || !cluster.is_settled());
    let plan = cluster.status.plan.as_deref().filter(|_| is_telling);
    plan.unwrap_or("waiting for the operator to confirm the change")
        .to_owned()
}

fn key(cluster: &RaftCluster) -> (String, String) {
    (
        cluster.metadata.namespace.clone(),
        cluster.metadata.name.clone(),
    )
}
