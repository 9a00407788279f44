//! HTTP endpoints for health, metrics, the version and the ledger.
//!
//! | path | client port | metrics port | answer |
//! |---|---|---|---|
//! | `/health` | x | x | etcd's JSON; 503 if a linearizable read fails or an alarm is active |
//! | `/livez` | x | x | succeeds if the driver makes progress; never needs a quorum |
//! | `/readyz` | x | x | succeeds if this member can serve linearizable reads, is no learner, has valid certificates and data isn't corrupt |
//! | `/version` | x | | etcd's JSON |
//! | `/metrics` | x | x | Prometheus text |
//! | `/ledger` | x | x | batches of verdicts and intervals as JSON |
//!
//! The probe port is open to anyone. It has only `/livez` and `/readyz`, and tells no reasons. With
//! `--probe-metrics`, it also has `/metrics`, and if no client URL has TLS, `/health` and `/ledger`.
//!
//! Load balancers also ask with HEAD and OPTIONS, and HAProxy's default is `OPTIONS /`. They get the
//! status of a GET, so that they notice an unhealthy member.

pub(crate) mod peer;

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, get, on, options};
use axum::{Extension, Json, Router};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, Shared};
use raftery_config::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use raftery_raft::{LogId, MemberId, RoleKind};
use raftery_replica::availability::Availability;
use raftery_replica::handle::{Handle, LedgerPart};
use raftery_replica::metrics::MetricsSnapshot;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use crate::server::tls::NodeTls;
use crate::server::unread::UnreadAnswers;
use crate::unknown_path;

/// The methods of health checks. GET includes HEAD.
pub(crate) const CHECK: MethodFilter = MethodFilter::GET.or(MethodFilter::OPTIONS);
/// Time in which a health check's linearizable read must succeed.
const HEALTH_READ_TIMEOUT: Duration = Duration::from_secs(1);
/// Shortest time between two readiness checks for the probe port, and between two pages of metrics.
const PROBE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Number of ledger batches in an answer if the request has no limit.
const LEDGER_BATCHES_DEFAULT: usize = 1_000;
/// Limit on the number of ledger batches in an answer.
const LEDGER_BATCHES_MAX: usize = 10_000;

/// The HTTP endpoints of the client port, which also serves gRPC.
pub(crate) fn client_routes(handle: Handle, tls: NodeTls) -> Router {
    metrics_router(handle, tls).route("/version", on(CHECK, version))
}

/// Builds the metrics port. Must be called in a Tokio runtime.
pub fn metrics_router(handle: Handle, tls: NodeTls) -> Router {
    let unread = UnreadAnswers::for_ledger(&handle);
    Router::new()
        .route("/", options(health).fallback(unknown_path))
        .route("/health", on(CHECK, health))
        .route("/livez", on(CHECK, livez))
        .route("/readyz", on(CHECK, readyz))
        .route("/metrics", get(metrics))
        .route("/ledger", get(ledger))
        .route_layer((Extension(unread), Extension(tls)))
        .with_state(handle)
}

/// Builds the probe port. Its connections always give way to new ones, so scrapers can't keep probes out.
pub fn probe_router(handle: Handle, tls: NodeTls) -> Router {
    let livez = |State(handle): State<Handle>| async move { probe_response(handle.is_alive()) };
    let (check, own_tls) = (Arc::new(SharedResult::default()), tls.clone());
    let readyz = |State(handle): State<Handle>| async move {
        let passes = async move { all_pass(&readiness_checks(&handle, &own_tls).await) };
        probe_response(check.get(Instant::now(), passes.boxed()).await)
    };
    let (page, own_tls) = (Arc::new(SharedResult::default()), tls.clone());
    let metrics = |State(handle): State<Handle>| async move {
        let encoded = metrics_page(handle, own_tls).boxed();
        metrics_response(page.get(Instant::now(), encoded).await)
    };
    let mut router = Router::new()
        .route("/livez", on(CHECK, livez))
        .route("/readyz", on(CHECK, readyz));
    let config = handle.config();
    if config.probe_metrics {
        router = router.route("/metrics", get(metrics));
        if !config.listen_client_urls.iter().any(|url| url.is_https()) {
            router = router
                .route("/health", on(CHECK, health))
                .route("/ledger", get(ledger))
                .route_layer((
                    Extension(UnreadAnswers::for_ledger(&handle)),
                    Extension(tls),
                ));
        }
    }
    router.with_state(handle)
}

