//! The recent latency, errors and resource usage of a member, and how people read these figures.

use jiff::Timestamp;
use raftery_proto::insight::MemberResponse;
use serde::Serialize;

use crate::text::format_duration;

/// The figures of a member for about the last 30 seconds.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Vitals {
    /// The time that the figures cover.
    pub span_ms: u32,
    /// Rounded up to a histogram bucket, and `u32::MAX` above the last one. `None` without an fsync.
    pub sync_p99_micros: Option<u32>,
    /// The same for gets, puts, deletes and transactions.
    pub request_p99_micros: Option<u32>,
    /// The number of these requests.
    pub requests: u32,
    /// The requests that have failed through no fault of their sender.
    pub failed_requests: u32,
    /// The memory that the kernel can't reclaim.
    pub memory_bytes: Option<u64>,
    /// The limit of its cgroup, or else the memory of its host.
    pub memory_limit_bytes: Option<u64>,
    /// The open client connections.
    pub connections: u64,
}

impl Vitals {
    pub(super) fn of(view: &MemberResponse) -> Option<Self> {
        let (recent, process) = (view.recent?, view.process?);
        Some(Self {
            span_ms: recent.span_ms,
            sync_p99_micros: (recent.syncs > 0).then_some(recent.sync_p99_micros),
            request_p99_micros: (recent.requests > 0).then_some(recent.p99_micros),
            requests: recent.requests,
            failed_requests: recent.failed_requests,
            memory_bytes: process.anonymous_bytes,
            memory_limit_bytes: process.memory_limit_bytes,
            connections: process.connections,
        })
    }

    /// Returns the share of failed requests in percent, or `None` without requests.
    #[must_use]
    pub fn error_percent(&self) -> Option<f64> {
        let all = self.requests.max(self.failed_requests);
        (all > 0).then(|| 100.0 * f64::from(self.failed_requests) / f64::from(all))
    }
}

/// Formats milliseconds since 1970 as a UTC date. They come from a member's clock, which may be wrong by any amount.
#[must_use]
pub fn format_date(unix_ms: u64) -> String {
    let time = Timestamp::from_millisecond(unix_ms.try_into().unwrap_or(i64::MAX));
    time.map_or_else(|_| format!("{unix_ms} ms"), |it| it.to_string())
}

/// Formats a percentile, of which only the histogram bucket is known.
#[must_use]
pub fn format_percentile(micros: u32) -> String {
    match micros {
        // The last buckets end at 8.2 s for fsyncs, and at 10 s for requests.
        u32::MAX => ">8 s".to_owned(),
        _ => format!("<{}", format_duration(micros.into())),
    }
}

/// Formats a size in the units of Kubernetes, with at most one decimal: `1.5Gi`.
#[must_use]
pub fn format_bytes(bytes: i64) -> String {
    let (mut value, mut unit) = (bytes as f64, "B");
    for larger in ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"] {
        if value >= 1024.0 {
            (value, unit) = (value / 1024.0, larger);
        }
    }
    format!("{}{unit}", (value * 10.0).round() / 10.0)
}

pub(super) fn size(bytes: u64) -> String {
    format_bytes(bytes.cast_signed())
}
