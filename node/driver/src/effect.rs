//! The actions that the driver asks of its host.

use raftery_raft::{
    Entry, MemberId, OldEntries, PersistBatch, ReadGrant, SnapshotMeta, Status, Term, Timers,
};
use raftery_state::LogCut;

use crate::availability::{Availability, Shedding};
use crate::clients::{Clients, WriteError};
use crate::divergence::Divergence;
use crate::link::Outgoing;
use crate::volume_status::VolumeStatus;

/// Work for the host, which executes effects in their order.
#[derive(Debug)]
pub enum Effect<C: Clients> {
    /// Write a batch to the log, then pass `Input::Durable`.
    Persist(PersistBatch),
    /// Drop old entries from the log.
    CutLog(LogCut),
    /// Give up the disk space that is kept in reserve.
    ReleaseReserve,
    /// Queue a message for a peer. If a command is certainly not sent, pass `Input::Refused`.
    Send(MemberId, Outgoing),
    /// Apply entries and answer their clients. Then pass `Input::Renewed` for renewals, and `Input::Applied`.
    Apply(Vec<Committed<C::Writer>>),
    /// Replace the state by the snapshot that was just received, then pass `Input::Installed`.
    Install(SnapshotMeta),
    /// Read entries from the disk for a member that lags, then pass `Input::OldEntries`.
    ReadOldEntries(MemberId, OldEntries),
    /// Send a member a snapshot as the leader of this term, then pass `Input::SnapshotSent`.
    SendSnapshot(MemberId, Term),
    /// Tell a client that no applied entry will answer it.
    Fail(C::Writer, WriteError),
    /// Let a client read from the applied state.
    ServeRead(C::Reader),
    /// Tell a client the time to live of each of its leases in seconds; 0 for leases that don't exist.
    Renewed(C::Renewer, Vec<u64>),
    /// Raft's role, term, leader or membership has changed.
    Status(Box<Status>),
    /// The member's availability has changed.
    Availability(Availability),
    /// The member begins or ends to send its clients away, or has new evidence.
    Shedding(Option<Shedding>),
    /// Something to count or to check.
    Observed(Observed),
    /// Store this proof, and pass it as `Input::Quarantine` after each later start in the same lineage.
    Quarantine(Divergence),
    /// The work and the findings about restored volumes have changed.
    Volume(Box<VolumeStatus>),
}

/// A committed entry, with the client that waits for it if this member has one.
#[derive(Debug)]
pub struct Committed<W> {
    /// The entry.
    pub entry: Entry,
    /// The client.
    pub client: Option<W>,
}

/// Events that need no action.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Observed {
    /// Another leader has become known.
    LeaderChanged,
    /// This leader has stepped down because its disk stalled.
    SteppedDown,
    /// The timers have adapted to measured delays.
    Timers(Timers),
    /// This leader has given itself so many points.
    Judged(i32),
    /// A read round was confirmed.
    Confirmed(ReadGrant),
    /// This leader has given each lease its whole time again.
    LeasesRestarted,
    /// A write has to wait for its turn.
    WriteQueued,
    /// This leader has asked a voter to take over, because it is slow.
    HandedOver,
}
