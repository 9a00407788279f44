//! Passes the requests on each port to the services. On the client port, nearly every call is for the KV
//! service, so these calls bypass the router.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use futures::TryFutureExt;
use raftery_config::NodeConfig;
use raftery_proto::etcdserverpb::kv_server::KvServer;
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use tonic::Status;
use tower::Service;

use crate::admission::{Admission, unless_behind};
use crate::kv::{KvService, encoded_request_check};
use crate::large;
use crate::long_stream::{StreamPlaces, is_long_stream, requires_leader};
use crate::message_bytes_max;
use crate::request_body::{
    RequestMemory, complete_at_end, limit_incomplete_messages, limit_stalls,
};
use crate::slow::{SlowRequests, Timed};
use crate::small_call::{self, Call};

/// Path prefix of most of etcd's services.
const ETCD_PREFIX: &str = "/etcdserverpb.";
/// Path prefixes of the services for locks and elections. They execute several requests for each of theirs.
const CONTEST_PREFIXES: [&str; 2] = ["/v3lockpb.", "/v3electionpb."];
/// Path prefix of etcd's KV service.
const KV_PREFIX: &str = "/etcdserverpb.KV/";

/// The services of one port. All ports use this type, so that the HTTP server is compiled only once.
#[derive(Clone)]
pub struct ServiceRouter {
    /// The services of the client port only; `None` on all other ports.
    client: Option<ClientPort>,
    others: Router,
}

#[derive(Clone)]
struct ClientPort {
    handle: Handle,
    kv: Arc<KvService>,
    kv_server: KvServer<KvService>,
    memory: RequestMemory,
    slow: SlowRequests,
    places: StreamPlaces,
}

type Answer = Response<tonic::body::Body>;

impl ServiceRouter {
    /// Creates the gateway of any port except the client port. `router` handles all requests.
    pub fn new(router: Router) -> Self {
        Self {
            client: None,
            others: router,
        }
    }

    /// Creates the gateway of the client port. `kv` handles etcd's KV service, `others` all other
    /// requests.
    pub(crate) fn with_kv(
        handle: Handle,
        kv: Arc<KvService>,
        kv_server: KvServer<KvService>,
        others: Router,
    ) -> Self {
        let slow = SlowRequests::new(handle.config().warning_unary_request_duration);
        let places = StreamPlaces::new(handle.config());
        Self {
            client: Some(ClientPort {
                handle,
                kv,
                kv_server,
                memory: RequestMemory::new(),
                slow,
                places,
            }),
            others,
        }
    }

    /// Creates the gateway for one connection of this port.
    pub(crate) fn for_connection(mut self) -> Self {
        if let Some(client) = &mut self.client {
            client.places = StreamPlaces::new(client.handle.config());
        }
        self
    }

    /// Returns the node's settings if this is the client port.
    pub(crate) fn client_config(&self) -> Option<&NodeConfig> {
        self.client.as_ref().map(|client| client.handle.config())
    }

    /// Returns the node if this is the client port.
    pub(crate) fn client_handle(&self) -> Option<&Handle> {
        self.client.as_ref().map(|client| &client.handle)
    }

    /// Passes a request to its service, and measures it on the client port.
    pub(crate) fn call(&self, request: Request<Body>) -> Timed<Call> {
        let timer = self.client.as_ref().map(|port| port.slow.start(&request));
        Timed::new(self.admit(request), timer)
    }

    /// Routes a request once the member may serve it.
    fn admit(&self, request: Request<Body>) -> Call {
        let refuse = |status: Status| Box::pin(ready(Ok(status.into_http()))) as Call;
        let waits = self.client_handle().and_then(|handle| {
            Some((Admission::of(handle, request.uri().path())?, handle.clone()))
        });
        let Some((admission, handle)) = waits else {
            return self.route(request).unwrap_or_else(refuse);
        };
        let router = self.clone();
        Box::pin(async move {
            let admitted = admission.wait(&handle).await.map_err(Status::from);
            admitted
                .and_then(|()| router.route(request))
                .unwrap_or_else(refuse)
                .await
        })
    }

