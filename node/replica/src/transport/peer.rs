//! The task that sends messages to one peer and keeps the streams to it open.
//!
//! The control stream exists only while the data stream does. So no acknowledgement can overtake a handshake, whose
//! `last_index` would then look like that of a disk that was rolled back. The exception are answers on the peer's own
//! stream; see [`PeerTask::answered`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::Either;
use futures::stream::{FuturesUnordered, StreamExt};
use raftery_driver::{Lane, Outgoing, Refusal};
use raftery_proto::peer::{self as proto, peer_notice};
use raftery_raft::{DiskRollback, LogIndex, MemberId, Term};
use raftery_state::{ClusterVersion, command};
use tokio::sync::{mpsc, oneshot};
use tracing::{debug, info};

use super::connector::PeerConnector;
use super::contact::Stage;
use super::incoming::decode_message;
use super::links::Link;
use super::refusals::check_version;
use super::stream::{FLUSH_TIMEOUT, PeerStream, StreamEnd};
use super::witness::{self, Witness};
use super::{PROTOCOL_VERSIONS, PeerEvent, codec};
use crate::clock;
use crate::data::boots::{Boot, PeerBoots};
use crate::data::identity::LocalMember;
use crate::limits::log_limit::LogLimit;
use crate::requests::DriverInput;
use crate::shared_status::SharedStatus;
use crate::transport::peer_versions::PeerVersions;

/// How long to wait before connecting to the peer again. The time is short, because a restarted peer is
/// needed at once.
const RECONNECT_PAUSE: Duration = Duration::from_millis(100);
/// The first pause after a healthy stream, which then doubles. A process that dies may close its connections a moment
/// before its port.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
/// A stream that has worked for this long is replaced without a pause. The peer is probably still there:
/// connections are closed when a CA is replaced, for instance.
const HEALTHY_STREAM_MIN: Duration = Duration::from_secs(1);
/// The driver learns of a change of the peer's clock by at least so many milliseconds.
const CLOCK_CHANGE_MIN_MS: u64 = 100;

type Queue = mpsc::Receiver<Outgoing>;

#[derive(Debug)]
pub(super) struct PeerTask {
    pub(super) me: Arc<LocalMember>,
    pub(super) id: MemberId,
    pub(super) urls: Vec<String>,
    pub(super) events: mpsc::Sender<PeerEvent>,
    pub(super) shared: Arc<SharedStatus>,
    pub(super) peer_versions: Arc<PeerVersions>,
    pub(super) boots: Arc<PeerBoots>,
    pub(super) witness: Arc<Witness>,
    pub(super) connector: PeerConnector,
    pub(super) link: Arc<Link>,
    /// Whether control messages go into their own queue.
    pub(super) is_control_open: Arc<AtomicBool>,
    /// The highest index that this member has acknowledged on the peer's own stream since it began to connect.
    pub(super) answered: Arc<AtomicU64>,
}

impl PeerTask {
    /// Sends queued messages until the queue is closed. Connects again whenever the stream breaks.
    pub(super) async fn run(self, mut queue: Queue, mut control: Queue) {
        let (mut was_connected, mut pause) = (true, RECONNECT_PAUSE);
        // Log each new reason at `info`, and repeated ones at `debug`. A refusal must be visible even if
        // the peer was unreachable before.
        let mut log_limit = LogLimit::default();
        for url in self.urls.iter().cycle() {
            let (began, started) = (clock::now(), self.link.started.notified());
            let mut stage = Stage::Peer;
            match self
                .stream(
                    url,
                    (&mut queue, &mut control),
                    &mut was_connected,
                    &mut stage,
                )
                .await
            {
                // The peer was removed, or another task connects to its new URL.
                StreamEnd::QueueClosed => return,
                StreamEnd::Broken(reason) => {
                    // A task that has replaced this one may be connected.
                    if !queue.is_closed() {
                        self.peer_versions.on_disconnected(self.id);
                        self.link.is_active.set(0);
                        let obstacle =
                            (self.link.contact.lock()).on_failed(Instant::now(), stage, &reason);
                        self.try_report(DriverInput::Obstacle(self.id, obstacle));
                    }
                    self.link.failures.inc();
                    if std::mem::take(&mut was_connected) {
                        info!(peer = %self.id, url, reason, "connection to peer lost");
                        if clock::now().since(began) >= HEALTHY_STREAM_MIN {
                            (log_limit, pause) = (LogLimit::default(), FIRST_PAUSE);
                            continue;
                        }
                    } else if log_limit.allows(&reason) {
                        info!(peer = %self.id, url, reason, "cannot connect to peer");
                    } else {
                        debug!(peer = %self.id, url, reason, "cannot connect to peer");
                    }
                }
            }
            if tokio::time::timeout(pause, started).await.is_ok() {
                // The queued heartbeats tell the new process who leads.
                continue;
            }
            pause = RECONNECT_PAUSE.min(pause * 2);
            // Raft repeats the messages that still matter.
            let (_, is_closed) = self.refuse_commands(&mut queue).await;
            if is_closed {
                return;
            }
        }
    }

