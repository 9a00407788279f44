//! Shows the state of a running backup or restore: as JSON, and as metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::routing::{get, post};
use axum::{Json, Router};
use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use raftery_config::{shell_path, shell_quote};
use raftery_status::{BackupFork, BackupPhase, BackupReport};
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::order::{Answer, Order};
use super::receipt::{Receipt, Verified};
use crate::catalog::{Care, Catalog, Flaw, History, Object};
use crate::restore::Outcome;
use crate::workplace::Workplace;

const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const FLAWS_SHOWN_MAX: usize = 10;
const CLOCK_LEAD_MAX: SignedDuration = SignedDuration::from_mins(5);
/// `/flush` needs no login, so it causes at most one upload in this time.
const FLUSH_PERIOD_MIN: Duration = Duration::from_secs(1);

type Status = BackupReport<Answer>;

/// Collects the state of one process. Clones share it.
#[derive(Clone, Default)]
pub struct Monitor {
    facts: Arc<Mutex<Facts>>,
    flush: Arc<Notify>,
    order: Option<Order>,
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
    List,
    Delete,
    LastWrite,
}

#[derive(Default)]
struct Facts {
    /// Without the lag and the errors.
    status: Status,
    failing: BTreeMap<Task, String>,
    receipt: Option<Receipt>,
    forks: Vec<String>,
    downgrade: Option<String>,
    wrong_clock: Option<String>,
    /// This process has read the chain that leads to the stored revision.
    is_readable: bool,
    interval: Duration,
    flaws: Vec<String>,
    damage: Vec<String>,
    stored_bytes: u64,
    written_bytes: u64,
    failures: u64,
    histories_begun: u64,
}

impl Monitor {
    /// Forgets the previous run of this process, and returns the monitor for the next one. Clones keep showing its state.
    #[must_use]
    pub fn for_next_run(&self, order: Option<Order>) -> Self {
        *self.facts.lock() = Facts::default();
        if let Some(order) = &order {
            self.answer(|answer| (answer.id, answer.is_preparing) = (order.id, order.prepares()));
        }
        Self {
            order,
            ..self.clone()
        }
    }

    /// Answers `/status`, `/metrics`, `/livez` and `/flush`. None of them shows a key or a value.
    pub async fn serve(self, listener: TcpListener) -> Result<()> {
        let router = Router::new()
            .route(
                "/status",
                get(async |State(it): State<Self>| Json(it.facts.lock().status())),
            )
            .route(
                "/metrics",
                get(async |State(it): State<Self>| {
                    ([(CONTENT_TYPE, METRICS_TYPE)], it.facts.lock().metrics())
                }),
            )
            .route(
                "/flush",
                post(async |State(it): State<Self>| {
                    it.request_flush();
                    StatusCode::ACCEPTED
                }),
            )
            .route("/livez", get(async || "ok\n"));
        axum::serve(listener, router.with_state(self))
            .await
            .context("cannot serve the status")
    }

    pub(super) fn set_phase(&self, phase: BackupPhase) {
        self.facts.lock().status.phase = phase;
    }

    pub(super) fn order(&self) -> Option<&Order> {
        self.order.as_ref()
    }

    pub(super) fn answer(&self, change: impl FnOnce(&mut Answer)) {
        change(self.facts.lock().status.order.get_or_insert_default());
    }

    pub(super) fn set_receipt(&self, receipt: Receipt) {
        self.facts.lock().receipt = Some(receipt);
    }

    pub(super) fn set_verified(&self, verified: Option<Verified>, is_preparing: bool) {
        let mut facts = self.facts.lock();
        facts.status.order.get_or_insert_default().is_preparing = is_preparing;
        if let Some(receipt) = &mut facts.receipt {
            receipt.verified = verified;
        }
    }

    pub(super) fn has_proof(&self) -> bool {
        self.facts
            .lock()
            .status
            .order
            .as_ref()
            .is_some_and(|it| it.proof.is_some())
    }

    pub(super) fn request_flush(&self) {
        self.flush.notify_one();
    }

    pub(super) async fn flush_requested(&self) {
        sleep(FLUSH_PERIOD_MIN).await;
        self.flush.notified().await;
    }

    pub(super) fn set_interval(&self, interval: Duration) {
        self.facts.lock().interval = interval;
    }

    /// The errors of the watch and of reads stay until the next recording has made progress.
    pub(super) fn end_recording(&self) {
        let mut facts = self.facts.lock();
        facts.is_readable = false;
        facts.failing.remove(&Task::List);
    }

    pub(super) fn set_restored(&self, outcome: Outcome, url: &str) {
        let status = &mut self.facts.lock().status;
        status.phase = BackupPhase::Restored;
        if let Outcome::Restored(restored) = outcome {
            status.restored = serde_json::to_value(restored).ok();
            status.restored_from = Some(url.to_owned());
        }
    }

    /// Also tells the user when a task begins to fail, and when it works again.
    pub(super) fn set_error(&self, place: &Workplace, task: Task, error: Option<&anyhow::Error>) {
        let text = error.map(|error| format!("{error:#}"));
        let mut facts = self.facts.lock();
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
        self.facts.lock().failing.contains_key(&task)
    }

    /// Returns true if a listing may end an error: by a person's choice, or because the retention makes room.
    pub(super) fn awaits_listing(&self) -> bool {
        let facts = self.facts.lock();
        let is_failing = [Task::Upload, Task::Keep]
            .iter()
            .any(|task| facts.failing.contains_key(task));
        is_failing || !facts.forks.is_empty() || facts.wrong_clock.is_some()
    }

    pub(super) fn show_size(&self, catalog: &Catalog) {
        let mut facts = self.facts.lock();
        facts.stored_bytes = catalog
            .histories
            .iter()
            .flat_map(|it| &it.objects)
            .map(|it| it.bytes)
            .sum();
    }

