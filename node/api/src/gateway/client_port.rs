//! What a call on the client port passes before its service gets it.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::{Request, Response};
use futures::future::Either;
use futures::{FutureExt, TryFutureExt};
use http_body_util::BodyExt;
use raftery_proto::etcdserverpb::kv_server::KvServer;
use raftery_replica::caller::Caller;
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use raftery_replica::memory::{MemoryPlan, STREAM_BYTES};
use raftery_replica::pool::{Held, Pool};
use raftery_state::command::COMMAND_BYTES_MAX;
use tokio::time::Instant;
use tonic::Status;
use tower::Service;

use crate::admission::{Admission, unless_behind};
use crate::kv::{KvService, check_encoded_request};
use crate::long_stream::{StreamPlaces, is_long_stream, requires_leader};
use crate::messages::{Messages, Reception};
use crate::slow::SlowRequests;
use crate::small_call::{self, Call};
use crate::{LEASE_MESSAGE_BYTES_MAX, deadline, gzip, large, message_bytes_max};

/// Path prefix of most of etcd's services.
const ETCD_PREFIX: &str = "/etcdserverpb.";
/// Path prefixes of the services for locks and elections. They execute several requests for each of theirs.
const CONTEST_PREFIXES: [&str; 2] = ["/v3lockpb.", "/v3electionpb."];
const KV_PREFIX: &str = "/etcdserverpb.KV/";
const LEASE_PREFIX: &str = "/etcdserverpb.Lease/";
const IMPORT_PREFIX: &str = "/raftery.imports.";
const HEALTH_PREFIX: &str = "/grpc.health.";
/// Path prefix of Hash and HashKV. A member computes one hash at a time.
const HASH_PREFIX: &str = "/etcdserverpb.Maintenance/Hash";
/// Paths of the methods whose clients send many messages.
const REQUEST_STREAMS: [&str; 2] = [
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Lease/LeaseKeepAlive",
];
/// The number of streams if memory doesn't limit it: more than all connections together may have.
const STREAMS_UNLIMITED: u64 = 1 << 48;

/// The services and the pools of the client port.
pub(super) struct ClientPort {
    pub(super) handle: Handle,
    pub(super) slow: SlowRequests,
    kv: Arc<KvService>,
    kv_server: KvServer<KvService>,
    others: Router,
    reception: Reception,
    streams: Arc<Pool>,
    /// Only with a limit on memory. Even a small call takes some, and each connection may have thousands.
    calls: Option<Arc<Pool>>,
    hashes: Arc<Pool>,
}

/// What the port knows about a request besides its content.
pub(super) struct Origin<'a> {
    pub(super) caller: Caller,
    pub(super) places: &'a StreamPlaces,
    pub(super) deadline: Option<Instant>,
}

impl ClientPort {
    pub(super) fn new(
        handle: Handle,
        kv: Arc<KvService>,
        kv_server: KvServer<KvService>,
        others: Router,
    ) -> Self {
        let (plan, metrics) = (MemoryPlan::new(handle.config()), handle.metrics());
        let streams = (plan.streams).map_or(STREAMS_UNLIMITED, |bytes| bytes / STREAM_BYTES);
        Self {
            slow: SlowRequests::new(handle.config().warning_unary_request_duration),
            kv,
            kv_server,
            others,
            reception: Reception::new(plan.requests, metrics),
            streams: Arc::new(Pool::shared("streams", streams, metrics)),
            calls: (plan.calls_max()).map(|calls| Arc::new(Pool::shared("calls", calls, metrics))),
            hashes: Arc::new(Pool::in_turns("hashes", 1, metrics)),
            handle,
        }
    }

    /// Starts a call. With a limit on memory, it holds a place until it is answered.
    pub(super) fn call(
        self: &Arc<Self>,
        request: Request<Body>,
        origin: &Origin<'_>,
    ) -> Result<Call, Status> {
        let path = request.uri().path();
        let calls = self
            .calls
            .as_ref()
            .filter(|_| is_grpc(path) && !is_long_stream(path));
        let Some(calls) = calls else {
            return self.admit(request, origin);
        };
        let place = match origin.places.take_free_call() {
            Some(free) => Either::Left(free),
            None => Either::Right(calls.take_now(origin.caller, 1)?),
        };
        let call = self.admit(request, origin)?;
        Ok(Box::pin(call.map_ok(|answer| holding(Some(place), answer))))
    }

