//! `--host-whitelist` and `--cors`, which decide what web pages may do. They apply to all HTTP requests of clients.

use axum::body::Body;
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    CONTENT_TYPE, HOST, ORIGIN, VARY,
};
use axum::http::uri::Scheme;
use axum::http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use axum::response::IntoResponse;
use raftery_config::NodeConfig;

use crate::server::http1::Http1Link;

/// Returns the refusal for a request from a page whose origin isn't listed. A browser sends a POST without asking the
/// server first, so hiding the response is not enough. The page's own origin gets no exception, since a page can point
/// its name at this node (DNS rebinding).
pub(crate) fn refuse_origin(origins: &[String], request: &HeaderMap) -> Option<Response<Body>> {
    let origin = request.get(ORIGIN)?;
    if origins
        .iter()
        .any(|listed| listed == "*" || listed == origin)
    {
        return None;
    }
    let text = "the Origin header was unrecognized: web pages may call only the client port, and only if --cors lists \
                their origin\n";
    Some((StatusCode::FORBIDDEN, text).into_response())
}

/// Returns false if a page tries to get past these settings by posting a gRPC message. A proxy for gRPC-Web passes
/// the origin on, but with gRPC's content type, which a page can only send to its own host.
pub(crate) fn may_call_grpc(config: &NodeConfig, request: &Request<Body>) -> bool {
    let is_grpc = |kind: &HeaderValue| {
        let rest = kind.as_bytes().strip_prefix(b"application/grpc");
        rest.is_some_and(|rest| matches!(rest, [] | [b'+' | b';', ..]))
    };
    !request.headers().contains_key(ORIGIN)
        || (request.headers().get(CONTENT_TYPE).is_some_and(is_grpc)
            && refuse_origin(&config.cors, request.headers()).is_none()
            && refuse_host(&config.host_whitelist, request).is_none())
}

/// Returns the refusal for a plaintext request whose host isn't listed. A page whose own name leads to this
/// node (DNS rebinding) sends that name.
pub(super) fn refuse_host(whitelist: &[String], request: &Request<Body>) -> Option<Response<Body>> {
    let is_tls = match request.extensions().get::<Http1Link>() {
        Some(link) => link.is_tls(),
        // With HTTP/2, the client names the scheme. A page can't make a browser name a wrong one.
        None => request.uri().scheme() == Some(&Scheme::HTTPS),
    };
    let authority = match request.uri().authority() {
        Some(authority) => Some(authority.as_str()),
        None => request
            .headers()
            .get(HOST)
            .and_then(|host| host.to_str().ok()),
    };
    let host = without_port(authority.unwrap_or_default());
    if is_tls || allows_all(whitelist) || whitelist.iter().any(|listed| listed == host) {
        return None;
    }
    let text = format!(
        "the Host header was unrecognized: add {host:?} to --host-whitelist, or use TLS. This check prevents DNS \
         rebinding (CVE-2018-5702)\n"
    );
    Some((StatusCode::MISDIRECTED_REQUEST, text).into_response())
}

/// Returns the headers that let the page of a request read the answer, if its origin is listed.
pub(super) fn cors_headers(origins: &[String], request: &HeaderMap) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let origin = if allows_all(origins) {
        Some(HeaderValue::from_static("*"))
    } else {
        headers.insert(VARY, ORIGIN.into());
        let is_listed = |origin: &&HeaderValue| origins.iter().any(|listed| listed == *origin);
        request.get(ORIGIN).filter(is_listed).cloned()
    };
    if let Some(origin) = origin {
        headers.extend([
            (ACCESS_CONTROL_ALLOW_ORIGIN, origin),
            (
                ACCESS_CONTROL_ALLOW_METHODS,
                HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE"),
            ),
            (
                ACCESS_CONTROL_ALLOW_HEADERS,
                HeaderValue::from_static("accept, content-type, authorization"),
            ),
        ]);
    }
    headers
}

fn allows_all(list: &[String]) -> bool {
    list.iter().any(|listed| listed == "*")
}

fn without_port(authority: &str) -> &str {
    match authority.strip_prefix('[') {
        Some(ipv6) => ipv6
            .split_once(']')
            .map_or(authority, |(address, _)| address),
        None => authority
            .split_once(':')
            .map_or(authority, |(host, _)| host),
    }
}