    /// All futures are boxed. Otherwise each small call would need as much memory as the largest one.
    fn route(&self, mut request: Request<Body>) -> Result<Call, Status> {
        let call_others = |request| Box::pin(self.others.clone().call(request));
        let Some(client) = &self.client else {
            return Ok(call_others(request));
        };
        client.check_metadata(&request)?;
        if request.uri().path().starts_with(KV_PREFIX) {
            let call = small_call::start(&client.kv, &mut request);
            return Ok(call.unwrap_or_else(|| client.call_kv_server(request)));
        }
        if is_long_stream(request.uri().path()) {
            client.places.take(&mut request)?;
            let limit = |body| Body::new(limit_incomplete_messages(body, &client.memory));
            let call = call_others(request.map(limit));
            return Ok(unless_behind(client.handle.clone(), call));
        }
        let limit = |body| Body::new(limit_stalls(body, &client.memory));
        Ok(call_others(request.map(limit)))
    }
}

impl ClientPort {
    /// Passes a request of the KV service to tonic.
    fn call_kv_server(&self, request: Request<Body>) -> Call {
        let config = self.handle.config();
        let check = encoded_request_check(request.uri().path(), config.max_txn_ops);
        let request = request.map(|body| {
            let body = limit_stalls(body, &self.memory);
            complete_at_end(body, message_bytes_max(config), check)
        });
        let answer = self.kv_server.clone().call(request);
        Box::pin(answer.map_ok(|answer| large::to_axum(with_go_status(answer))))
    }

    /// Refuses requests to etcd's services with an invalid `client-api-version`, and those of clients
    /// that have asked not to wait for a leader while there is none.
    fn check_metadata(&self, request: &Request<Body>) -> Result<(), Status> {
        let path = request.uri().path();
        if !path.starts_with(ETCD_PREFIX) {
            if !CONTEST_PREFIXES
                .iter()
                .any(|prefix| path.starts_with(prefix))
            {
                return Ok(());
            }
            self.handle.check_can_serve()?;
        }
        let client_version = request.headers().get("client-api-version");
        if client_version.is_some_and(|version| std::str::from_utf8(version.as_bytes()).is_err()) {
            return Err(RequestError::InvalidClientVersion.into());
        }
        if requires_leader(request.headers()) && !self.handle.has_leader() {
            return Err(RequestError::NoLeader.into());
        }
        Ok(())
    }
}

/// If tonic refused a request because of its size, replaces the error by that of Go's gRPC library,
/// which etcd's clients recognise.
fn with_go_status(answer: Answer) -> Answer {
    let refused = answer.extensions().get::<Status>();
    match refused.and_then(message_too_large_status) {
        Some(status) => status.into_http(),
        None => answer,
    }
}

