//! Transactions that read many keys in one step. All other writes wait for such a step. So its size is
//! limited, and the steps that a member has under way share that limit: a small write waits for few of them.

use std::sync::Arc;

use raftery_config::NodeConfig;
use raftery_store::TxnOp;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::RequestError;
use crate::limits::caller::Caller;
use crate::limits::pool::Pool;
use crate::metrics::Metrics;
use crate::request_threads;
use crate::running::RunningMember;

const POOL: &str = "long_txns";

#[derive(Debug)]
pub(super) struct LongTxns {
    /// The most keys that may be read while all other writes wait.
    keys_max: u32,
    /// One transaction at a time is measured, since that locks the state. Clients take turns.
    measuring: Arc<Pool>,
    /// Has a permit for each key.
    keys: Arc<Semaphore>,
}

impl LongTxns {
    pub(super) fn new(config: &NodeConfig, metrics: &Metrics) -> Self {
        let keys_max = u32::try_from(config.max_txn_keys).unwrap_or(u32::MAX);
        Self {
            keys_max,
            measuring: Arc::new(Pool::in_turns(POOL, 1, metrics)),
            keys: Arc::new(Semaphore::new(keys_max as usize)),
        }
    }

    /// Waits until a transaction may be executed. A long one gets a permit, which the caller must hold until
    /// its step is over.
    ///
    /// # Errors
    /// If the transaction reads too many keys in one step, or has waited too long.
    pub(super) async fn admit(
        &self,
        running: &Arc<RunningMember>,
        op: &TxnOp,
    ) -> Result<Option<OwnedSemaphorePermit>, RequestError> {
        if !op.reads_ranges_in_one_step()
            || !running
                .read_state_between_entries()
                .await
                .store
                .has_long_step(op)
        {
            return Ok(None);
        }
        // The future of each request is copied several times. The box keeps it small for short transactions.
        let admitted = tokio::time::timeout(running.request_timeout, self.wait(running, op));
        let admitted = Box::pin(admitted).await;
        admitted
            .map_err(|_| RequestError::PoolFull(POOL))?
            .map(Some)
    }

    async fn wait(
        &self,
        running: &Arc<RunningMember>,
        op: &TxnOp,
    ) -> Result<OwnedSemaphorePermit, RequestError> {
        let stopped = |_| RequestError::Stopped;
        let keys_max = self.keys_max as usize;
        let turn = self.measuring.take(Caller::current(), 1).await;
        // Measuring locks the state, too. Small writes must not wait for it and for a long step in a row.
        let half = self.keys.acquire_many(self.keys_max / 2).await;
        drop(half.map_err(stopped)?);
        let (running, op) = (Arc::clone(running), op.clone());
        // This may skip millions of deleted keys, which would delay heartbeats.
        let measured = request_threads::spawn(move || {
            let state = running.state.read_between_entries();
            (state.store.visits_in_one_step(keys_max, &op), turn)
        });
        // The next transaction is measured only once this one is admitted.
        let (visits, _turn) = measured.await.map_err(|_| RequestError::Stopped)?;
        let visits = visits.ok_or(RequestError::TxnReadsTooMuch(keys_max))?;
        let permits = visits.min(keys_max) as u32;
        let permit = Arc::clone(&self.keys).acquire_many_owned(permits).await;
        permit.map_err(stopped)
    }
}
