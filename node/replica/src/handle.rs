//! The node's public API, used by the gRPC and HTTP services.

mod alarms;
mod availability;
mod comparing;
mod exporting;
mod forward;
mod hashing;
mod importing;
mod leases;
mod long_txns;
mod membership;
mod overview;
mod quota;
mod reading;
mod recovery;
mod views;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raftery_behaviour::Scoring;
use raftery_config::NodeConfig;
use raftery_raft::{MemberId, Status};
use raftery_state::Members;
use raftery_state::command::{Command, Outcome};
use raftery_store::{
    KvHash, RangeOp, RangeResult, StoreError, TxnOp, TxnResult, WriteOp, WriteResult,
};
use raftery_tls::Certificate;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

pub use self::comparing::ComparedData;
pub use self::exporting::{SnapshotChunk, SnapshotStream};
pub use self::importing::ImportProgress;
pub use self::leases::GrantedLease;
use self::long_txns::LongTxns;
pub use self::membership::MembershipChange;
pub use self::overview::Overview;
pub use self::reading::{EncodePair, LargeRange, LargeTxn, LeaseStatus, RangeStream, ReadAnswer};
pub use self::views::{LedgerPart, LedgerRows, LedgerStatus, MemberProgress};
use crate::answers::{ReservedMemory, SMALL_ANSWER_BYTES_MAX, UNRESERVED_BYTES_MAX};
use crate::caller::Caller;
use crate::driver::Input;
use crate::error::RequestError;
use crate::identity::{AssignError, Assignment};
use crate::metrics::Metrics;
use crate::moved::MovedMember;
use crate::requests::ClientRequest;
use crate::running::RunningMember;
use crate::transport::names_member;
use crate::watch::{WatchRequests, WatchResponses};

/// If the driver's loop hasn't run for this long, it counts as stuck.
const DRIVER_STUCK_AFTER: Duration = Duration::from_secs(10);

/// The header of every response, as etcd defines it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Header {
    /// The ID of the cluster.
    pub cluster_id: u64,
    /// The ID of the member that answered.
    pub member_id: u64,
    /// The store's revision when the request was served.
    pub revision: i64,
    /// The member's Raft term.
    pub raft_term: u64,
}

/// A handle to this node for the gRPC and HTTP services. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Handle {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    config: NodeConfig,
    incarnation: u64,
    metrics: Arc<Metrics>,
    /// Set once the node has its identity and runs as a member.
    running: OnceLock<Arc<RunningMember>>,
    /// Set instead of `running` if the node's data is a copy from other addresses.
    moved: OnceLock<MovedMember>,
    /// Locked while a request for recovery is written.
    recording_recovery: Mutex<()>,
    /// Cancelled once that request is durable.
    restart: CancellationToken,
    assignments: Assignments,
    /// Locked while the store is hashed: only one hash is computed at a time.
    hashing: Arc<Mutex<()>>,
    /// Locked while a snapshot is sent to a client.
    exporting: Arc<Mutex<()>>,
    /// Has a permit for each write with `ignore_value` that may be under way.
    keeping_values: Arc<Semaphore>,
    long_txns: LongTxns,
}

/// Sends an assigned identity to the blank node, with a channel for the result.
pub type Assignments = mpsc::Sender<(Assignment, oneshot::Sender<Result<(), AssignError>>)>;

impl RunningMember {
    /// Returns the header for a response that is sent now.
    fn header(&self) -> Header {
        Header {
            cluster_id: self.me.cluster_id,
            member_id: self.me.id.0,
            revision: self.shared.revision(),
            raft_term: self.shared.term(),
        }
    }
}

impl Handle {
    /// Creates the handle of a node that has no identity yet.
    #[must_use]
    pub fn new(
        config: NodeConfig,
        incarnation: u64,
        metrics: Arc<Metrics>,
        assignments: Assignments,
    ) -> Self {
        let running = OnceLock::new();
        let long_txns = LongTxns::new(&config, &metrics);
        Self {
            shared: Arc::new(Shared {
                config,
                incarnation,
                metrics,
                running,
                moved: OnceLock::new(),
                recording_recovery: Mutex::default(),
                restart: CancellationToken::new(),
                assignments,
                hashing: Arc::default(),
                exporting: Arc::default(),
                keeping_values: Arc::new(Semaphore::new(quota::KEEPING_WRITES_MAX)),
                long_txns,
            }),
        }
    }

    /// Returns the running member, once the node has its identity.
    #[must_use]
    pub fn running_cell(&self) -> &OnceLock<Arc<RunningMember>> {
        &self.shared.running
    }

