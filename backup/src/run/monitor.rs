//! Shows the state of a running backup or restore: as JSON, and as metrics.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result};
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use axum::{Json, Router};
use jiff::Timestamp;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use serde::Serialize;
use tokio::net::TcpListener;

use crate::catalog::{Catalog, Flaw, History};
use crate::name::HistoryId;
use crate::restore::{Outcome, Restored};
use crate::workplace::Workplace;

const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const FLAWS_SHOWN_MAX: usize = 10;

/// Collects the state of one process. Clones share it.
#[derive(Clone, Default)]
pub struct Monitor(Arc<Mutex<Facts>>);

#[derive(Clone, Copy, Default, Serialize)]
pub(super) enum Phase {
    #[default]
    Starting,
    Restoring,
    Restored,
    Following,
}

/// Work that is repeated, and has at most one current error.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Restore,
    Start,
    Upload,
    Watch,
    Read,
    Keep,
    Delete,
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    phase: Phase,
    history: Option<HistoryId>,
    revision: Option<i64>,
    recoverable_from: Option<Timestamp>,
    recoverable_until: Option<Timestamp>,
    verified_at: Option<Timestamp>,
    lag_seconds: Option<f64>,
    errors: Vec<String>,
    restored: Option<Restored>,
}

#[derive(Default)]
struct Facts {
    /// Without the lag and the errors.
    status: Status,
    failing: BTreeMap<Task, String>,
    conflict: Option<String>,
    flaws: Vec<String>,
    damage: Vec<String>,
    stored_bytes: u64,
    written_bytes: u64,
    failures: u64,
    histories_begun: u64,
}

impl Monitor {
    /// Answers `/status`, `/metrics` and `/livez`. None of them shows a key or a value.
    pub async fn serve(self, listener: TcpListener) -> Result<()> {
        let router = Router::new()
            .route(
                "/status",
                get(async |State(it): State<Self>| Json(it.facts().status())),
            )
            .route(
                "/metrics",
                get(async |State(it): State<Self>| {
                    ([(CONTENT_TYPE, METRICS_TYPE)], it.facts().metrics())
                }),
            )
            .route("/livez", get(async || "ok\n"));
        axum::serve(listener, router.with_state(self))
            .await
            .context("cannot serve the status")
    }

    pub(super) fn set_phase(&self, phase: Phase) {
        self.facts().status.phase = phase;
    }

    pub(super) fn set_restored(&self, outcome: Outcome) {
        self.set_phase(Phase::Restored);
        if let Outcome::Restored(restored) = outcome {
            self.facts().status.restored = Some(restored);
        }
    }

    /// Also tells the user when a task begins to fail, and when it works again.
    pub(super) fn set_error(&self, place: &Workplace, task: Task, error: Option<&anyhow::Error>) {
        let text = error.map(|error| format!("{error:#}"));
        let mut facts = self.facts();
        facts.failures += u64::from(text.is_some());
        let before = match &text {
            Some(text) => facts.failing.insert(task, text.clone()),
            None => facts.failing.remove(&task),
        };
        drop(facts);
        // A repeated error often differs only in a name, a time or an address.
        let shape = |text: &str| text.replace(|it: char| it.is_ascii_digit(), "");
        match (before, text) {
            (before, Some(text)) if before.as_deref().map(shape) != Some(shape(&text)) => {
                place.note(&format!("Warning: {text}. Trying again"));
            }
            (Some(_), None) => place.note(&format!("{} works again", task.name())),
            _ => {}
        }
    }

    pub(super) fn is_failing(&self, task: Task) -> bool {
        self.facts().failing.contains_key(&task)
    }

    pub(super) fn show_catalog(&self, catalog: &Catalog) {
        let mut facts = self.facts();
        facts.stored_bytes = catalog
            .histories
            .iter()
            .flat_map(|it| &it.objects)
            .map(|it| it.bytes)
            .sum();
        facts.conflict = catalog.conflict().map(|(a, b)| {
            format!("the histories {} and {} are of unrelated clusters, so a restore must name one; give each cluster a URL of its own", a.id, b.id)
        });
    }

