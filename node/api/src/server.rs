//! Sockets, TLS, connections, limits and framing. Nothing here knows a service.

mod authority;
mod backlog;
pub(crate) mod bootstrap;
mod caller_address;
mod connection;
mod connection_stream;
pub(crate) mod deadline;
mod frame_head;
pub(crate) mod framing;
mod gathered;
mod guest;
pub(crate) mod gzip;
mod handshakes;
mod head_timer;
pub(crate) mod http1;
pub(crate) mod listen;
mod listener;
pub(crate) mod long_stream;
pub(crate) mod messages;
mod overload;
mod pings;
mod places;
pub(crate) mod port_metrics;
pub(crate) mod request_body;
pub(crate) mod shedding;
mod small_frames;
mod standby;
pub(crate) mod stream_move;
pub(crate) mod tls;
pub(crate) mod unread;
mod unread_frames;

#[cfg(test)]
mod gzip_test;

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request, Response};
use raftery_replica::handle::Handle;
use raftery_replica::memory::ConnectionMemory;
use raftery_tls::Remote;

/// Answers the requests of a port.
pub trait Services: Clone + Send + Sync + 'static {
    /// Returns the services for one connection. `client` is its verified certificate, and `address` its origin.
    #[must_use]
    fn for_connection(self, client: Option<Remote>, address: &str) -> Self;

    /// Returns the node if this is the client port.
    fn client_handle(&self) -> Option<&Handle>;

    /// Returns true if the client of a request should connect again, since its address may lead elsewhere by now.
    fn sends_away(&self, path: &str) -> bool;

    /// Returns the memory of this connection, if it counts towards a limit.
    fn connection_memory(&self) -> Option<&Arc<ConnectionMemory>>;

    /// Ends those streams of this connection that its client resumes on its next one.
    fn move_streams(&self);

    /// Answers a request.
    fn call(
        &self,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>, Infallible>> + Send + use<Self>;
}
