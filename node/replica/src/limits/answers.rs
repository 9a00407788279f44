//! Limits the memory and the threads for large answers.
//!
//! An answer reserves memory before it is read, or while it grows. If there is none, its request waits. The
//! memory is released once the client has received the answer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftery_config::NodeConfig;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::error::RequestError;
use crate::limits::caller::Caller;
use crate::limits::memory::{ClientMemory, MemoryPlan, MemoryUse};
use crate::limits::pool::{Held, Pool};
use crate::metrics::Metrics;

/// Answers to writes up to this size reserve no memory.
pub(crate) const UNRESERVED_BYTES_MAX: u64 = 8 << 10;
/// No limit on the size of an answer is lower than this, since a single value may be as large.
pub const SMALL_ANSWER_BYTES_MAX: u64 = 1 << 20;
/// How many threads may prepare large answers. Further requests wait. Applying entries needs threads, too.
const THREADS_MAX: u64 = 64;
/// The allocator keeps memory for each thread that has read large values. So with a limit on memory, there is
/// one thread for so many bytes of the budget, but no fewer than `THREADS_MIN`.
const BUDGET_BYTES_PER_THREAD: u64 = 48 << 20;
const THREADS_MIN: u64 = 8;
/// How many of these threads run at the same time. They share the processors with the threads that send
/// heartbeats and apply entries.
const RUNNING_THREADS_MAX: usize = 4;
/// How long a thread runs before it is the next one's turn. So short reads don't wait for long ones.
const TURN_TIME: Duration = Duration::from_millis(20);

/// The memory and the threads for large answers.
#[derive(Debug)]
pub struct AnswerBudget {
    response_bytes_max: u64,
    pub(crate) clients: Arc<ClientMemory>,
    /// The pool `answers`.
    pub memory: Arc<Pool>,
    pub(crate) threads: Arc<Pool>,
    turns: Semaphore,
}

/// The turn of a thread that prepares a large answer.
#[derive(Debug)]
pub struct Turn<'a> {
    began: Instant,
    _turn: Option<SemaphorePermit<'a>>,
}

impl Turn<'_> {
    /// Returns true if it is another thread's turn.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.began.elapsed() >= TURN_TIME
    }
}

/// Memory for an answer. Dropping it releases the memory.
pub type ReservedMemory = Held;

impl AnswerBudget {
    pub(crate) fn new(config: &NodeConfig, clients: Arc<ClientMemory>, metrics: &Metrics) -> Self {
        let threads = match clients.is_limited() {
            true => (MemoryPlan::new(config).budget_bytes.unwrap_or(0) / BUDGET_BYTES_PER_THREAD)
                .clamp(THREADS_MIN, THREADS_MAX),
            false => THREADS_MAX,
        };
        Self {
            response_bytes_max: config.max_response_bytes,
            memory: clients.pool(MemoryUse::Answers),
            clients,
            threads: Arc::new(Pool::shared("read_threads", threads, metrics)),
            turns: Semaphore::new(RUNNING_THREADS_MAX),
        }
    }

    /// Returns the value of `--max-response-bytes`.
    #[must_use]
    pub fn response_bytes_max(&self) -> u64 {
        self.response_bytes_max
    }

    /// Returns the most memory that one answer may take.
    fn memory_bytes_max(&self) -> u64 {
        match self.clients.is_limited() {
            true => self.memory.counted_max(),
            false => u64::MAX,
        }
    }

    /// Reserves memory for the answer to a write of the current caller, and waits for it if necessary. Such an
    /// answer exists twice while it is encoded.
    ///
    /// # Errors
    /// If the answer is larger than allowed, or if the memory isn't available within `timeout`.
    pub async fn reserve(
        &self,
        bytes: u64,
        timeout: Duration,
    ) -> Result<ReservedMemory, RequestError> {
        let copies = if self.clients.is_limited() { 2 } else { 1 };
        self.check_copies(bytes, copies)?;
        let caller = Caller::current();
        (self.memory.take_within(caller, bytes * copies, timeout)).await
    }

    /// Blocks this thread until it is its turn.
    pub fn wait_for_turn(&self) -> Turn<'_> {
        // An error would mean that the semaphore was closed, which never happens.
        let turn = Handle::current().block_on(self.turns.acquire()).ok();
        Turn {
            began: Instant::now(),
            _turn: turn,
        }
    }

    /// Returns how much memory to reserve for a write after `bytes` weren't enough: twice as much, but at most
    /// what its answer may take. If `bytes` is that much already, the result exceeds it, so that reserving it
    /// fails.
    #[must_use]
    pub fn next_size(&self, bytes: u64) -> u64 {
        let bytes_max = self.response_bytes_max.min(self.memory_bytes_max() / 2);
        bytes.saturating_mul(2).min(bytes_max).max(bytes + 1)
    }

    /// Checks the size of the answer to a read.
    ///
    /// # Errors
    /// If the answer is larger than allowed.
    pub fn check_size(&self, bytes: u64) -> Result<(), RequestError> {
        self.check_copies(bytes, 1)
    }

    /// Checks the size of an answer whose parts may share memory.
    pub(crate) fn check_response_size(&self, bytes: u64) -> Result<(), RequestError> {
        let bytes_max = self.response_bytes_max;
        if bytes > bytes_max.max(SMALL_ANSWER_BYTES_MAX) {
            return Err(RequestError::AnswerTooLarge { bytes, bytes_max });
        }
        Ok(())
    }

    fn check_copies(&self, bytes: u64, copies: u64) -> Result<(), RequestError> {
        if bytes <= UNRESERVED_BYTES_MAX {
            return Ok(());
        }
        self.check_response_size(bytes)?;
        let bytes_max = self.memory_bytes_max() / copies;
        if bytes > bytes_max {
            self.memory.refuse();
            return Err(RequestError::AnswerExceedsMemory { bytes_max });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn refusal(config: &NodeConfig, bytes: u64) -> String {
        let metrics = Metrics::new();
        let clients = Arc::new(ClientMemory::new(config, &metrics));
        let budget = AnswerBudget::new(config, clients, &metrics);
        budget.reserve(10 << 20, Duration::ZERO).await.unwrap();
        let refused = budget.reserve(bytes, Duration::MAX).await.err();
        refused.expect("too large").to_string()
    }

    #[tokio::test]
    async fn an_answer_larger_than_allowed_is_refused_at_once() {
        let config = NodeConfig {
            max_response_bytes: 10 << 20,
            ..NodeConfig::default()
        };
        let refused = refusal(&config, (10 << 20) + 1).await;
        assert!(refused.contains("--max-response-bytes"), "{refused}");
        let config = NodeConfig {
            pool_memory_bytes: 256 << 20,
            ..NodeConfig::default()
        };
        let refused = refusal(&config, 64 << 20).await;
        assert!(refused.contains("--pool-memory-bytes"), "{refused}");
    }
}
