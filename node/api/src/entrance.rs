//! The only way in for clients. A call passes these steps in order:
//!
//! 1. its row in [`crate::methods`] is looked up; it gets a meter, a deadline, and a place among the calls
//! 2. it waits while the cluster bootstraps, while a move ends, and while the member catches up
//! 3. its login is established, and becomes a [`Client`]
//! 4. its message arrives, within the limits
//! 5. the member must be able to serve it, and the client must have the right that the row names

mod admission;
mod ending;
mod login;
mod message_count;
mod meter;
mod small_call;
mod summary;

use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use futures::future::Either;
use futures::{FutureExt, TryFutureExt};
use http_body_util::BodyExt;
use raftery_login::{JwtKeys, Logins};
use raftery_replica::accounts::Account;
use raftery_replica::caller::Caller;
use raftery_replica::client::{Client, Clients};
use raftery_replica::error::RequestError;
use raftery_replica::grpc_status::for_resuming;
use raftery_replica::handle::Handle;
use raftery_replica::memory::{ConnectionMemory, MemoryPlan, MemoryUse};
use raftery_replica::pool::{Held, Pool};
use raftery_state::auth::{Login, Need};
use raftery_state::command::COMMAND_BYTES_MAX;
use raftery_tls::Remote;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tower::Service as _;

use self::admission::{Admission, refusal, unless_behind};
pub(crate) use self::ending::CODES;
use self::meter::{ConnectionMeters, Meters};
pub(crate) use self::small_call::Call;
use crate::etcd::EtcdServices;
use crate::etcd::insight::Sources;
use crate::etcd::kv::check_encoded_request;
use crate::methods::{
    Kind, LEASE_MESSAGE_BYTES_MAX, Method, Right, ServedBy, Service, message_bytes_max,
};
use crate::server::long_stream::{
    LEADER_CHECK_PERIOD, StreamPlaces, awaits_leader, requires_leader,
};
use crate::server::messages::{HEAD_BYTES, Messages, Reception};
use crate::server::stream_move::{GO_CLIENT_VERSION, StreamMove};
use crate::server::tls::NodeTls;
use crate::server::{bootstrap, deadline, gzip};
use crate::trace;

/// The entrance, as one connection uses it.
#[derive(Clone)]
pub(crate) struct Entrance {
    port: Arc<ClientPort>,
    caller: Caller,
    /// Only with a limit on memory.
    pub(crate) memory: Option<Arc<ConnectionMemory>>,
    places: StreamPlaces,
    /// Cancelled when the connection has got GOAWAY because the member sheds clients.
    sent_away: CancellationToken,
    certificate: Login,
    meters: Arc<ConnectionMeters>,
}

/// The services and the pools that all connections share.
struct ClientPort {
    handle: Handle,
    clients: Clients,
    logins: Arc<Logins>,
    services: EtcdServices,
    /// Answers the requests that are no gRPC calls.
    http: Router,
    meters: Arc<Meters>,
    reception: Reception,
    streams: Arc<Pool>,
    /// Only with a limit on memory. Even a small call takes some, and each connection may have thousands.
    calls: Option<Arc<Pool>>,
    hashes: Arc<Pool>,
}

/// The row of a call, its deadline, and its client.
#[derive(Clone, Copy)]
struct Terms<'a> {
    method: &'static Method,
    deadline: Option<Instant>,
    caller: Caller,
    account: &'a Arc<Account>,
}

impl Entrance {
    /// Creates the entrance of a node. `http` answers all paths without a row.
    #[inline]
    pub(crate) fn new(handle: Handle, tls: NodeTls, jwt: Option<JwtKeys>, http: Router) -> Self {
        MemoryPlan::new(handle.config()).log(handle.config());
        let (memory, metrics) = (handle.client_memory(), handle.metrics());
        let clients = Clients::new(handle.clone());
        let logins = Arc::new(Logins::new(handle.clone(), jwt));
        let meters = Arc::new(Meters::new(&handle));
        let sources = Sources::start(&handle, tls, &meters.journal, meters.key_durations());
        let port = ClientPort {
            services: EtcdServices::new(&clients.with(Login::Member), Arc::clone(&logins), sources),
            clients,
            logins,
            http,
            meters,
            reception: Reception::new(memory.pool(MemoryUse::Requests), metrics),
            streams: memory.pool(MemoryUse::Streams),
            calls: memory.is_limited().then(|| memory.pool(MemoryUse::Calls)),
            hashes: Arc::new(Pool::in_turns("hashes", 1, metrics)),
            handle,
        };
        Self {
            places: StreamPlaces::new(port.handle.config()),
            meters: Arc::new(ConnectionMeters::new(&port.meters, "")),
            port: Arc::new(port),
            caller: Caller::default(),
            memory: None,
            sent_away: CancellationToken::new(),
            certificate: Login::Anonymous,
        }
    }

