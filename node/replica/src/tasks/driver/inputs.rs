//! The inputs of the driver, grouped by sender.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use raftery_driver::{LogReport, Question};
use raftery_raft::{ConfChange, LogIndex, MemberId, Status, TransferError};
use raftery_state::StateError;
use raftery_wal::{WalError, WalEvent};
use tokio::sync::{mpsc, oneshot, watch};

use super::old_entries::OldEntriesRead;
use crate::data::reserve::ReserveEvent;
use crate::error::RequestError;
use crate::requests::{ClientRequest, DriverInput, ProposalResult};
use crate::tasks::maintenance::MaintenanceEvent;
use crate::transport::{PeerEvent, SnapshotEvent};

/// Inputs from this member's own tasks. The driver handles them before all other inputs.
#[derive(Debug)]
pub(crate) enum Input {
    /// From the write-ahead log.
    Wal(WalEvent),
    /// From the apply task and from background work, which need no answer.
    Driver(DriverInput),
    /// From the store's maintenance.
    Maintenance(MaintenanceEvent),
    /// From the transfer of snapshots.
    Snapshot(SnapshotEvent),
    /// From the thread that keeps disk space in reserve.
    Reserve(ReserveEvent),
    /// From the thread that reads old entries.
    OldEntriesRead(OldEntriesRead),
    /// The memory limit has changed; see [`raftery_driver::Driver::limit_memory`].
    LimitMemory(usize),
    /// This member cannot apply its next entry, and asks for a snapshot.
    PeerStalled(MemberId),
    /// Transfer leadership.
    Transfer {
        /// The member that is to become leader.
        to: MemberId,
        /// Whether a person has chosen it.
        is_chosen: bool,
        /// Receives the result when the transfer has begun or was refused.
        reply: oneshot::Sender<Result<(), TransferError>>,
    },
    /// Reply with the other voters, the best successor first.
    Successors(oneshot::Sender<Vec<MemberId>>),
    /// Leave this term and all earlier ones, and reply with this member's report for a restored peer.
    ReportLog(Box<Question>, oneshot::Sender<LogReport>),
    /// The reports of this member's peers. Reply once they are handled.
    LogReports(BTreeMap<MemberId, LogReport>, oneshot::Sender<()>),
    /// Change the membership.
    Change {
        /// The requested membership change.
        change: ConfChange,
        /// The index of the configuration for which the caller planned this change.
        expected: Option<LogIndex>,
        /// Receives a refusal, or, when the change is in the log, a channel for the result of applying
        /// it.
        reply: oneshot::Sender<Result<oneshot::Receiver<ProposalResult>, RequestError>>,
    },
    /// Publish the status at the end of this turn, and reply then.
    PublishStatus(oneshot::Sender<()>),
    /// The operator says that another member has continued alone.
    LineageEnded,
    /// Stop the driver.
    Stop,
}

impl From<WalEvent> for Input {
    fn from(event: WalEvent) -> Self {
        Self::Wal(event)
    }
}

impl From<DriverInput> for Input {
    fn from(input: DriverInput) -> Self {
        Self::Driver(input)
    }
}

impl From<MaintenanceEvent> for Input {
    fn from(event: MaintenanceEvent) -> Self {
        Self::Maintenance(event)
    }
}

impl From<SnapshotEvent> for Input {
    fn from(event: SnapshotEvent) -> Self {
        Self::Snapshot(event)
    }
}

impl From<ReserveEvent> for Input {
    fn from(event: ReserveEvent) -> Self {
        Self::Reserve(event)
    }
}

impl From<OldEntriesRead> for Input {
    fn from(event: OldEntriesRead) -> Self {
        Self::OldEntriesRead(event)
    }
}

/// The reason why the driver ended.
#[derive(Debug)]
pub enum ExitReason {
    /// The node is stopping.
    Stopped,
    /// This member was removed from the cluster.
    Removed,
    /// Another member has continued alone, under a new lineage.
    LineageEnded,
    /// The write-ahead log failed.
    WalFailed(WalError),
    /// The store failed.
    StateFailed(StateError),
}

/// The channels to the driver.
#[derive(Clone, Debug)]
pub(crate) struct DriverHandle {
    /// Inputs from this member's own tasks.
    pub inputs: mpsc::UnboundedSender<Input>,
    /// Messages from peers, and events about them; a bounded queue.
    pub peers: mpsc::Sender<PeerEvent>,
    /// Requests from clients; a bounded queue.
    pub clients: mpsc::Sender<ClientRequest>,
    /// Raft's status, updated whenever it changes.
    pub status: watch::Receiver<Status>,
    /// The last time when the driver's loop ran, in milliseconds since boot.
    pub last_turn_ms: Arc<AtomicU64>,
}

/// The receiving ends of the channels in [`DriverHandle`].
#[derive(Debug)]
pub(crate) struct Inbox {
    /// Inputs from this member's own tasks.
    pub inputs: mpsc::UnboundedReceiver<Input>,
    /// Messages from peers, and events about them.
    pub peers: mpsc::Receiver<PeerEvent>,
    /// Requests from clients.
    pub clients: mpsc::Receiver<ClientRequest>,
}
