//! Everything that a host tells the driver.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raftery_behaviour::{Obstacle, Score};
use raftery_raft::{
    ConfChange, DiskRollback, Entry, Instant, LogId, LogIndex, MemberId, PeerMessage, PersistSeq,
    ProposeError, StepError, Term, TransferError,
};
use raftery_state::command::ClientRequestId;
use raftery_state::{ClusterVersion, Leadership, Members, Settings};

use crate::clients::{Clients, Proposal};
use crate::divergence::{Divergence, Stamp};
use crate::link::Refusal;
use crate::reports::{FollowerReport, Note};
use crate::volume_status::OwnStatement;

/// An input for [`Driver::step`](crate::Driver::step).
#[derive(Debug)]
pub enum Input<C: Clients> {
    // From the host, before the first turn. `Input::at_start` returns those that every host needs.
    /// The leaderships in the applied state.
    Leaderships(Vec<Leadership>),
    /// An earlier process has stored this proof of a diverged history.
    Quarantine(Divergence),
    /// An earlier process has stored this [`VolumeStatus::evidence`](crate::VolumeStatus::evidence).
    StoredEvidence(BTreeMap<MemberId, Stamp>),
    /// The volume is not the one on which this member was last current. The host may also find that out later.
    Copied,
    /// This start isn't the member's first.
    Restarted,

    // From the clock.
    /// Lets Raft's timers expire. It belongs into each turn, before the inputs of peers.
    Tick,
    /// A timer of this process has fired so late. It belongs into each second.
    TimerDelay(Duration),

    // From clients and administrators.
    /// Appends a command to the log, through the leader if another member leads.
    Propose(Proposal<C::Writer>),
    /// A client wants a linearizable read.
    Read(C::Reader),
    /// A client wants to renew these leases. Its request arrived at this time.
    Renew(Instant, Vec<i64>, C::Renewer),
    /// Changes the membership, if the present configuration has this index.
    ChangeMembers(ConfChange, Option<LogIndex>, C::Writer),
    /// All members of the configuration with this index support this cluster version.
    RaiseClusterVersion(ClusterVersion, LogIndex),
    /// Transfers leadership.
    TransferLeader(MemberId),
    /// Transfers leadership to a person's choice, which keeps it although other members are nearer.
    ChooseLeader(MemberId),
    /// A person accepts the loss of the writes that a copy may lack, and of those that the cluster has overwritten.
    AcceptLoss,
    /// The load of this member's clients in the last second.
    ClientLoad(u64),
    /// This member was asked to stop, and does so soon.
    Stopping,

    // From peers. `Outgoing::into_input` returns most of these.
    /// A Raft message without a stamp.
    Message(PeerMessage),
    /// A Raft message with a stamp.
    Stamped(PeerMessage, Stamp),
    /// A snapshot has arrived completely. Its state has these leaderships.
    Snapshot(PeerMessage, Vec<Leadership>),
    /// A checked command has arrived on the stream with this number. It may be appended in this term only.
    Forwarded(u64, Term, Bytes),
    /// A checked copy of a command with renewals.
    LateRenewals(Bytes),
    /// The command with this number was refused by the peer, or was never sent.
    Refused(MemberId, u64, Refusal),
    /// The peer has applied the renewals with this number. These are their times to live.
    RenewedBy(MemberId, u64, Vec<u64>),
    /// A follower's report.
    Report(MemberId, Box<FollowerReport>),
    /// A note.
    Note(MemberId, Note),

    // From the connections to peers.
    /// The peer has opened a data stream. A later stream has a higher number. Returns [`Response::Accepted`].
    StreamOpened(MemberId, u64),
    /// The peer has accepted this member's data stream with this stamp. It precedes [`Input::Connected`].
    PeerCommitted(MemberId, Stamp),
    /// The peer has accepted this member's data stream. The number identifies its process, and the entry is the end
    /// of its log if it leads.
    Connected(MemberId, u64, Option<LogId>),
    /// The data stream to the peer has broken.
    Disconnected(MemberId),
    /// Nothing listens at the peer's address.
    ConnectionRefused(MemberId),
    /// The peer has answered a ping after this time.
    PingAnswered(MemberId, Duration),
    /// Why this member cannot connect to the peer, if that is known.
    Obstacle(MemberId, Option<Obstacle>),
    /// The peer's wall clock is so many milliseconds ahead of this member's.
    PeerClock(MemberId, i64),
    /// Whether the peer's disk is full.
    PeerSpace(MemberId, bool),
    /// Whether the peer's store has lost values.
    PeerDamage(MemberId, bool),
    /// A peer is still receiving data of this member.
    DataArriving,
    /// A large message of the peer is arriving.
    Receiving(MemberId),
    /// The peer has answered a ping with its [`held`](crate::Driver::held) entry; `None` if it is quarantined.
    PeerHolds(MemberId, Option<Stamp>),
    /// A member, which this one may not know, has returned a statement in a handshake or in the answer to one. May return
    /// [`Response::Witness`].
    Witnessed(MemberId, OwnStatement),
    /// The peer claims that this member's disk was rolled back. The host has checked the proof of a later start.
    RollbackClaimed(MemberId, DiskRollback),
    /// The peer claims that this member was removed. May return [`Response::Removed`].
    RemovalClaimed(MemberId),

