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
#[derive(Debug, derive_more::From)]
pub(crate) enum Input {
    /// From the write-ahead log.
    #[from]
    Wal(WalEvent),
    /// From the apply task and from background work, which need no answer.
    #[from]
    Driver(DriverInput),
    #[from]
    Maintenance(MaintenanceEvent),
    #[from]
    Snapshot(SnapshotEvent),
    /// From the thread that keeps disk space in reserve.
    #[from]
    Reserve(ReserveEvent),
    #[from]
    OldEntriesRead(OldEntriesRead),
    /// The memory limit has changed; see [`raftery_driver::Driver::limit_memory`].
    LimitMemory(usize),
    /// This member cannot apply its next entry, and asks for a snapshot.
    PeerStalled(MemberId),
    Transfer {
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
    Change {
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
    Stop,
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

#[derive(Clone, Debug)]
pub(crate) struct DriverHandle {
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
    pub inputs: mpsc::UnboundedReceiver<Input>,
    /// Messages from peers, and events about them.
    pub peers: mpsc::Receiver<PeerEvent>,
    pub clients: mpsc::Receiver<ClientRequest>,
}
