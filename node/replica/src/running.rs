//! A running member, as the API and the background tasks use it.

use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLockReadGuard};
use std::time::Duration;

use parking_lot::Mutex;
use raftery_export::ExportStatus;
use raftery_proto::peer::peer_client::PeerClient;
use raftery_raft::{ConfChange, LogIndex, MemberId, RoleKind, Status};
use raftery_state::Quota;
use tokio::sync::{oneshot, watch};
use tonic::transport::Channel;

use crate::clock;
use crate::data::identity::LocalMember;
use crate::data::state_lock::{self, State, StateLock};
use crate::data::volume_record::VolumeRecord;
use crate::error::RequestError;
use crate::limits::answers::AnswerBudget;
use crate::limits::quota::QuotaSettings;
use crate::memory_gate::MemoryGate;
use crate::prefix_gate::PrefixGate;
use crate::requests::proposer::Proposer;
use crate::shared_status::SharedStatus;
use crate::staging::Staging;
use crate::staging::fan_out::FanOut;
use crate::tasks::driver::{DriverHandle, Input};
use crate::transport::peer_versions::PeerVersions;
use crate::transport::{PeerConnector, PeerStreams, SnapshotReceivers};
use crate::watch::WatchOpener;

/// A running member and the channels to its tasks.
#[derive(Debug)]
pub struct RunningMember {
    /// The identity of this member.
    pub me: Arc<LocalMember>,
    pub(crate) driver: DriverHandle,
    /// The replicated state. The apply task applies entries to it.
    pub(crate) state: Arc<StateLock>,
    /// The status that every request reads without locking the state.
    pub shared: Arc<SharedStatus>,
    /// The index of the last applied entry. It changes after `shared` has.
    pub(crate) applied: watch::Receiver<LogIndex>,
    /// The memory budget for large answers.
    pub answers: Arc<AnswerBudget>,
    pub(crate) memory_gate: MemoryGate,
    pub(crate) prefix_gate: PrefixGate,
    pub(crate) quota_settings: QuotaSettings,
    /// Opens streams for watchers.
    pub(crate) watch: WatchOpener,
    /// Whether this member has known no leader for a while; see [`RunningMember::leader_lost`].
    pub(crate) is_leaderless: watch::Receiver<bool>,
    /// The export to MongoDB; `None` if no MongoDB is configured.
    pub export: Option<watch::Receiver<ExportStatus>>,
    /// Proposes commands.
    pub proposer: Arc<Proposer>,
    /// Accepts streams from other members.
    pub peer_streams: Arc<PeerStreams>,
    /// Accepts snapshots from leaders.
    pub snapshots: SnapshotReceivers,
    pub(crate) staging: Arc<Staging>,
    /// Opening a stage replaces it, so that the late steps of an earlier attempt leave no member out.
    pub(crate) fan_out: Mutex<Arc<Mutex<FanOut>>>,
    /// The longest time for a client's request.
    pub request_timeout: Duration,
    /// The highest cluster version of each connected peer.
    pub(crate) peer_versions: Arc<PeerVersions>,
    pub(crate) connector: PeerConnector,
    /// A task writes each change to the data directory.
    pub(crate) volume_record: watch::Sender<VolumeRecord>,
}

impl RunningMember {
    /// Locks the replicated state for a short read, without blocking the thread.
    pub async fn read_state(&self) -> RwLockReadGuard<'_, State> {
        state_lock::lock_for_reading(&self.state).await
    }

    /// Like [`RunningMember::read_state`], but waits while a large write is under way.
    pub(crate) async fn read_state_between_entries(&self) -> RwLockReadGuard<'_, State> {
        loop {
            let ended = self.state.large_write_ended.notified();
            {
                let state = self.read_state().await;
                if !state.store.is_writing() {
                    return state;
                }
            }
            ended.await;
        }
    }

    /// Locks the replicated state for reading. Only for threads that may block.
    pub fn lock_state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    /// Returns the quota of the whole store, as it applies now.
    pub(crate) fn quota(&self) -> Quota {
        self.quota_settings.quota(self.shared.has_prefix_quotas())
    }

    /// Returns Raft's status as the driver last published it.
    #[must_use]
    pub fn raft_status(&self) -> watch::Ref<'_, Status> {
        self.driver.status.borrow()
    }

    /// Stops the driver.
    pub fn stop(&self) {
        // An error means that the driver has ended already.
        let _ = self.driver.inputs.send(Input::Stop);
    }

    /// Returns true if this member leads.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.driver.status.borrow().role == RoleKind::Leader
    }

    /// Returns true if this member hasn't applied all entries that it knows to be committed.
    #[must_use]
    pub fn is_apply_behind(&self) -> bool {
        let status = self.driver.status.borrow();
        status.applied < status.commit
    }

    /// Completes once this member has known no leader for three election timeouts.
    pub async fn leader_lost(&self) {
        let mut is_leaderless = self.is_leaderless.clone();
        if is_leaderless.wait_for(|is| *is).await.is_err() {
            // The node is stopping, which ends all requests.
            std::future::pending::<()>().await;
        }
    }

    /// Returns the time since the driver's loop last ran.
    #[must_use]
    pub fn since_last_turn(&self) -> Duration {
        let last = self.driver.last_turn_ms.load(Ordering::Relaxed);
        Duration::from_millis(clock::now_ms().saturating_sub(last))
    }

    /// Changes the membership if this member leads, and waits until the change is applied here.
    ///
    /// # Errors
    /// If this member doesn't lead, Raft refuses the change, the leader changes meanwhile, or the
    /// request times out.
    pub async fn propose_membership_change(
        &self,
        change: ConfChange,
        expected: Option<LogIndex>,
    ) -> Result<LogIndex, RequestError> {
        let (reply, answer) = oneshot::channel();
        let input = Input::Change {
            change,
            expected,
            reply,
        };
        self.driver
            .inputs
            .send(input)
            .map_err(|_| RequestError::Stopped)?;
        let proposed = answer.await.map_err(|_| RequestError::Stopped)?;
        let applied = proposed?;
        let (index, _) = tokio::time::timeout(self.request_timeout, applied)
            .await
            .map_err(|_| RequestError::TimedOut)?
            .map_err(|_| RequestError::Stopped)??;
        Ok(index)
    }

    /// Returns a client for the first peer URL of `member`, or `None` if the URL is unknown or unusable.
    /// Such calls are rare, so each gets a new connection: an old one might be about to close.
    pub(crate) fn client_for(&self, member: MemberId) -> Option<PeerClient<Channel>> {
        self.connector.client(&self.peer_url(member)?).ok()
    }

    /// Like [`RunningMember::client_for`], for requests that may fill a slow link.
    pub(crate) fn bulk_client_for(
        &self,
        member: MemberId,
    ) -> Result<PeerClient<Channel>, tonic::Status> {
        let unknown = || tonic::Status::unavailable("its peer URL is unknown");
        self.connector
            .for_snapshot(&self.peer_url(member).ok_or_else(unknown)?)
    }

    fn peer_url(&self, member: MemberId) -> Option<String> {
        self.shared
            .members()
            .borrow()
            .get(&member)?
            .peer_urls
            .first()
            .cloned()
    }
}