    fn running(&self) -> Result<&Arc<RunningMember>, RequestError> {
        self.running_cell().get().ok_or_else(|| self.not_running())
    }

    /// Returns the error for a request that finds no running member.
    #[must_use]
    pub fn not_running(&self) -> RequestError {
        self.moved()
            .map_or(RequestError::NotOpen, |_| RequestError::Moved)
    }

    /// Returns the running member, unless it is a learner or the cluster isn't open yet.
    fn running_and_serving(&self) -> Result<&Arc<RunningMember>, RequestError> {
        let running = self.running_and_open()?;
        if running.shared.is_learner() {
            return Err(RequestError::Learner);
        }
        Ok(running)
    }

    fn running_and_open(&self) -> Result<&Arc<RunningMember>, RequestError> {
        let running = self.running()?;
        if running.shared.is_open() {
            Ok(running)
        } else if running.shared.is_importing() {
            Err(RequestError::Importing)
        } else {
            Err(RequestError::NotOpen)
        }
    }

    /// Replicates a client's write and waits until it is applied here. A large response comes with the
    /// memory that was reserved for it before the write was proposed. The caller must hold that
    /// reservation until the response is sent.
    ///
    /// # Errors
    /// See [`RequestError`]. After `LeaderChanged`, `TimedOut` and `LeaderFailed`, the write may or may not
    /// be applied.
    pub async fn write(
        &self,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        if op.keeps_values() {
            // The future of each request is copied several times. Boxes for rare cases keep it small.
            return Box::pin(self.write_keeping_values(op)).await;
        }
        self.check_and_write(op).await
    }

    async fn check_and_write(
        &self,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        let running = self.running_and_serving()?;
        let permit = match &op {
            WriteOp::Txn(txn) => self.shared.long_txns.admit(running, txn).await?,
            WriteOp::Put(_) | WriteOp::DeleteRange(_) | WriteOp::Compact { .. } => None,
        };
        let Some(permit) = permit else {
            return self.write_admitted(running, op).await;
        };
        let (handle, running) = (self.clone(), Arc::clone(running));
        let write = async move { handle.write_admitted(&running, op).await };
        spawn_write(permit, write).await
    }

    async fn write_admitted(
        &self,
        running: &Arc<RunningMember>,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        // The quota is checked before the write is proposed, as in etcd. A write that is in the log is
        // always executed.
        if op.adds() && !self.fits_quota(running, op.added_bytes()) {
            Box::pin(self.wait_for_quota(running, op.added_bytes())).await?;
        }
        if op.returns_several_pairs() {
            return Box::pin(self.write_with_large_answer(running, op)).await;
        }
        let mut reserved = None;
        if op.returns_pairs() {
            let reserve = async {
                let bytes = reading::answer_bytes(running, &op).await?;
                reserve_for_answer(running, bytes).await
            };
            reserved = Box::pin(reserve).await?;
        }
        let command = Command::Write {
            op,
            answer_bytes_max: None,
        };
        match running.proposer.replicate(&command).await? {
            (_, Outcome::Write(result)) => Ok((self.header(), result?, reserved)),
            _ => Err(RequestError::LeaderChanged),
        }
    }

    /// Replicates a write whose response may be large. The command contains the number of reserved
    /// bytes. If the response exceeds them when the write is applied, no member executes the write. It
    /// is then proposed again with twice as much memory.
    async fn write_with_large_answer(
        &self,
        running: &Arc<RunningMember>,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        let mut expected = reading::answer_bytes(running, &op).await?;
        loop {
            let reserved = reserve_for_answer(running, expected).await?;
            let bytes = expected.max(SMALL_ANSWER_BYTES_MAX);
            let command = Command::Write {
                op: op.clone(),
                answer_bytes_max: Some(bytes),
            };
            match running.proposer.replicate(&command).await? {
                (_, Outcome::Write(Err(StoreError::AnswerTooLarge { .. }))) => {
                    expected = running.answers.next_size(bytes);
                }
                (_, Outcome::Write(result)) => return Ok((self.header(), result?, reserved)),
                _ => return Err(RequestError::LeaderChanged),
            }
        }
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
        let answer = reading::read_range(running, op, encode).await?;
        Ok((running.header(), answer))
    }

