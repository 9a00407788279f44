//! Sends snapshots of this member's state to other members. [`super::snapshot`] describes the protocol.

use std::sync::Arc;
use std::time::Duration;

use raftery_fs::RealFs;
use raftery_proto::peer as proto;
use raftery_raft::{LogId, MemberId, SnapshotMeta, Term};
use raftery_state::StateError;
use raftery_store::Snapshot;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};
use tracing::{info, warn};

use super::connector::{PeerConnector, failure_reason};
use super::snapshot::SnapshotEvent;
use super::{codec, membership_codec};
use crate::data::identity::LocalMember;
use crate::data::state_lock::StateLock;
use crate::disk_share::DiskShare;
use crate::events::EventSender;
use crate::shared_status::SharedStatus;

/// The size of a snapshot chunk. The receiver waits only 30 s for each.
const CHUNK_BYTES: usize = 256 << 10;
/// The most chunks that are read from the disk in advance.
const CHUNKS_IN_FLIGHT: usize = 8;
/// How often sending a snapshot is tried without progress before Raft learns that it failed.
const ATTEMPTS_MAX: u32 = 5;
/// How long to wait before an interrupted transfer is resumed.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How long the sender waits for an answer of the receiver.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);

/// Sends snapshots of this member's state to peers.
#[derive(Clone, Debug)]
pub struct SnapshotSender {
    /// The identity of this member.
    pub me: Arc<LocalMember>,
    pub(crate) state: Arc<StateLock>,
    /// Receives the result of each transfer.
    pub events: EventSender<SnapshotEvent>,
    pub(crate) connector: PeerConnector,
    pub(crate) shared: Arc<SharedStatus>,
}