fn message_too_large_status(status: &Status) -> Option<Status> {
    let sizes = status
        .message()
        .strip_prefix("Error, decoded message length too large: found ")?
        .strip_suffix(" bytes")?;
    let (bytes, bytes_max) = sizes.split_once(" bytes, the limit is: ")?;
    Some(Status::resource_exhausted(format!(
        "grpc: received message larger than max ({bytes} vs. {bytes_max})"
    )))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Arc;
    use std::time::Duration;

    use bytes::Bytes;
    use futures::{StreamExt, stream};
    use tokio::sync::mpsc;
    use tonic::Code;

    use super::*;
    use crate::{
        BootstrapInfo, MESSAGE_OVERHEAD_BYTES_MAX, NodeTls, admin_router, client_http_router,
        client_service_router, peer_router, probe_router,
    };
    use raftery_replica::metrics::Metrics;

    fn blank_node() -> Handle {
        node_with(NodeConfig::default())
    }

    fn node_with(config: NodeConfig) -> Handle {
        Handle::new(config, 1, Arc::new(Metrics::new()), mpsc::channel(1).0)
    }

    /// Sends the head of a message and never its last byte; returns the code of the answer.
    async fn code_for_unfinished_request(gateway: ServiceRouter, path: &str) -> Code {
        let first = Ok::<_, Infallible>(Bytes::from_static(&[0, 0, 0, 0, 2, 10]));
        let unfinished = stream::iter([first]).chain(stream::pending());
        let request = Request::post(path)
            .header("content-type", "application/grpc")
            .body(Body::from_stream(unfinished))
            .expect("a request");
        let answer = tokio::time::timeout(Duration::from_secs(5), gateway.call(request))
            .await
            .expect("an answer, though the request is unfinished")
            .expect("an answer");
        let status = Status::from_header_map(answer.headers()).expect("a status");
        status.code()
    }

    #[tokio::test]
    async fn a_request_that_never_completes_fails_on_every_port() {
        let handle = blank_node();
        let bootstrap = BootstrapInfo::new(&NodeConfig::default(), 1);
        let clients = client_service_router(handle.clone(), NodeTls::default());
        let peers = ServiceRouter::new(peer_router(handle.clone(), bootstrap));
        let admin = ServiceRouter::new(admin_router(handle, NodeTls::default()));
        for (gateway, path) in [
            (clients.clone(), "/etcdserverpb.KV/Put"),
            (clients, "/etcdserverpb.Cluster/MemberAdd"),
            (peers, "/raftery.peer.v1.Peer/GetBootstrapInfo"),
            (admin, "/raftery.admin.v1.Admin/Status"),
        ] {
            let code = code_for_unfinished_request(gateway, path).await;
            assert_eq!(code, Code::DeadlineExceeded, "{path}");
        }
    }

    #[tokio::test]
    async fn metadata_is_checked_as_in_etcd() {
        let clients = client_service_router(blank_node(), NodeTls::default());
        for (name, value, message) in [
            (
                "client-api-version",
                &b"3.7\xff"[..],
                "etcdserver: invalid client api version",
            ),
            ("hasleader", b"true", "etcdserver: no leader"),
        ] {
            let request = Request::post("/etcdserverpb.KV/Range")
                .header(name, value)
                .body(Body::empty())
                .expect("a request");
            let answer = clients.call(request).await.expect("an answer");
            let status = Status::from_header_map(answer.headers()).expect("a status");
            assert_eq!(status.message(), message);
        }
    }

    #[tokio::test]
    async fn a_message_above_the_limit_is_refused_with_the_error_of_go() {
        let handle = blank_node();
        // The head of an uncompressed message of this length. Its content is never read.
        let bytes_max = handle.config().max_request_bytes + MESSAGE_OVERHEAD_BYTES_MAX;
        let bytes = u32::try_from(bytes_max + 1_034).expect("fits");
        let frame = [&[0][..], &bytes.to_be_bytes()].concat();
        let request = Request::post("/etcdserverpb.KV/Put")
            .header("content-type", "application/grpc")
            .body(Body::from(frame))
            .expect("a request");
        let answer = client_service_router(handle, NodeTls::default())
            .call(request)
            .await
            .expect("an answer");
        let status = Status::from_header_map(answer.headers()).expect("a status");
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(
            status.message(),
            "grpc: received message larger than max (2098186 vs. 2097152)"
        );
    }

    #[tokio::test]
    async fn a_flood_of_compares_is_refused_before_it_is_decoded() {
        // The decoder would fail at the last byte.
        let message = [b"\x0a\x00".repeat(700_000), vec![0xff]].concat();
        let head = large::grpc_frame_head(message.len()).expect("fits");
        let frames = [head.to_vec(), message].map(Ok::<_, Infallible>);
        let request = Request::post("/etcdserverpb.KV/Txn")
            .header("content-type", "application/grpc")
            .body(Body::from_stream(stream::iter(frames)))
            .expect("a request");
        let clients = client_service_router(blank_node(), NodeTls::default());
        let answer = clients.call(request).await.expect("an answer");
        let status = Status::from_header_map(answer.headers()).expect("a status");
        assert_eq!(
            status.message(),
            "etcdserver: too many operations in txn request"
        );
    }

    #[tokio::test]
    async fn the_probe_port_tells_nothing_but_the_result() {
        let gateway = ServiceRouter::new(probe_router(blank_node(), NodeTls::default()));
        for (path, status, text) in [
            ("/livez?verbose", 200, "ok"),
            ("/readyz?verbose&verbose", 503, "not ok"),
            ("/metrics", 404, ""),
            ("/health", 404, ""),
        ] {
            let request = Request::get(path).body(Body::empty()).expect("a request");
            let answer = gateway.call(request).await.expect("an answer");
            assert_eq!(answer.status().as_u16(), status, "{path}");
            let body = axum::body::to_bytes(answer.into_body(), usize::MAX).await;
            assert_eq!(body.expect("in memory"), text, "{path}");
        }
    }

    #[tokio::test]
    async fn http_moves_to_its_own_port_if_it_has_one() {
        let own_port = NodeConfig {
            listen_client_http_urls: vec!["http://127.0.0.1:2383".parse().expect("a URL")],
            ..NodeConfig::default()
        };
        let handle = node_with(own_port);
        for (gateway, status) in [
            (client_service_router(blank_node(), NodeTls::default()), 200),
            (
                client_service_router(handle.clone(), NodeTls::default()),
                404,
            ),
            (
                ServiceRouter::new(client_http_router(handle, NodeTls::default())),
                200,
            ),
        ] {
            let request = Request::get("/version")
                .body(Body::empty())
                .expect("a request");
            let answer = gateway.call(request).await.expect("an answer");
            assert_eq!(answer.status().as_u16(), status);
        }
    }
}
