//! Passes the requests on each port to the services. On the client port, nearly every call is for the KV
//! service, so these calls bypass the router.

mod client_port;

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use futures::FutureExt;
use futures::future::Either;
use raftery_config::NodeConfig;
use raftery_proto::etcdserverpb::kv_server::KvServer;
use raftery_replica::caller::Caller;
use raftery_replica::handle::Handle;
use tower::Service;

use self::client_port::{ClientPort, Origin};
use crate::deadline;
use crate::kv::KvService;
use crate::long_stream::StreamPlaces;
use crate::slow::Timed;
use crate::small_call::Call;

/// The services of one port. All ports use this type, so that the HTTP server is compiled only once.
#[derive(Clone)]
pub struct ServiceRouter {
    services: Services,
    /// The connection that this gateway serves.
    caller: Caller,
}

#[derive(Clone)]
enum Services {
    Client(Arc<ClientPort>, StreamPlaces),
    Other(Router),
}

impl ServiceRouter {
    /// Creates the gateway of any port except the client port. `router` handles all requests.
    pub fn new(router: Router) -> Self {
        Self {
            services: Services::Other(router),
            caller: Caller::default(),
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
        let places = StreamPlaces::new(handle.config());
        let port = ClientPort::new(handle, kv, kv_server, others);
        Self {
            services: Services::Client(Arc::new(port), places),
            caller: Caller::default(),
        }
    }

    /// Creates the gateway for one connection of this port.
    pub(crate) fn for_connection(mut self) -> Self {
        self.caller = Caller::unique();
        if let Services::Client(port, places) = &mut self.services {
            *places = StreamPlaces::new(port.handle.config());
        }
        self
    }

    /// Returns the node's settings if this is the client port.
    pub(crate) fn client_config(&self) -> Option<&NodeConfig> {
        self.client_handle().map(Handle::config)
    }

    /// Returns the node if this is the client port.
    pub(crate) fn client_handle(&self) -> Option<&Handle> {
        match &self.services {
            Services::Client(port, _) => Some(&port.handle),
            Services::Other(_) => None,
        }
    }

    /// Passes a request to its service. On the client port, measures it and ends it at its deadline.
    pub(crate) fn call(
        &self,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>, Infallible>> + use<> {
        let caller = self.caller;
        let (call, timer, deadline) = match &self.services {
            Services::Other(router) => (Box::pin(router.clone().call(request)) as Call, None, None),
            Services::Client(port, places) => {
                let timer = port.slow.start(&request);
                let deadline = deadline::of(request.headers());
                let origin = Origin {
                    caller,
                    places,
                    deadline,
                };
                let call = port.call(request, &origin);
                let call = call.unwrap_or_else(|status| Box::pin(ready(Ok(status.into_http()))));
                (call, Some(timer), deadline)
            }
        };
        let call = Timed::new(call, timer);
        // This future becomes part of the call's task, so neither deadline nor caller needs an allocation.
        caller.scope(match deadline {
            None => Either::Left(call),
            Some(deadline) => Either::Right(
                tokio::time::timeout_at(deadline, call)
                    .map(|answer| answer.unwrap_or_else(|_| Ok(deadline::exceeded().into_http()))),
            ),
        })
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
    use crate::{
        BootstrapInfo, MESSAGE_OVERHEAD_BYTES_MAX, NodeTls, admin_router, client_http_router,
        client_service_router, large, peer_router, probe_router,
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
