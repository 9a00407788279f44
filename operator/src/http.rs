//! Serves health checks and metrics.

mod server;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use kube::runtime::reflector::Store;

pub(crate) use self::server::{load_tls, serve};
use crate::kubernetes::WatchedCluster;
use crate::metrics::Metrics;

/// The controllers count as stuck if no reconciliation ends for this long. One that fails also
/// ends: a restart would not bring the API server back.
const STUCK_AFTER: Duration = Duration::from_secs(180);

/// State of the HTTP endpoints.
#[derive(Clone, Default)]
pub(crate) struct HttpEndpoints {
    metrics: Arc<Metrics>,
    ready: Arc<AtomicBool>,
    activity: Arc<Mutex<Activity>>,
}

#[derive(Default)]
struct Activity {
    /// The RaftClusters of each controller. Empty unless this replica leads.
    clusters: Vec<Store<WatchedCluster>>,
    /// The first health check since the last reconciliation at which there were RaftClusters.
    overdue_since: Option<Instant>,
}

impl HttpEndpoints {
    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// Reports this replica as ready: it leads, or waits to take over.
    pub(crate) fn set_ready(&self) {
        self.ready.store(true, Ordering::Relaxed);
    }

    /// Lets the health check fail if these RaftClusters are not reconciled.
    pub(crate) fn expect_reconciliations(&self, clusters: Store<WatchedCluster>) {
        self.activity().clusters.push(clusters);
    }

    pub(crate) fn record_reconciliation(&self) {
        self.activity().overdue_since = None;
    }

    pub(crate) fn set_is_leader(&self, leads: bool) {
        self.metrics.set_is_leader(leads);
        *self.activity() = Activity::default();
    }

    pub(crate) fn probes_router(&self, with_metrics: bool) -> Router {
        let probes = Router::new()
            .route("/livez", get(livez))
            .route("/healthz", get(livez))
            .route("/readyz", get(readyz))
            .with_state(self.clone());
        if with_metrics {
            probes.merge(self.metrics_router())
        } else {
            probes
        }
    }

    pub(crate) fn metrics_router(&self) -> Router {
        Router::new()
            .route("/metrics", get(metrics))
            .with_state(self.clone())
    }

    /// The conditions come from the cache, so a deleted cluster and a replica that only waits have
    /// none. The lock keeps two scrapes apart.
    fn metrics_text(&self) -> String {
        let activity = self.activity();
        let clusters = Vec::from_iter(activity.clusters.iter().flat_map(Store::state));
        let readable = clusters
            .iter()
            .filter_map(|cluster| cluster.0.as_ref().ok());
        self.metrics.set_conditions(readable);
        self.metrics.text()
    }

    fn is_stuck(&self, now: Instant) -> bool {
        let mut activity = self.activity();
        if activity.clusters.iter().all(Store::is_empty) {
            activity.overdue_since = None;
            return false;
        }
        now - *activity.overdue_since.get_or_insert(now) >= STUCK_AFTER
    }

    fn activity(&self) -> MutexGuard<'_, Activity> {
        self.activity.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn livez(State(endpoints): State<HttpEndpoints>) -> impl IntoResponse {
    if endpoints.is_stuck(Instant::now()) {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "no reconciliation has finished for minutes\n",
        )
    } else {
        (StatusCode::OK, "ok\n")
    }
}

async fn readyz(State(endpoints): State<HttpEndpoints>) -> impl IntoResponse {
    if endpoints.ready.load(Ordering::Relaxed) {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "starting\n")
    }
}

async fn metrics(State(endpoints): State<HttpEndpoints>) -> impl IntoResponse {
    let content_type = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    (
        [(header::CONTENT_TYPE, content_type)],
        endpoints.metrics_text(),
    )
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::Request;
    use kube::runtime::{reflector, watcher::Event};
    use serde_json::json;
    use tower::ServiceExt;

    use super::*;

    #[tokio::test]
    async fn the_probe_port_serves_metrics_only_on_request() {
        for (with_metrics, path, status) in [
            (false, "/healthz", StatusCode::OK),
            (false, "/metrics", StatusCode::NOT_FOUND),
            (true, "/metrics", StatusCode::OK),
            (true, "/livez", StatusCode::OK),
        ] {
            let router = HttpEndpoints::default().probes_router(with_metrics);
            let request = Request::get(path).body(Body::empty()).unwrap();
            assert_eq!(router.oneshot(request).await.unwrap().status(), status);
        }
    }

    #[test]
    fn only_the_leader_reports_conditions_of_existing_clusters() {
        let endpoints = HttpEndpoints::default();
        let (store, mut writer) = reflector::store();
        endpoints.expect_reconciliations(store);
        let cluster = |status: &str, reason: &str| -> WatchedCluster {
            let condition = json!({"type": "Stalled", "status": status, "reason": reason,
                "message": "", "lastTransitionTime": "2027-01-05T10:00:00Z"});
            let cluster = json!({"metadata": {"name": "demo", "namespace": "shop"}, "spec": {},
                "status": {"conditions": [condition]}});
            serde_json::from_value(cluster).unwrap()
        };
        let series = || {
            let text = endpoints.metrics_text();
            let prefix = "raftery_operator_cluster_condition";
            String::from_iter(text.lines().filter_map(|line| line.strip_prefix(prefix)))
        };
        let labels = r#"raftcluster_namespace="shop",raftcluster="demo",condition="Stalled""#;
        for (status, reason, value) in [("True", "A", 1), ("False", "B", 0), ("Unknown", "C", -1)] {
            writer.apply_watcher_event(&Event::Apply(cluster(status, reason)));
            assert_eq!(
                series(),
                format!("{{{labels},reason=\"{reason}\"}} {value}")
            );
        }
        writer.apply_watcher_event(&Event::Delete(cluster("True", "A")));
        assert_eq!(series(), "");
        writer.apply_watcher_event(&Event::Apply(cluster("True", "A")));
        endpoints.set_is_leader(false);
        assert_eq!(series(), "");
    }

    #[test]
    fn only_a_leader_that_neglects_clusters_is_stuck() {
        let (endpoints, start) = (HttpEndpoints::default(), Instant::now());
        let is_stuck = |periods: u32| endpoints.is_stuck(start + STUCK_AFTER * periods);
        let (store, mut writer) = reflector::store();
        endpoints.expect_reconciliations(store);
        assert_eq!([0, 1].map(is_stuck), [false, false]);
        let cluster = json!({"metadata": {"name": "demo"}, "spec": {}});
        writer.apply_watcher_event(&Event::Apply(serde_json::from_value(cluster).unwrap()));
        assert_eq!([2, 3].map(is_stuck), [false, true]);
        endpoints.record_reconciliation();
        assert_eq!([4, 5].map(is_stuck), [false, true]);
        endpoints.set_is_leader(false);
        assert_eq!([6, 7].map(is_stuck), [false, false]);
    }
}
