//! Passes the requests on each port to its services.
//!
//! gRPC and HTTP share a port, because etcd's clients and probes expect both protocols on port 2379.

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{Method as HttpMethod, Request, Response};
use futures::FutureExt;
use futures::future::Either;
use raftery_replica::handle::Handle;
use raftery_replica::memory::ConnectionMemory;
use raftery_replica::metrics::Metrics;
use raftery_tls::Remote;
use tokio_util::sync::CancellationToken;
use tower::Service;

use crate::entrance::{Call, Entrance};
use crate::json::{Gateway, may_call_grpc, refuse_origin};
use crate::methods::Method;
use crate::server::Services;
use crate::server::listen::{AcceptLoop, ListenError, Port, SocketFile};
use crate::unknown_path;

/// The services of one port. All ports use this type, so that the HTTP server is compiled only once.
#[derive(Clone)]
pub struct ServiceRouter(Target);

#[derive(Clone)]
enum Target {
    Clients(ClientServices),
    /// With the certificate of the connection, which each request gets as an extension.
    Other(Router, Option<Remote>),
}

#[derive(Clone)]
struct ClientServices {
    entrance: Entrance,
    gateway: Arc<Gateway>,
    protocols: Protocols,
}

/// The protocols that a port for clients serves. `--listen-client-http-urls` separates the two.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Protocols {
    Both,
    Grpc,
    Http,
}

impl ServiceRouter {
    /// Creates the services of any port except those for clients. `router` handles all requests.
    pub fn new(router: Router) -> Self {
        Self(Target::Other(router, None))
    }

    /// Creates the services of the client port.
    pub(crate) fn for_clients(entrance: Entrance) -> Self {
        let handle = entrance.handle();
        Self(Target::Clients(ClientServices {
            gateway: Arc::new(Gateway::new(handle.metrics())),
            protocols: match handle.config().listen_client_http_urls.is_empty() {
                true => Protocols::Both,
                false => Protocols::Grpc,
            },
            entrance,
        }))
    }

    /// Returns the services of `--listen-client-http-urls`, given those of the client port. Both ports share their
    /// pools and their logins.
    #[must_use]
    pub fn for_http_port(&self) -> Self {
        let mut services = self.clone();
        if let Target::Clients(clients) = &mut services.0 {
            clients.protocols = Protocols::Http;
        }
        services
    }

    /// Calls [`Port::bind`]. This function is not generic, so the HTTP server is compiled and optimised in this crate.
    ///
    /// # Errors
    /// As for [`Port::bind`].
    pub fn bind(
        port: &Port<'_, Self>,
        metrics: &Metrics,
        loops: &mut Vec<AcceptLoop>,
        stop: &CancellationToken,
    ) -> Result<Vec<SocketFile>, ListenError> {
        port.bind(metrics, loops, stop)
    }
}

impl Services for ServiceRouter {
    fn for_connection(self, client: Option<Remote>, address: &str) -> Self {
        Self(match self.0 {
            Target::Clients(clients) => Target::Clients(ClientServices {
                entrance: clients.entrance.for_connection(client.as_ref(), address),
                ..clients
            }),
            Target::Other(router, _) => Target::Other(router, client),
        })
    }

    fn client_handle(&self) -> Option<&Handle> {
        match &self.0 {
            Target::Clients(clients) => Some(clients.entrance.handle()),
            Target::Other(..) => None,
        }
    }

    /// A client that has followed the switch of a move would otherwise never return to etcd.
    fn sends_away(&self, path: &str) -> bool {
        self.client_handle()
            .is_some_and(|it| it.imports().is_move_taken_back())
            && Method::find(path).is_some_and(Method::waits_for_move)
    }

    fn connection_memory(&self) -> Option<&Arc<ConnectionMemory>> {
        match &self.0 {
            Target::Clients(clients) => clients.entrance.memory.as_ref(),
            Target::Other(..) => None,
        }
    }

    fn move_streams(&self) {
        if let Target::Clients(clients) = &self.0 {
            clients.entrance.move_streams();
        }
    }