    /// Empties the queue and refuses the commands in it. They were certainly not sent, so their clients
    /// try again. Returns all other messages, and whether the queue was closed.
    async fn refuse_commands(&self, queue: &mut Queue) -> (Vec<Outgoing>, bool) {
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
    async fn report(&self, event: impl Into<PeerEvent>) {
        let _ = self.events.send(event.into()).await;
    }

    /// Drops the input if the driver's queue is full.
    fn try_report(&self, input: DriverInput) {
        let _ = self.events.try_send(input.into());
    }

    async fn stream(
        &self,
        url: &str,
        (queue, control): (&mut Queue, &mut Queue),
        was_connected: &mut bool,
        failed_at: &mut Stage,
    ) -> StreamEnd {
        self.answered.store(0, Ordering::SeqCst);
        let opened = PeerStream::open(&self.connector, url, Lane::Data, self.handshake()).await;
        let (mut stream, mut answer) = match opened {
            Ok(opened) => opened,
            Err(failure) => {
                if failure.is_refused {
                    self.try_report(DriverInput::ConnectionRefused(self.id));
                }
                *failed_at = failure.stage;
                return StreamEnd::Broken(failure.reason);
            }
        };
        // While the handshake was under way, this process may have acknowledged entries on the peer's stream, or on that
        // of the task that has replaced this one.
        let answered = match queue.is_closed() {
            true => u64::MAX,
            false => self.answered.load(Ordering::SeqCst),
        };
        if answer.kind() == peer_notice::Kind::RolledBack
            && (1..=answered).contains(&answer.acknowledged)
        {
            answer.set_kind(peer_notice::Kind::Accepted);
        }
        if let Err(reason) = self.check_version(&answer) {
            return StreamEnd::Broken(reason);
        }
        self.report_evidence(&answer).await;
        if let Some(proto::Start { boot, id }) = answer.start {
            let boot = Boot { number: boot, id };
            if self.boots.remember(self.id, boot) {
                let (boots, peer) = (Arc::clone(&self.boots), self.id);
                tokio::spawn(async move {
                    tokio::time::sleep(boot.saved_after()).await;
                    drop(tokio::task::spawn_blocking(move || boots.save(peer, boot)));
                });
            }
            let (handled, is_handled) = oneshot::channel();
            let log_end = codec::decode_log_id(answer.leader_log_end).ok();
            let connected = DriverInput::Connected(self.id, id, log_end);
            self.report(PeerEvent::Awaited(connected, handled)).await;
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
                self.link.contact.lock().on_connected();
                stream.send_first(first);
                self.send_queues(url, &mut stream, queue, control).await
            }
            Err(reason) => StreamEnd::Broken(reason),
        };
        if let StreamEnd::Broken(_) = end {
            // The driver must handle this event before anything is sent on the next stream. Otherwise it
            // couldn't tell which commands were sent on the broken one.
            let (handled, is_handled) = oneshot::channel();
            let broke = DriverInput::Disconnected(self.id);
            self.report(PeerEvent::Awaited(broke, handled)).await;
            let _ = is_handled.await;
        }
        end
    }

