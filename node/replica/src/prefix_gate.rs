//! This member's writes in flight and refusals, for quotas by prefix. [`QuotaAdmission`] decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftery_state::{FullPrefix, QuotaAdmission, QuotaReservation, QuotaRule, QuotaVerdict};
use raftery_store::WriteOp;
use tracing::warn;

use crate::data::state_lock::State;
use crate::error::RequestError;
use crate::limits::log_limit::LogLimit;

/// A write whose client has left counts for at most this long, because the leader's refusal of it can get lost.
const ABANDONED_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct PrefixGate {
    admission: Arc<Mutex<QuotaAdmission>>,
    /// By the name of the rule.
    refusals: Mutex<BTreeMap<String, u64>>,
    log_limit: LogLimit,
}

/// The room that a write takes in its quotas. The request and its proposal share it, so it outlasts the client.
#[derive(Debug)]
pub(crate) struct ReservedRoom {
    admission: Arc<Mutex<QuotaAdmission>>,
    reservation: QuotaReservation,
    since: Instant,
}

impl PrefixGate {
    pub(crate) fn judge(&self, state: &State, op: &WriteOp) -> QuotaVerdict {
        self.admission.lock().admit(state, op)
    }

    /// Returns a value that releases the reservation when it is dropped, or `None` if nothing is reserved.
    pub(crate) fn hold(&self, reservation: QuotaReservation) -> Option<Arc<ReservedRoom>> {
        (!reservation.is_empty()).then(|| {
            Arc::new(ReservedRoom {
                admission: Arc::clone(&self.admission),
                reservation,
                since: Instant::now(),
            })
        })
    }

    /// Counts and logs a refusal. The log omits the prefix, which is a part of a key.
    pub(crate) fn refuse(&self, full: FullPrefix, rules: &[QuotaRule]) -> RequestError {
        let FullPrefix { rule, used, .. } = full;
        if self.log_limit.allows(&rule.name) {
            warn!(
                rule = rule.name,
                bytes = used.bytes,
                bytes_max = rule.bytes_max,
                keys = used.keys,
                keys_max = rule.keys_max,
                "refusing writes to a prefix that has reached its quota. Find it with `raftery quota list`, and \
                 delete keys or raise the quota"
            );
        }
        let mut refusals = self.refusals.lock();
        if !refusals.contains_key(&rule.name) {
            refusals.retain(|name, _| rules.iter().any(|it| it.name == *name));
        }
        *refusals.entry(rule.name.clone()).or_default() += 1;
        RequestError::PrefixFull(rule.name)
    }

    pub(crate) fn refusals(&self, rule: &str) -> u64 {
        self.refusals.lock().get(rule).copied().unwrap_or(0)
    }
}

impl ReservedRoom {
    pub(crate) fn is_overdue(&self) -> bool {
        self.since.elapsed() > ABANDONED_TIME_MAX
    }
}

impl Drop for ReservedRoom {
    fn drop(&mut self) {
        self.admission
            .lock()
            .release(std::mem::take(&mut self.reservation));
    }
}