    fn call(
        &self,
        mut request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>, Infallible>> + Send + use<> {
        match &self.0 {
            Target::Clients(clients) => clients.call(request),
            Target::Other(router, client) => {
                // A page can post a gRPC message to the peer port or the admin port, too.
                if request.method() == HttpMethod::POST
                    && let Some(refusal) = refuse_origin(&[], request.headers())
                {
                    return Either::Right(Box::pin(ready(Ok(refusal))) as Call);
                }
                if let Some(client) = client {
                    request.extensions_mut().insert(client.clone());
                }
                Either::Right(Box::pin(router.clone().call(request)) as Call)
            }
        }
    }
}

impl ClientServices {
    fn call(
        &self,
        request: Request<Body>,
    ) -> Either<impl Future<Output = Result<Response<Body>, Infallible>> + Send + use<>, Call> {
        let method = Method::find(request.uri().path());
        let config = self.entrance.handle().config();
        if let Some(method) = method
            && self.protocols != Protocols::Http
            && may_call_grpc(config, &request)
        {
            return Either::Left(self.entrance.call(method, request));
        }
        if let Some(refusal) = refuse_origin(&config.cors, request.headers()) {
            return Either::Right(Box::pin(ready(Ok(refusal))));
        }
        if method.is_some() || self.protocols == Protocols::Grpc {
            return Either::Right(Box::pin(unknown_path(request.headers().clone()).map(Ok)));
        }
        let Self {
            entrance, gateway, ..
        } = self.clone();
        Either::Right(Box::pin(async move {
            Ok(gateway.serve(&entrance, request).await)
        }))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use futures::{StreamExt, stream};
    use tokio::sync::mpsc;
    use tonic::{Code, Status};

    use super::*;
    use crate::server::framing::grpc_frame_head;
    use crate::{
        BootstrapInfo, NodeTls, admin_router, client_service_router, peer_router, probe_router,
    };
    use raftery_config::NodeConfig;
    use raftery_replica::memory::MESSAGE_OVERHEAD_BYTES_MAX;
    use raftery_replica::metrics::Metrics;

    fn blank_node() -> Handle {
        node_with(NodeConfig::default())
    }

    fn node_with(config: NodeConfig) -> Handle {
        // Any other blank node would hold requests until its cluster has been bootstrapped.
        let start = raftery_config::ClusterStart::Managed;
        let config = NodeConfig { start, ..config };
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
        let clients = client_service_router(handle.clone(), NodeTls::default(), None);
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
    async fn only_listed_pages_reach_a_port() {
        const PAGE: &str = "https://page.example";
        for (cors, is_listed) in [
            (None, false),
            (Some("https://other.example"), false),
            (Some(PAGE), true),
            (Some("*"), true),
        ] {
            let handle = node_with(NodeConfig {
                cors: Vec::from_iter(cors.map(str::to_owned)),
                ..NodeConfig::default()
            });
            let bootstrap = BootstrapInfo::new(handle.config(), 1);
            let clients = client_service_router(handle.clone(), NodeTls::default(), None);
            let peers = ServiceRouter::new(peer_router(handle.clone(), bootstrap));
            let admin = ServiceRouter::new(admin_router(handle, NodeTls::default()));
            for (port, path, is_allowed) in [
                (&clients, "/v3/kv/deleterange", is_listed),
                (&clients, "/etcdserverpb.KV/DeleteRange", is_listed),
                (&peers, "/raftery.peer.v1.Peer/Forward", false),
                (&admin, "/raftery.admin.v1.Admin/Status", false),
            ] {
                let request = Request::post(path)
                    .header("origin", PAGE)
                    .header("content-type", "application/grpc")
                    .body(Body::empty());
                let answer = port.call(request.expect("a request")).await;
                let status = answer.expect("an answer").status();
                assert_eq!(status != 403, is_allowed, "{cors:?} {path}");
            }
        }
    }

    #[tokio::test]
    async fn metadata_is_checked_as_in_etcd() {
        let clients = client_service_router(blank_node(), NodeTls::default(), None);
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
        let answer = client_service_router(handle, NodeTls::default(), None)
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
        let head = grpc_frame_head(message.len()).expect("fits");
        let frames = [head.to_vec(), message].map(Ok::<_, Infallible>);
        let request = Request::post("/etcdserverpb.KV/Txn")
            .header("content-type", "application/grpc")
            .body(Body::from_stream(stream::iter(frames)))
            .expect("a request");
        let clients = client_service_router(blank_node(), NodeTls::default(), None);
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
            (
                client_service_router(blank_node(), NodeTls::default(), None),
                200,
            ),
            (
                client_service_router(handle.clone(), NodeTls::default(), None),
                404,
            ),
            (
                client_service_router(handle, NodeTls::default(), None).for_http_port(),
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