    /// Returns the entrance for a new connection from `address`, with this verified certificate.
    pub(crate) fn for_connection(self, client: Option<&Remote>, address: &str) -> Self {
        let name = client.map_or("", |client| &client.certificate().common_name);
        let certificate = Login::of_certificate(name);
        let caller = Caller::unique().with_login(&certificate);
        Self {
            caller,
            memory: ConnectionMemory::new(self.handle().client_memory(), caller).map(Arc::new),
            sent_away: CancellationToken::new(),
            places: StreamPlaces::new(self.port.handle.config()),
            certificate,
            meters: Arc::new(ConnectionMeters::new(&self.port.meters, address)),
            port: self.port,
        }
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.port.handle
    }

    pub(crate) fn caller(&self) -> Caller {
        self.caller
    }

    pub(crate) fn move_streams(&self) {
        self.sent_away.cancel();
    }

    /// Returns the pool `requests`.
    pub(crate) fn request_memory(&self) -> Arc<Pool> {
        Arc::clone(&self.port.reception.memory)
    }

    /// Answers a request that is no gRPC call.
    pub(crate) async fn call_http(&self, mut request: Request<Body>) -> Response<Body> {
        let login = login::of_http(&self.port.logins, &self.certificate, request.headers());
        request.extensions_mut().insert(login);
        // No HTTP endpoint reads a body.
        let call = self.port.http.clone().call(request.map(|_| Body::empty()));
        let Ok(answer) = self.caller.scope(call).await;
        answer
    }

    /// Passes a request to its service, measures it, and ends it at its deadline.
    pub(crate) fn call(
        &self,
        method: &'static Method,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Body>, Infallible>> + use<> {
        let (logins, headers) = (&self.port.logins, request.headers());
        let login = login::establish_now(logins, &self.certificate, method, headers);
        let meter = (self.meters).start(method, login.as_ref().unwrap_or(&self.certificate));
        let deadline = deadline::of(headers);
        let caller = login
            .as_ref()
            .map_or(self.caller, |it| self.caller.with_login(it));
        let terms = Terms {
            method,
            deadline,
            caller,
            account: meter.account(),
        };
        let call = self.hold_place(request, terms, login);
        let call = call.unwrap_or_else(|status| Box::pin(ready(Ok(status.into_http()))));
        // This future becomes part of the call's task, so neither deadline nor caller needs an allocation.
        let call = match deadline {
            None => Either::Left(call),
            Some(deadline) => Either::Right(
                tokio::time::timeout_at(deadline, call)
                    .map(|answer| answer.unwrap_or_else(|_| Ok(deadline::exceeded().into_http()))),
            ),
        };
        let call = call.map(|Ok(answer)| Ok(meter.follow(answer)));
        caller.scope(trace::scope(call))
    }

    /// With a limit on memory, a call holds a place until it is answered.
    fn hold_place(
        &self,
        request: Request<Body>,
        terms: Terms<'_>,
        login: Option<Login>,
    ) -> Result<Call, Status> {
        let Some(calls) = self.port.calls.as_ref().filter(|_| !terms.method.is_long()) else {
            return self.admit(request, terms, login);
        };
        let place = match self.places.take_free_call() {
            Some(free) => Either::Left(free),
            None => Either::Right(take_from(calls, terms)?),
        };
        let call = self.admit(request, terms, login)?;
        Ok(Box::pin(call.map_ok(|answer| holding(Some(place), answer))))
    }

    /// Routes a request once the member may serve it, and its login is established.
    fn admit(
        &self,
        request: Request<Body>,
        terms: Terms<'_>,
        login: Option<Login>,
    ) -> Result<Call, Status> {
        let must_wait = Admission::of(self.handle(), terms.method).is_some()
            || (bootstrap::is_under_way(self.handle()) && terms.method.waits_for_move())
            || self.handle().imports().holds_clients()
            || awaits_leader(self.handle(), request.headers());
        if !must_wait && let Some(login) = login {
            return self.route(request, terms, login);
        }
        let (entrance, account) = (self.clone(), Arc::clone(terms.account));
        let (method, deadline) = (terms.method, terms.deadline);
        Ok(Box::pin(async move {
            let terms = Terms {
                method,
                deadline,
                caller: Caller::current(),
                account: &account,
            };
            match entrance.wait_and_route(request, terms).await {
                Ok(call) => call.await,
                Err(status) => Ok(status.into_http()),
            }
        }))
    }

