//! The HTTP client below `object_store`. It repeats requests, and its time limit counts from the last progress.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream;
use http::header::{CONTENT_LENGTH, ETAG};
use http::request::Parts;
use http::{Method, Response, Uri};
use http_body_util::BodyExt;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use parking_lot::Mutex;
use reqwest::{Body, NoProxy, Proxy};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::failure::{self, Cause, Failure, Result};
use super::pages;
use super::retries::{Patience, is_transient};
use super::store::PART_BYTES;
use super::variables::{Cloud, switch};

/// Each chunk that the connection takes counts as progress.
const CHUNK_BYTES: usize = 16 << 10;
const USER_AGENT: &str = concat!("raftery/", env!("CARGO_PKG_VERSION"));

/// Makes the clients for one store and for the servers that issue its credentials.
#[derive(Clone, Debug)]
pub(super) struct Connector {
    cloud: Cloud,
    tls: rustls::ClientConfig,
    /// The servers that have answered a request with success.
    answered: Arc<Mutex<BTreeSet<String>>>,
    lister: Arc<OnceLock<Lister>>,
}

/// Where listings go, and how. `object_store` derives this from many settings, and keeps it private.
#[derive(Debug)]
struct Lister {
    url: String,
    client: reqwest::Client,
    limit: Duration,
}

#[derive(Debug)]
pub(super) struct Transport {
    connector: Connector,
    client: reqwest::Client,
    limit: Duration,
}

impl Connector {
    pub(super) fn new(cloud: Cloud, tls: rustls::ClientConfig) -> Self {
        Self {
            cloud,
            tls,
            answered: Arc::default(),
            lister: Arc::default(),
        }
    }

    /// Returns the HTTP URL of the bucket and a client for it, once it has been listed.
    pub(super) fn bucket(&self) -> Option<(&str, Transport)> {
        let Lister { url, client, limit } = self.lister.get()?;
        let transport = Transport {
            connector: self.clone(),
            client: client.clone(),
            limit: *limit,
        };
        Some((url, transport))
    }

    fn transport(&self, options: &ClientOptions) -> anyhow::Result<Transport> {
        use ClientConfigKey as Key;
        let get = |key| options.get_config_value(&key);
        let time = |key| humantime::parse_duration(&get(key).unwrap_or_default());
        let mut builder = reqwest::Client::builder()
            .tls_backend_preconfigured(self.tls.clone())
            .http1_only()
            .https_only(get(Key::AllowHttp).as_deref().and_then(switch) != Some(true))
            .connect_timeout(time(Key::ConnectTimeout)?)
            .user_agent(get(Key::UserAgent).as_deref().unwrap_or(USER_AGENT));
        if let Some(url) = get(Key::ProxyUrl) {
            let excluded = get(Key::ProxyExcludes).and_then(|it| NoProxy::from_string(&it));
            let proxy = Proxy::all(url).map_err(reqwest::Error::without_url)?;
            builder = builder.proxy(proxy.no_proxy(excluded));
        }
        if let Ok(idle) = time(Key::PoolIdleTimeout) {
            builder = builder.pool_idle_timeout(idle);
        }
        if let Some(count) = get(Key::PoolMaxIdlePerHost) {
            builder = builder.pool_max_idle_per_host(count.parse()?);
        }
        Ok(Transport {
            connector: self.clone(),
            client: builder.build()?,
            limit: time(Key::Timeout)?,
        })
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let client = self.transport(options).map(HttpClient::new);
        client.map_err(|error| object_store::Error::Generic {
            store: "HTTP",
            source: format!("{error:#}").into(),
        })
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        match self.send(request).await {
            Ok(response) => Ok(response.map(Into::into)),
            Err(failure) => Err(HttpError::new(HttpErrorKind::Unknown, failure)),
        }
    }
}

impl Transport {
    /// Returns an answer that waiting wouldn't change. Only an object may be cut short. The body of a refusal is only its reason.
    pub(super) async fn send(&self, request: HttpRequest) -> Result<Response<Bytes>> {
        let (head, body) = request.into_parts();
        let body = body.collect().await;
        let body = body.map_err(|it| Cause::Refused.because(it))?.to_bytes();
        let (server, query) = (server(&head.uri), head.uri.query().unwrap_or_default());
        let has_answered = self.connector.answered.lock().contains(server);
        let patience = Patience::of(&head.method, query, has_answered, self.limit);
        let (began, mut failed_at) = (Instant::now(), None);
        loop {
            let failure = match self.attempt(&head, body.clone()).await {
                Ok(it) if is_transient(&head.method, it.status(), it.body()) => {
                    let reason = reason(server, it.body());
                    Cause::Unavailable.because(format!("{}: {reason}", it.status()))
                }
                Ok(it) if it.status().is_success() => return self.accept(&head.uri, it),
                Ok(it) => return Ok(it.map(|body| reason(server, &body).into())),
                Err(failure) => failure,
            };
            let outage = failed_at.get_or_insert_with(Instant::now).elapsed();
            sleep(patience.pause(began.elapsed(), outage).ok_or(failure)?).await;
        }
    }

