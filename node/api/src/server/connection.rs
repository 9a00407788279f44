//! One connection: how long it may stay open, and the settings of HTTP.

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::Request;
use futures::future::OptionFuture;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use raftery_config::NodeConfig;
use raftery_replica::pool::Held;
use raftery_tls::Remote;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::server::Services;
use crate::server::bootstrap;
use crate::server::connection_stream::Connection;
use crate::server::frame_head::PREFACE as HTTP2_PREFACE;
use crate::server::guest::close_without_memory;
use crate::server::handshakes::Handshakes;
use crate::server::head_timer::{HeadTimer, IDLE_TIME_MAX};
use crate::server::http1::Http1Link;
use crate::server::listener::Accepted;
use crate::server::overload::RequestExecutor;
use crate::server::pings::PingLimit;
use crate::server::places::Place;
use crate::server::request_body::REQUEST_HEAD_BYTES_MAX;
use crate::server::shedding::{self, Departure};
use crate::server::small_frames::Paced;
use crate::server::unread_frames::RequestBodies;

/// Time in which open connections may finish their requests when the node shuts down.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// Time in which a client may finish its requests when it is no longer trusted, or is sent away.
const DISTRUST_GRACE_PERIOD: Duration = Duration::from_secs(5);
/// No younger connection is sent away, so that a client that comes back causes few handshakes.
const SEND_AWAY_AFTER: Duration = Duration::from_secs(1);
/// Time in which a client must complete its TLS handshake and show which version of HTTP it speaks.
const OPENING_TIME_MAX: Duration = Duration::from_secs(10);
/// Buffer of an HTTP/1.1 connection, which limits the head of a request.
const HTTP1_BUFFER_BYTES: usize = 64 << 10;
/// With a memory limit, the HTTP/2 library takes no further piece of a response while it has this much of it. No pool
/// counts that buffer.
const LIMITED_SEND_BUFFER_BYTES: usize = 8 << 10;
/// Flow-control window of a connection, and of each of its requests.
const WINDOW_BYTES: u32 = 1 << 20;
/// Limit on the requests that a client cancels before the server has seen them. Clients may cancel all
/// requests of a connection at once.
const CANCELLED_REQUESTS_MAX: usize = 512;
/// A connection is closed after so many requests that the client continued although they had failed
/// already. Clients do this when they are refused in the middle of a large request.
const CONTINUED_REQUESTS_MAX: usize = 16 * CANCELLED_REQUESTS_MAX;

pub(crate) type HttpServer = auto::Builder<RequestExecutor>;

/// Creates a server for HTTP/1.1 and HTTP/2. Its limits permit what Go's clients do, which send all
/// requests over one connection and may cancel all of them at once.
pub(crate) fn http_server(config: &NodeConfig) -> HttpServer {
    let streams_max = config.max_concurrent_streams;
    let (interval, timeout) = (
        config.grpc_keepalive_interval,
        config.grpc_keepalive_timeout,
    );
    let pings = !interval.is_zero() && !timeout.is_zero();
    let mut server = HttpServer::new(RequestExecutor);
    server
        .http1()
        // Connections of HTTP/1 replace this timer with a `HeadTimer`.
        .timer(TokioTimer::new())
        .header_read_timeout(IDLE_TIME_MAX)
        // Otherwise a large chunk is copied into a buffer that no pool counts and that never shrinks.
        .writev(true)
        .max_buf_size(HTTP1_BUFFER_BYTES);
    server
        .http2()
        .timer(TokioTimer::new())
        // gRPC's servers send no date, and it would be encoded and decoded for each call.
        .auto_date_header(false)
        .keep_alive_interval(pings.then_some(interval))
        .keep_alive_timeout(timeout)
        .initial_connection_window_size(WINDOW_BYTES)
        .initial_stream_window_size(WINDOW_BYTES)
        .max_header_list_size(REQUEST_HEAD_BYTES_MAX)
        .max_concurrent_streams(streams_max)
        .max_pending_accept_reset_streams(CANCELLED_REQUESTS_MAX.max(streams_max as usize))
        .max_local_error_reset_streams(CONTINUED_REQUESTS_MAX);
    server
}

/// Serves the connections to one URL.
pub(crate) struct Server<S> {
    /// `None`: the URL uses no TLS.
    pub(crate) handshakes: Option<Handshakes>,
    pub(crate) http: HttpServer,
    pub(crate) services: S,
    /// If false, even open connections give way to new ones.
    pub(crate) keeps_connections: bool,
}

impl<S: Services> Server<S> {
    /// Serves a connection until the client closes it, is silent for too long, or is no longer trusted.
    /// After `stop`, its requests have [`SHUTDOWN_GRACE_PERIOD`] to finish.
    pub(crate) async fn serve(
        self: Arc<Self>,
        stream: Accepted,
        place: Place,
        stop: CancellationToken,
    ) {
        let place = Arc::new(place);
        // The box is freed once the connection is open.
        let opening = Box::pin(async {
            let opened = tokio::time::timeout(OPENING_TIME_MAX, self.open(stream, &place)).await;
            let (mut connection, client) = opened.ok()??;
            self.hold_handshake(&mut connection).await?;
            let address = place.address.to_string();
            let services = self
                .services
                .clone()
                .for_connection(client.clone(), &address);
            let mut turn = None;
            if let Some(memory) = services.connection_memory() {
                // Probes and scrapes use HTTP/1, and must not queue behind the gRPC clients of their address.
                let origin = format!("{address} {}", connection.first == HTTP2_PREFACE[..]);
                let opened = memory.open(self.handshakes.is_some(), &origin);
                turn = tokio::time::timeout(OPENING_TIME_MAX, opened)
                    .await
                    .ok()?
                    .ok()?;
            }
            Some((connection, client, services, turn))
        });
        let opened = tokio::select! {
            opened = opening => opened,
            () = place.displaced.cancelled() => None,
            () = stop.cancelled() => None,
        };
        let Some(opened) = opened else {
            return;
        };
        let served = pin!(self.serve_requests(opened, &place, &stop));
        if self.keeps_connections {
            place.finish_opening();
            served.await;
        } else {
            place.displaced.run_until_cancelled(served).await;
        }
    }