    async fn wait_and_route(
        &self,
        request: Request<Body>,
        terms: Terms<'_>,
    ) -> Result<Call, Status> {
        if terms.method.waits_for_move() {
            bootstrap::ended(self.handle()).await;
        }
        if self.handle().imports().holds_clients() && terms.method.waits_for_move() {
            self.handle().imports().hold_ended().await?;
        }
        if let Some(admission) = Admission::of(self.handle(), terms.method) {
            let admitted = admission.wait(self.handle()).await;
            admitted.map_err(|error| refusal(error, terms.method, request.headers()))?;
        }
        while awaits_leader(self.handle(), request.headers()) {
            tokio::time::sleep(LEADER_CHECK_PERIOD).await;
        }
        let (logins, headers) = (&self.port.logins, request.headers());
        let login = login::establish(logins, &self.certificate, terms.method, headers).await?;
        let caller = self.caller.with_login(&login);
        let call = self.route(request, Terms { caller, ..terms }, login)?;
        Ok(Box::pin(caller.scope(call)))
    }

    /// All futures are boxed. Otherwise each small call would need as much memory as the largest one.
    fn route(
        &self,
        mut request: Request<Body>,
        terms: Terms<'_>,
        login: Login,
    ) -> Result<Call, Status> {
        let (
            port,
            Terms {
                method,
                deadline,
                caller,
                account,
            },
        ) = (&self.port, terms);
        if let Some(memory) = &self.memory {
            memory.retry(caller);
            // A guest's connection is about to close. After this code, clients open their stream at another member.
            if method.is_long() && memory.is_guest() {
                return Err(Status::unavailable(
                    "etcdserver: not enough memory for another connection to this member; try again",
                ));
            }
        }
        if method.is_etcds() {
            port.check_metadata(&request)?;
        }
        let mut client = port.clients.with(login);
        if method.right == Right::Content && port.check_can_serve(method).is_ok() {
            let count = |bytes| account.count_received(bytes);
            client = match small_call::start(&port.services.kv, client, &mut request, count) {
                Ok(call) => return Ok(call),
                Err(client) => client,
            };
        }
        let is_gzip = gzip::take_encoding(request.headers_mut())?;
        let place = method
            .is_long()
            .then(|| self.take_place(terms, &mut request));
        let place = place.transpose()?;
        let bytes_max = port.bytes_max(method);
        if method.is_long() {
            client = client.for_stream();
        }
        if method.is_long() || method.service == Service::Lease {
            client = client.with_account(Arc::clone(account));
        }
        if method.kind == Kind::TwoWay {
            let token = login::token(method, request.headers());
            if let Some(moves) =
                StreamMove::new(request.headers(), &self.sent_away, &port.logins, token)
            {
                request.extensions_mut().insert(moves);
            }
            request = login::extending_token(&port.logins, method, request);
            request = request.map(|body| self.meters.counting_messages(method, body));
        }
        let request = request.map(|body| {
            let body = counting(Arc::clone(account), body);
            port.reception.messages(caller, body, bytes_max, is_gzip)
        });
        let answer = Arc::clone(port)
            .serve(method, client, request)
            .map(move |answer| {
                let answer = answer.unwrap_or_else(Status::into_http);
                Ok(deadline::limit_answer(holding(place, answer), deadline))
            });
        Ok(match method.is_long() {
            true => Box::pin(unless_behind(port.handle.clone(), answer)),
            false => Box::pin(answer),
        })
    }

    /// Takes a place for a long stream among those of its connection, and among those of the member.
    fn take_place(&self, terms: Terms<'_>, request: &mut Request<Body>) -> Result<Held, Status> {
        self.places.take(request).map_err(|refusal| {
            self.port.streams.count_refusal();
            match terms.method.resumes_streams() {
                true => Status::unavailable(refusal.message()),
                false => refusal,
            }
        })?;
        take_from(&self.port.streams, terms)
    }
}

fn take_from(places: &Arc<Pool>, terms: Terms<'_>) -> Result<Held, Status> {
    let place = places.take_now(terms.caller, 1);
    place.map_err(|refusal| match terms.method.resumes_streams() {
        true => for_resuming(refusal.into()),
        false => refusal.into(),
    })
}