/// The reason why a snapshot wasn't sent.
#[derive(Debug, thiserror::Error)]
enum SendError {
    #[error("the peer has no known URL")]
    NoAddress,
    #[error(transparent)]
    State(#[from] StateError),
    #[error("{}", failure_reason(.0))]
    Peer(Box<Status>),
    #[error("the peer closed the stream")]
    Closed,
    #[error("no response within {} s", ANSWER_TIMEOUT.as_secs())]
    Silence,
    #[error("a task panicked or was cancelled: {0}")]
    Task(#[from] tokio::task::JoinError),
}

impl SendError {
    /// Only the receiver verifies the files.
    fn may_be_rot(&self) -> bool {
        matches!(self, Self::State(_))
            || matches!(self, Self::Peer(status) if status.code() == Code::DataLoss)
    }
}

impl From<Status> for SendError {
    fn from(status: Status) -> Self {
        Self::Peer(Box::new(status))
    }
}

impl SnapshotSender {
    /// Sends a snapshot of the present state to `to`, as the leader of `term`. Reports the result to the
    /// driver.
    pub fn send(&self, to: MemberId, term: Term, urls: Vec<String>) {
        let sender = self.clone();
        tokio::spawn(async move {
            let last = match sender.send_with_retries(to, term, &urls).await {
                Ok(last) => Some(last),
                Err(error) => {
                    warn!(peer = %to, %error, "cannot send a snapshot to the peer");
                    None
                }
            };
            // Ignore an error: the driver has ended.
            let _ = sender.events.send(SnapshotEvent::Sent { to, last });
        });
    }

    async fn send_with_retries(
        &self,
        to: MemberId,
        term: Term,
        urls: &[String],
    ) -> Result<LogId, SendError> {
        let state = Arc::clone(&self.state);
        let taken = tokio::task::spawn_blocking(move || {
            let mut state = state.write();
            state.snapshot()
        });
        let (meta, snapshot) = match taken.await? {
            Ok(taken) => taken,
            Err(error) => {
                // Damage in the store lasts, and Raft asks again with the next heartbeat.
                tokio::time::sleep(RETRY_AFTER).await;
                return Err(error.into());
            }
        };
        let snapshot = Arc::new(snapshot);
        info!(peer = %to, last = %meta.last, bytes = snapshot.size(), "sending a snapshot");
        let hello = self.hello(to, term, &meta, &snapshot);
        let mut failure = SendError::NoAddress;
        let (mut attempt, mut received) = (0, 0);
        for url in urls.iter().cycle() {
            let before = received;
            let sent = self
                .stream(url, hello.clone(), &snapshot, &mut received)
                .await;
            attempt = if received > before { 1 } else { attempt + 1 };
            match sent {
                Ok(()) => {
                    info!(peer = %to, last = %meta.last, "snapshot sent");
                    return Ok(meta.last);
                }
                Err(error) => {
                    warn!(peer = %to, url, attempt, %error, "sending the snapshot was interrupted");
                    if error.may_be_rot() {
                        self.shared.set_suspects_rot(true);
                    }
                    failure = error;
                }
            }
            tokio::time::sleep(RETRY_AFTER).await;
            if attempt == ATTEMPTS_MAX {
                break;
            }
        }
        Err(failure)
    }

    fn hello(
        &self,
        to: MemberId,
        term: Term,
        meta: &SnapshotMeta,
        snapshot: &Snapshot<RealFs>,
    ) -> proto::SnapshotHello {
        proto::SnapshotHello {
            cluster_id: self.me.cluster_id,
            lineage: self.me.lineage,
            from: self.me.id.0,
            to: to.0,
            term: term.0,
            last: Some(codec::encode_log_id(meta.last)),
            membership: Some(membership_codec::encode_membership(&meta.membership)),
            snapshot: snapshot.id(),
            bytes: snapshot.size(),
        }
    }

    /// Sends what the receiver lacks. Raises `received` to the bytes that it had before.
    async fn stream(
        &self,
        url: &str,
        hello: proto::SnapshotHello,
        snapshot: &Arc<Snapshot<RealFs>>,
        received: &mut u64,
    ) -> Result<(), SendError> {
        let (frames, stream) = mpsc::channel(CHUNKS_IN_FLIGHT);
        let hello = proto::SnapshotFrame {
            hello: Some(hello),
            chunk: None,
        };
        frames.send(hello).await.map_err(|_| SendError::Closed)?;
        let mut client = self.connector.for_snapshot(url)?;
        let opened = client.install_snapshot(ReceiverStream::new(stream));
        let opened = tokio::time::timeout(ANSWER_TIMEOUT, opened).await;
        let mut progress = opened.map_err(|_| SendError::Silence)??.into_inner();
        let mut offset = next_progress(&mut progress).await?.received;
        *received = offset.max(*received);
        let mut share = DiskShare::default();
        loop {
            let (snapshot, shared) = (Arc::clone(snapshot), Arc::clone(&self.shared));
            let read = tokio::task::spawn_blocking(move || {
                (
                    share.step(&shared, || snapshot.read_chunk(offset, CHUNK_BYTES)),
                    share,
                )
            });
            let chunk;
            (chunk, share) = read.await?;
            let chunk = chunk.map_err(StateError::Store)?;
            if chunk.bytes.is_empty() {
                break;
            }
            offset += chunk.bytes.len() as u64;
            let frame = proto::SnapshotFrame {
                hello: None,
                chunk: Some(proto::SnapshotChunk {
                    offset: chunk.offset,
                    data: chunk.bytes,
                    crc: chunk.crc,
                }),
            };
            if frames.send(frame).await.is_err() {
                // The receiver closed the stream. Its answer contains the reason.
                break;
            }
        }
        drop(frames);
        while !next_progress(&mut progress).await?.is_whole {}
        Ok(())
    }
}

async fn next_progress(
    progress: &mut Streaming<proto::SnapshotProgress>,
) -> Result<proto::SnapshotProgress, SendError> {
    let message = tokio::time::timeout(ANSWER_TIMEOUT, progress.message()).await;
    message
        .map_err(|_| SendError::Silence)??
        .ok_or(SendError::Closed)
}
