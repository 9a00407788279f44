//! Counts each call when it begins and when it ends, however it ends: by method with etcd's metrics, and by client.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use axum::body::{Body, HttpBody};
use axum::http::Response;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use raftery_replica::accounts::{Account, ClientName};
use raftery_replica::handle::Handle;
use raftery_replica::metrics::{Counter, Family, Histogram, Metrics, to_labels};
use raftery_state::auth::{BACKUP_NAME, Login, MONITORING_NAME};

use super::ending::{CODES, Ending};
use super::message_count::MessageCount;
use crate::journal::Journal;
use crate::methods::{Kind, METHODS, Method};
use crate::trace;

const SECONDS_BUCKETS: [f64; 11] = [
    0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

/// The meters of all calls of a node.
pub(super) struct Meters {
    handle: Handle,
    /// In the order of [`METHODS`].
    methods: Vec<MethodMetrics>,
    pub(super) journal: Arc<Journal>,
}

/// All series exist from the start. Otherwise `rate` would miss the first failures.
struct MethodMetrics {
    started: Counter,
    /// All unary methods share one series, and so do all streams.
    requests: Counter,
    received: Counter,
    sent: Counter,
    handled: [Counter; CODES.len()],
    seconds: Option<Histogram>,
}

/// The meters, as one connection uses them.
pub(super) struct ConnectionMeters {
    meters: Arc<Meters>,
    address: Arc<str>,
    /// The user of the last call. It saves most calls a search in the table of all accounts.
    last: Mutex<Option<Arc<Payer>>>,
}

/// The account that calls are charged to. One reference reaches all that a call counts.
struct Payer {
    meters: Arc<Meters>,
    account: Arc<Account>,
}

/// Measures one call. If it is dropped before the call has a status, the client has left.
pub(super) struct Meter {
    payer: Arc<Payer>,
    began: Instant,
    ending: Ending,
    /// Whether `ending` has got the call's trace.
    has_trace: bool,
    sent: MessageCount,
}

impl Meters {
    pub(super) fn new(handle: &Handle) -> Self {
        let of_method = |method| MethodMetrics::new(method, handle.metrics());
        Self {
            handle: handle.clone(),
            methods: METHODS.iter().map(of_method).collect(),
            journal: Arc::new(Journal::new(handle.config())),
        }
    }

    /// Returns the durations of gets, puts, deletes and transactions.
    pub(super) fn key_durations(&self) -> impl Iterator<Item = Histogram> {
        (METHODS.iter().zip(&self.methods))
            .filter(|(it, _)| it.is_key_request())
            .filter_map(|(_, metrics)| metrics.seconds.clone())
    }
}

impl MethodMetrics {
    fn new(method: &Method, metrics: &Metrics) -> Self {
        let (service, name) = method.path[1..].split_once('/').unwrap_or_default();
        let kind = match method.kind {
            Kind::Unary | Kind::Hash | Kind::Waiting => "unary",
            Kind::AnswerStream | Kind::Following => "server_stream",
            Kind::TwoWay => "bidi_stream",
        };
        let labels = [
            ("grpc_method", name),
            ("grpc_service", service),
            ("grpc_type", kind),
        ];
        let handled = |code| {
            let labels = [&[("grpc_code", code)], &labels[..]].concat();
            metrics.labelled(
                "grpc_server_handled",
                "Number of calls that have ended",
                &labels,
            )
        };
        let buckets: fn() -> Histogram = || Histogram::new(SECONDS_BUCKETS);
        let seconds: Family<Histogram> = metrics.get_or(
            "grpc_server_handling_seconds",
            "Duration of unary calls",
            || Family::new_with_constructor(buckets),
        );
        // etcd's alert for slow requests covers all unary methods, so those that are slow on purpose have no series.
        let is_timed = method.is_etcds() && method.kind == Kind::Unary;
        Self {
            started: metrics.labelled(
                "grpc_server_started",
                "Number of calls that have begun",
                &labels,
            ),
            requests: metrics.labelled(
                "etcd_server_client_requests",
                "Number of calls that have begun, by their type",
                &[
                    ("client_api_version", "unknown"),
                    ("type", if kind == "unary" { kind } else { "stream" }),
                ],
            ),
            received: metrics.labelled(
                "grpc_server_msg_received",
                "Number of messages from clients",
                &labels,
            ),
            sent: metrics.labelled(
                "grpc_server_msg_sent",
                "Number of messages to clients",
                &labels,
            ),
            handled: CODES.map(handled),
            seconds: is_timed.then(|| seconds.get_or_create_owned(&to_labels(&labels))),
        }
    }
}

impl ConnectionMeters {
    pub(super) fn new(meters: &Arc<Meters>, address: &str) -> Self {
        Self {
            meters: Arc::clone(meters),
            address: address.into(),
            last: Mutex::default(),
        }
    }

    /// Counts a call that begins now.
    pub(super) fn start(&self, method: &'static Method, login: &Login) -> Meter {
        let payer = self.payer(method, login);
        let metrics = &self.meters.methods[method.position()];
        metrics.started.inc();
        metrics.requests.inc();
        if method.kind != Kind::TwoWay {
            metrics.received.inc();
        }
        payer.account.count_request();
        Meter {
            payer,
            began: Instant::now(),
            ending: Ending::new(method),
            has_trace: false,
            sent: MessageCount::default(),
        }
    }

    /// Counts the messages of a stream of requests as they arrive.
    pub(super) fn counting_messages(&self, method: &Method, requests: Body) -> Body {
        let received = self.meters.methods[method.position()].received.clone();
        let mut messages = MessageCount::default();
        Body::new(requests.map_frame(move |frame| {
            received.inc_by(frame.data_ref().map_or(0, |data| messages.add(data)));
            frame
        }))
    }

    fn payer(&self, method: &Method, login: &Login) -> Arc<Payer> {
        let user = match login {
            Login::User { name, .. } => name,
            Login::Monitoring => MONITORING_NAME,
            Login::Backup => BACKUP_NAME,
            Login::Anonymous | Login::InvalidToken | Login::Member => "",
        };
        let name = || ClientName {
            user: user.into(),
            address: Arc::clone(&self.address),
        };
        let payer = |account| {
            let meters = Arc::clone(&self.meters);
            Arc::new(Payer { meters, account })
        };
        // An open console would otherwise be among the clients that it shows.
        if method.is_for_console() {
            return payer(Arc::new(Account::new(name())));
        }
        let mut last = self.last.lock();
        // `!=` calls memcmp, which is slow for the dangling pointer of an empty string.
        last.take_if(|last| last.account.name.user.bytes().ne(user.bytes()));
        let open = || payer(self.meters.handle.accounts().open(name()));
        Arc::clone(last.get_or_insert_with(open))
    }
}

impl Meter {
    pub(super) fn account(&self) -> &Arc<Account> {
        &self.payer.account
    }

    /// Measures until the answer has ended. Must be called within the call's [`trace::scope`].
    pub(super) fn follow(mut self, answer: Response<Body>) -> Response<Body> {
        if answer.body().is_end_stream() {
            self.ending.set_status(answer.headers());
            return answer;
        }
        // The margin covers the time that a small response takes to be sent.
        let may_be_slow = self.began.elapsed() > self.payer.meters.journal.threshold / 2;
        self.ending.keep(trace::take(), may_be_slow);
        self.has_trace = true;
        answer.map(|body| {
            let meter = Some(self);
            Body::new(MeteredBody { body, meter })
        })
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        let (Payer { meters, account }, ending) = (&*self.payer, &mut self.ending);
        let metrics = &meters.methods[ending.method.position()];
        metrics.handled[ending.code as usize].inc();
        let took = self.began.elapsed();
        if matches!(ending.method.kind, Kind::Unary | Kind::Hash) {
            account.count_time(took);
            if let Some(seconds) = &metrics.seconds {
                seconds.observe(took.as_secs_f64());
            }
        }
        if !self.has_trace {
            ending.keep(trace::take(), true);
        }
        ending.report(
            took,
            &account.name,
            &meters.journal,
            meters.handle.actions(),
        );
    }
}

struct MeteredBody {
    body: Body,
    /// `None` after the status.
    meter: Option<Meter>,
}

impl HttpBody for MeteredBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        let next = ready!(Pin::new(&mut self.body).poll_frame(cx));
        let frame = next.as_ref().and_then(|frame| frame.as_ref().ok());
        if let (Some(meter), Some(data)) = (&mut self.meter, frame.and_then(Frame::data_ref)) {
            meter.account().count_sent(data.len());
            let metrics = &meter.payer.meters.methods[meter.ending.method.position()];
            metrics.sent.inc_by(meter.sent.add(data));
            meter.ending.sent_bytes += data.len() as u64;
        } else if let Some(mut meter) = self.meter.take()
            // A body breaks off without trailers if its client holds memory without reading.
            && let Some(trailers) = frame.and_then(Frame::trailers_ref)
        {
            meter.ending.set_status(trailers);
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
