//! The state of one reconciliation, and its access to the RaftCluster.

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use kube::runtime::events::Event;
use kube::{Client, Resource, ResourceExt};
use raftery_plan::ObjectVersion;
use raftery_status::names::conditions::STALLED;
use raftery_status::names::reasons::ROLLOUT_FAILED;
use serde::Deserialize;
use serde_json::json;

use super::fleet::Fleet;
use super::memory::Memory;
use crate::api::{ClusterDefaults, MonitoringDefaults, RaftCluster, RaftClusterStatus};
use crate::error::Error;
use crate::events;
use crate::images::Images;
use crate::kubernetes::{Cache, LeaseDeadline, Objects, Pace, WatchedCluster, version_of};
use crate::metrics::Metrics;
use crate::status::{self, Problem};
use crate::teams::Directory;

/// What all reconciliations share.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) client: Client,
    pub(crate) lease: LeaseDeadline,
    /// Namespace and name of the Lease.
    pub(crate) installation: String,
    /// Name of this replica.
    pub(crate) replica: String,
    pub(crate) images: Images,
    pub(crate) monitoring: MonitoringDefaults,
    pub(crate) defaults: ClusterDefaults,
    /// The limit on concurrent rollouts, or 0.
    pub(crate) rollouts_max: usize,
    pub(crate) fleet: Arc<Fleet>,
    pub(crate) teams: Arc<Directory>,
    pub(crate) metrics: Arc<Metrics>,
}

/// One reconciliation of one cluster.
pub(super) struct Pass<'a> {
    pub(super) context: &'a Context,
    pub(super) cache: &'a Cache,
    pub(super) objects: Objects<'a>,
    pub(super) cluster: Arc<WatchedCluster>,
    pub(super) memory: Memory,
    pub(super) pace: Pace,
    /// `status` is what the API server has stored in `version`.
    pub(super) is_loaded: bool,
    pub(super) status: RaftClusterStatus,
    version: ObjectVersion,
    /// They are published at the end, so that they do not delay the step.
    pub(super) events: Vec<Event>,
}

/// A RaftCluster whose spec may not be readable.
#[derive(Deserialize)]
struct StatusOnly {
    status: Option<RaftClusterStatus>,
}

impl<'a> Pass<'a> {
    pub(super) fn new(
        context: &'a Context,
        cache: &'a Cache,
        namespace: &'a str,
        cluster: Arc<WatchedCluster>,
        memory: Memory,
    ) -> Self {
        Self {
            context,
            cache,
            objects: Objects::new(&context.client, namespace),
            version: version_of(&*cluster),
            cluster,
            memory,
            pace: Pace::default(),
            is_loaded: false,
            status: RaftClusterStatus::default(),
            events: Vec::new(),
        }
    }

    /// Reads the status, from the API server if the cache may not have the last write yet. Returns
    /// false if the RaftCluster is gone.
    pub(super) async fn load(&mut self) -> Result<bool, Error> {
        let name = self.cluster.name_any();
        let awaited = &mut self.memory.awaited_version;
        awaited.take_if(|version| *version == self.version.resource_version);
        if awaited.is_some() {
            let live = self.objects.get::<WatchedCluster>(&name).await?;
            let Some(live) = live.filter(|live| live.uid() == self.cluster.uid()) else {
                return Ok(false);
            };
            *awaited = live.resource_version();
            self.version = version_of(&live);
            self.cluster = Arc::new(live);
        }
        let status = match &self.cluster.0 {
            Ok(cluster) => cluster.status.clone(),
            Err(_) => self
                .objects
                .get_as::<RaftCluster, StatusOnly>(&name)
                .await?
                .and_then(|cluster| cluster.status),
        };
        self.status = status.unwrap_or_default();
        self.is_loaded = true;
        let changes = self.cache.changes.count(self.objects.namespace, &name);
        self.memory.expire(self.cluster.meta(), changes, self.pace);
        Ok(true)
    }

    /// Reports why there is no plan.
    pub(super) async fn report(&mut self, problem: &Problem) -> Result<(), Error> {
        let next =
            status::status_without_plan(&self.status, self.generation(), problem, Timestamp::now());
        self.update_status(next).await
    }

    /// Writes the status if it has changed enough.
    pub(super) async fn update_status(&mut self, next: RaftClusterStatus) -> Result<(), Error> {
        let age = self.memory.status_written.map_or(Duration::MAX, |at| {
            if self.pace.is_due(&self.version.uid, at) {
                at.elapsed()
            } else {
                Duration::ZERO
            }
        });
        if status::is_worth_writing(&self.status, &next, age) {
            self.write_status(next).await?;
        }
        Ok(())
    }

    /// Fails with a conflict if anybody has changed the RaftCluster since it was read.
    pub(super) async fn write_status(&mut self, next: RaftClusterStatus) -> Result<(), Error> {
        self.memory.awaited_version = Some(String::new());
        self.version = self
            .objects
            .replace_status::<RaftCluster>(&self.cluster.name_any(), &self.version, json!(next))
            .await?;
        self.memory.awaited_version = Some(self.version.resource_version.clone());
        self.memory.status_written = Some(Instant::now());
        if self.context.rollouts_max > 0 {
            let has_failed = self
                .status
                .condition(STALLED)
                .is_some_and(|it| it.reason == ROLLOUT_FAILED);
            let notes = self.status.operator.planner();
            if notes.holds_slot() && (has_failed || notes.failed_rollout.is_some()) {
                self.context.fleet.slots.note_failure(&self.cluster);
            }
            let holds_slot = next.operator.holds_slot_of(&self.context.installation);
            self.context.fleet.slots.note(&self.cluster, holds_slot);
        }
        self.events.extend(events::of_status(&self.status, &next));
        self.status = next;
        Ok(())
    }

    pub(super) async fn publish_events(&self) {
        for event in &self.events {
            events::publish(
                &self.context.client,
                &self.context.replica,
                &self.cluster,
                event,
            )
            .await;
        }
    }

    pub(super) fn invalid_spec(&self, why: impl Display) -> Problem {
        Problem::invalid_spec(&self.cluster.name_any(), self.objects.namespace, why)
    }

    fn generation(&self) -> i64 {
        self.cluster.meta().generation.unwrap_or_default()
    }
}
