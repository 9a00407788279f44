//! The connections between members. This member has one task and two outgoing streams for each other member,
//! each on a connection of its own: one for data, and one for control messages ([`Lane`]). Messages are sent in
//! batches from bounded queues. If a queue is full, messages are dropped: Raft handles their loss, and no sender
//! has to wait.
//!
//! Two streams of one connection would share TCP's queue, so heartbeats, votes and read confirmations would wait behind
//! entries.

mod access;
mod arrival;
pub mod codec;
mod connector;
mod contact;
mod event;
mod gate;
mod incoming;
mod links;
pub mod membership_codec;
mod note_codec;
mod peer;
pub(crate) mod peer_versions;
mod refusals;
mod snapshot;
mod snapshot_sender;
mod stream;
mod witness;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use raftery_driver::Outgoing;
pub use raftery_driver::{Lane, Refusal};
use raftery_proto::peer as proto;
use raftery_raft::{INFLIGHT_MESSAGES_MAX, MemberId, MessageBody, PeerMessage};
use raftery_state::Members;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::Status;

pub(crate) use self::access::names_member;
pub use self::access::names_url;
pub use self::arrival::Arrival;
pub(crate) use self::connector::causes;
pub use self::connector::{PeerConnector, failure_reason};
pub use self::contact::ConnectionFailure;
pub(crate) use self::event::PeerEvent;
pub use self::gate::{Caller, PeerGate};
pub use self::incoming::{PeerStreams, next_frame};
pub(crate) use self::links::Links;
use self::peer::PeerTask;
pub use self::refusals::RefusedCalls;
pub(crate) use self::snapshot::refused_snapshots;
pub use self::snapshot::{ReceivedState, SnapshotEvent, SnapshotReceiveLock, SnapshotReceivers};
pub use self::snapshot_sender::SnapshotSender;
pub(crate) use self::witness::Witness;
use crate::data::boots::PeerBoots;
use crate::data::identity::LocalMember;
use crate::shared_status::SharedStatus;
use crate::transport::peer_versions::PeerVersions;

/// The most messages that wait for one peer. Further messages are dropped. The queue has room for all
/// append messages that may be in flight, and for as many others.
const OUTGOING_QUEUE_LEN_MAX: usize = 2 * INFLIGHT_MESSAGES_MAX;
/// The largest frame that is accepted from a peer. Only a large single message makes a frame larger
/// than 64 KiB.
pub const FRAME_BYTES_MAX: usize = 16 << 20;
/// The largest entry that is accepted from a peer. It exceeds the limits of commands and of ledger
/// batches.
pub const ENTRY_BYTES_MAX: usize = 14 << 20;
/// The most messages, commands and refusals in one frame.
const FRAME_MESSAGES_MAX: usize = 256;
/// The most senders without a member record that get answers. The most recent senders are kept. Leaders
/// and candidates send often, so a stranger that only connects can't displace them.
const UNKNOWN_SENDERS_MAX: usize = 16;
/// The versions of the peer protocol that this build supports.
pub const PROTOCOL_VERSIONS: std::ops::RangeInclusive<u32> = 1..=1;

/// Sends notices to the peer that opened a stream. The stream ends when this sender is dropped.
type NoticeSender = mpsc::Sender<Result<proto::PeerNotice, Status>>;

/// Sends notices on a stream, as long as the stream is open.
pub type WeakNoticeSender = mpsc::WeakSender<Result<proto::PeerNotice, Status>>;

/// Sends messages to the other members. The driver owns this value.
#[derive(Debug)]
pub struct Transport {
    me: Arc<LocalMember>,
    events: mpsc::Sender<PeerEvent>,
    links: Arc<Links>,
    shared: Arc<SharedStatus>,
    peer_versions: Arc<PeerVersions>,
    boots: Arc<PeerBoots>,
    pub(crate) witness: Arc<Witness>,
    connector: PeerConnector,
    /// The connections to the members whose records this member has.
    peers: BTreeMap<MemberId, PeerLink>,
    /// Members that send messages although this member has no current record of them, and the streams
    /// for the answers. The most recent sender comes first.
    unknown_senders: VecDeque<(MemberId, WeakNoticeSender)>,
    removed: BTreeSet<MemberId>,
}

#[derive(Debug)]
struct PeerLink {
    urls: Vec<String>,
    data: mpsc::Sender<Outgoing>,
    control: mpsc::Sender<Outgoing>,
    is_control_open: Arc<AtomicBool>,
    answered: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl PeerLink {
    fn queue(&self, outgoing: Outgoing) -> bool {
        let queue = match outgoing.lane() {
            Lane::Control if self.is_control_open.load(Ordering::Relaxed) => &self.control,
            Lane::Control | Lane::Data => &self.data,
        };
        queue.try_send(outgoing).is_ok()
    }
}

impl Transport {
    /// Creates a transport without connections.
    #[must_use]
    pub(crate) fn new(
        me: Arc<LocalMember>,
        events: mpsc::Sender<PeerEvent>,
        links: Arc<Links>,
        shared: Arc<SharedStatus>,
        peer_versions: Arc<PeerVersions>,
        (boots, witness): (Arc<PeerBoots>, Arc<Witness>),
        connector: PeerConnector,
    ) -> Self {
        Self {
            me,
            shared,
            peer_versions,
            events,
            links,
            boots,
            witness,
            connector,
            peers: BTreeMap::new(),
            unknown_senders: VecDeque::new(),
            removed: BTreeSet::new(),
        }
    }

