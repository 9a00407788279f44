//! The only way to a member's keys: a [`Client`] is the node together with a [`Login`].
//!
//! Reads are checked under the lock with which they begin. Writes are checked before they cost anything, and
//! again when they are applied.

mod exporting;
mod inspecting;
mod leases;
mod long_txns;
mod prefix_quotas;
mod quota;
mod reading;
mod rights;
mod skipped;
mod watching;
mod writing;

use std::sync::Arc;

use bytes::Bytes;
use raftery_state::auth::{Login, Need};
use raftery_store::{KvHash, RangeOp, RangeResult, TxnOp, TxnResult};
use tokio::sync::{Mutex, Semaphore};

pub use self::exporting::{SnapshotChunk, SnapshotStream};
pub use self::inspecting::InspectedKey;
pub use self::leases::GrantedLease;
use self::long_txns::LongTxns;
pub use self::reading::{EncodePair, LargeRange, LargeTxn, LeaseStatus, RangeStream, ReadAnswer};
use self::skipped::SkippedRevisions;
pub use self::watching::{WatchReceiver, WatchSender};
use crate::error::RequestError;
use crate::handle::{Handle, Header};
use crate::limits::accounts::Account;
use crate::repair_wait::RepairWait;
use crate::running::RunningMember;

/// The most writes with `ignore_value` that a member has under way. Further ones wait.
const KEEPING_WRITES_MAX: usize = 4;

/// Makes requests with the rights of one login. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
    login: Login,
    /// Only the clients of streams and of the Lease service have it.
    account: Option<Arc<Account>>,
}

/// Makes the clients of a node. Only the entrance has one, so no service can choose its login.
#[derive(Clone, Debug)]
pub struct Clients(Arc<Shared>);

/// The limits that all clients of a node share.
#[derive(Debug)]
struct Shared {
    handle: Handle,
    /// Locked while a snapshot is sent to a client.
    exporting: Arc<Mutex<()>>,
    /// A backup needs these for each change of users, and can't wait for a large snapshot.
    exporting_without_keys: Arc<Mutex<()>>,
    /// Has a permit for each write with `ignore_value` that may be under way.
    keeping_values: Arc<Semaphore>,
    long_txns: LongTxns,
    skipped: SkippedRevisions,
    /// Locked while a refused write raises the alarm NOSPACE.
    reporting_space: Arc<Mutex<()>>,
}

impl Clients {
    /// Creates the limits that the clients of this node share.
    #[must_use]
    pub fn new(handle: Handle) -> Self {
        Self(Arc::new(Shared {
            exporting: Arc::default(),
            exporting_without_keys: Arc::default(),
            reporting_space: Arc::default(),
            skipped: SkippedRevisions::default(),
            keeping_values: Arc::new(Semaphore::new(KEEPING_WRITES_MAX)),
            long_txns: LongTxns::new(handle.config(), handle.metrics()),
            handle,
        }))
    }

    /// Returns a client with the rights of `login`.
    #[must_use]
    pub fn with(&self, login: Login) -> Client {
        let shared = Arc::clone(&self.0);
        Client {
            shared,
            login,
            account: None,
        }
    }
}

impl Client {
    /// Returns the node.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.shared.handle
    }

    /// Returns the client with an account, which names its watchers and notes its leases.
    #[must_use]
    pub fn with_account(self, account: Arc<Account>) -> Self {
        let account = Some(account);
        Self { account, ..self }
    }

    /// Reads keys. The read is linearizable unless `serializable` is set. `encode` is called for each pair
    /// of a large answer.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn range(
        &self,
        op: RangeOp,
        serializable: bool,
        encode: EncodePair,
    ) -> Result<(Header, ReadAnswer<RangeResult, LargeRange>), RequestError> {
        let running = self.prepare_read(serializable).await?;
        self.shared.skipped.check(op.revision)?;
        let mut wait = RepairWait::default();
        loop {
            let error = match reading::read_range(running, &self.login, &op, encode).await {
                Ok(answer) => return Ok((running.header(), answer)),
                Err(error) => error,
            };
            wait.for_value(&running.shared, error).await?;
        }
    }

    /// Executes a transaction that only reads. See [`Client::range`].
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn read_txn(
        &self,
        op: TxnOp,
        serializable: bool,
        encode: EncodePair,
    ) -> Result<(Header, ReadAnswer<TxnResult, LargeTxn>), RequestError> {
        let running = self.prepare_read(serializable).await?;
        self.check_keys(Need::ReadTxn(&op))?;
        let (login, mut wait) = (&self.login, RepairWait::default());
        loop {
            let permit = self.shared.long_txns.admit(running, &op).await?;
            let error = match reading::execute_read_txn(running, login, &op, permit, encode).await {
                Ok(answer) => return Ok((running.header(), answer)),
                Err(error) => error,
            };
            wait.for_value(&running.shared, error).await?;
        }
    }

    /// Hashes all keys and their history up to `revision` like etcd's HashKV; 0 stands for the newest
    /// revision. Only one hash is computed at a time, since it reads the whole store.
    ///
    /// # Errors
    /// See [`RequestError`]. `TooManyRequests` if another hash takes too long.
    pub async fn hash_kv(&self, revision: i64) -> Result<(Header, KvHash), RequestError> {
        let running = self.handle().running_and_serving()?;
        self.authorize(Need::Backup).await?;
        let hash = self.handle().hash_own_keys(revision).await?;
        Ok((running.header(), hash))
    }

    /// Returns the keys of the first values that no member has, if the client is root.
    #[must_use]
    pub fn lost_keys(&self) -> Vec<Bytes> {
        let running = self.handle().running().ok();
        let running = running.filter(|_| self.check_keys(Need::Root).is_ok());
        running.map_or_else(Vec::new, |it| it.shared.store.lost_keys())
    }

    async fn prepare_read(&self, serializable: bool) -> Result<&Arc<RunningMember>, RequestError> {
        self.handle().reads().inc();
        if serializable {
            return self.handle().running_and_open();
        }
        let running = self.handle().running_and_serving()?;
        self.handle().linearizable_barrier().await?;
        Ok(running)
    }
}
