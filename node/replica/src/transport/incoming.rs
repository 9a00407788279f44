//! Accepts the streams on which peers send messages, reports and their clients' commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use prost::Message;
use raftery_driver::{Lane, PING_INTERVAL, Stamp};
use raftery_proto::peer::{self as proto, peer_notice};
use raftery_raft::{LogId, MemberId, Status as RaftStatus, Term};
use raftery_state::{ClusterVersion, command};
use raftery_tls::Remote;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::sync::{oneshot, watch};
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, Streaming};
use tracing::{debug, info};

use super::access::names_url;
use super::arrival::Arrival;
use super::gate::{Caller, PeerGate};
use super::links::Links;
use super::membership_codec::CodecError;
use super::note_codec::decode_note;
use super::refusals::check_version;
use super::witness::{self, Witness};
use super::{
    ENTRY_BYTES_MAX, FRAME_MESSAGES_MAX, NoticeSender, PROTOCOL_VERSIONS, PeerEvent, codec,
};
use crate::data::boots::{Boot, PeerBoots};
use crate::data::identity::LocalMember;
use crate::limits::memory::container_limit_bytes;
use crate::metrics::verdict_metrics::VerdictMetrics;
use crate::requests::DriverInput;
use crate::requests::{ClientRequest, StreamId};
use crate::shared_status::SharedStatus;
use crate::transport::peer_versions::encode_consent;

/// The longest time without bytes from a peer. Peers send several pings a second. Without this limit,
/// a stream would stay open for ever if the peer's machine loses power.
const PEER_SILENCE_MAX: Duration = Duration::from_secs(10);
/// The most notices (answers on the peer's stream) that wait to be sent. Further notices are dropped.
const NOTICES_QUEUED_MAX: usize = 64;
/// How much of the reason for a verdict is logged. A faulty peer could send megabytes.
const REASON_BYTES_MAX: usize = 64;

/// Accepts streams from peers.
#[derive(Debug)]
pub struct PeerStreams {
    /// Checks all calls of peers.
    pub gate: PeerGate,
    pub(crate) me: Arc<LocalMember>,
    pub(crate) events: mpsc::Sender<PeerEvent>,
    pub(crate) clients: mpsc::Sender<ClientRequest>,
    pub(crate) status: watch::Receiver<RaftStatus>,
    pub(crate) shared: Arc<SharedStatus>,
    pub(crate) boots: Arc<PeerBoots>,
    pub(crate) witness: Arc<Witness>,
    pub(crate) links: Arc<Links>,
    pub(crate) verdicts: VerdictMetrics,
    pub(crate) next_stream: AtomicU64,
}

/// Receives the notices for the peer that opened a stream.
pub(crate) type NoticeReceiver = mpsc::Receiver<Result<proto::PeerNotice, Status>>;

impl PeerStreams {
    /// Accepts a stream that begins with the handshake `hello`, and reads it in a separate task until it
    /// ends. `arrival` follows the bytes of `frames`.
    ///
    /// # Errors
    /// If the peer belongs to another cluster, wants to reach another member, isn't the member that it
    /// claims to be, or doesn't support the protocol or the cluster version.
    pub async fn accept(
        self: &Arc<Self>,
        lane: Lane,
        hello: proto::Handshake,
        remote: Option<Remote>,
        frames: Streaming<proto::PeerFrame>,
        arrival: Arrival,
    ) -> Result<NoticeReceiver, Status> {
        let (notices, answers) = mpsc::channel(NOTICES_QUEUED_MAX);
        if hello.cluster_id == self.me.cluster_id
            && self.shared.ended_lineages().contains(&hello.lineage)
        {
            let ended = proto::PeerNotice {
                has_lineage_ended: true,
                ..self.build_notice(peer_notice::Kind::Removed)
            };
            let _ = notices.send(Ok(ended)).await;
            return Ok(answers);
        }
        self.check_handshake(&hello)?;
        let from = MemberId(hello.from);
        self.report_statements(&hello, remote.as_ref()).await;
        let statements = self.witness.statements(from, &self.shared);
        // A removed member has no record by which it could be identified. It learns only of its removal, and whether it
        // was restored.
        if let Some(mut removed) = self.removal_notice(from) {
            removed.statements = statements;
            let _ = notices.send(Ok(removed)).await;
            return Ok(answers);
        }
        let caller = self.gate.admit(from, remote)?;
        let highest = ClusterVersion(hello.cluster_version_max);
        if let Err(reason) = check_version(&self.me, self.shared.cluster_version(), from, highest) {
            self.gate.refused.record(&reason);
            return Err(Status::failed_precondition(reason));
        }
        if self.shared.last_index().0 == 0 {
            self.witness.adopt(&hello.introductions).await;
        }
        let stream = StreamId {
            number: self.next_stream.fetch_add(1, Ordering::Relaxed),
            superseded: CancellationToken::new(),
        };
        let Boot { number: boot, id } = self.me.boot;
        let answer = match lane {
            Lane::Data => {
                let (log_end, committed) = self.supersede_streams(from, stream.number).await?;
                proto::PeerNotice {
                    start: Some(proto::Start { boot, id }),
                    leader_log_end: log_end.map(codec::encode_log_id),
                    committed: committed.map(codec::encode_stamp),
                    witnessed: self.witness.latest(from).filter(|_| self.may_testify()),
                    statements,
                    ..self.check_disk(&hello)
                }
            }
            // The peer acknowledges entries on its data stream meanwhile, so its `last_index` proves nothing.
            Lane::Control => self.build_notice(peer_notice::Kind::Accepted),
        };
        let _ = notices.send(Ok(answer)).await;
        if let Some(link) = self.links.get(from) {
            link.on_called(hello.start);
        }
        let incoming = IncomingStream {
            streams: Arc::clone(self),
            caller,
            lane,
            stream,
            notices,
        };
        tokio::spawn(self.links.step.clone().run(incoming.run(frames, arrival)));
        Ok(answers)
    }