    /// Reports what the answer to a handshake says about committed entries.
    async fn report_evidence(&self, answer: &proto::PeerNotice) {
        if let Some(stamp) = answer.committed.and_then(codec::decode_stamp) {
            self.report(DriverInput::PeerCommitted(self.id, stamp))
                .await;
        }
        let mut statements = witness::verify_all(&self.me, &answer.statements);
        statements.extend((answer.witnessed).and_then(|it| witness::verify(&self.me, it, true)));
        for statement in statements {
            let (by, url) = (self.id, None);
            self.report(PeerEvent::Witnessed { by, statement, url })
                .await;
        }
    }

    /// Sends on the open data stream and on a control stream, until the former ends.
    async fn send_queues(
        &self,
        url: &str,
        data: &mut PeerStream,
        queue: &mut Queue,
        control: &mut Queue,
    ) -> StreamEnd {
        let data = self.send_queue(Lane::Data, data, queue);
        let data = std::pin::pin!(with_own_waker(data));
        let control = std::pin::pin!(with_own_waker(self.keep_control_open(url, control)));
        let end = match futures::future::select(data, control).await {
            Either::Left((StreamEnd::QueueClosed, control)) => {
                let _ = tokio::time::timeout(FLUSH_TIMEOUT, control).await;
                StreamEnd::QueueClosed
            }
            Either::Left((broken, _)) => broken,
            Either::Right(((), data)) => data.await,
        };
        self.is_control_open.store(false, Ordering::Relaxed);
        end
    }

    /// Sends control messages until their queue is closed. While their stream is broken, they use the data stream.
    async fn keep_control_open(&self, url: &str, queue: &mut Queue) {
        let log_limit = LogLimit::default();
        while !queue.is_closed() {
            let opened = PeerStream::open(&self.connector, url, Lane::Control, self.handshake());
            let end = match opened.await {
                Ok((mut stream, answer)) if answer.kind() == peer_notice::Kind::Accepted => {
                    // These were meant for an earlier stream. Raft repeats what still matters.
                    while queue.try_recv().is_ok() {}
                    self.is_control_open.store(true, Ordering::Relaxed);
                    let end = self.send_queue(Lane::Control, &mut stream, queue).await;
                    self.is_control_open.store(false, Ordering::Relaxed);
                    end
                }
                // The data stream gets the same answer, and acts on it.
                Ok(_) => StreamEnd::Broken("refused by the peer".to_owned()),
                Err(failure) => StreamEnd::Broken(failure.reason),
            };
            let StreamEnd::Broken(reason) = end else {
                return;
            };
            // If the peer is gone, the data stream ends meanwhile.
            tokio::time::sleep(RECONNECT_PAUSE).await;
            self.link.failures.inc();
            if log_limit.allows(&reason) {
                info!(peer = %self.id, url, reason, "control connection to peer lost; connecting again");
            }
        }
    }

    /// Sends the messages of a queue, and handles the peer's notices.
    async fn send_queue(
        &self,
        lane: Lane,
        stream: &mut PeerStream,
        queue: &mut Queue,
    ) -> StreamEnd {
        let (id, mut is_full, mut is_damaged) = (self.id, None, None);
        let mut told_offset_ms: Option<i64> = None;
        loop {
            let (notice, round_trip) = match stream.next_notice(queue, &self.link).await {
                Ok(next) => next,
                Err(end) => return end,
            };
            // Pings behind data measure the queue and not the network. So would events that wait for the driver.
            let measures = lane == Lane::Control || !self.is_control_open.load(Ordering::Relaxed);
            match round_trip {
                Some(took) if measures => {
                    self.link.on_round_trip(took);
                    self.shared.peers.on_answer(id, &notice, took);
                    let grown_bytes = self.shared.memory.grown_bytes();
                    (self.peer_versions).on_ping_answered(id, &notice, grown_bytes);
                    self.try_report(DriverInput::PingAnswered(id, took));
                    let clocks = [clock::wall_clock_ms(), notice.wall_clock_unix_ms];
                    let offset = self
                        .link
                        .contact
                        .lock()
                        .on_clock(Instant::now(), clocks, took);
                    let is_news = |ms: &i64| {
                        told_offset_ms.is_none_or(|told| told.abs_diff(*ms) >= CLOCK_CHANGE_MIN_MS)
                    };
                    if let Some(offset_ms) = offset.filter(is_news) {
                        told_offset_ms = Some(offset_ms);
                        self.report(DriverInput::PeerClock(id, offset_ms)).await;
                    }
                    if is_full.replace(notice.is_full) != Some(notice.is_full) {
                        self.report(DriverInput::PeerSpace(id, notice.is_full))
                            .await;
                    }
                    if is_damaged.replace(notice.is_damaged) != Some(notice.is_damaged) {
                        self.report(DriverInput::PeerDamage(id, notice.is_damaged))
                            .await;
                    }
                }
                Some(_) => (is_full, is_damaged, told_offset_ms) = (None, None, None),
                None => {}
            }
            if let Some(held) = notice.held {
                (self.witness).remember(id, held, self.shared.membership_index());
                if let Some(stamp) = held.stamp.and_then(codec::decode_stamp) {
                    let stamp = (!notice.is_quarantined).then_some(stamp);
                    self.try_report(DriverInput::PeerHolds(id, stamp));
                }
            }
            if notice.is_data_arriving {
                self.try_report(DriverInput::DataArriving);
            }
            if let Err(reason) = self.on_notice(notice).await {
                return StreamEnd::Broken(reason);
            }
        }
    }