    pub(super) fn show_history(&self, history: &History) {
        let (span, flaws) = (history.spans().pop(), history.flaws());
        let mut facts = self.facts();
        // A history that waits for its first base restores nothing, but the one before it still does.
        let Some(span) = span else { return };
        let flaws = flaws
            .iter()
            .filter(|flaw| **flaw != Flaw::NoBase)
            .take(FLAWS_SHOWN_MAX);
        facts.flaws = flaws
            .map(|flaw| format!("history {}: {flaw}", history.id))
            .collect();
        let status = &mut facts.status;
        (status.history, status.revision) = (Some(history.id), Some(span.last_revision));
        (status.recoverable_from, status.recoverable_until) =
            (Some(span.from), history.recovery_point());
        status.verified_at = history.verified_at();
    }

    /// The history of another cluster says nothing about this one's writes.
    pub(super) fn show_no_history(&self) {
        let mut facts = self.facts();
        facts.flaws.clear();
        facts.status = Status {
            phase: facts.status.phase,
            ..Status::default()
        };
    }

    pub(super) fn show_damage(&self, damage: Vec<String>) {
        self.facts().damage = damage;
    }

    pub(super) fn count_written(&self, bytes: u64) {
        let mut facts = self.facts();
        facts.written_bytes += bytes;
        facts.stored_bytes += bytes;
    }

    pub(super) fn count_history(&self) {
        self.facts().histories_begun += 1;
    }

    fn facts(&self) -> MutexGuard<'_, Facts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Task {
    fn name(self) -> &'static str {
        match self {
            Self::Restore => "The restore",
            Self::Start => "The access to the cluster and the bucket",
            Self::Upload => "The upload",
            Self::Watch => "The watch",
            Self::Read => "Reading the cluster",
            Self::Keep => "The care of bases",
            Self::Delete => "The retention",
        }
    }
}

impl Facts {
    fn status(&self) -> Status {
        let errors = self
            .failing
            .values()
            .chain(&self.conflict)
            .chain(&self.flaws)
            .chain(&self.damage);
        let lag = self
            .status
            .recoverable_until
            .map(|until| Timestamp::now().duration_since(until).as_secs_f64());
        Status {
            lag_seconds: lag,
            errors: errors.cloned().collect(),
            ..self.status.clone()
        }
    }

    fn metrics(&self) -> String {
        let (status, mut registry) = (self.status(), Registry::with_prefix("raftery_backup"));
        let seconds =
            |time: Option<Timestamp>| time.map_or(0.0, |time| time.as_duration().as_secs_f64());
        for (name, help, value) in [
            (
                "recovery_point_timestamp_seconds",
                "All writes before this time can be restored; 0: none",
                seconds(status.recoverable_until),
            ),
            (
                "verified_timestamp_seconds",
                "When a restore last had the cluster's hash; 0: never",
                seconds(status.verified_at),
            ),
            (
                "revision",
                "The newest revision that can be restored",
                status.revision.unwrap_or(0) as f64,
            ),
            (
                "stored_bytes",
                "The size of all objects of the backup",
                self.stored_bytes as f64,
            ),
            (
                "errors",
                "The number of errors in /status",
                status.errors.len() as f64,
            ),
        ] {
            registry.register(name, help, ConstGauge::new(value));
        }
        for (name, help, value) in [
            ("failures", "Attempts that have failed", self.failures),
            (
                "written_bytes",
                "The size of the objects that this process has written",
                self.written_bytes,
            ),
            (
                "histories_begun",
                "Histories that this process has begun. All but a backup's first follow a gap",
                self.histories_begun,
            ),
        ] {
            registry.register(name, help, ConstCounter::new(value));
        }
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).expect("a string grows");
        text
    }
}
