//! The node's API for the requests that it serves. [`StatusView`], [`MemberChanges`] and [`Imports`] have the rest. Keys are reached only through
//! [`crate::client::Client`].

mod alarms;
mod availability;
mod comparing;
mod damage;
mod forward;
mod hashing;
mod importing;
mod log_reports;
mod membership;
mod moving;
mod notices;
mod overview;
mod parts;
mod peer_reports;
mod peer_urls;
mod prefix_quotas;
mod recovery;
mod repair;
mod restored_volumes;
mod staging;
mod users;
mod value_copies;
mod value_repair;
mod version;
mod views;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raftery_behaviour::Scoring;
use raftery_config::NodeConfig;
pub use raftery_proto::etcdserverpb::ResponseHeader as Header;
use raftery_raft::{MemberId, Status};
use raftery_state::Members;
use raftery_state::command::{Command, Outcome};
use raftery_store::KvHash;
use raftery_tls::Certificate;
use tokio::sync::{Mutex, mpsc, oneshot};
use tokio_util::sync::CancellationToken;

pub use self::comparing::{ComparedData, Comparison};
pub use self::importing::{ImportProgress, imported_write};
pub use self::membership::MembershipChange;
pub use self::moving::MoveState;
pub use self::overview::Overview;
pub use self::parts::{Imports, MemberChanges, StatusView};
pub use self::views::{LedgerPart, LedgerRows, LedgerStatus, MemberProgress, StoreStatus};
use crate::actions::Actions;
use crate::data::identity::{AssignError, Assignment};
use crate::data::moved::MovedMember;
use crate::error::RequestError;
use crate::limits::accounts::Accounts;
use crate::limits::memory::ClientMemory;
use crate::metrics::{Counter, Metrics};
use crate::repair_wait::RepairWait;
use crate::requests::DriverInput;
use crate::requests::{ClientRequest, Reply};
use crate::running::RunningMember;
use crate::tasks::driver::Input;
use crate::transport::names_member;

/// If the driver's loop hasn't run for this long, it counts as stuck.
const DRIVER_STUCK_AFTER: Duration = Duration::from_secs(10);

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
    client_memory: Arc<ClientMemory>,
    accounts: Accounts,
    actions: Actions,
    notices: notices::Notices,
    reads: Counter,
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
    /// Set once the operator has asked for a comparison.
    comparison: OnceLock<tokio::sync::watch::Receiver<Comparison>>,
}

/// Sends an assigned identity to the blank node, with a channel for the result.
pub type Assignments = mpsc::Sender<(Assignment, oneshot::Sender<Result<(), AssignError>>)>;

impl RunningMember {
    /// Returns the header for a response that is sent now.
    pub(crate) fn header(&self) -> Header {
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
        Self {
            shared: Arc::new(Shared {
                client_memory: Arc::new(ClientMemory::new(&config, &metrics)),
                config,
                incarnation,
                metrics,
                accounts: Accounts::new(std::time::Instant::now()),
                actions: Actions::default(),
                notices: notices::Notices::default(),
                reads: Counter::default(),
                running,
                moved: OnceLock::new(),
                recording_recovery: Mutex::default(),
                restart: CancellationToken::new(),
                assignments,
                hashing: Arc::default(),
                comparison: OnceLock::new(),
            }),
        }
    }

    /// Returns the pools of memory that clients share.
    #[must_use]
    pub fn client_memory(&self) -> &Arc<ClientMemory> {
        &self.shared.client_memory
    }

    /// Fits the memory for clients to the stored state, and to the anonymous memory of the process.
    pub fn balance_memory(&self, process_bytes: u64) {
        let stored = (self.running_cell().get()).map_or(0, |it| it.shared.memory.bytes());
        (self.client_memory()).balance(std::time::Instant::now(), stored, process_bytes);
        if let Some(running) = self.running_cell().get() {
            let used = process_bytes.saturating_sub(self.client_memory().evictable_bytes());
            running.shared.memory.set_used(used);
        }
    }

    /// Returns the running member, once the node has its identity.
    #[must_use]
    pub fn running_cell(&self) -> &OnceLock<Arc<RunningMember>> {
        &self.shared.running
    }

    pub(crate) fn running(&self) -> Result<&Arc<RunningMember>, RequestError> {
        self.running_cell().get().ok_or_else(|| self.not_running())
    }

    /// Returns the error for a request that finds no running member.
    #[must_use]
    pub fn not_running(&self) -> RequestError {
        self.membership()
            .moved()
            .map_or(RequestError::NotOpen, |_| RequestError::Moved)
    }

    /// Returns the running member, unless it is a learner or the cluster isn't open yet.
    pub(crate) fn running_and_serving(&self) -> Result<&Arc<RunningMember>, RequestError> {
        let running = self.running_and_open()?;
        if running.shared.is_learner() {
            return Err(RequestError::Learner);
        }
        Ok(running)
    }