    /// Nothing is sent to a peer that is too old.
    fn check_version(&self, answer: &proto::PeerNotice) -> Result<(), String> {
        if answer.kind() == peer_notice::Kind::Removed {
            return Ok(());
        }
        let highest = ClusterVersion(answer.cluster_version_max);
        check_version(&self.me, self.shared.cluster_version(), self.id, highest)?;
        self.peer_versions.on_connected(self.id, answer);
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
            let _ = self.events.try_send(message);
        }
        let by = self.id;
        let evidence = match peer_notice::Kind::try_from(notice.kind) {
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
                DiskRollback::BootCounterWentBack
            }
            Ok(peer_notice::Kind::RolledBack) => DiskRollback::LogEndsEarly {
                term: Term(notice.term),
                acknowledged: LogIndex(notice.acknowledged),
            },
            Ok(peer_notice::Kind::Accepted | peer_notice::Kind::Unspecified) | Err(_) => {
                return Ok(());
            }
        };
        self.report(DriverInput::RollbackClaimed(by, evidence))
            .await;
        Ok(())
    }

    /// Checks the proof that this member was started later than its present start. Believing such a
    /// claim takes the member's vote, so the peer must prove it.
    fn check_rollback(&self, remembered: proto::Start) -> Result<(), String> {
        let proto::Start { boot, id } = remembered;
        let is_proven = self.me.boot_id_key.has_issued(boot, id)
            && Boot { number: boot, id }.shows_rollback(self.me.boot);
        if is_proven {
            self.boots.on_forgotten(boot);
            return Ok(());
        }
        Err(format!(
            "the peer claims that this member had a later start {boot}, but can't prove it"
        ))
    }

    fn handshake(&self) -> proto::Handshake {
        let members = self.shared.members();
        let own = members.borrow().get(&self.me.id).cloned();
        proto::Handshake {
            cluster_id: self.me.cluster_id,
            lineage: self.me.lineage,
            from: self.me.id.0,
            to: self.id.0,
            protocol_min: *PROTOCOL_VERSIONS.start(),
            protocol_max: *PROTOCOL_VERSIONS.end(),
            boot: self.me.boot.number,
            last_index: self.shared.last_index().0,
            cluster_version_max: self.me.cluster_version_max.0,
            start: self.me.boot.id,
            statements: self.witness.statements(self.id, &self.shared),
            introductions: self.witness.introductions(&self.me, &self.shared),
            peer_url: (own.and_then(|it| it.peer_urls.into_iter().next())).unwrap_or_default(),
        }
    }
}

/// Polls `future` only when it was woken itself, and not for each message of the other stream.
async fn with_own_waker<F: Future>(future: F) -> F::Output {
    let mut alone = FuturesUnordered::from_iter([future]);
    alone.next().await.expect("it holds one future")
}
