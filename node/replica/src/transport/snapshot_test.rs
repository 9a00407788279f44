use raftery_raft::{ConfChange, Entry, LogIndex, Payload};
use raftery_state::{ApplyOptions, ClusterVersion, MemberRecord};
use raftery_store::{Snapshot, StoreOptions};
use tokio::sync::mpsc::{Receiver, Sender, UnboundedReceiver};
use tokio_stream::wrappers::ReceiverStream;

use super::*;
use crate::data::state_lock::State;

const CHUNK: usize = 16;
/// Longer than any test runs.
const NO_TIMEOUT: Duration = Duration::from_secs(3600);

/// A member that receives snapshots.
struct Member {
    _dir: tempfile::TempDir,
    state: Arc<StateLock>,
    receiving: SnapshotReceiveLock,
    events: mpsc::UnboundedSender<SnapshotEvent>,
    events_in: UnboundedReceiver<SnapshotEvent>,
}

/// The sending end of a stream.
struct Stream {
    frames: Sender<Result<proto::SnapshotFrame, Status>>,
    progress: Receiver<Result<proto::SnapshotProgress, Status>>,
}

fn state() -> (tempfile::TempDir, State) {
    let dir = tempfile::tempdir().unwrap();
    let options = StoreOptions::default();
    let state = State::open(RealFs, dir.path(), options, ClusterVersion::HIGHEST, 0).unwrap();
    (dir, state)
}

fn snapshot() -> (tempfile::TempDir, SnapshotMeta, Snapshot<RealFs>) {
    let (dir, mut state) = state();
    let entry = Entry {
        id: LogId {
            term: Term(1),
            index: LogIndex(1),
        },
        payload: Payload::ConfChange(ConfChange::Bootstrap {
            members: vec![(MemberId(1), MemberRecord::default().encode().unwrap())],
        }),
    };
    let options = ApplyOptions {
        is_awaited: false,
        may_take_long: true,
    };
    state.apply(&entry, options).unwrap();
    let (meta, snapshot) = state.snapshot().unwrap();
    (dir, meta, snapshot)
}

impl Member {
    fn new() -> Self {
        let (dir, state) = state();
        let (events, events_in) = mpsc::unbounded_channel();
        Self {
            _dir: dir,
            state: Arc::new(StateLock::new(state)),
            receiving: SnapshotReceiveLock::default(),
            events,
            events_in,
        }
    }

    /// Begins a stream of a leader of this term.
    async fn begin(
        &self,
        term: u64,
        meta: &SnapshotMeta,
        snapshot: &Snapshot<RealFs>,
        chunk_timeout: Duration,
    ) -> Stream {
        let (frames, frames_in) = mpsc::channel(1);
        let (progress, progress_in) = mpsc::channel(2);
        let incoming = IncomingSnapshot {
            state: Arc::clone(&self.state),
            events: EventSender::new(&self.events),
            refused: Counter::default(),
            releasable: 0,
            hello: proto::SnapshotHello {
                from: term,
                term,
                last: Some(codec::encode_log_id(meta.last)),
                membership: Some(membership_codec::encode_membership(&meta.membership)),
                snapshot: snapshot.id(),
                bytes: snapshot.size(),
                ..proto::SnapshotHello::default()
            },
            permit: self.receiving.acquire().await.unwrap(),
            progress,
            chunk_timeout,
        };
        tokio::spawn(incoming.run(ReceiverStream::new(frames_in)));
        Stream {
            frames,
            progress: progress_in,
        }
    }
}

impl Stream {
    async fn progress(&mut self) -> Result<proto::SnapshotProgress, Status> {
        self.progress.recv().await.expect("the stream is open")
    }

    /// Sends the chunk at `offset` and returns the offset of the next one.
    async fn send(&self, snapshot: &Snapshot<RealFs>, offset: u64) -> u64 {
        let chunk = snapshot.read_chunk(offset, CHUNK).unwrap();
        let next = offset + chunk.bytes.len() as u64;
        let frame = proto::SnapshotFrame {
            hello: None,
            chunk: Some(proto::SnapshotChunk {
                offset,
                data: chunk.bytes,
                crc: chunk.crc,
            }),
        };
        self.frames.send(Ok(frame)).await.unwrap();
        next
    }
}

#[tokio::test]
async fn a_newer_leaders_stream_replaces_a_silent_one() {
    let mut member = Member::new();
    let (_old_dir, old_meta, old) = snapshot();
    let (_new_dir, new_meta, new) = snapshot();
    let mut silent = member.begin(1, &old_meta, &old, NO_TIMEOUT).await;
    silent.progress().await.unwrap();
    silent.send(&old, 0).await;

    let mut stream = member.begin(2, &new_meta, &new, NO_TIMEOUT).await;
    let stopped = silent.progress().await.unwrap_err();
    assert_eq!(stopped.code(), tonic::Code::Aborted, "{stopped}");
    let begun = stream.progress().await.unwrap();
    assert_eq!(
        begun.received, 0,
        "the new snapshot starts from the beginning"
    );
    let mut offset = 0;
    while offset < new.size() {
        offset = stream.send(&new, offset).await;
    }
    drop(stream.frames);
    let whole = stream.progress.recv().await.unwrap().unwrap();
    assert!(whole.is_whole);
    let Some(SnapshotEvent::Received { message, .. }) = member.events_in.recv().await else {
        panic!("the driver gets no event");
    };
    assert_eq!(message.term, Term(2));
}

#[tokio::test]
async fn a_silent_stream_times_out_and_its_snapshot_resumes() {
    let member = Member::new();
    let (_dir, meta, snapshot) = snapshot();
    let timeout = Duration::from_millis(50);
    let mut silent = member.begin(1, &meta, &snapshot, timeout).await;
    silent.progress().await.unwrap();
    let received = silent.send(&snapshot, 0).await;
    let ended = silent.progress().await.unwrap_err();
    assert_eq!(ended.code(), tonic::Code::DeadlineExceeded, "{ended}");

    let mut resumed = member.begin(1, &meta, &snapshot, NO_TIMEOUT).await;
    assert_eq!(resumed.progress().await.unwrap().received, received);
}
