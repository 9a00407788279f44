//! The task that sends messages to one peer and keeps the stream to it open.

use std::sync::Arc;
use std::time::Duration;

use prost::Message;
use raftery_proto::peer::{self as proto, peer_notice};
use raftery_raft::{DiskRollback, Instant, LogIndex, MemberId, Term};
use raftery_state::{ClusterVersion, command};
use tokio::sync::{mpsc, oneshot};
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};
use tracing::{debug, info};

use super::connector::{CONNECT_TIMEOUT, PeerConnector, failure_reason};
use super::incoming::decode_message;
use super::links::Link;
use super::refusals::old_release_reason;
use super::{FRAME_MESSAGES_MAX, Outgoing, PROTOCOL_VERSIONS, PeerEvent, Refusal, codec};
use crate::boots::{Boot, PeerBoots};
use crate::clock;
use crate::identity::LocalMember;
use crate::log_limit::LogLimit;
use crate::peer_versions::PeerVersions;
use crate::reports::VerdictNotice;
use crate::shared_status::SharedStatus;

/// How long a stopping node tries to send the queued messages.
pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);
/// How long to wait before connecting to the peer again. The time is short, because a restarted peer is
/// needed at once.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// A stream that has worked for this long is replaced without a pause. The peer is probably still there:
/// connections are closed when a CA is replaced, for instance.
const HEALTHY_STREAM_MIN: Duration = Duration::from_secs(1);
/// A frame is sent as soon as its entries exceed this size.
const FRAME_BYTES_SOFT: usize = 1 << 20;
/// The interval between pings that measure the round-trip time.
const PING_INTERVAL: Duration = Duration::from_millis(250);
/// The most frames between this task and the connection. The number is small, because queued frames
/// can't be dropped any more.
const FRAMES_IN_FLIGHT: usize = 4;

/// The task for one peer.
#[derive(Debug)]
pub(super) struct PeerTask {
    pub(super) me: Arc<LocalMember>,
    pub(super) id: MemberId,
    pub(super) urls: Vec<String>,
    pub(super) events: mpsc::Sender<PeerEvent>,
    pub(super) shared: Arc<SharedStatus>,
    pub(super) peer_versions: Arc<PeerVersions>,
    pub(super) boots: Arc<PeerBoots>,
    pub(super) connector: PeerConnector,
    pub(super) link: Arc<Link>,
}

/// Measures the round-trip time of the last ping.
#[derive(Default)]
struct Ping {
    number: u64,
    sent: Option<Instant>,
}

impl Ping {
    fn next(&mut self) -> u64 {
        self.number += 1;
        self.sent = Some(clock::now());
        self.number
    }

    /// Returns the round-trip time if `number` is that of the last ping.
    fn take_round_trip_time(&mut self, number: u64) -> Option<Duration> {
        let sent = self.sent.filter(|_| number == self.number)?;
        self.sent = None;
        Some(clock::now().since(sent))
    }
}

/// The reason why a stream ended.
enum StreamEnd {
    /// The queue was closed, so the task must end.
    QueueClosed,
    /// The stream broke, for this reason. The task connects again.
    Broken(String),
}

impl PeerTask {
    /// Sends queued messages until the queue is closed. Connects again whenever the stream breaks.
    pub(super) async fn run(self, mut queue: mpsc::Receiver<Outgoing>) {
        let mut was_connected = true;
        // Log each new reason at `info`, and repeated ones at `debug`. A refusal must be visible even if
        // the peer was unreachable before.
        let mut log_limit = LogLimit::default();
        for url in self.urls.iter().cycle() {
            let began = clock::now();
            match self.stream(url, &mut queue, &mut was_connected).await {
                // The peer was removed, or another task connects to its new URL.
                StreamEnd::QueueClosed => return,
                StreamEnd::Broken(reason) => {
                    self.peer_versions.on_disconnected(self.id);
                    self.link.is_active.set(0);
                    self.link.failures.inc();
                    if std::mem::take(&mut was_connected) {
                        info!(peer = %self.id, url, reason, "connection to peer lost");
                        if clock::now().since(began) >= HEALTHY_STREAM_MIN {
                            log_limit = LogLimit::default();
                            continue;
                        }
                    } else if log_limit.allows(&reason) {
                        info!(peer = %self.id, url, reason, "cannot connect to peer");
                    } else {
                        debug!(peer = %self.id, url, reason, "cannot connect to peer");
                    }
                }
            }
            tokio::time::sleep(RECONNECT_PAUSE).await;
            // Raft repeats the messages that still matter.
            let (_, is_closed) = self.refuse_commands(&mut queue).await;
            if is_closed {
                return;
            }
        }
    }

