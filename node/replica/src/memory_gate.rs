//! Holds back the writes for which the smallest voter has no memory. [`MemoryLimit`] decides.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raftery_state::{Growth, MemoryLimit, MemoryNeed, MemoryVerdict};
use tokio::time::Instant;

use crate::error::RequestError;
use crate::limits::memory::container_limit_bytes;
use crate::limits::quota::QuotaSettings;
use crate::metrics::{Counter, Metrics};
use crate::shared_status::SharedStatus;

/// How often a waiting write is judged again. A sweep frees memory without applying an entry.
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// While the process is about to reach its limit, new keys wait for so long. By then the clients have given way, so
/// whatever fills the memory stays.
const CRITICAL_WAIT_MS: u64 = 3_000;

#[derive(Debug)]
pub(crate) struct MemoryGate {
    shared: Arc<SharedStatus>,
    /// 0 if no voter has a limit.
    limit_bytes: AtomicU64,
    quota_settings: QuotaSettings,
    in_flight_bytes: AtomicU64,
    /// For how long the process has been about to reach its limit; 0 if it is not.
    critical_ms: AtomicU64,
    refusals: Counter,
    pub(crate) compactions: Counter,
}

/// Counts a write as in flight until it is dropped.
#[derive(Debug)]
pub(crate) struct AdmittedWrite<'a> {
    gate: &'a MemoryGate,
    bytes: u64,
}

impl MemoryGate {
    pub(crate) fn new(
        shared: &Arc<SharedStatus>,
        quota_settings: QuotaSettings,
        metrics: &Metrics,
    ) -> Self {
        Self {
            shared: Arc::clone(shared),
            limit_bytes: container_limit_bytes().unwrap_or(0).into(),
quota_settings,
            in_flight_bytes: AtomicU64::new(0),
            critical_ms: AtomicU64::new(0),
            refusals: metrics.get(
                "raftery_stored_memory_refusals",
                "Number of writes that were refused because the stored state has reached a voter's memory limit",
            ),
            compactions: metrics.get(
                "raftery_memory_compactions",
                "Number of times that this member, as leader, compacted to free memory",
            ),
        }
    }

    pub(crate) fn set_limit(&self, bytes: Option<u64>) {
        self.limit_bytes
            .store(bytes.unwrap_or(0), Ordering::Relaxed);
    }

    pub(crate) fn set_critical(&self, time: Option<Duration>) {
        let millis = time.map_or(0, |time| time.as_millis() as u64 + 1);
        self.critical_ms.store(millis, Ordering::Relaxed);
    }

    /// Returns true if new keys are refused because of the process, whatever the stored state takes.
    pub(crate) fn is_process_full(&self) -> bool {
        self.critical_ms.load(Ordering::Relaxed) > CRITICAL_WAIT_MS
    }

    pub(crate) fn limit(&self) -> Option<MemoryLimit> {
        let bytes = self.limit_bytes.load(Ordering::Relaxed);
        (bytes > 0).then(|| MemoryLimit {
            bytes,
            compacts: self
                .quota_settings
                .quota(self.shared.has_prefix_quotas())
                .compacts
                && !self.shared.is_importing(),
        })
    }

    pub(crate) fn try_admit(&self, need: MemoryNeed) -> Result<AdmittedWrite<'_>, MemoryVerdict> {
        let (gate, bytes) = (self, need.bytes);
        let others = self.in_flight_bytes.fetch_add(bytes, Ordering::AcqRel);
        let admitted = AdmittedWrite { gate, bytes };
        let judge = |limit: MemoryLimit| limit.judge(self.shared.memory.get(), others, need);
        match self.limit().map(judge) {
            None | Some(MemoryVerdict::Admit) if need.growth != Growth::Create => Ok(admitted),
            None | Some(MemoryVerdict::Admit) => match self.critical_ms.load(Ordering::Relaxed) {
                0 => Ok(admitted),
                1..=CRITICAL_WAIT_MS => Err(MemoryVerdict::Wait),
                _ => Err(MemoryVerdict::Full),
            },
            Some(verdict) => Err(verdict),
        }
    }

    /// Waits for up to `timeout` while memory is about to be freed.
    pub(crate) async fn admit(
        &self,
        need: MemoryNeed,
        timeout: Duration,
    ) -> Result<AdmittedWrite<'_>, RequestError> {
        let deadline = Instant::now() + timeout;
        let refusal = loop {
            match self.try_admit(need) {
                Ok(admitted) => return Ok(admitted),
                Err(MemoryVerdict::Full) => break RequestError::NoMemory,
                Err(MemoryVerdict::DeletesTooMuch) => break RequestError::DeleteExceedsMemory,
                Err(_) if Instant::now() < deadline => tokio::time::sleep(RETRY_AFTER).await,
                Err(_) if self.shared.leader().is_none() => return Err(RequestError::NoLeader),
                Err(_) => break RequestError::TooManyRequests,
            }
        };
        self.refusals.inc();
        Err(refusal)
    }
}

impl Drop for AdmittedWrite<'_> {
    fn drop(&mut self) {
        (self.gate.in_flight_bytes).fetch_sub(self.bytes, Ordering::AcqRel);
    }
}