    /// This precedes the gate, which refuses members that were added after a restored copy was taken.
    async fn report_statements(&self, hello: &proto::Handshake, remote: Option<&Remote>) {
        let is_own = |url: &&String| remote.is_none_or(|it| names_url(it.certificate(), url));
        for statement in witness::verify_all(&self.me, &hello.statements) {
            let by = MemberId(hello.from);
            let url = Some(&hello.peer_url).filter(is_own).cloned();
            // Ignore an error: the driver has ended.
            let _ = (self
                .events
                .send(PeerEvent::Witnessed { by, statement, url }))
            .await;
        }
    }

    fn removal_notice(&self, to: MemberId) -> Option<proto::PeerNotice> {
        let is_removed = self.status.borrow().membership.removed.contains(&to);
        is_removed.then(|| self.build_notice(peer_notice::Kind::Removed))
    }

    /// Returns when the driver has ended, and its last messages have had the time to reach `peer`. An open stream
    /// would then only delay the exit.
    async fn stopped(self: Arc<Self>, peer: MemberId) {
        self.events.closed().await;
        tokio::time::sleep(self.links.round_trip(peer).unwrap_or_default()).await;
    }

    fn check_handshake(&self, hello: &proto::Handshake) -> Result<(), Status> {
        self.gate.check_cluster(hello.cluster_id, hello.lineage)?;
        self.gate.check_receiver(hello.to)?;
        if hello.protocol_min > *PROTOCOL_VERSIONS.end()
            || hello.protocol_max < *PROTOCOL_VERSIONS.start()
        {
            self.gate.refused.count();
            return Err(Status::failed_precondition(format!(
                "the caller supports peer protocol {} to {}, this member {} to {}",
                hello.protocol_min,
                hello.protocol_max,
                PROTOCOL_VERSIONS.start(),
                PROTOCOL_VERSIONS.end()
            )));
        }
        Ok(())
    }

    /// Makes the driver refuse commands from earlier streams of this peer. Returns the last entry of the
    /// log if this member leads, and the stamp of its last committed entry.
    async fn supersede_streams(
        &self,
        from: MemberId,
        stream: u64,
    ) -> Result<(Option<LogId>, Option<Stamp>), Status> {
        let (reply, answer) = oneshot::channel();
        let opened = ClientRequest::StreamOpened {
            from,
            stream,
            reply,
        };
        let stopped = |_| Status::unavailable("this member is stopping");
        self.clients.send(opened).await.map_err(stopped)?;
        (answer.await).map_err(|_| Status::unavailable("this member is stopping"))
    }

    /// A quarantined member reports no rollbacks, because its evidence is from an abandoned history.
    fn may_testify(&self) -> bool {
        self.shared.divergence().is_none()
    }