    /// Does the TLS handshake if the URL has TLS, and waits for the first bytes of HTTP.
    async fn open(
        &self,
        stream: Accepted,
        place: &Arc<Place>,
    ) -> Option<(Connection, Option<Remote>)> {
        if let Either::Left(tcp) = &stream {
            // Nagle's algorithm delays small answers.
            tcp.set_nodelay(true).ok()?;
        }
        let (stream, client) = match &self.handshakes {
            None => (Either::Left(stream), None),
            Some(handshakes) => {
                let (stream, client) = handshakes.accept(stream, place).await?;
                (Either::Right(Box::new(stream)), client)
            }
        };
        Some((Connection::open(stream).await.ok()?, client))
    }

    /// Delays the HTTP/2 handshake of a client that should use another member. A connection that is held stays here,
    /// where it gives way to new ones. Returns `None` if the connection is over.
    async fn hold_handshake(&self, connection: &mut Connection) -> Option<()> {
        let handle = self.services.client_handle();
        let Some(handle) = handle.filter(|_| connection.first == HTTP2_PREFACE[..]) else {
            return Some(());
        };
        let arrived = if bootstrap::is_under_way(handle) {
            shedding::delay_handshake(&mut connection.stream, bootstrap::ended(handle)).await?
        } else if shedding::holds_handshakes(handle) {
            shedding::hold(&mut connection.stream, handle.wait_for_shedding(false)).await?
        } else {
            Vec::new()
        };
        let mut pings = PingLimit::new(handle.config().grpc_keepalive_min_time);
        if pings.exceeds(&arrived) {
            return None;
        }
        connection.repair.as_mut()?.push(&arrived);
        connection.pings = Some(pings);
        Some(())
    }

    async fn serve_requests(
        &self,
        (mut connection, client, services, turn): (Connection, Option<Remote>, S, Option<Held>),
        place: &Arc<Place>,
        stop: &CancellationToken,
    ) {
        let (address, close) = (place.address, stop.child_token());
        let verified = self.handshakes.as_ref().zip(client);
        let _watching =
            verified.map(|(tls, client)| tls.watch_trust(client, address, close.clone()));
        let memory = services.connection_memory().cloned();
        connection.bound_unsent(memory.clone());
        let _limiting = memory.clone().map(|memory| {
            AbortOnDropHandle::new(tokio::spawn(close_without_memory(
                memory,
                turn,
                close.clone(),
            )))
        });
        let link = (connection.first != HTTP2_PREFACE[..])
            .then(|| Http1Link::new(self.handshakes.is_some(), close.clone()));
        connection.http1.clone_from(&link);
        let mut http = self.http.clone();
        if memory.is_some() {
            http.http2().max_send_buf_size(LIMITED_SEND_BUFFER_BYTES);
        }
        if link.is_some() {
            let timer = HeadTimer::new(Arc::clone(place));
            http.http1().timer(timer.clone());
            connection.head_timer = Some(timer);
        }
        let (opened_at, send_away) = (Instant::now(), close.clone());
        let (departure, streams) = (Arc::new(Departure::new()), services.clone());
        // A task of its own, since this one is polled for each request.
        let handle = services.client_handle().filter(|_| link.is_none());
        let due = OptionFuture::from(handle.cloned().map(|handle| {
            let (departure, place) = (Arc::clone(&departure), Arc::clone(place));
            AbortOnDropHandle::new(tokio::spawn(
                async move { departure.due(&handle, &place).await },
            ))
        }));
        let bodies = link.is_none().then(RequestBodies::default);
        let connection = Paced::new(connection, bodies.clone());
        let http1 = link.clone();
        let service = service_fn(move |mut request: Request<Incoming>| {
            departure.note_request(request.headers());
            if services.sends_away(request.uri().path()) && opened_at.elapsed() > SEND_AWAY_AFTER {
                send_away.cancel();
            }
            if let Some(link) = &link {
                request.extensions_mut().insert(link.clone());
            }
            services.call(request.map(|body| match &bodies {
                Some(bodies) => Body::new(bodies.add(body)),
                None => Body::new(body),
            }))
        });
        let mut served = pin!(http.serve_connection(TokioIo::new(connection), service));
        // Errors only say how the client has left.
        tokio::select! {
            _ = Http1Link::scope(http1.clone(), &mut served) => return,
            () = close.cancelled() => served.as_mut().graceful_shutdown(),
            Some(_) = due => {
                served.as_mut().graceful_shutdown();
                streams.move_streams();
                // Open calls take as long as they need.
                if close.run_until_cancelled(&mut served).await.is_some() {
                    return;
                }
            }
        }
        // A grace period would keep the memory from those who need it.
        if memory.is_some_and(|it| it.evicted().is_cancelled())
            || http1.is_some_and(|it| it.is_reclaimed())
        {
            return;
        }
        let grace_period = if stop.is_cancelled() {
            // A new leader commits its first entry, and then the forwarded requests.
            let round_trip = self
                .services
                .client_handle()
                .map(|it| it.view().longest_round_trip());
            SHUTDOWN_GRACE_PERIOD + round_trip.unwrap_or_default() * 4
        } else {
            DISTRUST_GRACE_PERIOD
        };
        let _ = tokio::time::timeout(grace_period, served).await;
    }
}