    /// Routes a request once the member may serve it.
    fn admit(
        self: &Arc<Self>,
        request: Request<Body>,
        origin: &Origin<'_>,
    ) -> Result<Call, Status> {
        let Some(admission) = Admission::of(&self.handle, request.uri().path()) else {
            return self.route(request, origin);
        };
        let (port, places) = (Arc::clone(self), origin.places.clone());
        let Origin {
            caller, deadline, ..
        } = *origin;
        Ok(Box::pin(async move {
            let admitted = admission.wait(&port.handle).await.map_err(Status::from);
            let origin = Origin {
                caller,
                places: &places,
                deadline,
            };
            match admitted.and_then(|()| port.route(request, &origin)) {
                Ok(call) => call.await,
                Err(status) => Ok(status.into_http()),
            }
        }))
    }

    /// All futures are boxed. Otherwise each small call would need as much memory as the largest one.
    fn route(
        self: &Arc<Self>,
        mut request: Request<Body>,
        origin: &Origin<'_>,
    ) -> Result<Call, Status> {
        self.check_metadata(&request)?;
        if let Some(call) = small_call::start(&self.kv, &mut request) {
            return Ok(call);
        }
        let path = request.uri().path();
        if !is_grpc(path) {
            // No HTTP endpoint reads a body.
            let request = request.map(|_| Body::empty());
            return Ok(Box::pin(self.others.clone().call(request)));
        }
        let bytes_max = if path.starts_with(LEASE_PREFIX) {
            LEASE_MESSAGE_BYTES_MAX
        } else if path.starts_with(IMPORT_PREFIX) {
            self.import_bytes_max()
        } else {
            message_bytes_max(self.handle.config())
        };
        let is_long = is_long_stream(path);
        let is_gzip = gzip::take_encoding(request.headers_mut())?;
        let place = is_long.then(|| self.take_place(&mut request, origin));
        let place = place.transpose()?;
        let (caller, deadline) = (origin.caller, origin.deadline);
        let request = request.map(|body| self.reception.messages(caller, body, bytes_max, is_gzip));
        let answer = Arc::clone(self).serve(request).map(move |answer| {
            let answer = answer.unwrap_or_else(Status::into_http);
            Ok(deadline::limit_answer(holding(place, answer), deadline))
        });
        Ok(match is_long {
            true => Box::pin(unless_behind(self.handle.clone(), answer)),
            false => Box::pin(answer),
        })
    }

    /// The source of an import may have allowed larger values than this member does. Once the cluster is
    /// open, steps are only refused, so none needs that much memory.
    fn import_bytes_max(&self) -> usize {
        match self.handle.is_open() {
            true => message_bytes_max(self.handle.config()),
            false => COMMAND_BYTES_MAX,
        }
    }

    /// Refuses requests to etcd's services with an invalid `client-api-version`, those of clients that
    /// have asked not to wait for a leader while there is none, and all of them if the data has moved.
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
        if self.handle.moved().is_some() {
            return Err(RequestError::Moved.into());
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

    /// Takes a place for a long stream among those of its connection, and among those of the member.
    fn take_place(&self, request: &mut Request<Body>, origin: &Origin<'_>) -> Result<Held, Status> {
        origin.places.take(request).inspect_err(|_| {
            self.streams.refuse();
        })?;
        Ok(self.streams.take_now(origin.caller, 1)?)
    }

    /// Passes a request to its service. A unary one holds its memory until it is answered.
    async fn serve(self: Arc<Self>, request: Request<Messages>) -> Result<Response<Body>, Status> {
        if REQUEST_STREAMS.contains(&request.uri().path()) {
            let request = request.map(Messages::into_stream);
            let Ok(answer) = self.others.clone().call(request).await;
            return Ok(answer);
        }
        let (head, messages) = request.into_parts();
        let message = messages.only().await?;
        let path = head.uri.path();
        check_encoded_request(path, self.handle.config().max_txn_ops, message.content())?;
        let _turn = match path.starts_with(HASH_PREFIX) {
            true => Some(self.wait_for_hashing().await?),
            false => None,
        };
        let is_kv = path.starts_with(KV_PREFIX);
        let mut request = Request::from_parts(head, Body::from(message.frame));
        let Ok(answer) = match small_call::start(&self.kv, &mut request) {
            Some(call) => call.await,
            None if is_kv => (self.kv_server.clone().call(request).await).map(large::to_axum),
            None => self.others.clone().call(request).await,
        };
        drop(message.memory);
        Ok(answer)
    }

    async fn wait_for_hashing(&self) -> Result<Held, RequestError> {
        let running = self.handle.running_cell().get();
        let timeout = running.map_or(Duration::ZERO, |running| running.request_timeout);
        self.hashes.take_within(Caller::current(), 1, timeout).await
    }
}

fn is_grpc(path: &str) -> bool {
    let mut prefixes = [ETCD_PREFIX, HEALTH_PREFIX, IMPORT_PREFIX]
        .iter()
        .chain(&CONTEST_PREFIXES);
    prefixes.any(|prefix| path.starts_with(prefix))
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