impl ClientPort {
    /// Returns the size limit for the messages of a method.
    fn bytes_max(&self, method: &Method) -> usize {
        match method.service {
            Service::Lease => LEASE_MESSAGE_BYTES_MAX,
            // The source of an import may have allowed larger values than this member does. Once the cluster
            // is open, steps are only refused, so none needs that much memory.
            Service::Import if !self.handle.is_open() => COMMAND_BYTES_MAX,
            _ => message_bytes_max(self.handle.config()),
        }
    }

    /// Refuses requests with an invalid `client-api-version`, those of clients that have asked not to wait
    /// for a leader while there is none, and all of them if the data has moved.
    fn check_metadata(&self, request: &Request<Body>) -> Result<(), RequestError> {
        if self.handle.membership().moved().is_some() {
            return Err(RequestError::Moved);
        }
        let client_version = request.headers().get(GO_CLIENT_VERSION);
        if client_version.is_some_and(|version| std::str::from_utf8(version.as_bytes()).is_err()) {
            return Err(RequestError::InvalidClientVersion);
        }
        if requires_leader(request.headers()) && !self.handle.has_leader() {
            self.handle.check_not_quarantined()?;
            return Err(RequestError::NoLeader);
        }
        Ok(())
    }

    /// Passes a request to its service. A unary one holds its memory until it is answered.
    async fn serve(
        self: Arc<Self>,
        method: &'static Method,
        client: Client,
        request: Request<Messages>,
    ) -> Result<Response<Body>, Status> {
        if method.kind == Kind::TwoWay {
            self.check(method, &client).await?;
            let request = request.map(Messages::into_stream);
            return Ok(self.services.call(method, client, request).await);
        }
        let (head, messages) = request.into_parts();
        let message = messages.only().await?;
        check_encoded_request(
            method.path,
            self.handle.config().max_txn_ops,
            message.content(),
        )?;
        trace::note_message(message.frame.slice(HEAD_BYTES.min(message.frame.len())..));
        self.check(method, &client).await?;
        let _turn = match method.kind {
            Kind::Hash => Some(self.wait_for_hashing().await?),
            _ => None,
        };
        let mut request = Request::from_parts(head, Body::from(message.frame));
        let Ok(answer) = match small_call::start(&self.services.kv, client, &mut request, drop) {
            Ok(call) => call.await,
            Err(client) => Ok(self.services.call(method, client, request).await),
        };
        drop(message.memory);
        Ok(answer)
    }

    /// Checks what the row demands. A client may take its time with its message, so this comes afterwards.
    async fn check(&self, method: &Method, client: &Client) -> Result<(), RequestError> {
        if let Err(quarantined) = self.handle.check_not_quarantined()
            && !method.is_served_in_quarantine()
        {
            return Err(quarantined);
        }
        self.check_can_serve(method)?;
        match method.right {
            Right::Nothing | Right::Content => Ok(()),
            Right::Anyone => client.authorize(Need::Anyone).await,
            Right::AnyName => client.authorize(Need::AnyName).await,
            Right::Backup => client.authorize(Need::Backup).await,
            Right::Root => client.authorize(Need::Root).await,
            Right::LatestRoot => client.authorize_latest(Need::Root).await,
        }
    }

    fn check_can_serve(&self, method: &Method) -> Result<(), RequestError> {
        match method.served_by {
            ServedBy::Voter if method.kind == Kind::TwoWay => self.handle.check_can_stream(),
            ServedBy::Voter => self.handle.check_can_serve(),
            ServedBy::AnyMember => Ok(()),
        }
    }

    async fn wait_for_hashing(&self) -> Result<Held, RequestError> {
        let running = self.handle.running_cell().get();
        let timeout = running.map_or(Duration::ZERO, |running| running.request_timeout);
        self.hashes.take_within(Caller::current(), 1, timeout).await
    }
}

/// Counts the bytes of a request as they arrive.
fn counting(account: Arc<Account>, request: Body) -> Body {
    Body::new(request.map_frame(move |frame| {
        account.count_received(frame.data_ref().map_or(0, |data| data.len()));
        frame
    }))
}

/// Keeps a place until the answer has ended.
fn holding(place: Option<impl Send + 'static>, answer: Response<Body>) -> Response<Body> {
    let Some(place) = place else {
        return answer;
    };
    answer.map(|body| {
        Body::new(body.map_frame(move |frame| {
            let _place = &place;
            frame
        }))
    })
}
