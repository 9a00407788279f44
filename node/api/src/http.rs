//! HTTP endpoints for health, metrics, the version and the ledger.
//!
//! | path | client port | metrics port | answer |
//! |---|---|---|---|
//! | `/health` | x | x | etcd's JSON; 503 if a linearizable read fails or an alarm is active |
//! | `/livez` | x | x | succeeds if the driver makes progress; never needs a quorum |
//! | `/readyz` | x | x | succeeds if this member can serve linearizable reads, is no learner, its data isn't corrupt, and its certificates are valid or no peer's are |
//! | `/trafficz` | x | x | for load balancers: like `/readyz`, and fails while this member sheds its clients |
//! | `/livez/CHECK`, `/readyz/CHECK` | x | x | one check of the two |
//! | `/version` | x | | etcd's JSON |
//! | `/metrics` | x | x | Prometheus text |
//! | `/ledger` | x | x | batches of verdicts and intervals as JSON |
//!
//! None of these needs a user when authentication is on, so none may show a key or a value. Only root and monitoring
//! get the metrics that name clients.
//!
//! The probe port is open to anyone. It has only `/livez`, `/readyz` and `/trafficz`, and tells no reasons. With
//! `--probe-metrics`, it also has `/metrics`, and if no client URL has TLS, `/health` and `/ledger`.
//!
//! Load balancers also ask with HEAD and OPTIONS, and HAProxy's default is `OPTIONS /`. They get the
//! status of a GET, so that they notice an unhealthy member.

mod checks;
mod metrics;
pub(crate) mod peer;
mod serving;

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use axum::extract::{Query, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, get, on, options};
use axum::{Extension, Json, Router};
use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, Shared};
use raftery_config::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
use raftery_ledger::{LedgerPage, MemberJson};
use raftery_raft::MemberId;
use raftery_replica::handle::{Handle, LedgerPart};
use raftery_state::auth::Login;
use raftery_tls::Remote;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use self::metrics::metrics_page;
pub(crate) use self::serving::{CannotServe, can_serve};
use self::serving::{linearizable_read, no_member};
use crate::server::shedding;
use crate::server::tls::NodeTls;
use crate::server::unread::UnreadAnswers;
use crate::unknown_path;

/// The methods of health checks. GET includes HEAD.
pub(crate) const CHECK: MethodFilter = MethodFilter::GET.or(MethodFilter::OPTIONS);
/// Shortest time between two readiness checks for the probe port, and between two pages of metrics.
const PROBE_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Number of ledger batches in an answer if the request has no limit.
const LEDGER_BATCHES_DEFAULT: usize = 1_000;
/// Limit on the number of ledger batches in an answer.
const LEDGER_BATCHES_MAX: usize = 10_000;

/// The HTTP endpoints of the client port, which also serves gRPC.
#[inline]
pub(crate) fn client_routes(handle: Handle, tls: NodeTls) -> Router {
    metrics_router(handle, tls).route("/version", on(CHECK, version))
}

/// Builds the metrics port. Must be called in a Tokio runtime.
#[inline]
pub fn metrics_router(handle: Handle, tls: NodeTls) -> Router {
    LazyLock::force(&metrics::STARTED_UNIX_S);
    let unread = UnreadAnswers::for_ledger(&handle);
    Router::new()
        .route("/", options(health).fallback(unknown_path))
        .route("/health", on(CHECK, health))
        .route("/livez", on(CHECK, checks::livez))
        .route("/livez/{check}", on(CHECK, checks::livez))
        .route("/readyz", on(CHECK, checks::readyz))
        .route("/readyz/{check}", on(CHECK, checks::readyz))
        .route("/trafficz", on(CHECK, checks::trafficz))
        .route("/metrics", get(metrics))
        .route("/ledger", get(ledger))
        .route_layer((Extension(unread), Extension(tls)))
        .with_state(handle)
}

/// Builds the probe port. Its connections always give way to new ones, so scrapers can't keep probes out.
#[inline]
pub fn probe_router(handle: Handle, tls: NodeTls) -> Router {
    let livez = |State(handle): State<Handle>| async move { probe_response(handle.is_alive()) };
    let (check, own_tls) = (Arc::new(SharedResult::default()), tls.clone());
    let readyz = |State(handle): State<Handle>| async move {
        let passes = checks::is_ready(handle, own_tls);
        probe_response(check.get(Instant::now(), passes.boxed()).await)
    };
    let is_ready = readyz.clone();
    let trafficz = |State(handle): State<Handle>| async move {
        match shedding::reason(&handle) {
            Some(_) => probe_response(false),
            None => is_ready(State(handle)).await,
        }
    };
    let (page, own_tls) = (Arc::new(SharedResult::default()), tls.clone());
    let metrics = |State(handle): State<Handle>| async move {
        let encoded = metrics_page(handle, own_tls, Login::Anonymous).boxed();
        metrics_response(page.get(Instant::now(), encoded).await)
    };
    let mut router = Router::new()
        .route("/livez", on(CHECK, livez))
        .route("/readyz", on(CHECK, readyz))
        .route("/trafficz", on(CHECK, trafficz));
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
    let reason = if handle.divergence().is_some() {
        Some(CannotServe::Quarantined.to_string())
    } else if let Some(name) = alarm {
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

/// The client port establishes a login. The metrics port knows only the certificate.
async fn metrics(
    State(handle): State<Handle>,
    Extension(tls): Extension<NodeTls>,
    login: Option<Extension<Login>>,
    client: Option<Extension<Remote>>,
) -> Response {
    let name = client
        .as_ref()
        .map_or("", |it| &it.certificate().common_name);
    let scraper = login.map_or_else(|| Login::of_certificate(name), |it| it.0);
    metrics_response(metrics_page(handle, tls, scraper).await)
}

fn metrics_response(page: Bytes) -> Response {
    let content_type = "text/plain; version=0.0.4; charset=utf-8";
    ([(header::CONTENT_TYPE, content_type)], page).into_response()
}

#[derive(Deserialize)]
struct LedgerQuery {
    /// Raft index of the first batch in the answer.
    #[serde(default)]
    from: u64,
    limit: Option<usize>,
    /// Number of the newest batches to return, instead of the batches from an index on.
    last: Option<usize>,
}

#[derive(Serialize)]
struct LedgerResponse {
    #[serde(flatten)]
    page: LedgerPage,
    /// The members that this process has seen leave, the latest first.
    former_members: Vec<MemberJson>,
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
        .view()
        .ledger_page(part, limit.min(LEDGER_BATCHES_MAX))
        .await
    {
        Ok(Some(page)) => {
            let page = LedgerResponse {
                page,
                former_members: handle.view().former_members(),
            };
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
