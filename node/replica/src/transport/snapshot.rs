//! Transfers snapshots between members. Each snapshot has its own stream with checksummed chunks. An
//! interrupted transfer resumes where it stopped.
//!
//! ```text
//! sender                                   receiver
//! hello (ID and size)     ───────────────>
//!                         <─────────────── bytes received before
//! chunks                  ───────────────> written to new files beside the live state; each is synced and outlined
//! end of stream           ───────────────> verify the rest; build the index if it fits beside the old one
//!                         <─────────────── still working, now and then
//!                         <─────────────── complete ──> driver ──> Raft decides
//! ```

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use raftery_fs::RealFs;
use raftery_proto::peer as proto;
use raftery_raft::{
    LogId, MemberId, MessageBody, PeerMessage, SnapshotMeta, Status as RaftStatus, Term,
};
use raftery_store::{ReceivedSnapshot, SnapshotChunk, SnapshotError, SnapshotReceiver};
use tokio::sync::{OwnedMutexGuard, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tonic::{Status, Streaming};
use tracing::warn;

use super::{codec, membership_codec};
use crate::data::state_lock::StateLock;
use crate::events::EventSender;
use crate::limits::memory::container_shares;
use crate::metrics::{Counter, Metrics};
use crate::shared_status::SharedStatus;
use crate::staging::Staging;

/// How long the receiver waits for a chunk of the snapshot. The connection isn't closed if the sender's
/// machine loses power.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a new snapshot stream waits for the replaced stream to write its last chunk.
const REPLACE_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the sender hears that the index is still being built. With many keys that takes minutes.
const WORKING_INTERVAL: Duration = Duration::from_secs(10);

/// Events of snapshot transfers for the driver.
#[derive(Debug)]
pub enum SnapshotEvent {
    /// A peer's snapshot is complete, verified and durable. It doesn't replace the live state yet.
    Received {
        /// The message with which Raft learns of the snapshot.
        message: PeerMessage,
        /// The received snapshot, which can replace the live state.
        received: Box<ReceivedState>,
    },
    /// Sending a snapshot has ended.
    Sent {
        /// The peer to which the snapshot was sent.
        to: MemberId,
        /// The last entry in the snapshot; `None` if sending failed.
        last: Option<LogId>,
    },
    /// The disk has no space for the rest of a snapshot that is being received.
    LacksSpace,
}

/// An incomplete snapshot and its ID, from which a transfer can resume. `None` if there is none.
#[derive(Default, derive_more::Debug)]
#[debug("PartialSnapshot")]
struct PartialSnapshot(Option<(u64, SnapshotReceiver<RealFs>)>);

/// Ensures that only one stream at a time receives a snapshot, until the state machine has installed it:
/// all snapshots use the same directory.
///
/// The newest stream always replaces an older one. Either the sender itself has given up the older
/// stream, or a new leader has replaced the older sender.
#[derive(Debug, Default)]
pub struct SnapshotReceiveLock {
    partial: Arc<tokio::sync::Mutex<PartialSnapshot>>,
    newest: Mutex<CancellationToken>,
}

/// The exclusive right to receive a snapshot. A newer stream revokes it by cancelling `replaced`.
#[derive(Debug)]
struct ReceivePermit {
    partial: OwnedMutexGuard<PartialSnapshot>,
    replaced: CancellationToken,
}

impl SnapshotReceiveLock {
    /// Stops the stream that is being received, if there is one, and takes over from it. The received
    /// part is kept, so that the same snapshot can resume.
    ///
    /// # Errors
    /// If a complete snapshot is being verified or installed.
    async fn acquire(&self) -> Result<ReceivePermit, Status> {
        let replaced = CancellationToken::new();
        {
            let mut newest = self.newest.lock();
            std::mem::replace(&mut *newest, replaced.clone()).cancel();
        }
        let partial = Arc::clone(&self.partial).lock_owned();
        let partial = tokio::time::timeout(REPLACE_TIMEOUT, partial).await;
        let partial =
            partial.map_err(|_| Status::aborted("another snapshot is being installed"))?;
        Ok(ReceivePermit { partial, replaced })
    }
}

/// A received snapshot. No other snapshot can be received until this value is dropped: once the snapshot
/// is installed, or when Raft does not need it.
#[derive(derive_more::Debug)]
#[debug("snapshot up to {}", state.at())]
pub struct ReceivedState {
    /// The received files, and perhaps their index.
    pub state: ReceivedSnapshot<RealFs>,
    _permit: OwnedMutexGuard<PartialSnapshot>,
}

pub(crate) fn refused_snapshots(metrics: &Metrics) -> Counter {
    metrics.get(
        "raftery_snapshots_refused",
        "Number of snapshots not received: interrupted, truncated, or with a wrong checksum",
    )
}

/// Receives snapshots from leaders.
#[derive(Debug)]
pub struct SnapshotReceivers {
    pub(crate) state: Arc<StateLock>,
    pub(crate) events: EventSender<SnapshotEvent>,
    pub(crate) status: watch::Receiver<RaftStatus>,
    pub(crate) shared: Arc<SharedStatus>,
    pub(crate) refused: Counter,
    /// The size of the disk space reserve.
    pub(crate) reserve_bytes: u64,
    pub(crate) staging: Arc<Staging>,
    pub(crate) receiving: SnapshotReceiveLock,
}

impl SnapshotReceivers {
    /// Receives the snapshot that `hello` announces. Returns the channel with the progress for the
    /// sender.
    ///
    /// # Errors
    /// If the sender isn't the leader, or if another snapshot is being installed.
    pub async fn accept(
        &self,
        hello: proto::SnapshotHello,
        frames: Streaming<proto::SnapshotFrame>,
    ) -> Result<mpsc::Receiver<Result<proto::SnapshotProgress, Status>>, Status> {
        check_leader(&self.status.borrow(), &hello)?;
        let permit = self.receiving.acquire().await?;
        if !self.shared.is_open() {
            self.staging.give_way().await;
        }
        let (progress, answers) = mpsc::channel(2);
        let incoming = IncomingSnapshot {
            state: Arc::clone(&self.state),
            events: self.events.clone(),
            refused: self.refused.clone(),
            // A member with a full disk has released its reserve already.
            releasable: if self.shared.is_full() {
                0
            } else {
                self.reserve_bytes
            },
            hello,
            permit,
            progress,
            chunk_timeout: CHUNK_TIMEOUT,
        };
        let shared = Arc::clone(&self.shared);
        tokio::spawn(async move { shared.while_receiving_snapshot(incoming.run(frames)).await });
        Ok(answers)
    }
}

/// Refuses a snapshot if its sender isn't the leader. Accepting it would interrupt the leader's
/// snapshot.
fn check_leader(status: &RaftStatus, hello: &proto::SnapshotHello) -> Result<(), Status> {
    let is_old_term = hello.term < status.term.0;
    let is_other_leader =
        hello.term == status.term.0 && status.leader.is_some_and(|leader| leader.0 != hello.from);
    let is_removed = status.membership.removed.contains(&MemberId(hello.from));
    if is_old_term || is_other_leader || is_removed {
        return Err(Status::failed_precondition("the caller is not the leader"));
    }
    Ok(())
}

/// The receiving side of one snapshot stream.
struct IncomingSnapshot {
    state: Arc<StateLock>,
    events: EventSender<SnapshotEvent>,
    refused: Counter,
    /// Disk space that the driver can release for the snapshot (see [`SnapshotEvent::LacksSpace`]).
    releasable: u64,
    hello: proto::SnapshotHello,
    permit: ReceivePermit,
    progress: mpsc::Sender<Result<proto::SnapshotProgress, Status>>,
    chunk_timeout: Duration,
}

trait SnapshotFrames: Stream<Item = Result<proto::SnapshotFrame, Status>> + Send + Unpin {}

impl<S: Stream<Item = Result<proto::SnapshotFrame, Status>> + Send + Unpin> SnapshotFrames for S {}

impl IncomingSnapshot {
    async fn run(self, frames: impl SnapshotFrames) {
        let progress = self.progress.clone();
        let refused = self.refused.clone();
        let from = MemberId(self.hello.from);
        let answer = match self.receive(frames).await {
            Ok(received) => Ok(proto::SnapshotProgress {
                received,
                is_whole: true,
            }),
            Err(status) => {
                refused.inc();
                warn!(peer = %from, reason = status.message(), "cannot receive the snapshot");
                Err(status)
            }
        };
        // Ignore an error: a sender that is gone will start again.
        let _ = progress.send(answer).await;
    }

    async fn receive(mut self, mut frames: impl SnapshotFrames) -> Result<u64, Status> {
        let message = self.raft_message()?;
        let id = self.hello.snapshot;
        let mut receiver = match self.permit.partial.0.take() {
            Some((known, receiver)) if known == id => receiver,
            _ => {
                let state = Arc::clone(&self.state);
                let (size, releasable) = (self.hello.bytes, self.releasable);
                run_blocking(move || {
                    let state = state.read();
                    let begun = state.store.receive_snapshot(size, releasable);
                    begun.map_err(internal_status)
                })
                .await?
            }
        };
        let begun = proto::SnapshotProgress {
            received: receiver.received(),
            is_whole: false,
        };
        let _ = self.progress.send(Ok(begun)).await;
        let broken = loop {
            let frame = tokio::select! {
                frame = tokio::time::timeout(self.chunk_timeout, frames.next()) => frame,
                () = self.permit.replaced.cancelled() => {
                    break Some(Status::aborted("replaced by a newer snapshot stream"));
                }
            };
            let chunk = match frame {
                Ok(Some(Ok(frame))) => frame.chunk,
                Ok(None) => break None,
                Ok(Some(Err(status))) => break Some(status),
                Err(_) => {
                    let why = format!("no chunk within {:?}", self.chunk_timeout);
                    break Some(Status::deadline_exceeded(why));
                }
            };
            let chunk = chunk.ok_or_else(|| Status::invalid_argument("frame without a chunk"))?;
            let chunk = SnapshotChunk {
                snapshot: id,
                offset: chunk.offset,
                bytes: chunk.data,
                crc: chunk.crc,
            };
            let written;
            (receiver, written) = run_blocking(move || {
                let mut receiver = receiver;
                let written = receiver.write(&chunk);
                let receiver = receiver.outline_whole_files();
                Ok((
                    receiver.map_err(|error| Status::data_loss(error.to_string()))?,
                    written,
                ))
            })
            .await?;
            match written {
                Ok(()) => {}
                // Keep the received part: the sender resumes after a pause.
                Err(error) if is_out_of_space(&error) => break Some(self.refusal(&error)),
                Err(error) => return Err(self.refusal(&error)),
            }
        };
        let received = receiver.received();
        if received != self.hello.bytes {
            // Keep the received part, so that the sender can resume from here.
            self.permit.partial.0 = Some((id, receiver));
            let why = format!("truncated: {received} of {} bytes", self.hello.bytes);
            return Err(broken.unwrap_or_else(|| Status::data_loss(why)));
        }
        let live = Arc::clone(&self.state);
        let finish = move || {
            let index_bytes = live.read().store.index_memory().bytes;
            Ok(if index_bytes <= container_shares().old_index_max() {
                receiver.finish()
            } else {
                receiver.finish_without_index()
            })
        };
        let mut finishing = std::pin::pin!(run_blocking(finish));
        let finished = loop {
            match tokio::time::timeout(WORKING_INTERVAL, &mut finishing).await {
                Ok(finished) => break finished?,
                Err(_) => {
                    _ = self.progress.try_send(Ok(proto::SnapshotProgress {
                        received,
                        is_whole: false,
                    }));
                }
            }
        };
        let state = finished.map_err(|error| self.refusal(&error))?;
        let received_state = Box::new(ReceivedState {
            state,
            _permit: self.permit.partial,
        });
        let input = SnapshotEvent::Received {
            message,
            received: received_state,
        };
        self.events
            .send(input)
            .map_err(|_| Status::unavailable("server stopped"))?;
        Ok(received)
    }

    /// Returns the reason for the sender why the snapshot can't be received. If the disk is full, the
    /// driver releases disk space for the next attempt.
    fn refusal(&self, error: &SnapshotError) -> Status {
        if is_out_of_space(error) {
            // An error means that the node is stopping.
            let _ = self.events.send(SnapshotEvent::LacksSpace);
            return Status::resource_exhausted(error.to_string());
        }
        Status::data_loss(error.to_string())
    }

    /// Returns the message with which Raft learns of the received snapshot.
    fn raft_message(&self) -> Result<PeerMessage, Status> {
        let hello = &self.hello;
        let lacks = |what: &str| Status::invalid_argument(format!("snapshot without {what}"));
        let last = codec::decode_log_id(hello.last).map_err(|_| lacks("its last entry"))?;
        let membership = hello.membership.clone();
        let membership = membership.ok_or_else(|| lacks("its membership"))?;
        Ok(PeerMessage {
            from: MemberId(hello.from),
            to: MemberId(hello.to),
            term: Term(hello.term),
            body: MessageBody::InstallSnapshot {
                meta: SnapshotMeta {
                    last,
                    membership: membership_codec::decode_membership(membership),
                },
            },
        })
    }
}

fn is_out_of_space(error: &SnapshotError) -> bool {
    matches!(error, SnapshotError::Io(error) if error.is_out_of_space())
}

fn internal_status(error: impl std::fmt::Display) -> Status {
    Status::internal(error.to_string())
}

/// Runs `work`, which reads or writes files, on a thread that may block.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(internal_status)?
}

#[cfg(test)]
#[path = "snapshot_test.rs"]
mod tests;