/// The latest result of some work, and when that began. Requests share it, so that strangers can't keep the
/// node busy or fill the clients' queue with reads, not even by cancelling their requests.
#[derive(Default)]
struct SharedResult<T>(Mutex<Option<(Instant, Shared<Work<T>>)>>);

type Work<T> = BoxFuture<'static, T>;

impl<T: Clone> SharedResult<T> {
    /// Runs `work` only if the latest result is too old.
    async fn get(&self, now: Instant, work: Work<T>) -> T {
        let shared = {
            let mut latest = self.0.lock().await;
            latest.take_if(|(began, _)| *began + PROBE_CHECK_INTERVAL <= now);
            latest.get_or_insert_with(|| (now, work.shared())).1.clone()
        };
        shared.await
    }
}

fn probe_response(is_ok: bool) -> (StatusCode, &'static str) {
    if is_ok {
        (StatusCode::OK, "ok")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "not ok")
    }
}

/// Why a node can't serve clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CannotServe {
    #[error("the node's driver makes no progress")]
    Stuck,
    #[error("this node has no identity yet")]
    Blank,
    #[error("this member's data is a copy from another address, and waits to be recovered")]
    Moved,
    #[error("the cluster is being bootstrapped and does not serve clients yet")]
    NotOpen,
    #[error("the cluster is waiting for an import to finish")]
    Importing,
    #[error("no leader")]
    NoLeader,
    #[error("this member is catching up with the cluster")]
    CatchingUp,
    #[error("this member cannot keep up with the cluster")]
    Behind,
}

/// Checks whether this node can serve clients, without asking other members.
pub(crate) fn can_serve(handle: &Handle) -> Result<(), CannotServe> {
    if handle.is_importing() {
        return Err(CannotServe::Importing);
    }
    takes_part(handle)
}

/// Like [`can_serve`], but an import counts as serving.
fn takes_part(handle: &Handle) -> Result<(), CannotServe> {
    if !handle.is_alive() {
        return Err(CannotServe::Stuck);
    }
    let raft = handle.status().ok_or_else(|| no_member(handle))?;
    if !handle.is_importing() && !handle.is_open() {
        return Err(CannotServe::NotOpen);
    }
    if raft.leader.is_none() {
        return Err(CannotServe::NoLeader);
    }
    match handle.availability() {
        Availability::Serving | Availability::Leaderless => Ok(()),
        Availability::CatchingUp => Err(CannotServe::CatchingUp),
        Availability::Behind => Err(CannotServe::Behind),
    }
}

/// Returns why the node runs no member.
fn no_member(handle: &Handle) -> CannotServe {
    (handle.moved()).map_or(CannotServe::Blank, |_| CannotServe::Moved)
}

/// Confirms with a quorum that a linearizable read is possible. Otherwise returns the reason as text for
/// users.
async fn linearizable_read(handle: &Handle) -> Result<(), String> {
    match tokio::time::timeout(HEALTH_READ_TIMEOUT, handle.linearizable_barrier()).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!(
            "a linearizable read took more than {} ms",
            HEALTH_READ_TIMEOUT.as_millis()
        )),
    }
}

/// Query parameters of `/health`.
#[derive(Debug, PartialEq, Eq)]
struct HealthQuery {
    /// Checks this member only, so that no leader is needed.
    serializable: bool,
    /// Names of alarms in spite of which a member is reported as healthy.
    excluded_alarms: Vec<String>,
}

impl HealthQuery {
    /// As in etcd, `serializable` is false unless its value is `true`, and unknown alarms are ignored.
    fn new(pairs: Vec<(String, String)>) -> Self {
        let serializable = ("serializable".to_owned(), "true".to_owned());
        Self {
            serializable: pairs.contains(&serializable),
            excluded_alarms: pairs
                .into_iter()
                .filter_map(|(name, value)| (name == "exclude").then_some(value))
                .collect(),
        }
    }
}

