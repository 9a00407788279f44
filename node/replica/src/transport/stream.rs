//! One open stream to a peer: sends frames and pings, and tells a dead connection from a slow one.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use prost::Message;
use raftery_driver::{Lane, Liveness, Outgoing, PING_INTERVAL, Stamp, VerdictNotice};
use raftery_proto::peer as proto;
use raftery_raft::{Instant, PeerMessage, Term};
use raftery_tls::HandshakeError;
use tokio::sync::mpsc;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::connector::{PeerConnector, causes, failure_reason};
use super::contact::Stage;
use super::links::Link;
use super::note_codec::encode_note;
use super::{FRAME_MESSAGES_MAX, codec};
use crate::clock;

/// How long a stopping node tries to send the queued messages.
pub(super) const FLUSH_TIMEOUT: Duration = Duration::from_millis(200);
/// A frame is sent as soon as its messages exceed this size. The receiver sees none of them before the last.
const FRAME_BYTES_SOFT: usize = 64 << 10;
/// The most frames between this stream and the connection. The number is small, because queued frames
/// can't be dropped any more.
const FRAMES_IN_FLIGHT: usize = 4;
/// The most pings whose answers are awaited.
const PINGS_MAX: usize = 64;

pub(super) enum StreamEnd {
    /// The queue was closed, so the task must end.
    QueueClosed,
    /// The stream broke, for this reason. The task connects again.
    Broken(String),
}

/// Why a stream could not be opened.
pub(super) struct OpenFailure {
    pub(super) reason: String,
    /// Whether nothing listens at the address.
    pub(super) is_refused: bool,
    pub(super) stage: Stage,
}

impl From<&str> for OpenFailure {
    fn from(reason: &str) -> Self {
        Self {
            reason: reason.to_owned(),
            is_refused: false,
            stage: Stage::Network,
        }
    }
}

impl From<Status> for OpenFailure {
    fn from(status: Status) -> Self {
        let mut errors = causes(&status).filter_map(|it| it.downcast_ref::<io::Error>());
        Self {
            reason: failure_reason(&status),
            is_refused: errors.any(|it| it.kind() == io::ErrorKind::ConnectionRefused),
            stage: match causes(&status).next() {
                Some(cause) if HandshakeError::caused(cause) => Stage::Tls,
                Some(_) => Stage::Network,
                None => Stage::Peer,
            },
        }
    }
}

/// A stream that the peer has answered.
pub(super) struct PeerStream {
    /// `None` once the queue is closed.
    frames: Option<mpsc::Sender<proto::PeerFrame>>,
    notices: Streaming<proto::PeerNotice>,
    /// Frames for which the connection has no room yet.
    unsent: VecDeque<proto::PeerFrame>,
    taken: Vec<Outgoing>,
    ticks: Interval,
    liveness: Liveness,
    last_ping: u64,
    /// The numbers of the unanswered pings, and when they were sent.
    pings: VecDeque<(u64, Instant)>,
}