    /// Returns the answer to a handshake. It contains the evidence if the peer's disk was rolled back.
    fn check_disk(&self, hello: &proto::Handshake) -> proto::PeerNotice {
        let from = MemberId(hello.from);
        let now = Boot {
            number: hello.boot,
            id: hello.start,
        };
        if let Some(latest) = self.boots.latest(from)
            && latest.shows_rollback(now)
            && self.may_testify()
        {
            let Boot { number: boot, id } = latest;
            return proto::PeerNotice {
                remembered: Some(proto::Start { boot, id }),
                ..self.build_notice(peer_notice::Kind::RolledBack)
            };
        }
        // A leader knows which entries the peer has acknowledged. The published status may be slightly
        // old; it then contains a lower index, which never leads to a false claim.
        let status = self.status.borrow();
        match status.progress.get(&from) {
            Some(progress) if progress.matched.0 > hello.last_index => proto::PeerNotice {
                term: status.term.0,
                acknowledged: progress.matched.0,
                ..self.build_notice(peer_notice::Kind::RolledBack)
            },
            Some(_) | None => self.build_notice(peer_notice::Kind::Accepted),
        }
    }

    fn build_notice(&self, kind: peer_notice::Kind) -> proto::PeerNotice {
        proto::PeerNotice {
            kind: kind.into(),
            cluster_version_max: self.me.cluster_version_max.0,
            consent: Some(encode_consent(self.me.trial.consent())),
            has_control: true,
            memory_limit_bytes: container_limit_bytes().unwrap_or(0),
            ..Default::default()
        }
    }

    /// Records and logs the leader's verdict on this member.
    fn on_verdict(&self, from: MemberId, verdict: &proto::Verdict) {
        self.verdicts.record(verdict.points);
        let proto::Verdict {
            term,
            window,
            points,
            reason,
        } = verdict;
        let reason = shorten_reason(reason);
        if *points < 0 {
            info!(leader = %from, term, window, points, reason, "penalised by the leader");
        } else {
            debug!(leader = %from, term, window, points, reason, "judged by the leader");
        }
    }
}

fn shorten_reason(reason: &str) -> &str {
    &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)]
}

/// Returns the next frame of a stream; `None` at its end.
///
/// # Errors
/// If the stream breaks, or the peer sends nothing for too long.
pub async fn next_frame<T>(frames: &mut Streaming<T>) -> Result<Option<T>, Status> {
    let frame = tokio::time::timeout(PEER_SILENCE_MAX, frames.message()).await;
    frame.map_err(|_| silence_status())?
}

fn silence_status() -> Status {
    Status::deadline_exceeded(format!("no frame within {PEER_SILENCE_MAX:?}"))
}

/// Decodes a message that has arrived on the stream of `from`.
///
/// # Errors
/// If the message is malformed, names another sender, or contains an entry that is too large. Such an
/// entry would have to stay in the log.
pub(super) fn decode_message(message: proto::Message, from: MemberId) -> Result<PeerEvent, Status> {
    use proto::{entry::Payload, message::Body};
    if let Some(Body::Append(append)) = &message.body {
        for entry in &append.entries {
            if let Some(Payload::Data(data)) = &entry.payload
                && data.len() > ENTRY_BYTES_MAX
            {
                return Err(too_large_status("entry", data.len(), ENTRY_BYTES_MAX));
            }
        }
    }
    let stamp = message.stamp.map(|stamp| {
        codec::decode_stamp(stamp).ok_or_else(|| Status::invalid_argument("invalid stamp"))
    });
    let message =
        codec::decode_message(message).map_err(|e| Status::invalid_argument(e.to_string()))?;
    if message.from != from {
        let why = "message of one member on the stream of another";
        return Err(Status::invalid_argument(why));
    }
    Ok(DriverInput::of_message(message, stamp.transpose()?).into())
}

fn too_large_status(what: &str, bytes: usize, bytes_max: usize) -> Status {
    Status::invalid_argument(format!(
        "{what} has {bytes} bytes; the limit is {bytes_max}"
    ))
}

/// Reads one peer's stream.
struct IncomingStream {
    streams: Arc<PeerStreams>,
    caller: Caller,
    lane: Lane,
    stream: StreamId,
    notices: NoticeSender,
}

