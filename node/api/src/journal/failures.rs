//! Decides which failed requests are the cluster's fault, and counts them by error.

use std::time::Duration;

use raftery_proto::insight::Failures;
use raftery_replica::error::RequestError;
use tonic::{Code, Status};

use crate::server::request_body::late;

/// A client that cancels a request earlier than this has merely lost interest.
const PATIENCE: Duration = Duration::from_secs(1);
const CANCELED: &str = "the client canceled the request after waiting for a second or more";
/// The most different errors in a tally. Further ones count as [`OTHER_ERRORS`].
const ERRORS_MAX: usize = 16;
const OTHER_ERRORS: &str = "other errors";
const ERROR_BYTES_MAX: usize = 256;

/// Failed requests, with one entry for each error.
#[derive(Clone, Default)]
pub(crate) struct Tally(pub(crate) Vec<Failures>);

impl Tally {
    pub(crate) fn count(&mut self, error: &str, at_unix_ms: u64) {
        self.add(Failures {
            from_unix_ms: at_unix_ms,
            until_unix_ms: at_unix_ms,
            count: 1,
            error: error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned(),
        });
    }

    pub(crate) fn add(&mut self, failures: Failures) {
        if let Some(known) = self.0.iter_mut().find(|it| it.error == failures.error) {
            merge(known, &failures);
        } else if self.0.len() < ERRORS_MAX || failures.error == OTHER_ERRORS {
            self.0.push(failures);
        } else {
            let error = OTHER_ERRORS.to_owned();
            self.add(Failures { error, ..failures });
        }
    }

    pub(crate) fn total(&self) -> u32 {
        let total: u64 = self.0.iter().map(|failures| failures.count).sum();
        total.try_into().unwrap_or(u32::MAX)
    }
}

pub(crate) fn merge(failures: &mut Failures, more: &Failures) {
    failures.from_unix_ms = failures.from_unix_ms.min(more.from_unix_ms);
    failures.until_unix_ms = failures.until_unix_ms.max(more.until_unix_ms);
    failures.count += more.count;
}

/// Returns the error if a request has failed through no fault of its sender. `is_well_formed` says whether its message
/// has arrived and can be decoded.
pub(crate) fn cluster_fault(status: &Status, took: Duration, is_well_formed: bool) -> Option<&str> {
    let is = |other: Status| other.message() == status.message();
    let is_cluster_fault = match status.code() {
        Code::Cancelled => return (took >= PATIENCE).then_some(CANCELED),
        Code::Unavailable | Code::DataLoss => true,
        Code::DeadlineExceeded => !is(late()),
        // All other errors with this code say that the request or its response is too large.
        Code::ResourceExhausted => {
            is(RequestError::NoSpace.into())
                || is(RequestError::NoMemory.into())
                || is(RequestError::ProcessFull.into())
                || is(RequestError::TooManyRequests.into())
        }
        // gRPC also uses this code for malformed messages.
        Code::Internal => is_well_formed,
        _ => false,
    };
    is_cluster_fault.then(|| status.message())
}

#[cfg(test)]
mod tests {
    use raftery_state::command::TooLarge;

    use super::*;
    use crate::server::deadline;

    #[test]
    fn mistakes_of_the_sender_are_no_failures() {
        let (bytes, bytes_max) = (2, 1);
        for (error, is_failure) in [
            (RequestError::NoSpace, true),
            (RequestError::NoMemory, true),
            (RequestError::PoolFull("requests"), true),
            (RequestError::Corrupt, true),
            (RequestError::NoLeader, true),
            (RequestError::Behind, true),
            (RequestError::Learner, false),
            (TooLarge { bytes, bytes_max }.into(), false),
            (RequestError::AnswerExceedsMemory { bytes_max: 1 }, false),
        ] {
            let status = Status::from(error);
            let expected = is_failure.then(|| status.message());
            assert_eq!(cluster_fault(&status, PATIENCE, true), expected, "{status}");
        }
        for (status, took, is_well_formed, is_failure) in [
            (deadline::exceeded(), Duration::ZERO, false, true),
            (late(), PATIENCE, false, false),
            (Status::cancelled(""), PATIENCE, true, true),
            (Status::cancelled(""), PATIENCE / 2, true, false),
            (Status::internal("bug"), PATIENCE, true, true),
            (Status::internal("malformed"), PATIENCE, false, false),
        ] {
            let fault = cluster_fault(&status, took, is_well_formed);
            assert_eq!(fault.is_some(), is_failure, "{status}");
        }
    }

    #[test]
    fn a_tally_counts_all_failures_in_limited_memory() {
        let mut tally = Tally::default();
        for time in 0..200 {
            tally.count(&format!("error {}", time % 100), time);
        }
        assert_eq!((tally.0.len(), tally.total()), (ERRORS_MAX + 1, 200));
        let first = &tally.0[0];
        let times = (first.from_unix_ms, first.until_unix_ms);
        assert_eq!((first.count, times), (2, (0, 100)));
    }
}
