//! Decides which requests to an object store are repeated, and for how long.

use std::time::Duration;

use http::{Method, StatusCode};

const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);
const BRIEF: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Patience {
    /// The error shows within seconds.
    Brief,
    /// The request outlasts an outage of this length, since its failure would waste earlier work.
    Lasting(Duration),
}

impl Patience {
    /// A server that has never answered is probably a mistake. `run` repeats the upload of a whole object by
    /// itself, with the listing of intents before it, and shows the error meanwhile. Nothing depends on a `HEAD`, or on giving up an upload.
    pub(super) fn of(method: &Method, query: &str, has_answered: bool, limit: Duration) -> Self {
        let has = |start| query.split('&').any(|pair| pair.starts_with(start));
        let is_worth_waiting = match *method {
            Method::PUT => has("partNumber=") || has("comp=block"),
            Method::DELETE => !has("uploadId="),
            Method::HEAD => false,
            _ => !has("start-after=") && !has("startFrom="),
        };
        match has_answered && is_worth_waiting {
            true => Self::Lasting(limit),
            false => Self::Brief,
        }
    }

    /// Returns the pause before another attempt. An outage counts from the first failure, so that a transfer
    /// that has taken long, or has hung, is repeated too.
    pub(super) fn pause(self, since_start: Duration, since_failure: Duration) -> Option<Duration> {
        let goes_on = match self {
            Self::Brief => since_start < BRIEF,
            Self::Lasting(limit) => since_failure < limit,
        };
        goes_on.then(|| since_failure.clamp(PAUSE_MIN, PAUSE_MAX))
    }
}

/// Returns true for an answer that waiting may change. A full store (507) needs a deletion instead.
pub(super) fn is_transient(method: &Method, status: StatusCode, body: &[u8]) -> bool {
    let has_code = |code| String::from_utf8_lossy(body).contains(&format!("<Code>{code}<"));
    match status.as_u16() {
        // S3 sends this status before it has done the work.
        200 => method == Method::POST && (has_code("InternalError") || has_code("SlowDown")),
        400 => has_code("RequestTimeout"),
        501 | 505 | 507 => false,
        status => matches!(status, 408 | 429 | 500..),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_work_that_would_be_lost_outlasts_an_outage() {
        for (method, query, has_answered, seconds) in [
            (Method::GET, "list-type=2", false, 1..3),
            (Method::GET, "list-type=2&start-after=a", true, 1..3),
            (Method::GET, "", true, 60..64),
            (Method::PUT, "sig=a", true, 1..3),
            (Method::PUT, "partNumber=1&uploadId=a", true, 60..64),
            (Method::PUT, "comp=blocklist", true, 60..64),
            (Method::DELETE, "uploadId=a", true, 1..3),
        ] {
            let patience = Patience::of(&method, query, has_answered, Duration::from_secs(60));
            let mut waited = Duration::ZERO;
            while let Some(pause) = patience.pause(waited, waited) {
                waited += pause;
            }
            assert!(seconds.contains(&waited.as_secs()), "{method} {query}");
        }
    }
}