impl PeerStream {
    /// Opens a stream on a connection of its own. Returns it with the peer's answer to `handshake`.
    pub(super) async fn open(
        connector: &PeerConnector,
        url: &str,
        lane: Lane,
        handshake: proto::Handshake,
    ) -> Result<(Self, proto::PeerNotice), OpenFailure> {
        let (frames, stream) = mpsc::channel(FRAMES_IN_FLIGHT);
        let hello = proto::PeerFrame {
            handshake: Some(handshake),
            ..Default::default()
        };
        frames.try_send(hello).map_err(|_| "stream closed")?;
        let connect = async {
            let (mut client, stream) = (connector.for_stream(url)?, ReceiverStream::new(stream));
            let opened = match lane {
                Lane::Data => client.deliver(stream).await?,
                Lane::Control => client.control(stream).await?,
            };
            let mut notices = opened.into_inner();
            Ok::<_, Status>((notices.message().await?, notices))
        };
        let opened = tokio::time::timeout(connector.connect_timeout() * 3, connect).await;
        let opened = opened.map_err(|_| "no response to the handshake")?;
        let (answer, notices) = opened?;
        let answer = answer.ok_or("closed by the peer")?;
        let mut ticks = tokio::time::interval(PING_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let stream = Self {
            frames: Some(frames),
            notices,
            unsent: VecDeque::new(),
            taken: Vec::with_capacity(FRAME_MESSAGES_MAX),
            ticks,
            liveness: Liveness::new(connector.timeout()),
            last_ping: 0,
            pings: VecDeque::new(),
        };
        Ok((stream, answer))
    }

    /// Sends these messages before those of the queue.
    pub(super) fn send_first(&mut self, messages: Vec<Outgoing>) {
        pack_into_frames(messages.into_iter(), &mut self.unsent);
    }

    /// Sends the messages of `queue` until the peer sends a notice. Returns the notice, and the round trip if it
    /// answers a ping.
    pub(super) async fn next_notice(
        &mut self,
        queue: &mut mpsc::Receiver<Outgoing>,
        link: &Link,
    ) -> Result<(proto::PeerNotice, Option<Duration>), StreamEnd> {
        let broken = |reason: &str| StreamEnd::Broken(reason.to_owned());
        loop {
            let Some(frames) = &self.frames else {
                let _ = tokio::time::timeout(FLUSH_TIMEOUT, self.notices.message()).await;
                return Err(StreamEnd::QueueClosed);
            };
            while !self.unsent.is_empty()
                && let Ok(room) = frames.try_reserve()
                && let Some(frame) = self.unsent.pop_front()
            {
                link.sent_bytes.inc_by(frame.encoded_len() as u64);
                room.send(frame);
            }
            let is_blocked = !self.unsent.is_empty();
            let is_closed = tokio::select! {
                notice = self.notices.message() => {
                    let notice = notice.map_err(|status| broken(&failure_reason(&status)))?;
                    let notice = notice.ok_or_else(|| broken("closed by the peer"))?;
                    self.liveness.on_sign_of_life();
                    let took = round_trip(&mut self.pings, notice.ping);
                    return Ok((notice, took));
                }
                _ = self.ticks.tick() => {
                    if !self.liveness.survives_interval() {
                        return Err(broken("the peer has stopped responding"));
                    }
                    self.last_ping += 1;
                    let frame = proto::PeerFrame {
                        ping: self.last_ping,
                        ..Default::default()
                    };
                    // If there is no room, skip this ping: it would measure the queue and not the network.
                    if frames.try_send(frame).is_ok() && self.pings.len() < PINGS_MAX {
                        self.pings.push_back((self.last_ping, clock::now()));
                    }
                    false
                }
                room = frames.reserve(), if is_blocked => {
                    drop(room.map_err(|_| broken("stream closed"))?);
                    false
                }
                count = queue.recv_many(&mut self.taken, FRAME_MESSAGES_MAX), if !is_blocked => {
                    pack_into_frames(self.taken.drain(..), &mut self.unsent);
                    count == 0
                }
            };
            if is_closed {
                // Closing this side of the stream lets the last frames out before the stream ends.
                self.frames = None;
            }
        }
    }
}

/// Returns the round trip of the ping with this number, however many have followed it.
fn round_trip(pings: &mut VecDeque<(u64, Instant)>, answered: u64) -> Option<Duration> {
    while let Some((number, sent)) = pings.pop_front_if(|(number, _)| *number <= answered) {
        if number == answered {
            return Some(clock::now().since(sent));
        }
    }
    None
}

/// Packs messages into frames that are well below the size limit.
fn pack_into_frames(
    messages: impl Iterator<Item = Outgoing>,
    frames: &mut VecDeque<proto::PeerFrame>,
) {
    let (mut bytes, mut count) = (0, 0);
    for outgoing in messages {
        let added = outgoing.approximate_bytes();
        if count == 0 || count == FRAME_MESSAGES_MAX || bytes + added > FRAME_BYTES_SOFT {
            frames.push_back(proto::PeerFrame::default());
            (bytes, count) = (0, 0);
        }
        (bytes, count) = (bytes + added, count + 1);
        let frame = frames.back_mut().expect("there is always one frame");
        match outgoing {
            Outgoing::Raft(message, notice, stamp) => {
                add_message(frame, message, notice, stamp);
            }
            Outgoing::Report(report) => frame.report = Some(codec::encode_report(*report)),
            Outgoing::Note(note) => frame.notes.push(encode_note(note)),
            Outgoing::Command(data, Term(term)) => {
                frame.commands.push(proto::Command { term, data });
            }
            Outgoing::LateRenewals(data) => frame.late_renewals.push(data),
            Outgoing::Refusal(request, reason) => frame.refusals.push(proto::Refusal {
                request,
                reason: codec::encode_refusal(reason).into(),
            }),
            Outgoing::Renewed(request, ttls_s) => {
                frame.renewed.push(proto::Renewed { request, ttls_s });
            }
        }
    }
}

fn add_message(
    frame: &mut proto::PeerFrame,
    message: PeerMessage,
    notice: Option<VerdictNotice>,
    stamp: Option<Stamp>,
) {
    frame.messages.push(codec::encode_stamped(message, stamp));
    if let Some(notice) = notice {
        frame.verdict = Some(proto::Verdict {
            term: notice.term.0,
            window: notice.window.0,
            points: notice.verdict.points,
            reason: notice.verdict.reason.name().to_owned(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ping_is_measured_although_later_ones_were_sent() {
        let mut pings = VecDeque::from([1, 2, 3].map(|number| (number, clock::now())));
        assert_eq!(round_trip(&mut pings, 0), None);
        assert!(round_trip(&mut pings, 2).is_some());
        assert_eq!(round_trip(&mut pings, 1), None, "answers come in order");
        assert!(round_trip(&mut pings, 3).is_some());
    }

    #[test]
    fn small_messages_do_not_share_a_frame_with_a_large_one() {
        let command = |bytes| Outgoing::Command(vec![0; bytes].into(), Term(1));
        let mut frames = VecDeque::new();
        pack_into_frames([10, 10, 1 << 20, 10].map(command).into_iter(), &mut frames);
        let counts: Vec<_> = frames.iter().map(|frame| frame.commands.len()).collect();
        assert_eq!(counts, [2, 1, 1]);
    }
}