    pub(super) fn show_rivals(
        &self,
        place: &Workplace,
        url: &str,
        catalog: &Catalog,
        history: &History,
    ) {
        let (rivals, first) = (catalog.rivals(history), history.lowest_revision());
        let quoted = match url.starts_with('.') {
            true => shell_path(url.as_ref()),
            false => shell_quote(url),
        };
        let describe = |other: &&History| match other
            .owner()
            .filter(|it| Some(*it) != history.owner())
        {
            Some(owner) => format!(
                "{url} also has the history {} of {owner}, so a restore must name one; give this backup an --owner",
                other.id
            ),
            None => format!(
                "the history {} reaches revision {}, and this cluster doesn't continue it: its own history begins at revision {first}. \
         Both are kept. To get the other data, restore with --history {0}. To keep this cluster's data, run \
         `raftery backup choose {quoted} --history={}`",
                other.id,
                other.highest_revision(),
                history.id
            ),
        };
        let (forks, mut facts) = (
            Vec::from_iter(rivals.iter().map(describe)),
            self.facts.lock(),
        );
        for fork in forks.iter().skip(facts.forks.len()) {
            place.note(&format!("Warning: {fork}"));
        }
        facts.forks = forks;
        facts.status.fork = rivals.last().map(|it| BackupFork {
            history: it.id.to_string(),
            revision: it.highest_revision(),
            cluster_revision: first,
        });
    }

    pub(super) fn show_downgrade(&self, place: &Workplace, fault: Option<String>) {
        let before = std::mem::replace(&mut self.facts.lock().downgrade, fault.clone());
        if let (None, Some(fault)) = (before, fault) {
            place.note(&format!("Warning: {fault}"));
        }
    }

    /// Takes this process's newest point, as the store has listed it.
    pub(super) fn show_clock(&self, point: Option<&Object>) {
        let lead = point.map(|it| it.name.time.duration_since(it.stored_at));
        self.facts.lock().wrong_clock = lead.filter(|lead| *lead > CLOCK_LEAD_MAX).map(|lead| format!(
"this host's clock is {} minutes ahead of the object storage's; correct the one that is wrong", lead.as_mins()));
    }

    pub(super) fn show_history(&self, history: &History) {
        let (span, flaws) = (history.spans().pop(), history.flaws());
        let mut facts = self.facts.lock();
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
        status.history = Some(history.id.to_string());
        status.revision = Some(span.last_revision);
        (status.recoverable_from, status.recoverable_until) =
            (Some(span.from), history.recovery_point());
        status.verified_at = history.verified_at();
        status.owner = history.owner().map(ToString::to_string);
    }

    /// The history of another cluster says nothing about this one's writes.
    pub(super) fn show_no_history(&self) {
        let mut facts = self.facts.lock();
        facts.flaws.clear();
        facts.forks.clear();
        facts.downgrade = None;
        facts.status = Status {
            phase: facts.status.phase,
            order: facts.status.order.take(),
            ..Status::default()
        };
    }

    pub(super) fn show_care(&self, care: &Care, is_readable: bool) {
        let mut facts = self.facts.lock();
        (facts.damage, facts.is_readable) = (care.damage().cloned().collect(), is_readable);
    }

    pub(super) fn count_written(&self, bytes: u64) {
        let mut facts = self.facts.lock();
        facts.written_bytes += bytes;
        facts.stored_bytes += bytes;
    }

    pub(super) fn count_history(&self) {
        self.facts.lock().histories_begun += 1;
    }
}

impl Task {
    fn name(self) -> &'static str {
        match self {
            Self::Restore => "The restore",
            Self::Start => "Access to the cluster and the bucket",
            Self::Upload => "The upload",
            Self::Watch => "The watch",
            Self::Read => "Reading the cluster",
            Self::Keep => "Taking and verifying base backups",
            Self::List => "The listing",
            Self::Delete => "Deleting expired backups",
            Self::LastWrite => "The verification of the last write",
        }
    }
}

impl Facts {
    fn status(&self) -> Status {
        let errors = self
            .failing
            .values()
            .chain(&self.forks)
            .chain(&self.downgrade)
            .chain(&self.wrong_clock)
            .chain(&self.flaws)
            .chain(&self.damage);
        let lag = self
            .status
            .recoverable_until
            .map(|until| Timestamp::now().duration_since(until).as_secs_f64());
        let errors = Vec::from_iter(errors.cloned());
        let lag_max = Status::lag_seconds_max(self.interval);
        let is_recent = lag.is_some_and(|lag| lag.abs() <= lag_max);
        Status {
            current: Some(self.is_readable && errors.is_empty() && is_recent),
            lag_seconds: lag.map(|lag| lag.max(0.0)),
            errors,
            order: self.status.order.clone().map(|answer| Answer {
                receipt: (self.receipt.as_ref()).and_then(|it| serde_json::to_string(it).ok()),
                hindrance: self.failing.values().next().cloned(),
                ..answer
            }),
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
                "The recovery point as a Unix time: all earlier writes can be restored. 0 if there is none",
                seconds(status.recoverable_until),
            ),
            (
                "verified_timestamp_seconds",
                "Unix time of the last test restore that matched the cluster's hash. 0 if there was none",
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
                "current",
                "1 if the recent writes can be restored with the encryption keys of this process",
                f64::from(status.current == Some(true)),
            ),
            (
                "forks",
                "Number of histories that conflict with this one until an administrator chooses between them",
                self.forks.len() as f64,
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
            ("failures", "Number of failed attempts", self.failures),
            (
                "written_bytes",
                "The size of the objects that this process has written",
                self.written_bytes,
            ),
            (
                "histories_begun",
                "Number of histories that this process has begun",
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