    /// Tells a member that the command of its client wasn't appended.
    pub fn refuse(&self, member: MemberId, request: u64, refusal: Refusal) {
        self.queue(member, Outgoing::Refusal(request, refusal));
    }

    /// Queues a message. Returns false if it was dropped, and so certainly not sent.
    pub(crate) fn queue(&self, to: MemberId, outgoing: Outgoing) -> bool {
        let answer = |notices: NoticeSender, message: PeerMessage, stamp| {
            if let MessageBody::AppendAccepted { matched } = message.body
                && let Some(link) = self.peers.get(&to)
            {
                link.answered.fetch_max(matched.0, Ordering::SeqCst);
            }
            let answer = proto::PeerNotice {
                messages: vec![codec::encode_stamped(message, stamp)],
                ..Default::default()
            };
            notices.try_send(Ok(answer)).is_ok()
        };
        let queued = match (self.stream_of_unknown_sender(to), outgoing) {
            (Some(notices), Outgoing::Raft(message, _, stamp)) => answer(notices, message, stamp),
            (_, outgoing) => (self.peers.get(&to)).is_some_and(|link| link.queue(outgoing)),
        };
        if !queued {
            self.links.dropped_messages.inc();
        }
        queued
    }

    /// Returns the stream that the sender itself has opened, unless it answers at a recorded URL. This
    /// member never connects to a URL that is known only from a handshake, which could name any address.
    fn stream_of_unknown_sender(&self, to: MemberId) -> Option<NoticeSender> {
        let (_, answers) = self.unknown_senders.iter().find(|(id, _)| *id == to)?;
        answers
            .upgrade()
            .filter(|_| !self.peer_versions.is_connected(to))
    }

    /// Returns the peer URLs of a member; empty if they are unknown.
    #[must_use]
    pub fn urls(&self, id: MemberId) -> Vec<String> {
        self.peers
            .get(&id)
            .map_or_else(Vec::new, |link| link.urls.clone())
    }

    /// Called when the records of members have changed. Connects to new members, and connects again to
    /// members with new URLs.
    pub fn set_members(&mut self, members: &Members) {
        for (id, record) in members {
            self.connect(*id, &record.peer_urls);
        }
        self.unknown_senders
            .retain(|(id, _)| !members.contains_key(id));
    }

    /// Called when a member without a current record has sent messages. This member may be new, or may
    /// have been offline when the sender was added or moved. It needs the sender's messages to catch up,
    /// so it must answer them.
    pub fn on_unknown_sender(&mut self, id: MemberId, answers: WeakNoticeSender) {
        if self.removed.contains(&id) {
            return;
        }
        self.unknown_senders.retain(|(known, _)| *known != id);
        self.unknown_senders.push_front((id, answers));
        self.unknown_senders.truncate(UNKNOWN_SENDERS_MAX);
    }

    /// Called when members were removed for ever. Their tasks send what is queued and end. A removed
    /// member that still sends learns of its removal from the answer on its own stream.
    pub fn set_removed(&mut self, removed: &BTreeSet<MemberId>) {
        for id in removed.difference(&self.removed) {
            // Dropping the queue makes the task send what is queued, and end.
            self.peers.remove(id);
            self.links.remove(*id);
        }
        self.removed.clone_from(removed);
    }

    fn connect(&mut self, id: MemberId, urls: &[String]) {
        let is_known = self.peers.get(&id).is_some_and(|link| link.urls == urls);
        if id == self.me.id || is_known || urls.is_empty() || self.removed.contains(&id) {
            return;
        }
        let (data, data_in) = mpsc::channel(OUTGOING_QUEUE_LEN_MAX);
        let (control, control_in) = mpsc::channel(OUTGOING_QUEUE_LEN_MAX);
        let (is_control_open, answered) = (Arc::default(), Arc::default());
        let peer = PeerTask {
            me: Arc::clone(&self.me),
            id,
            urls: urls.to_vec(),
            events: self.events.clone(),
            shared: Arc::clone(&self.shared),
            peer_versions: Arc::clone(&self.peer_versions),
            boots: Arc::clone(&self.boots),
            witness: Arc::clone(&self.witness),
            connector: self.connector.clone(),
            link: self.links.add(id),
            is_control_open: Arc::clone(&is_control_open),
            answered: Arc::clone(&answered),
        };
        let task = tokio::spawn(self.links.step.clone().run(peer.run(data_in, control_in)));
        self.peers.insert(
            id,
            PeerLink {
                urls: urls.to_vec(),
                data,
                control,
                is_control_open,
                answered,
                task,
            },
        );
    }

    /// Waits a moment until the tasks have sent their queues. For instance, the last message of a leader
    /// may ask another member to take over.
    pub async fn flush(self) {
        let tasks: Vec<_> = self.peers.into_values().map(|link| link.task).collect();
        let all = async {
            for task in tasks {
                // A task that panicked has nothing more to send.
                let _ = task.await;
            }
        };
        let _ = tokio::time::timeout(stream::FLUSH_TIMEOUT, all).await;
    }
}