    /// Like [`Handle::running_and_serving`], for a stream that clients resume. They give it up for good after
    /// `Learner`, so a member that is leaving, or that the operator will promote, sends them elsewhere.
    pub(crate) fn running_for_stream(&self) -> Result<&Arc<RunningMember>, RequestError> {
        match self.running_and_serving() {
            Err(RequestError::Learner) if self.running()?.shared.has_been_voter() => {
                Err(RequestError::Stopped)
            }
            Err(RequestError::Learner) if self.is_managed() => Err(RequestError::Behind),
            result => result,
        }
    }

    pub(crate) fn running_and_open(&self) -> Result<&Arc<RunningMember>, RequestError> {
        let running = self.running()?;
        if running.shared.is_open() {
            Ok(running)
        } else if running.shared.is_importing() {
            Err(RequestError::Importing)
        } else {
            Err(RequestError::NotOpen)
        }
    }

    pub(crate) async fn hash_own_keys(&self, revision: i64) -> Result<KvHash, RequestError> {
        let running = self.running()?;
        let mut wait = RepairWait::default();
        loop {
            let turn = Arc::clone(&self.shared.hashing).lock_owned();
            let turn = tokio::time::timeout(running.request_timeout, turn).await;
            let turn = turn.map_err(|_| RequestError::TooManyRequests)?;
            let hash = hashing::hash_kv(running, revision, turn).await;
            if !matches!(hash, Err(RequestError::Unreadable(_))) {
                return hash;
            }
            // The store's maintenance has yet to publish what this hash has found.
            running.shared.store.changed().await;
            if !wait.for_store(&running.shared).await {
                return hash;
            }
        }
    }

    /// Completes once this member has known no leader for three election timeouts.
    pub async fn leader_lost(&self) {
        match self.running_cell().get() {
            Some(running) => running.leader_lost().await,
            None => std::future::pending().await,
        }
    }

    /// Waits until everything that was committed before the call is applied here (section 6.4 of
    /// Ongaro's thesis on Raft).
    ///
    /// # Errors
    /// If no leader confirms the commit index in time, or this member is quarantined.
    pub async fn linearizable_barrier(&self) -> Result<(), RequestError> {
        self.check_not_quarantined()?;
        let running = self.running()?;
        let (reply, answer) = Reply::channel();
        let read = ClientRequest::Driver(DriverInput::Read(reply));
        let sent = running.driver.clients.send(read).await;
        sent.map_err(|_| RequestError::Stopped)?;
        match tokio::time::timeout(running.request_timeout, answer).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(RequestError::Stopped),
            Err(_) if running.shared.leader().is_none() => Err(RequestError::NoLeader),
            Err(_) if running.is_apply_behind() => Err(RequestError::NotAppliedInTime),
            Err(_) => Err(RequestError::TimedOut),
        }
    }

    /// Like [`Handle::linearizable_barrier`], for reads that must also work without a quorum and in quarantine. It
    /// outlasts an election.
    ///
    /// # Errors
    /// If this member has a leader, but does not catch up in time.
    pub async fn catch_up_if_led(&self) -> Result<(), RequestError> {
        let leaderless = async {
            self.leader_lost().await;
            // The signal ends only some time after an election.
            if self.has_leader() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            confirmed = self.linearizable_barrier() => match confirmed {
                Err(RequestError::NoLeader | RequestError::Quarantined) => Ok(()),
                confirmed => confirmed,
            },
            () = leaderless => Ok(()),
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

    /// Returns true if the cluster is open for clients.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.running_cell()
            .get()
            .is_some_and(|running| running.shared.is_open())
    }

    /// Returns true during the first election timeout without a leader. A member of etcd wouldn't have noticed the
    /// loss of its leader yet.
    #[must_use]
    pub fn expects_leader(&self) -> bool {
        let running = self.running_cell().get();
        let time = running.and_then(|it| it.shared.time_without_leader());
        time.is_some_and(|time| time < self.config().election_timeout)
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

    /// Like [`Handle::check_can_serve`], for a stream that clients resume.
    ///
    /// # Errors
    /// `Stopped` or `Behind` take the place of `Learner` if another attempt may succeed.
    pub fn check_can_stream(&self) -> Result<(), RequestError> {
        self.running_for_stream().map(|_| ())
    }

    /// Returns true if an operator manages this node's membership.
    #[must_use]
    pub fn is_managed(&self) -> bool {
        matches!(
            self.shared.config.start,
            raftery_config::ClusterStart::Managed
        )
    }

    /// Returns the quota: the most bytes of keys and values that this member accepts.
    #[must_use]
    pub fn quota_bytes(&self) -> u64 {
        self.shared.config.quota_backend_bytes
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

    /// Returns the administrative requests that the node has received.
    #[must_use]
    pub fn actions(&self) -> &Actions {
        &self.shared.actions
    }

    /// Returns the accounts of the node's clients.
    #[must_use]
    pub fn accounts(&self) -> &Accounts {
        &self.shared.accounts
    }

    /// Returns the counter of the ranges and the read-only transactions of clients.
    #[must_use]
    pub fn reads(&self) -> &Counter {
        &self.shared.reads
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