/// Answers with etcd's JSON, which load balancers and scripts parse.
async fn health(
    State(handle): State<Handle>,
    Query(pairs): Query<Vec<(String, String)>>,
) -> Response {
    let query = HealthQuery::new(pairs);
    let me = MemberId(handle.header().member_id);
    let alarms = handle.alarms().affecting(me);
    let mut alarm_names = alarms.iter().map(|alarm| alarm.kind.to_string());
    let alarm = alarm_names.find(|name| !query.excluded_alarms.contains(name));
    let reason = if let Some(name) = alarm {
        Some(format!("ALARM {name}"))
    } else if query.serializable {
        match can_serve(&handle) {
            Ok(()) | Err(CannotServe::NoLeader) => None,
            Err(other) => Some(other.to_string()),
        }
    } else {
        match can_serve(&handle) {
            Err(CannotServe::NoLeader) => Some("RAFT NO LEADER".to_owned()),
            Err(other) => Some(other.to_string()),
            Ok(()) => linearizable_read(&handle)
                .await
                .err()
                .map(|e| format!("RANGE ERROR:{e}")),
        }
    };
    #[derive(Serialize)]
    struct Health {
        health: &'static str,
        reason: String,
    }
    let (status, health) = match reason {
        None => (
            StatusCode::OK,
            Health {
                health: "true",
                reason: String::new(),
            },
        ),
        Some(reason) => (
            StatusCode::SERVICE_UNAVAILABLE,
            Health {
                health: "false",
                reason,
            },
        ),
    };
    (status, Json(health)).into_response()
}

#[derive(Deserialize)]
struct ProbeQuery {
    verbose: Option<String>,
}

