//! The calls of the Go program's workload `balanced`, and their figures.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::bad_member::CallFigures;
use crate::fault_results::quantile;

#[derive(Serialize, Deserialize)]
pub(super) struct Calls {
    calls: Vec<Call>,
}

#[derive(Serialize, Deserialize)]
struct Call {
    sent_unix_micros: u64,
    is_put: bool,
    /// The latency, or the deadline if the call failed.
    seconds: f64,
    member: Option<u64>,
    error: Option<String>,
}

impl Calls {
    /// Returns the figures of the calls that were sent in a period, whenever they ended.
    pub(super) fn figures(&self, from: SystemTime, length: Duration) -> Result<CallFigures> {
        let sent = |call: &Call| UNIX_EPOCH + Duration::from_micros(call.sent_unix_micros);
        let period = from..from + length;
        ensure!(
            self.calls.iter().any(|call| sent(call) >= period.end),
            "the fault came so late that the load ended too soon; lower --at-once"
        );
        let calls = || {
            self.calls
                .iter()
                .filter(|call| period.contains(&sent(call)))
        };
        let p99 = |is_put: bool| {
            let of_kind = calls().filter(|call| call.is_put == is_put);
            let seconds: Vec<_> = of_kind.map(|call| Some(call.seconds)).collect();
            quantile(&seconds, 0.99).context("no call was measured; raise --settle or --seconds")
        };
        Ok(CallFigures {
            put_p99_seconds: p99(true)?,
            get_p99_seconds: p99(false)?,
            failed_calls: calls().filter(|call| call.error.is_some()).count(),
            serving_members: BTreeSet::from_iter(calls().filter_map(|call| call.member)).len(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_counts_in_the_period_of_its_sending() {
        let printed = r#"{"calls": [
            {"sent_unix_micros": 9, "is_put": false, "seconds": 4, "member": 1},
            {"sent_unix_micros": 10, "is_put": false, "seconds": 0.5, "member": 2},
            {"sent_unix_micros": 11, "is_put": true, "seconds": 1, "member": 2},
            {"sent_unix_micros": 20, "is_put": false, "seconds": 3, "member": 3},
            {"sent_unix_micros": 19, "is_put": true, "seconds": 5, "error": "timed out"}]}"#;
        let calls: Calls = serde_json::from_str(printed).unwrap();
        let ten = Duration::from_micros(10);
        let expected = CallFigures {
            put_p99_seconds: 5.0,
            get_p99_seconds: 0.5,
            failed_calls: 1,
            serving_members: 1,
        };
        assert_eq!(calls.figures(UNIX_EPOCH + ten, ten).unwrap(), expected);
        assert!(calls.figures(UNIX_EPOCH + ten, ten * 2).is_err());
    }
}
