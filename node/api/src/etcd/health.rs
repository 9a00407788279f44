//! The gRPC health service `grpc.health.v1`. It reports whether this node can serve clients, without
//! asking other members.

use std::collections::BTreeMap;
use std::future::ready;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures::Stream;
use futures::stream::{self, BoxStream, StreamExt};
use raftery_proto::codec::LeanCodec;
use raftery_replica::handle::Handle;
use tonic::server::Grpc;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::http::{self, CannotServe};

/// Interval at which the status is checked for clients that watch it.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) struct HealthService {
    pub(super) handle: Handle,
}

/// The answer of `List`: the status of each service by its name.
#[derive(prost::Message)]
struct HealthListResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    statuses: BTreeMap<String, HealthCheckResponse>,
}

/// Builds the route of `List`, which tonic-health lacks. As in etcd, it names only the whole server.
#[inline]
pub(crate) fn list_route(handle: Handle) -> Router {
    let list = tower::service_fn(move |_: Request<()>| {
        let statuses = [(String::new(), health_response(serving_status(&handle)))].into();
        ready(Ok(Response::new(HealthListResponse { statuses })))
    });
    let serve = |request: axum::extract::Request| async move {
        Grpc::new(LeanCodec::default()).unary(list, request).await
    };
    Router::new().route("/grpc.health.v1.Health/List", post(serve))
}

/// As in etcd, a member without a leader is healthy: it serves some reads, and restarting it doesn't help.
fn serving_status(handle: &Handle) -> ServingStatus {
    match http::can_serve(handle) {
        Ok(()) | Err(CannotServe::NoLeader) => ServingStatus::Serving,
        Err(_) => ServingStatus::NotServing,
    }
}

fn health_response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse {
        status: status.into(),
    }
}

/// Yields the present status, then every change.
fn status_changes(handle: Handle) -> impl Stream<Item = ServingStatus> {
    stream::unfold((handle, None), |(handle, last)| async move {
        let mut now = serving_status(&handle);
        while last == Some(now) {
            tokio::time::sleep(WATCH_INTERVAL).await;
            now = serving_status(&handle);
        }
        Some((now, (handle, Some(now))))
    })
}

#[tonic::async_trait]
impl Health for HealthService {
    #[inline]
    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        if !request.into_inner().service.is_empty() {
            return Err(Status::not_found("unknown service"));
        }
        Ok(Response::new(health_response(serving_status(&self.handle))))
    }

    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    #[inline]
    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let statuses = if request.into_inner().service.is_empty() {
            status_changes(self.handle.clone()).boxed()
        } else {
            // The protocol requires that the stream stays open.
            stream::once(async { ServingStatus::ServiceUnknown })
                .chain(stream::pending())
                .boxed()
        };
        Ok(Response::new(
            statuses.map(|status| Ok(health_response(status))).boxed(),
        ))
    }
}
