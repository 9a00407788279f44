//! etcd's JSON gateway. It turns a request into a gRPC call of the same connection's entrance, so every limit, right
//! and certificate holds as it does for gRPC.
//!
//! ```text
//! JSON ── requests ── decode ──> entrance ──> answers ── encode ──> JSON
//! ```

mod answers;
mod boundary;
mod browsers;
mod decode;
mod encode;
mod errors;
mod metadata;
mod requests;
mod resources;
mod schema;
mod syntax;

#[cfg(test)]
mod fuzz_test;
#[cfg(test)]
mod json_test;

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Method as HttpMethod, Request, Response, Uri, Version};
use axum::response::{IntoResponse, Redirect};
use raftery_replica::metrics::Metrics;
use raftery_replica::pool::Pool;
use tonic::Status;

use self::answers::Form;
pub(crate) use self::browsers::{may_call_grpc, refuse_origin};
use self::errors::refusal;
use self::requests::Requests;
use self::resources::{Resources, THREADS_MAX};
use self::schema::Signature;
use crate::entrance::Entrance;
use crate::methods::{Kind, METHODS, Method, Service};
use crate::server::http1::Http1Link;

pub(crate) struct Gateway {
    /// By their paths below `/v3/`.
    routes: HashMap<&'static str, Route>,
    threads: Arc<Pool>,
}

#[derive(Clone, Copy)]
struct Route {
    method: &'static Method,
    signature: Signature,
}

impl Gateway {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let routes = METHODS.iter().flat_map(|method| {
            method.json_routes.iter().map(move |path| {
                let signature =
                    Signature::of(method.path).expect("a method with a route is etcd's");
                (*path, Route { method, signature })
            })
        });
        Self {
            routes: routes.collect(),
            threads: Arc::new(Pool::in_turns("json_threads", THREADS_MAX, metrics)),
        }
    }

    /// Answers a request that is no gRPC call. Paths outside the gateway go to the entrance's HTTP endpoints.
    pub(crate) async fn serve(
        &self,
        entrance: &Entrance,
        request: Request<Body>,
    ) -> Response<Body> {
        let config = entrance.handle().config();
        if let Some(refusal) = browsers::refuse_host(&config.host_whitelist, &request) {
            return refusal;
        }
        let cors = browsers::cors_headers(&config.cors, request.headers());
        let uri = request.uri().clone();
        let mut response = if config.enable_grpc_gateway
            && let Some(target) = redirection(&uri)
        {
            Redirect::temporary(&target).into_response()
        } else if config.enable_grpc_gateway
            && let Some(path) = below_prefix(uri.path())
        {
            self.route(entrance, path, request).await
        } else {
            entrance.call_http(request).await
        };
        response.headers_mut().extend(cors);
        response
    }

    async fn route(
        &self,
        entrance: &Entrance,
        path: &str,
        request: Request<Body>,
    ) -> Response<Body> {
        match (request.method(), self.routes.get(path)) {
            (&HttpMethod::OPTIONS, _) => Response::default(),
            (&HttpMethod::POST, Some(route)) => self.call(entrance, *route, request).await,
            (_, Some(_)) => refusal(&Status::unimplemented("Method Not Allowed")),
            (_, None) => refusal(&Status::not_found("Not Found")),
        }
    }

    async fn call(
        &self,
        entrance: &Entrance,
        route: Route,
        request: Request<Body>,
    ) -> Response<Body> {
        let Route { method, signature } = route;
        let (mut head, body) = request.into_parts();
        let resources = Resources {
            handle: entrance.handle().clone(),
            caller: entrance.caller(),
            requests: entrance.request_memory(),
            threads: Arc::clone(&self.threads),
        };
        let link = head.extensions.remove::<Http1Link>();
        let requests = Requests::new(resources.clone(), signature.request, body, link.is_some());
        let closing = link.as_ref().map(Http1Link::closing).unwrap_or_default();
        let is_sent_away = (link.as_ref()).is_some_and(|it| it.is_sent_away(entrance.handle()));
        let form = Form {
            is_unary: matches!(method.kind, Kind::Unary | Kind::Hash | Kind::Waiting),
            chunks: (link.filter(|_| head.version == Version::HTTP_11)).map(|it| (it, resources)),
        };
        head.uri = Uri::from_static(method.path);
        head.headers = match metadata::of(&head.headers) {
            Ok(metadata) => metadata,
            Err(status) => return refusal(&status),
        };
        let body = match method.kind {
            Kind::TwoWay => requests.into_stream(),
            _ => requests.into_only(),
        };
        let Ok(answer) = entrance.call(method, Request::from_parts(head, body)).await;
        let mut response = answers::respond(answer, signature.answer, form, closing).await;
        // Some clients reach into the connection of a watch, which their library gives up after this header.
        if is_sent_away && method.service != Service::Watch {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(CONNECTION, close);
        }
        response
    }
}

fn below_prefix(path: &str) -> Option<&str> {
    path.strip_prefix("/v3/")
        .or_else(|| path.strip_prefix("/v3beta/"))
}

/// Returns the proper address for a path of the gateway that has double slashes.
fn redirection(uri: &Uri) -> Option<String> {
    if !uri.path().contains("//") {
        return None;
    }
    let mut path: Vec<char> = uri.path().chars().collect();
    path.dedup_by(|next, previous| (*previous, *next) == ('/', '/'));
    let path = String::from_iter(path);
    let query = uri
        .query()
        .map(|query| format!("?{query}"))
        .unwrap_or_default();
    Some(format!("/v3/{}{query}", below_prefix(&path)?))
}
