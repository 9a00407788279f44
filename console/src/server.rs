//! Serves the page to browsers on this machine that know the token.
//!
//! The token is the first element of each path. A cookie would also go to all other ports of the host. The check of
//! `Host` keeps out other sites whose names were made to lead here.

use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::http::uri::Authority;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;

use crate::manual::IMAGES;
use crate::pages::Pages;

/// The largest key fits, in hexadecimal digits.
const QUESTION_BYTES_MAX: usize = 32 << 20;
/// The pause after the process has run out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const LOOPBACK_HOSTS: [&str; 3] = ["127.0.0.1", "localhost", "[::1]"];
const TEXT: &str = "text/plain; charset=utf-8";

macro_rules! assets {
    ($($name:literal),*) => { [$(($name, include_bytes!(concat!("../assets/", $name)))),*] };
}

#[rustfmt::skip]
const ASSETS: [(&str, &[u8]); 23] = assets![
    "index.html", "style.css", "icon.svg", "main.js", "behaviour.js", "changes.js", "chart.js", "clients.js", "data.js",
    "diff.js", "dom.js", "format.js", "key.js", "keys.js", "manual.js", "overview.js", "play.js", "plots.js",
    "quotas.js", "requests.js", "source.js", "value.js", "view.js"
];

/// With Trusted Types, the browser refuses to turn any text into markup.
const HEADERS: [(HeaderName, &str); 4] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; \
         form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::REFERRER_POLICY, "no-referrer"),
    (header::CACHE_CONTROL, "no-store"),
];

pub(crate) async fn serve(listener: &TcpListener, token: &str, pages: &Rc<Pages>) -> Infallible {
    let token: Rc<str> = token.into();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (token, pages) = (Rc::clone(&token), Rc::clone(pages));
        let service = service_fn(move |request| {
            let (token, pages) = (Rc::clone(&token), Rc::clone(&pages));
            async move { Ok::<_, Infallible>(respond(request, &token, &pages).await) }
        });
        let mut server = http1::Builder::new();
        tokio::task::spawn_local(
            server
                .timer(TokioTimer::new())
                .serve_connection(TokioIo::new(stream), service),
        );
    }
}

async fn respond(request: Request<Incoming>, token: &str, pages: &Pages) -> Response<Full<Bytes>> {
    if !is_for_loopback(&request) {
        return response(
            StatusCode::FORBIDDEN,
            TEXT,
            "The console accepts only requests for 127.0.0.1 or localhost.\n",
        );
    }
    let path = request.uri().path().trim_start_matches('/');
    let (given, file) = path
        .split_once('/')
        .map_or((path, None), |(given, file)| (given, Some(file)));
    if given.as_bytes().ct_ne(token.as_bytes()).into() {
        let text = "The token in this URL is missing or wrong. Open the complete URL that the console printed. It changes whenever the console starts.\n";
        return response(StatusCode::FORBIDDEN, TEXT, text);
    }
    let file = file.map(|it| if it.is_empty() { "index.html" } else { it });
    let asset = (ASSETS.iter().chain(IMAGES)).find(|(name, _)| Some(*name) == file);
    match (request.method(), file, asset) {
        (&Method::GET | &Method::HEAD, _, Some((name, content))) => {
            response(StatusCode::OK, content_type(name), *content)
        }
        (&Method::GET, None, _) => {
            let mut redirect = response(StatusCode::TEMPORARY_REDIRECT, TEXT, "");
            let location =
                HeaderValue::try_from(format!("/{token}/")).expect("a token has only digits");
            redirect.headers_mut().insert(header::LOCATION, location);
            redirect
        }
        (&Method::POST, Some("api"), _) => {
            let body = Limited::new(request.into_body(), QUESTION_BYTES_MAX)
                .collect()
                .await;
            match body.and_then(|body| Ok(serde_json::from_slice(&body.to_bytes())?)) {
                Ok(question) => response(
                    StatusCode::OK,
                    "application/json",
                    pages.answer(question).await.to_string(),
                ),
                Err(error) => response(
                    StatusCode::BAD_REQUEST,
                    TEXT,
                    format!("The request is invalid: {error}\n"),
                ),
            }
        }
        _ => response(
            StatusCode::NOT_FOUND,
            TEXT,
            "The console has no such page.\n",
        ),
    }
}

fn content_type(file: &str) -> &'static str {
    match file.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        _ => TEXT,
    }
}

/// Any port will do, so that SSH can forward the console to another one.
fn is_for_loopback(request: &Request<Incoming>) -> bool {
    let host = request.headers().get(header::HOST);
    let authority = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let plain = authority.filter(|authority| !authority.as_str().contains('@'));
    plain.is_some_and(|authority| {
        LOOPBACK_HOSTS
            .iter()
            .any(|host| host.eq_ignore_ascii_case(authority.host()))
    })
}

fn response(
    status: StatusCode,
    kind: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    for (name, value) in HEADERS.into_iter().chain([(header::CONTENT_TYPE, kind)]) {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}
