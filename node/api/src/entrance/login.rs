//! Establishes the login of a call: by its token, or else by the certificate of its connection.

use std::sync::Arc;

use axum::body::Body;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderName, Request};
use http_body_util::BodyExt;
use raftery_login::{Logins, Reading};
use raftery_replica::error::RequestError;
use raftery_state::auth::Login;

use crate::methods::{Method, Right};

/// The header in which etcd's gRPC clients send their token.
static TOKEN: HeaderName = HeaderName::from_static("token");

/// Returns the login, or `None` if the member must catch up first; see [`establish`].
pub(super) fn establish_now(
    logins: &Logins,
    certificate: &Login,
    method: &Method,
    headers: &HeaderMap,
) -> Option<Login> {
    match token(method, headers).map(|token| logins.read(token)) {
        Some(Reading::Login(login)) => Some(login),
        Some(Reading::Ignored) | None => Some(certificate.clone()),
        Some(Reading::Ahead) => None,
    }
}

/// Returns the login. Waits if the token comes from a change that this member has not yet applied.
pub(super) async fn establish(
    logins: &Logins,
    certificate: &Login,
    method: &Method,
    headers: &HeaderMap,
) -> Result<Login, RequestError> {
    if let Some(login) = establish_now(logins, certificate, method, headers) {
        return Ok(login);
    }
    let login = logins
        .read_latest(token(method, headers).unwrap_or_default())
        .await?;
    Ok(login.unwrap_or_else(|| certificate.clone()))
}

/// Returns the login of a request for an HTTP endpoint. It never waits, so that monitoring works without a leader.
pub(super) fn of_http(logins: &Logins, certificate: &Login, headers: &HeaderMap) -> Login {
    match token_in(headers).map(|token| logins.read(token)) {
        Some(Reading::Login(Login::InvalidToken) | Reading::Ignored | Reading::Ahead) | None => {
            certificate.clone()
        }
        Some(Reading::Login(login)) => login,
    }
}

/// Lets each message of a stream extend its token, as a call does.
pub(super) fn extending_token(
    logins: &Arc<Logins>,
    method: &Method,
    request: Request<Body>,
) -> Request<Body> {
    let Some(token) = token(method, request.headers()).map(<[u8]>::to_vec) else {
        return request;
    };
    let logins = Arc::clone(logins);
    request.map(|body| {
        Body::new(body.map_frame(move |frame| {
            logins.extend(&token);
            frame
        }))
    })
}

pub(super) fn token<'a>(method: &Method, headers: &'a HeaderMap) -> Option<&'a [u8]> {
    if method.right == Right::Nothing {
        return None;
    }
    token_in(headers)
}

fn token_in(headers: &HeaderMap) -> Option<&[u8]> {
    let value = headers
        .get(&TOKEN)
        .or_else(|| headers.get(AUTHORIZATION))?
        .as_bytes();
    Some(value.strip_prefix(b"Bearer ").unwrap_or(value))
}