    async fn attempt(&self, head: &Parts, body: Bytes) -> Result<Response<Bytes>> {
        let (server, progress) = (server(&head.uri), Arc::new(Notify::new()));
        let mut headers = head.headers.clone();
        if !body.is_empty() {
            headers.insert(CONTENT_LENGTH, body.len().into());
        }
        let request = (self.client).request(head.method.clone(), head.uri.to_string());
        let request = request.headers(headers).body(watched(body, &progress));
        let mut answer = tokio::select! {
            biased;
            answer = request.send() => answer.map_err(|error| broken(server, error))?,
            () = self.until_stalled(&progress) => return Err(self.stalled(server)),
        };
        let expected = answer.content_length().unwrap_or(0).min(PART_BYTES);
        let mut body = Vec::with_capacity(expected as usize);
        let is_object = head.method == Method::GET
            && answer.status().is_success()
            && answer.headers().contains_key(ETAG)
            && pages::root_element(head.uri.query().unwrap_or_default()).is_none();
        loop {
            match timeout(self.limit, answer.chunk()).await {
                Ok(Ok(Some(chunk))) => body.extend_from_slice(&chunk),
                Ok(Ok(None)) => break,
                // The request for the rest needs another signature, so the reader of the object makes it.
                _ if is_object && !body.is_empty() => break,
                Ok(Err(error)) => return Err(broken(server, error)),
                Err(_) => return Err(self.stalled(server)),
            }
        }
        Ok(Response::from(answer).map(|_| body.into()))
    }

    /// Buffers on the way hide the last megabytes of an upload. The slower it was, the longer they take.
    async fn until_stalled(&self, progress: &Notify) {
        let began = Instant::now();
        let limit = || self.limit.saturating_add(began.elapsed());
        while timeout(limit(), progress.notified()).await.is_ok() {}
    }

    fn stalled(&self, server: &str) -> Failure {
        Cause::Unavailable.because(format!(
            "{server} has made no progress for {} ({}TIMEOUT)",
            humantime::format_duration(self.limit),
            self.connector.cloud.prefix()
        ))
    }

    fn accept(&self, uri: &Uri, mut response: Response<Bytes>) -> Result<Response<Bytes>> {
        if let Some(root) = pages::root_element(uri.query().unwrap_or_default()) {
            let page = String::from_utf8_lossy(response.body());
            pages::check(root, &page).map_err(|error| Cause::Refused.because(error))?;
            *response.body_mut() = pages::with_plain_names(&page).into();
            self.connector.lister.get_or_init(|| Lister {
                url: uri.to_string().split('?').take(1).collect(),
                client: self.client.clone(),
                limit: self.limit,
            });
        }
        self.connector
            .answered
            .lock()
            .insert(server(uri).to_owned());
        Ok(response)
    }
}

fn watched(mut body: Bytes, progress: &Arc<Notify>) -> Body {
    if body.len() <= CHUNK_BYTES {
        return body.into();
    }
    let progress = Arc::clone(progress);
    Body::wrap_stream(stream::iter(std::iter::from_fn(move || {
        progress.notify_one();
        let chunk = body.split_to(body.len().min(CHUNK_BYTES));
        (!chunk.is_empty()).then_some(Ok::<_, Infallible>(chunk))
    })))
}

/// Returns host and port. The rest of a URL may have credentials.
fn server(uri: &Uri) -> &str {
    let authority = uri.authority().map_or("", |it| it.as_str());
    authority.rsplit('@').next().unwrap_or_default()
}

fn reason(server: &str, body: &[u8]) -> String {
    let reason = failure::reason(&String::from_utf8_lossy(body));
    format!("{reason} (from {server})")
}

fn broken(server: &str, error: reqwest::Error) -> Failure {
    let cause = failure::first_cause(&error.without_url()).to_string();
    let is_any = |texts: &[&str]| texts.iter().any(|it| cause.contains(it));
    let cause = if is_any(&["UnknownIssuer", "CaUsedAsEndEntity"]) {
        "its certificate isn't trusted; name it or its CA in SSL_CERT_FILE"
    } else if is_any(&["InvalidContentType"]) {
        "it doesn't speak TLS; its URL may need http://"
    } else {
        cause.split(": verification time").next().unwrap_or(&cause)
    };
    Cause::Unavailable.because(format!("the connection to {server} failed: {cause}"))
}