    /// Executes a transaction that only reads. See [`Handle::range`].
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
        let permit = self.shared.long_txns.admit(running, &op).await?;
        let answer = reading::execute_read_txn(running, op, permit, encode).await?;
        Ok((running.header(), answer))
    }

    /// Hashes all keys and their history up to `revision` like etcd's HashKV; 0 stands for the newest
    /// revision. Only one hash is computed at a time, since it reads the whole store.
    ///
    /// # Errors
    /// See [`RequestError`]. `TooManyRequests` if another hash takes too long.
    pub async fn hash_kv(&self, revision: i64) -> Result<(Header, KvHash), RequestError> {
        let running = self.running_and_serving()?;
        let hash = self.hash_own_keys(revision).await?;
        Ok((running.header(), hash))
    }

    async fn hash_own_keys(&self, revision: i64) -> Result<KvHash, RequestError> {
        let running = self.running()?;
        let turn = Arc::clone(&self.shared.hashing).lock_owned();
        let turn = tokio::time::timeout(running.request_timeout, turn).await;
        let turn = turn.map_err(|_| RequestError::TooManyRequests)?;
        hashing::hash_kv(running, revision, turn).await
    }

    /// Opens a stream of watchers. It is closed when the responses are dropped.
    ///
    /// ```text
    /// let (requests, mut responses) = handle.watch()?;
    /// requests.create(WatchRequest::new(range, revision + 1)).await?;
    /// while let Some(response) = responses.next().await { … }
    /// ```
    ///
    /// # Errors
    /// `NotOpen` or `Learner`.
    pub fn watch(&self) -> Result<(WatchRequests, WatchResponses), RequestError> {
        Ok(self.running_and_serving()?.watch.open())
    }

    /// Completes once this member has known no leader for three election timeouts.
    pub async fn leader_lost(&self) {
        match self.running_cell().get() {
            Some(running) => running.leader_lost().await,
            None => std::future::pending().await,
        }
    }

    async fn prepare_read(&self, serializable: bool) -> Result<&Arc<RunningMember>, RequestError> {
        if serializable {
            return self.running_and_open();
        }
        let running = self.running_and_serving()?;
        self.linearizable_barrier().await?;
        Ok(running)
    }

    /// Waits until everything that was committed before the call is applied here (section 6.4 of
    /// Ongaro's thesis on Raft).
    ///
    /// # Errors
    /// If no leader confirms the commit index in time.
    pub async fn linearizable_barrier(&self) -> Result<(), RequestError> {
        let running = self.running()?;
        let (reply, answer) = oneshot::channel();
        running.send_to_driver(ClientRequest::Read(reply)).await?;
        match tokio::time::timeout(running.request_timeout, answer).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(RequestError::Stopped),
            Err(_) if running.shared.leader().is_none() => Err(RequestError::NoLeader),
            Err(_) if running.is_apply_behind() => Err(RequestError::NotAppliedInTime),
            Err(_) => Err(RequestError::TimedOut),
        }
    }

    /// Returns the header for a response that is sent now.
    #[must_use]
    pub fn header(&self) -> Header {
        self.running_cell()
            .get()
            .map_or_else(Header::default, |running| running.header())
    }

    /// Like [`Handle::status`], but contains everything that has happened before this call.
    pub async fn current_status(&self) -> Option<Status> {
        let running = self.running_cell().get()?;
        let (reply, published) = oneshot::channel();
        // If the driver has ended, its last status is the current one.
        let _ = running.driver.inputs.send(Input::PublishStatus(reply));
        let _ = published.await;
        self.status()
    }

    /// Returns Raft's status, whose indexes may be half a second old; `None` if the node has no identity
    /// yet.
    #[must_use]
    pub fn status(&self) -> Option<Status> {
        self.running_cell()
            .get()
            .map(|running| running.driver.status.borrow().clone())
    }

    /// Returns the records of all members.
    #[must_use]
    pub async fn members(&self) -> Members {
        let Some(running) = self.running_cell().get() else {
            return Members::new();
        };
        running.read_state().await.cluster.members.clone()
    }

    /// Returns true if the holder of this node's peer certificate could speak for another node. A replaced
    /// member with this node's name doesn't count.
    pub async fn names_other_members(&self, certificate: &Certificate) -> bool {
        let me = MemberId(self.header().member_id);
        self.members().await.iter().any(|(id, record)| {
            *id != me && record.name != self.name() && names_member(certificate, record)
        })
    }

    /// Binds a blank disk to a member that was added before.
    ///
    /// # Errors
    /// If no member has these peer URLs, or if the member is bound to another disk.
    pub async fn bind_disk(&self, command: Command) -> Result<MemberId, RequestError> {
        match self.running()?.proposer.replicate(&command).await? {
            (_, Outcome::Bound(result)) => Ok(result?),
            _ => Err(RequestError::LeaderChanged),
        }
    }

    /// Opens the cluster for clients.
    ///
    /// # Errors
    /// `NotLeader` if this member doesn't lead, `Importing` if the cluster waits for an import.
    pub async fn open_cluster(&self) -> Result<(), RequestError> {
        self.replicate_as_leader(&Command::OpenCluster).await?;
        self.running_and_open().map(drop)
    }

    /// Changes the scoring settings of the cluster. The caller must have validated them.
    ///
    /// # Errors
    /// `NotLeader` if this member doesn't lead.
    pub async fn set_scoring(&self, scoring: Scoring) -> Result<(), RequestError> {
        self.replicate_as_leader(&Command::SetScoring(scoring))
            .await
    }

    async fn replicate_as_leader(&self, command: &Command) -> Result<(), RequestError> {
        let running = self.running()?;
        if !running.is_leader() {
            let leader = running.shared.leader();
            return Err(RequestError::NotLeader { leader });
        }
        running.proposer.replicate(command).await.map(|_| ())
    }

    /// Assigns an identity to a blank node, and waits until it is durable.
    ///
    /// # Errors
    /// See [`AssignError`].
    pub async fn assign_identity(&self, assignment: Assignment) -> Result<(), AssignError> {
        if !self.is_managed() {
            return Err(AssignError::NotManaged);
        }
        let (reply, answer) = oneshot::channel();
        let stopped = |_| AssignError::Stopped;
        self.shared
            .assignments
            .send((assignment, reply))
            .await
            .map_err(|_| AssignError::Stopped)?;
        answer.await.map_err(stopped)?
    }

    /// Returns the incarnation: the random number that identifies this disk.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.shared.incarnation
    }

    /// Returns true if this node has no identity yet.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.running_cell().get().is_none() && self.moved().is_none()
    }

    /// Returns true if the cluster is open for clients.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.running_cell()
            .get()
            .is_some_and(|running| running.shared.is_open())
    }

    /// Returns true if a leader is known.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.running_cell()
            .get()
            .is_some_and(|running| running.shared.leader().is_some())
    }

    /// Checks that this member may serve all requests: that it isn't a learner and the cluster is open.
    ///
    /// # Errors
    /// `NotOpen` or `Learner`.
    pub fn check_can_serve(&self) -> Result<(), RequestError> {
        self.running_and_serving().map(|_| ())
    }

    /// Returns true if an operator manages this node's membership.
    #[must_use]
    pub fn is_managed(&self) -> bool {
        matches!(
            self.shared.config.start,
            raftery_config::ClusterStart::Managed
        )
    }

    /// Returns the node's settings.
    #[must_use]
    pub fn config(&self) -> &NodeConfig {
        &self.shared.config
    }

    /// Returns the node's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.shared.config.name
    }

    /// Returns the lineage, which identifies the cluster's unbroken history; 0 if the node has no
    /// identity yet.
    #[must_use]
    pub fn lineage(&self) -> u64 {
        self.running_cell()
            .get()
            .map_or(0, |running| running.me.lineage)
    }

    /// Returns true if the driver's loop has run recently, or if the node has no identity yet.
    #[must_use]
    pub fn is_alive(&self) -> bool {
        self.running_cell()
            .get()
            .is_none_or(|running| running.since_last_turn() < DRIVER_STUCK_AFTER)
    }

    /// Returns the node's metrics.
    #[must_use]
    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.shared.metrics
    }

    /// Returns the scoring settings of the cluster.
    #[must_use]
    pub async fn scoring(&self) -> Scoring {
        let Some(running) = self.running_cell().get() else {
            return Scoring::default();
        };
        running.read_state().await.cluster.settings.scoring
    }
}

/// Reserves memory for the answer to a write, unless it is tiny. The write waits for that, rather than its
/// answer being dropped once it is applied.
async fn reserve_for_answer(
    running: &RunningMember,
    bytes: u64,
) -> Result<Option<ReservedMemory>, RequestError> {
    if bytes <= UNRESERVED_BYTES_MAX {
        return Ok(None);
    }
    let reserved = running.answers.reserve(bytes, running.request_timeout);
    reserved.await.map(Some)
}

/// Starts a write in a task that holds `permit`, since the write is applied even if its client leaves.
fn spawn_write<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    write: impl Future<Output = Result<T, RequestError>> + Send + 'static,
) -> impl Future<Output = Result<T, RequestError>> {
    let written = tokio::spawn(Caller::current().scope(async move {
        let _permit = permit;
        write.await
    }));
    async { written.await.map_err(|_| RequestError::Stopped)? }
}