    // From the log and the store.
    /// All batches up to this one are durable. The last sync took this time.
    Durable(PersistSeq, Duration),
    /// The store has made entries durable, so that the log may drop them.
    Stored {
        /// The last of these entries.
        durable: LogIndex,
        /// The size that a snapshot would have.
        snapshot_bytes: u64,
        /// The free space of the disk.
        free_bytes: u64,
    },
    /// Old entries were read for this member; none if the log's files no longer contain them.
    OldEntries(MemberId, Vec<Entry>),
    /// A snapshot up to this entry was sent to the member; `None` if that failed.
    SnapshotSent(MemberId, Option<LogId>),
    /// Whether the disk has space for this user.
    SpaceChanged(SpaceUser, bool),
    /// So many damaged values were fetched from peers.
    ValuesRepaired(u32),
    /// The disk has no space for a snapshot that is arriving.
    FreeSpace,

    // From the applied state. `AppliedChanges` and `Input::of_applied` return most of these.
    /// The entries up to this index are applied.
    Applied(LogIndex),
    /// An applied command has renewed leases. These are their times to live.
    Renewed(ClientRequestId, Vec<u64>),
    /// A large entry is still being applied.
    ApplyProgress,
    /// A snapshot up to this entry, with this value of the lease clock, has replaced the state.
    Installed(LogId, u64),
    /// The record of a member has changed.
    MembersChanged(Members),
    /// The cluster's settings have changed.
    SettingsChanged(Settings),
    /// The verdicts of another window are applied.
    ScoresChanged(BTreeMap<raftery_behaviour::MemberId, Score>),
    /// This member's stage matches the source of the import, and is durable.
    StageSealed,
    /// The applied state has adopted a stage at this entry.
    StageAdopted(LogIndex),
}

/// The kinds of demand for space on a member's disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SpaceUser {
    /// The next segment of the log.
    Log,
    /// The entries that the store has applied.
    Store,
    /// The reserve for operations that free space.
    Reserve,
}

/// The immediate result of an input. Everything else follows as an [`Effect`](crate::Effect).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Response {
    /// The host has nothing to do.
    Done,
    /// The answer for a peer that has opened a data stream.
    Accepted {
        /// The last entry of the log, if this member leads.
        leader_log_end: Option<LogId>,
        /// The stamp of the last committed entry. Learners and quarantined members have none.
        committed: Option<Stamp>,
    },
    /// The statement proves a restore, so the host may ask its sender for reports at the address that it has named.
    Witness,
    /// Enough peers confirm that this member was removed. The process should exit.
    Removed,
    /// Raft has refused a message.
    MessageRefused(StepError),
    /// Raft has refused a change of the membership. Its client is dropped.
    ChangeRefused(ProposeError),
    /// Raft has refused a leader transfer.
    TransferRefused(TransferError),
}

macro_rules! input_kinds {
    ($($kind:ident)*) => {
        /// The variants of [`Input`] without their data.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
        pub enum InputKind {
            $(#[doc = concat!("[`Input::", stringify!($kind), "`]")] $kind,)*
        }

        impl InputKind {
            /// All kinds, in the order of their numeric values.
            pub const ALL: &[Self] = &[$(Self::$kind),*];
        }

        impl<C: Clients> Input<C> {
            /// Returns the kind of this input.
            #[must_use]
            pub fn kind(&self) -> InputKind {
                match self {
                    $(Self::$kind { .. } => InputKind::$kind,)*
                }
            }
        }
    };
}

input_kinds! {
    Leaderships Quarantine StoredEvidence Copied Restarted Tick TimerDelay Stopping
    Propose Read Renew ChangeMembers RaiseClusterVersion TransferLeader ChooseLeader AcceptLoss ClientLoad
    Message Stamped Snapshot Forwarded LateRenewals Refused RenewedBy Report Note
    StreamOpened PeerCommitted Connected Disconnected ConnectionRefused PingAnswered PeerSpace DataArriving Receiving
    Obstacle PeerClock PeerDamage PeerHolds Witnessed RollbackClaimed RemovalClaimed
    Durable Stored OldEntries SnapshotSent SpaceChanged ValuesRepaired FreeSpace
    Applied Renewed ApplyProgress Installed MembersChanged SettingsChanged ScoresChanged
    StageSealed StageAdopted
}