    /// Empties the queue and refuses the commands in it. They were certainly not sent, so their clients
    /// try again. Returns all other messages, and whether the queue was closed.
    async fn refuse_commands(&self, queue: &mut mpsc::Receiver<Outgoing>) -> (Vec<Outgoing>, bool) {
        let (mut refusals, mut others) = (Vec::new(), Vec::new());
        let end = loop {
            match queue.try_recv() {
                Ok(Outgoing::Command(command, _)) => {
                    if let Ok(id) = command::decode_client_request_id(&command) {
                        refusals.push((id.request, Refusal::NotLeader));
                    }
                }
                Ok(other) => others.push(other),
                Err(end) => break end,
            }
        };
        if !refusals.is_empty() {
            let by = self.id;
            self.report(PeerEvent::Refused { by, refusals }).await;
        }
        (others, end == mpsc::error::TryRecvError::Disconnected)
    }

    /// Sends an event to the driver. Ignores an error: the driver has ended.
    async fn report(&self, event: PeerEvent) {
        let _ = self.events.send(event).await;
    }

    async fn stream(
        &self,
        url: &str,
        queue: &mut mpsc::Receiver<Outgoing>,
        was_connected: &mut bool,
    ) -> StreamEnd {
        let mut client = match self.connector.client(url) {
            Ok(client) => client,
            Err(status) => return StreamEnd::Broken(failure_reason(&status)),
        };
        let (frames, stream) = mpsc::channel(FRAMES_IN_FLIGHT);
        let hello = proto::PeerFrame {
            handshake: Some(self.handshake()),
            ..Default::default()
        };
        if frames.send(hello).await.is_err() {
            return StreamEnd::Broken("stream closed".to_owned());
        }
        let connect = async {
            let opened = client.deliver(ReceiverStream::new(stream)).await?;
            let mut notices = opened.into_inner();
            Ok::<_, Status>((notices.message().await?, notices))
        };
        let (answer, mut notices) = match tokio::time::timeout(CONNECT_TIMEOUT * 3, connect).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(status)) => return StreamEnd::Broken(failure_reason(&status)),
            Err(_) => return StreamEnd::Broken("no answer to the handshake".to_owned()),
        };
        let Some(answer) = answer else {
            return StreamEnd::Broken("closed by the peer".to_owned());
        };
        if let Err(reason) = self.check_version(&answer) {
            return StreamEnd::Broken(reason);
        }
        if let Some(proto::Start { boot, id }) = answer.start {
            let boot = Boot { number: boot, id };
            if self.boots.remember(self.id, boot) {
                let boots = Arc::clone(&self.boots);
                // Don't wait for the disk here: heartbeats must not be delayed.
                drop(tokio::task::spawn_blocking(move || boots.save()));
            }
            let (handled, is_handled) = oneshot::channel();
            self.report(PeerEvent::Connected {
                id: self.id,
                start: id,
                leader_log_end: codec::decode_log_id(answer.leader_log_end).ok(),
                handled,
            })
            .await;
            let _ = is_handled.await;
        }
        // The driver may count commands as lost that were queued before the peer named the end of its
        // log. So they must not be sent.
        let (mut first, _) = self.refuse_commands(queue).await;
        if answer.kind() == peer_notice::Kind::RolledBack {
            // They may contain a vote, and this member has just learned that it must not vote.
            first.clear();
        }
        let end = match self.on_notice(answer).await {
            Ok(()) => {
                if !std::mem::replace(was_connected, true) {
                    info!(peer = %self.id, url, "connected to peer");
                }
                self.link.is_active.set(1);
                self.send_queue(first, queue, frames, &mut notices).await
            }
            Err(reason) => StreamEnd::Broken(reason),
        };
        if let StreamEnd::Broken(_) = end {
            // The driver must handle this event before anything is sent on the next stream. Otherwise it
            // couldn't tell which commands were sent on the broken one.
            let (handled, is_handled) = oneshot::channel();
            let id = self.id;
            self.report(PeerEvent::StreamBroke { id, handled }).await;
            let _ = is_handled.await;
        }
        end
    }

    /// Sends the messages in `first`, and then those from the queue.
    async fn send_queue(
        &self,
        first: Vec<Outgoing>,
        queue: &mut mpsc::Receiver<Outgoing>,
        frames: mpsc::Sender<proto::PeerFrame>,
        notices: &mut Streaming<proto::PeerNotice>,
    ) -> StreamEnd {
        for frame in pack_into_frames(first.into_iter()) {
            self.link.sent_bytes.inc_by(frame.encoded_len() as u64);
            if frames.send(frame).await.is_err() {
                return StreamEnd::Broken("stream closed".to_owned());
            }
        }
        let mut waiting = Vec::with_capacity(FRAME_MESSAGES_MAX);
        let mut pings = tokio::time::interval(PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut ping = Ping::default();
        let mut is_full = None;
        loop {
            tokio::select! {
                _ = pings.tick() => {
                    let frame = proto::PeerFrame {
                        ping: ping.next(),
                        ..Default::default()
                    };
                    // If there is no room, skip this ping: it would measure the queue and not the
                    // network.
                    let _ = frames.try_send(frame);
                }
                notice = notices.message() => match notice {
                    Ok(Some(notice)) => {
                        if let Some(took) = ping.take_round_trip_time(notice.ping) {
                            self.link.on_round_trip(took);
                            let id = self.id;
                            // If the driver's queue is full, drop the event: it would measure the queue
                            // and not the network.
                            let _ = self.events.try_send(PeerEvent::PingAnswered { id, took });
                            if is_full.replace(notice.is_full) != Some(notice.is_full) {
                                let is_full = notice.is_full;
                                self.report(PeerEvent::DiskSpace { id, is_full }).await;
                            }
                        }
                        if let Err(reason) = self.on_notice(notice).await {
                            return StreamEnd::Broken(reason);
                        }
                    }
                    Ok(None) => return StreamEnd::Broken("closed by the peer".to_owned()),
                    Err(status) => return StreamEnd::Broken(failure_reason(&status)),
                },
                received = queue.recv_many(&mut waiting, FRAME_MESSAGES_MAX) => {
                    if received == 0 {
                        // Closing this side of the stream lets the last frames out before the stream
                        // ends.
                        drop(frames);
                        let _ = tokio::time::timeout(FLUSH_TIMEOUT, notices.message()).await;
                        return StreamEnd::QueueClosed;
                    }
                    for frame in pack_into_frames(waiting.drain(..)) {
                        self.link.sent_bytes.inc_by(frame.encoded_len() as u64);
                        if frames.send(frame).await.is_err() {
                            return StreamEnd::Broken("stream closed".to_owned());
                        }
                    }
                }
            }
        }
    }

    /// Checks that the peer supports the present cluster version. Otherwise nothing is sent to it, since
    /// the first entry of an unknown kind would make it exit.
    fn check_version(&self, answer: &proto::PeerNotice) -> Result<(), String> {
        if answer.kind() == peer_notice::Kind::Removed {
            return Ok(());
        }
        // All later releases name their start.
        if answer.start.is_none() {
            return Err(old_release_reason(self.id));
        }
        let highest = ClusterVersion(answer.cluster_version_max);
        let applied = self.shared.cluster_version();
        if highest < applied {
            return Err(format!(
                "the cluster version is {applied}, but the peer supports only up to {highest}; upgrade \
                 the peer"
            ));
        }
        self.peer_versions.on_connected(self.id, highest);
        Ok(())
    }

    /// Handles a notice of the peer.
    ///
    /// # Errors
    /// If the peer refuses this member, or sends something that no correct member would send.
    async fn on_notice(&self, notice: proto::PeerNotice) -> Result<(), String> {
        for message in notice.messages {
            let message = decode_message(message, self.id).map_err(|e| e.message().to_owned())?;
            // Raft handles the loss of messages.
            let _ = self.events.try_send(PeerEvent::Message(message));
        }
        let by = self.id;
        let event = match peer_notice::Kind::try_from(notice.kind) {
            Ok(peer_notice::Kind::Removed) if notice.has_lineage_ended => {
                self.report(PeerEvent::LineageEnded { by }).await;
                return Err("the peer says that this member's lineage has ended".to_owned());
            }
            Ok(peer_notice::Kind::Removed) => {
                self.report(PeerEvent::RemovalClaimed { by }).await;
                return Err("the peer says that this member was removed".to_owned());
            }
            Ok(peer_notice::Kind::RolledBack) if notice.acknowledged == 0 => {
                self.check_rollback(notice.remembered.unwrap_or_default())?;
                let evidence = DiskRollback::BootCounterWentBack;
                PeerEvent::RollbackClaimed { by, evidence }
            }
            Ok(peer_notice::Kind::RolledBack) => {
                let evidence = DiskRollback::LogEndsEarly {
                    term: Term(notice.term),
                    acknowledged: LogIndex(notice.acknowledged),
                };
                PeerEvent::RollbackClaimed { by, evidence }
            }
            Ok(peer_notice::Kind::Accepted | peer_notice::Kind::Unspecified) | Err(_) => {
                return Ok(());
            }
        };
        self.report(event).await;
        Ok(())
    }

    /// Checks the proof that this member was started later than its present start. Believing such a
    /// claim takes the member's vote for ever, so the peer must prove it.
    fn check_rollback(&self, remembered: proto::Start) -> Result<(), String> {
        let proto::Start { boot, id } = remembered;
        let is_proven = self.me.boot_id_key.has_issued(boot, id)
            && Boot { number: boot, id }.shows_rollback(self.me.boot);
        if is_proven {
            return Ok(());
        }
        Err(format!(
            "the peer claims that this member had a later start {boot}, but can't prove it"
        ))
    }

    fn handshake(&self) -> proto::Handshake {
        proto::Handshake {
            cluster_id: self.me.cluster_id,
            lineage: self.me.lineage,
            from: self.me.id.0,
            to: self.id.0,
            protocol_min: *PROTOCOL_VERSIONS.start(),
            protocol_max: *PROTOCOL_VERSIONS.end(),
            old_peer_urls: Vec::new(),
            boot: self.me.boot.number,
            last_index: self.shared.last_index().0,
            cluster_version_max: self.me.cluster_version_max.0,
            start: self.me.boot.id,
        }
    }
}