impl IncomingStream {
    async fn run(mut self, mut frames: Streaming<proto::PeerFrame>, arrival: Arrival) {
        let mut link = None;
        let mut superseded = std::pin::pin!(self.stream.superseded.clone().cancelled_owned());
        let mut ticks = tokio::time::interval(PING_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The pieces that had arrived at the last tick, and whether a ping has come since.
        let (mut pieces, mut has_ping) = (0, false);
        let mut silence = Duration::ZERO;
        let mut stopped = std::pin::pin!(Arc::clone(&self.streams).stopped(self.caller.id));
        loop {
            let next = tokio::select! {
                next = frames.message() => {
                    silence = Duration::ZERO;
                    next
                }
                () = &mut stopped => return,
                _ = ticks.tick() => {
                    silence += PING_INTERVAL;
                    if std::mem::replace(&mut pieces, arrival.pieces()) < pieces {
                        silence = Duration::ZERO;
                        if !has_ping && self.lane == Lane::Data {
                            self.tell_data_is_arriving();
                        }
                    }
                    has_ping = false;
                    if silence < PEER_SILENCE_MAX {
                        continue;
                    }
                    Err(silence_status())
                }
                () = &mut superseded => {
                    // Commands have arrived on this stream after a newer one was opened. Another caller
                    // may have opened that one in the peer's name, so let the peer connect again.
                    Err(Status::aborted("replaced by a newer stream of this member"))
                }
            };
            match next {
                Ok(Some(frame)) => {
                    has_ping |= frame.ping != 0;
                    if let Some(removed) = self.streams.removal_notice(self.caller.id) {
                        let _ = self.notices.send(Ok(removed)).await;
                        return;
                    }
                    if let Err(denied) = self.streams.gate.check_caller(&mut self.caller) {
                        let _ = self.notices.try_send(Err(denied));
                        return;
                    }
                    link = link.or_else(|| self.streams.links.get(self.caller.id));
                    if let Some(link) = &link {
                        link.received_bytes.inc_by(frame.encoded_len() as u64);
                        if frame.ping != 0 {
                            link.contact.lock().on_pinged(Instant::now());
                        }
                        if (frame.notes.iter())
                            .any(|it| matches!(it.kind, Some(proto::note::Kind::Stopping(_))))
                        {
                            link.contact.lock().on_stopping(Instant::now());
                        }
                    }
                    if let Err(error) = self.handle_frame(frame).await {
                        return self.refuse(error).await;
                    }
                }
                Ok(None) => return,
                // gRPC returns this code for a frame that exceeds the size limit.
                Err(status) if status.code() == Code::OutOfRange => {
                    return self.refuse(status).await;
                }
                Err(status) => {
                    debug!(peer = %self.caller.id, reason = status.message(), "stream of peer ended");
                    let _ = self.notices.try_send(Err(status));
                    return;
                }
            }
        }
    }

    /// Pings wait behind data, so the peer needs another sign of life.
    fn tell_data_is_arriving(&self) {
        let _ = (self.streams.events).try_send(DriverInput::Receiving(self.caller.id).into());
        let _ = self.notices.try_send(Ok(proto::PeerNotice {
            is_data_arriving: true,
            ..Default::default()
        }));
    }

    async fn refuse(&self, error: Status) {
        let reason = format!("stream of member {}: {}", self.caller.id, error.message());
        self.streams.gate.refused.record(&reason);
        let _ = self.notices.send(Err(error)).await;
    }

    fn is_member(&self) -> bool {
        let status = &self.streams.status;
        self.caller.is_identified() && status.borrow().membership.contains(self.caller.id)
    }

    async fn handle_frame(&self, frame: proto::PeerFrame) -> Result<(), Status> {
        let messages = frame.messages.len()
            + frame.commands.len()
            + frame.refusals.len()
            + frame.renewed.len()
            + frame.late_renewals.len()
            + frame.notes.len();
        if messages > FRAME_MESSAGES_MAX {
            return Err(Status::invalid_argument(format!(
                "frame has {messages} messages; the limit is {FRAME_MESSAGES_MAX}"
            )));
        }
        if self.lane == Lane::Control && !frame.commands.is_empty() {
            return Err(Status::invalid_argument("commands on the control stream"));
        }
        // If this member's log lags, it may not know yet that the sender is a member. It needs the
        // sender's Raft messages to catch up, but must ignore everything else from it.
        let is_member = self.is_member();
        let id = self.caller.id;
        if frame.ping != 0 {
            let answer = proto::PeerNotice {
                ping: frame.ping,
                wall_clock_unix_ms: crate::clock::wall_clock_ms().max(1),
                client_certificate_expiry_unix_ms: self.streams.shared.offered_certificate_expiry(),
                is_full: self.streams.shared.is_full(),
                memory_limit_bytes: container_limit_bytes().unwrap_or(u64::MAX),
                free_memory: self.streams.shared.memory.free(),
                held: Some(witness::sign(&self.streams.me, self.streams.shared.held())),
                is_quarantined: self.streams.shared.divergence().is_some(),
                is_damaged: self.streams.shared.store.should_not_lead(),
                ..Default::default()
            };
            // If the answer can't be sent at once, drop it: it would measure the queue and not the
            // network.
            let _ = self.notices.try_send(Ok(answer));
        }
        if let Some(report) = frame.report.filter(|_| is_member) {
            let report = Box::new(codec::decode_report(report));
            self.report(DriverInput::Report(id, report)).await;
        }
        // A member that was frozen or cut off has no leader until it has handled the heartbeat.
        let leader = self.streams.shared.leader();
        let may_judge = is_member && leader.is_none_or(|leader| leader == id);
        if let Some(verdict) = frame.verdict.filter(|_| may_judge) {
            self.streams.on_verdict(id, &verdict);
        }
        if !frame.refusals.is_empty() && self.caller.is_identified() {
            let refusals = frame.refusals.into_iter().map(|refusal| {
                let reason = codec::decode_refusal(refusal.reason)?;
                Ok::<_, CodecError>((refusal.request, reason))
            });
            let refusals: Result<Vec<_>, _> = refusals.collect();
            let refusals = refusals.map_err(|e| Status::invalid_argument(e.to_string()))?;
            self.report(PeerEvent::Refused { by: id, refusals }).await;
        }
        if is_member {
            for note in frame.notes.into_iter().filter_map(decode_note) {
                self.report(DriverInput::Note(id, note)).await;
            }
            for data in frame.late_renewals {
                self.check_command(&data)?;
                self.report(DriverInput::LateRenewals(data)).await;
            }
            for proto::Renewed { request, ttls_s } in frame.renewed {
                self.report(DriverInput::RenewedBy(id, request, ttls_s))
                    .await;
            }
        }
        if !frame.commands.is_empty() && self.caller.is_identified() {
            self.propose_forwarded(frame.commands).await?;
        }
        if !is_member && !frame.messages.is_empty() {
            let answers = self.notices.downgrade();
            self.report(PeerEvent::UnknownSender { id, answers }).await;
        }
        for message in frame.messages {
            self.report(decode_message(message, id)?).await;
        }
        Ok(())
    }

    /// Sends an event to the driver. If the driver's queue is full, only this stream waits. So a peer
    /// that sends too much slows down only itself, and no message of another peer is dropped because of
    /// it.
    async fn report(&self, event: impl Into<PeerEvent>) {
        // Ignore an error: the driver has ended.
        let _ = self.streams.events.send(event.into()).await;
    }

    /// A command that can't be applied must never get into the log: every member would exit when applying it.
    fn check_command(&self, data: &[u8]) -> Result<(), Status> {
        let checked = self.streams.gate.check_command(self.caller.id, data);
        checked.map_err(|error| {
            Status::invalid_argument(format!("cannot append the forwarded command: {error}"))
        })
    }

    /// Sends commands of the peer's clients to the driver, which appends them if this member leads.
    async fn propose_forwarded(&self, commands: Vec<proto::Command>) -> Result<(), Status> {
        let from = self.caller.id;
        for command in &commands {
            self.check_command(&command.data)?;
        }
        let commands = commands.into_iter();
        let input = ClientRequest::Forwarded {
            from,
            stream: self.stream.clone(),
            commands: commands
                .map(|command| (Term(command.term), command.data))
                .collect(),
        };
        if let Err(TrySendError::Full(input)) = self.streams.clients.try_send(input)
            && let ClientRequest::Forwarded { commands, .. } = input
        {
            // Refuse the commands at once. Otherwise their clients would wait until they time out.
            let requests = commands
                .iter()
                .filter_map(|(_, data)| command::decode_client_request_id(data).ok());
            let requests = requests.map(|waiter| waiter.request).collect();
            self.report(PeerEvent::Overflowed { from, requests }).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_reason_is_cut_between_characters() {
        assert_eq!(shorten_reason("slow_disk"), "slow_disk");
        assert_eq!(shorten_reason(&"€".repeat(1_000)), "€".repeat(21));
    }
}
