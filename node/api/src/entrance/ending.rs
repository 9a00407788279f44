//! Follows one request to its end, and reports it if it was slow, has failed or was administrative.

use std::time::{Duration, SystemTime};

use axum::http::HeaderMap;
use bytes::Bytes;
use raftery_proto::{QUOTA_TRAILER, insight as pb};
use raftery_replica::accounts::ClientName;
use raftery_replica::actions::Actions;
use tonic::{Code, Status};

use super::summary;
use crate::journal::failures::cluster_fault;
use crate::journal::{Journal, unix_ms};
use crate::methods::{Kind, Method, Right};
use crate::server::messages::HEAD_BYTES;
use crate::trace::Trace;

/// gRPC's codes by their numbers, as Go spells them.
#[rustfmt::skip]
pub(crate) const CODES: [&str; 17] = [
    "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists", "PermissionDenied",
    "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange", "Unimplemented", "Internal", "Unavailable",
    "DataLoss", "Unauthenticated",
];

/// The outcome and sizes of a request. It holds no part of the request's message, whose memory no pool counts once the
/// response has begun.
pub(super) struct Ending {
    pub(super) method: &'static Method,
    /// A request that ends without a status was canceled by its client.
    pub(super) code: Code,
    pub(super) sent_bytes: u64,
    request_bytes: u64,
    keys: Option<u64>,
    /// Absent for a small request that succeeds quickly.
    details: Option<Box<Details>>,
}

#[derive(Default)]
struct Details {
    range: Option<([Bytes; 2], [u64; 2])>,
    /// Only an administrative request has one.
    subject: Option<String>,
    error: String,
    /// Whether a quota by prefix has refused the request, which is not the cluster's fault.
    exceeds_prefix_quota: bool,
}

impl Ending {
    pub(super) fn new(method: &'static Method) -> Self {
        Self {
            method,
            code: Code::Cancelled,
            sent_bytes: 0,
            request_bytes: 0,
            keys: None,
            details: None,
        }
    }

    /// Keeps what a report may need of a trace. Unless `may_be_reported`, the request has succeeded quickly.
    pub(super) fn keep(&mut self, trace: Trace, may_be_reported: bool) {
        let Some(message) = trace.message else {
            return;
        };
        (self.request_bytes, self.keys) = (message.len() as u64, trace.keys);
        if self.method.right != Right::Content {
            let noted = trace.subject.map(String::from);
            if let Some(subject) = noted.or_else(|| summary::subject(self.method, &message)) {
                self.details().subject = Some(subject);
            }
        } else if (may_be_reported || trace.has_large_response) && !message.is_empty() {
            self.details().range = summary::key_range(self.method, &message);
        }
    }

    /// Takes the status from the headers or the trailers of the response.
    pub(super) fn set_status(&mut self, headers: &HeaderMap) {
        let code = headers.get(Status::GRPC_STATUS);
        self.code = code.map_or(Code::Unknown, |code| Code::from_bytes(code.as_bytes()));
        if self.code != Code::Ok
            && let Some(status) = Status::from_header_map(headers)
        {
            status.message().clone_into(&mut self.details().error);
            self.details().exceeds_prefix_quota = headers.contains_key(QUOTA_TRAILER);
        }
    }

    /// Reports a request that has ended after `took`.
    pub(super) fn report(
        &mut self,
        took: Duration,
        client: &ClientName,
        journal: &Journal,
        actions: &Actions,
    ) {
        let (method, code) = (self.method, self.code);
        let is_slow = took > journal.threshold && matches!(method.kind, Kind::Unary | Kind::Hash);
        if code == Code::Ok && !is_slow && self.details.is_none() {
            return;
        }
        let details = self.details.take().unwrap_or_default();
        let at_unix_ms = unix_ms(SystemTime::now());
        let client = || pb::ClientName {
            user: client.user.to_string(),
            address: client.address.to_string(),
        };
        if code != Code::Ok && method.is_key_request() && !details.exceeds_prefix_quota {
            let status = Status::new(code, details.error);
            if let Some(error) = cluster_fault(&status, took, details.range.is_some()) {
                journal.failures.lock().count(error, at_unix_ms);
            }
        }
        if let Some(subject) = details.subject {
            actions.record(pb::Action {
                at_unix_ms,
                method: method.path.to_owned(),
                client: Some(client()),
                subject,
                code: CODES[code as usize].to_owned(),
                count: 1,
            });
        }
        if is_slow {
            let ([key, range_end], key_lengths) = details.range.unwrap_or_default();
            let request = pb::SlowRequest {
                at_unix_ms,
                method: method.path.to_owned(),
                client: Some(client()),
                took_micros: took.as_micros() as u64,
                code: CODES[code as usize].to_owned(),
                keys: self.keys.filter(|_| code == Code::Ok),
                request_bytes: self.request_bytes,
                response_bytes: self.sent_bytes.saturating_sub(HEAD_BYTES as u64),
                key,
                range_end,
                key_lengths: key_lengths.into(),
            };
            // An open console would otherwise fill the list that it shows.
            journal.add_slow(request, !method.is_for_console());
        }
    }

    fn details(&mut self) -> &mut Details {
        self.details.get_or_insert_default()
    }
}
