//! The network API of a node: etcd's gRPC services, the admin service, the service for peers, and HTTP
//! endpoints for health, metrics and the ledger.
//!
//! This crate validates requests and converts between protobuf messages and Rust types. Services reach keys
//! only through the `Client` that the entrance gives them.
//!
//! ```text
//! client ── server ── router ─┬──────────┬─ entrance ── etcd's services ──> Client
//!                             └── json ──┘
//! ```
//!
//! `#[inline]` marks the services and routes that are not busy under load. Such functions, and the generic code that
//! they use, are compiled in the crate that calls them. The development build does not optimise that crate.

mod admin;
mod entrance;
mod etcd;
mod http;
mod journal;
mod json;
mod memory_monitor;
mod methods;
mod peers;
mod process;
mod quarantine;
mod router;
mod server;
mod trace;

#[cfg(test)]
mod fuzz_test;
#[cfg(test)]
mod rights_test;
#[cfg(test)]
mod testing;

use axum::Router;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::map_request_with_state;
use axum::response::{IntoResponse, Response};
use raftery_login::JwtKeys;
use raftery_proto::admin::admin_server::AdminServer;
use raftery_proto::peer::peer_server::PeerServer;
use raftery_replica::handle::Handle;
use raftery_replica::memory::MemoryUse;
use raftery_replica::transport::FRAME_BYTES_MAX;
use tonic::Status;
use tonic::service::Routes;

use self::entrance::Entrance;
pub use self::etcd::import::{import_source, import_step};
pub use self::http::{metrics_router, probe_router};
pub use self::memory_monitor::monitor_memory;
pub use self::peers::BootstrapInfo;
use self::peers::PeerService;
pub use self::router::ServiceRouter;
pub use self::server::Services;
pub use self::server::listen::{AcceptLoop, ListenError, Port, SocketFile};
use self::server::request_body::{RequestMemory, limit_arrival};
pub use self::server::tls::{NodeTls, PortTls};

/// Builds the client port: etcd's services and gRPC health checks, and the JSON gateway and the HTTP endpoints unless
/// these have [a port of their own](ServiceRouter::for_http_port). Like the other functions for ports, it must be
/// called in a Tokio runtime.
#[inline]
pub fn client_service_router(handle: Handle, tls: NodeTls, jwt: Option<JwtKeys>) -> ServiceRouter {
    let http = client_http_router(handle.clone(), tls.clone());
    ServiceRouter::for_clients(Entrance::new(handle, tls, jwt, http))
}

/// Builds the HTTP endpoints for clients, apart from the JSON gateway.
#[inline]
fn client_http_router(handle: Handle, tls: NodeTls) -> Router {
    http::client_routes(handle, tls).fallback(unknown_path)
}

/// Builds the peer port.
pub fn peer_router(handle: Handle, bootstrap: BootstrapInfo) -> Router {
    let http = http::peer::routes(handle.clone());
    let memory = RequestMemory(handle.client_memory().pool(MemoryUse::PeerRequests));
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
#[inline]
pub fn admin_router(handle: Handle, tls: NodeTls) -> Router {
    let memory = RequestMemory(handle.client_memory().pool(MemoryUse::AdminRequests));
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
