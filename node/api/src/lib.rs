//! The network API of a node: etcd's gRPC services, the admin service, the service for peers, and HTTP
//! endpoints for health, metrics and the ledger.
//!
//! This crate validates requests and converts between protobuf messages and Rust types. Every service
//! forwards its calls to a [`Handle`], the API of the running member.
//!
//! ```text
//! client ── gateway ── service ── convert ──> Handle
//!    ^                                └── grpc_status <──┘
//! ```

mod admin;
mod admission;
mod auth;
mod cluster;
mod connection;
mod contest;
mod convert;
mod deadline;
mod election;
mod gateway;
mod gzip;
mod handshakes;
mod health;
mod http;
mod import;
mod kv;
mod large;
mod lease;
mod listen;
mod lock;
mod long_stream;
mod maintenance;
mod messages;
mod peer_http;
mod peers;
mod pings;
mod places;
mod range_stream;
mod request_body;
mod slow;
mod small_call;
mod standby;
mod tls;
mod unread;
mod watch;

#[cfg(test)]
mod fuzz_test;
#[cfg(test)]
mod gzip_test;
#[cfg(test)]
mod kv_test;
#[cfg(test)]
mod lease_test;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod watch_test;

use std::sync::Arc;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{map_request_with_state, map_response};
use axum::response::{IntoResponse, Response};
use raftery_config::NodeConfig;
use raftery_proto::admin::admin_server::AdminServer;
use raftery_proto::etcdserverpb::auth_server::AuthServer;
use raftery_proto::etcdserverpb::cluster_server::ClusterServer;
use raftery_proto::etcdserverpb::kv_server::KvServer;
use raftery_proto::etcdserverpb::lease_server::LeaseServer;
use raftery_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use raftery_proto::imports::import_server::ImportServer;
use raftery_proto::peer::peer_server::PeerServer;
use raftery_proto::v3electionpb::election_server::ElectionServer;
use raftery_proto::v3lockpb::lock_server::LockServer;
use raftery_replica::handle::Handle;
use raftery_replica::memory::{MESSAGE_OVERHEAD_BYTES_MAX, MemoryPlan};
use raftery_replica::transport::FRAME_BYTES_MAX;
use raftery_state::command::COMMAND_BYTES_MAX;
use tonic::Status;
use tonic::service::Routes;
use tonic_health::pb::health_server::HealthServer;

pub use self::gateway::ServiceRouter;
pub use self::http::{metrics_router, probe_router};
pub use self::import::{import_source, import_step};
pub use self::listen::{ListenError, Port};
pub use self::peers::BootstrapInfo;
use self::peers::PeerService;
use self::request_body::{RequestMemory, limit_arrival};
pub use self::tls::{NodeTls, PortTls};
use self::unread::UnreadAnswers;

/// Size limit for gRPC answers: etcd's clients accept no larger ones.
const ANSWER_BYTES_MAX: usize = i32::MAX as usize;
/// Size limit for requests of the Lease service, which contain only numbers.
const LEASE_MESSAGE_BYTES_MAX: usize = 4 << 10;

/// Builds the client port: etcd's services, gRPC health checks, and HTTP endpoints unless these have a
/// port of their own. Like the other functions for ports, it must be called in a Tokio runtime.
pub fn client_service_router(handle: Handle, tls: NodeTls) -> ServiceRouter {
    let plan = MemoryPlan::new(handle.config());
    plan.log(handle.config());
    let unread = UnreadAnswers::new("unread_answers", plan.unread_answers, handle.metrics());
    let message_bytes_max = message_bytes_max(handle.config());
    let kv = Arc::new(kv::KvService::new(handle.clone(), unread.clone()));
    let kv_server = KvServer::from_arc(Arc::clone(&kv))
        .max_decoding_message_size(message_bytes_max)
        .max_encoding_message_size(ANSWER_BYTES_MAX);
    let cluster = ClusterServer::new(cluster::ClusterService::new(handle.clone()));
    let lease = LeaseServer::new(lease::LeaseService::new(handle.clone(), unread.clone()))
        .max_decoding_message_size(LEASE_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(ANSWER_BYTES_MAX);
    let contests = contest::Contests::new(handle.clone());
    let locks = LockServer::new(lock::LockService(contests.clone()))
        .max_decoding_message_size(message_bytes_max);
    let elections = ElectionServer::new(election::ElectionService(contests, unread))
        .max_decoding_message_size(message_bytes_max);
    let maintenance = MaintenanceServer::new(maintenance::MaintenanceService::new(handle.clone()));
    let import = ImportServer::new(import::ImportService(handle.clone()))
        .max_decoding_message_size(COMMAND_BYTES_MAX);
    let health = HealthServer::new(health::HealthService::new(handle.clone()));
    let http = if handle.config().listen_client_http_urls.is_empty() {
        http::client_routes(handle.clone(), tls)
    } else {
        Router::new()
    };
    let others = Routes::new(cluster)
        .add_service(lease)
        .add_service(maintenance)
        .add_service(import)
        .add_service(locks)
        .add_service(elections)
        .add_service(health)
        .add_service(AuthServer::new(auth::AuthService(handle.clone())))
        .into_axum_router()
        .layer(map_response(async |response| large::to_axum(response)))
        .merge(watch::routes(handle.clone()))
        .merge(http)
        .fallback(unknown_path);
    ServiceRouter::with_kv(handle, kv, kv_server, others)
}

/// Returns the size limit for the messages of clients.
fn message_bytes_max(config: &NodeConfig) -> usize {
    config.max_request_bytes + MESSAGE_OVERHEAD_BYTES_MAX
}

/// Builds the port for clients that use only HTTP.
pub fn client_http_router(handle: Handle, tls: NodeTls) -> Router {
    http::client_routes(handle, tls).fallback(unknown_path)
}

/// Builds the peer port.
pub fn peer_router(handle: Handle, bootstrap: BootstrapInfo) -> Router {
    let http = peer_http::routes(handle.clone());
    let bytes = MemoryPlan::new(handle.config()).peer_requests;
    let memory = RequestMemory::new("peer_requests", bytes, handle.metrics());
    let service = PeerServer::new(PeerService::new(handle, bootstrap))
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(FRAME_BYTES_MAX);
    Routes::new(service)
        .into_axum_router()
        .merge(http)
        .fallback(unknown_path)
        .layer(map_request_with_state(memory, limit_arrival))
}

/// Builds the admin port. Its TLS handshake decides who may call.
pub fn admin_router(handle: Handle, tls: NodeTls) -> Router {
    let bytes = MemoryPlan::new(handle.config()).admin_requests;
    let memory = RequestMemory::new("admin_requests", bytes, handle.metrics());
    Routes::new(AdminServer::new(admin::AdminService::new(handle, tls)))
        .into_axum_router()
        .fallback(unknown_path)
        .layer(map_request_with_state(memory, limit_arrival))
}

/// Answers requests for unknown paths. gRPC clients need the gRPC status `Unimplemented`, since etcd's
/// clients then try other methods.
async fn unknown_path(headers: HeaderMap) -> Response {
    let content_type = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    if content_type.is_some_and(|text| text.starts_with("application/grpc")) {
        Status::unimplemented("unknown service or method").into_http::<axum::body::Body>()
    } else {
        (StatusCode::NOT_FOUND, "404 page not found\n").into_response()
    }
}