/// Packs messages into frames that are well below the size limit.
fn pack_into_frames(messages: impl Iterator<Item = Outgoing>) -> Vec<proto::PeerFrame> {
    let mut frames = vec![proto::PeerFrame::default()];
    let (mut bytes, mut count) = (0, 0);
    for outgoing in messages {
        if bytes > FRAME_BYTES_SOFT || count == FRAME_MESSAGES_MAX {
            frames.push(proto::PeerFrame::default());
            (bytes, count) = (0, 0);
        }
        count += 1;
        bytes += approximate_bytes(&outgoing);
        let frame = frames.last_mut().expect("there is always one frame");
        match outgoing {
            Outgoing::Raft(message, notice) => {
                frame.messages.push(codec::encode_message(message));
                if let Some(notice) = notice {
                    frame.verdict = Some(encode_verdict(&notice));
                }
            }
            Outgoing::Report(report) => frame.report = Some(codec::encode_report(*report)),
            Outgoing::Command(data, Term(term)) => {
                frame.commands.push(proto::Command { term, data });
            }
            Outgoing::Refusal(request, reason) => frame.refusals.push(proto::Refusal {
                request,
                reason: codec::encode_refusal(reason).into(),
            }),
        }
    }
    frames
}

/// Returns the approximate encoded size of a queued message.
fn approximate_bytes(outgoing: &Outgoing) -> usize {
    const OVERHEAD_BYTES: usize = 32;
    let payload = match outgoing {
        Outgoing::Raft(message, _) => match &message.body {
            raftery_raft::MessageBody::Append { entries, .. } => entries
                .iter()
                .map(|entry| OVERHEAD_BYTES + entry.payload.len())
                .sum(),
            _ => 0,
        },
        Outgoing::Command(command, _) => command.len(),
        Outgoing::Report(_) | Outgoing::Refusal(..) => 0,
    };
    OVERHEAD_BYTES + payload
}

fn encode_verdict(notice: &VerdictNotice) -> proto::Verdict {
    proto::Verdict {
        term: notice.term.0,
        window: notice.window.0,
        points: notice.verdict.points,
        reason: notice.verdict.reason.name().to_owned(),
    }
}