/// The name of a check, and its result with the reason for a failure.
type CheckResult = (&'static str, Result<(), String>);

/// Checks this process only. If there is no quorum, restarting the node would not help.
async fn livez(State(handle): State<Handle>, query: Query<ProbeQuery>) -> Response {
    let driver = if handle.is_alive() {
        Ok(())
    } else {
        Err(CannotServe::Stuck.to_string())
    };
    checks_response("livez", &[("driver", driver)], query.verbose.is_some())
}

async fn readyz(
    State(handle): State<Handle>,
    Extension(tls): Extension<NodeTls>,
    query: Query<ProbeQuery>,
) -> Response {
    let checks = readiness_checks(&handle, &tls).await;
    checks_response("readyz", &checks, query.verbose.is_some())
}

async fn readiness_checks(handle: &Handle, tls: &NodeTls) -> Vec<CheckResult> {
    // An importer reaches the members of a RaftCluster through its Service, and rollouts wait for ready pods.
    let serving = match handle.is_managed() {
        true => takes_part(handle),
        false => can_serve(handle),
    };
    let mut checks: Vec<CheckResult> = vec![("serving", serving.map_err(|e| e.to_string()))];
    // Without a leader, the read would only run into its timeout.
    if all_pass(&checks) {
        checks.push(("linearizable_read", linearizable_read(handle).await));
    }
    let is_learner = handle
        .status()
        .is_some_and(|raft| raft.role == RoleKind::Learner);
    let non_learner = if is_learner {
        Err("not supported for learner".to_owned())
    } else {
        Ok(())
    };
    checks.push(("non_learner", non_learner));
    let is_corrupt = handle.alarms().refuses_write(false).is_some();
    let data_corruption = if is_corrupt {
        Err("alarm activated: CORRUPT".to_owned())
    } else {
        Ok(())
    };
    checks.push(("data_corruption", data_corruption));
    checks.push(("certificates", tls.check_ready()));
    checks
}

fn all_pass(checks: &[CheckResult]) -> bool {
    checks.iter().all(|(_, result)| result.is_ok())
}

/// Formats checks as etcd does. All checks are listed if the client asks for it or if one fails.
fn checks_response(name: &str, checks: &[CheckResult], is_verbose: bool) -> Response {
    let is_ok = all_pass(checks);
    let mut text = String::new();
    if is_verbose || !is_ok {
        for (check, result) in checks {
            let _ = match result {
                Ok(()) => writeln!(text, "[+]{check} ok"),
                Err(reason) => writeln!(text, "[-]{check} failed: {reason}"),
            };
        }
    }
    if is_ok {
        text.push_str("ok\n");
        (StatusCode::OK, text).into_response()
    } else {
        let _ = writeln!(text, "{name} check failed");
        (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
    }
}

pub(crate) async fn version() -> Response {
    #[derive(Serialize)]
    struct Version {
        etcdserver: &'static str,
        etcdcluster: &'static str,
        storage: &'static str,
    }
    Json(Version {
        etcdserver: ETCD_VERSION,
        etcdcluster: ETCD_CLUSTER_VERSION,
        storage: ETCD_CLUSTER_VERSION,
    })
    .into_response()
}

async fn metrics(State(handle): State<Handle>, Extension(tls): Extension<NodeTls>) -> Response {
    metrics_response(metrics_page(handle, tls).await)
}

async fn metrics_page(handle: Handle, tls: NodeTls) -> Bytes {
    for port in tls.ports() {
        port.update_metrics(handle.metrics());
    }
    handle
        .metrics()
        .set_mirrored(&metrics_snapshot(&handle).await);
    handle.metrics().encode().into()
}

fn metrics_response(page: Bytes) -> Response {
    let content_type = "text/plain; version=0.0.4; charset=utf-8";
    ([(header::CONTENT_TYPE, content_type)], page).into_response()
}

/// Collects the values of gauges, which are updated only when the metrics are read.
async fn metrics_snapshot(handle: &Handle) -> MetricsSnapshot {
    let Some(raft) = handle.status() else {
        return MetricsSnapshot::default();
    };
    let ledger = handle.ledger_status().await;
    let scores = &ledger.scores;
    let score = scores.get(&raft.id.0).map(|(score, _)| score);
    MetricsSnapshot {
        has_leader: raft.leader.is_some(),
        is_leader: raft.role == RoleKind::Leader,
        is_learner: raft.role == RoleKind::Learner,
        term: raft.term.0,
        last_entry: LogId {
            term: raft.last_term,
            index: raft.last_index,
        },
        commit_index: raft.commit.0,
        applied_index: raft.applied.0,
        db_bytes: handle.db_bytes(),
        store_file_bytes: handle.store_file_bytes(),
        is_caught_up: handle.availability() == Availability::Serving,
        quota_bytes: handle.quota_bytes(),
        leases: handle.lease_count(),
        cluster_version: handle.cluster_version().0,
        score: score.map_or(0, |score| score.slow().into()),
        fast_score: score.map_or(0, |score| score.fast().into()),
        ledger_last_index: ledger.last_index,
        ledger_exported_index: ledger.exported_index,
        ledger_pending: ledger.pending,
        ledger_is_failing: ledger.error.is_some(),
        ledger_lost: ledger.lost,
    }
}

#[derive(Deserialize)]
struct LedgerQuery {
    /// Raft index of the first batch in the answer.
    #[serde(default)]
    from: u64,
    /// Limit on the number of batches.
    limit: Option<usize>,
    /// Number of the newest batches to return, instead of the batches from an index on.
    last: Option<usize>,
}

/// Answers with the batches that this member has applied, oldest first, and the members' scores.
/// Clusters without a MongoDB read their ledger here.
async fn ledger(
    State(handle): State<Handle>,
    Extension(unread): Extension<UnreadAnswers>,
    query: Query<LedgerQuery>,
) -> Response {
    let (part, limit) = match query.last {
        Some(last) => (LedgerPart::Last, last),
        None => (
            LedgerPart::From(query.from),
            query.limit.unwrap_or(LEDGER_BATCHES_DEFAULT),
        ),
    };
    match handle
        .ledger_page(part, limit.min(LEDGER_BATCHES_MAX))
        .await
    {
        Ok(Some(page)) => {
            let (head, body) = Json(page).into_response().into_parts();
            match axum::body::to_bytes(body, usize::MAX).await {
                Ok(json) => Response::from_parts(head, unread.body(vec![json], None)),
                Err(error) => {
                    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response()
                }
            }
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
        Ok(None) => (
            StatusCode::SERVICE_UNAVAILABLE,
            no_member(&handle).to_string(),
        )
            .into_response(),
    }
}

#[cfg(test)]
mod http_test;
