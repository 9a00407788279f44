//! Holds back the writes for which a voter has no memory. [`MemoryLimit`] decides.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use raftery_proto::peer::FreeMemory;
use raftery_state::{MemoryLimit, MemoryNeed, MemoryVerdict};
use tokio::time::Instant;

use crate::error::RequestError;
use crate::limits::memory::container_limit_bytes;
use crate::limits::quota::QuotaSettings;
use crate::metrics::{Counter, Metrics};
use crate::shared_status::SharedStatus;

/// How often a waiting write is judged again. A sweep frees memory without applying an entry.
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// While a process is about to reach its limit, writes wait for so long. By then its clients have given way, so
/// whatever fills the memory stays.
pub(crate) const SHORTAGE_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) struct MemoryGate {
    shared: Arc<SharedStatus>,
    /// 0 if no voter has a limit.
    limit_bytes: AtomicU64,
    quota_settings: QuotaSettings,
    in_flight_bytes: AtomicU64,
    /// The growth of the stored state at which the free memory of the fullest voter is used up.
    grown_bytes_max: AtomicU64,
    /// Whether that voter is about to free memory.
    is_free_rising: AtomicBool,
    /// Whether it has had no memory for new keys for [`SHORTAGE_WAIT`].
    is_process_full: AtomicBool,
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
            grown_bytes_max: AtomicU64::new(u64::MAX),
            is_free_rising: AtomicBool::new(false),
            is_process_full: AtomicBool::new(false),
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

    /// Sets the least `free` memory of a voter, as of the moment at which the stored state had `grown` by so much.
    pub(crate) fn set_free(&self, free: Option<FreeMemory>, grown: u64, is_process_full: bool) {
        let grown_max = free.map_or(u64::MAX, |it| it.bytes.saturating_add(grown));
        self.grown_bytes_max.store(grown_max, Ordering::Relaxed);
        let is_rising = free.is_some_and(|it| it.is_rising);
        self.is_free_rising.store(is_rising, Ordering::Relaxed);
        (self.is_process_full).store(is_process_full, Ordering::Relaxed);
    }

    /// Returns true if new keys are refused because of a voter's process, whatever the stored state takes.
    pub(crate) fn is_process_full(&self) -> bool {
        self.is_process_full.load(Ordering::Relaxed)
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
        let judge = |limit: MemoryLimit| {
            let (memory, grown_max) = (&self.shared.memory, &self.grown_bytes_max);
            let free = (grown_max.load(Ordering::Relaxed)).saturating_sub(memory.grown_bytes());
            limit.judge_measured(free, memory.get(), others, need)
        };
        match self.limit().map(judge) {
            None | Some(MemoryVerdict::Admit) => Ok(admitted),
            Some(verdict) => Err(verdict),
        }
    }

    /// Waits for up to `timeout` while memory is about to be freed.
    pub(crate) async fn admit(
        &self,
        need: MemoryNeed,
        timeout: Duration,
    ) -> Result<AdmittedWrite<'_>, RequestError> {
        let began = Instant::now();
        let is_lasting = || {
            !self.is_free_rising.load(Ordering::Relaxed)
                && (self.is_process_full() || began.elapsed() >= SHORTAGE_WAIT)
        };
        let refusal = loop {
            match self.try_admit(need) {
                Ok(admitted) => return Ok(admitted),
                Err(MemoryVerdict::Full) => break RequestError::NoMemory,
                Err(MemoryVerdict::DeletesTooMuch) => break RequestError::DeleteExceedsMemory,
                Err(MemoryVerdict::ProcessFull) if is_lasting() => match need.range_bytes {
                    0 => break RequestError::ProcessFull,
                    _ => break RequestError::DeleteExceedsMemory,
                },
                Err(_) if began.elapsed() < timeout => tokio::time::sleep(RETRY_AFTER).await,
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
