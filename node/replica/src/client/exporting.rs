//! Writes a snapshot in etcd's format on a separate thread, as fast as its client reads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raftery_etcd_file::{Contents, Layout, Lease, SnapshotWriter};
use raftery_fs::RealFs;
use raftery_proto::imports::Users;
use raftery_state::auth::Need;
use raftery_store::{EtcdWrites, ExportVisit};
use tokio::runtime;
use tokio::sync::mpsc::{self, error::SendTimeoutError};
use tokio::sync::oneshot;
use tracing::{info, warn};

use super::Client;
use crate::data::state_lock::State;
use crate::disk_share::DiskShare;
use crate::error::RequestError;
use crate::handle::Header;
use crate::repair_wait::RepairWait;
use crate::running::RunningMember;
use crate::user_table;

/// Clients of other languages accept messages of 4 MiB.
const CHUNK_BYTES_MAX: usize = 256 << 10;
const CHUNKS_QUEUED_MAX: usize = 4;
/// A client that reads nothing for so long keeps deleted files on the disk, and others from their snapshots.
const CLIENT_STALL_MAX: Duration = Duration::from_secs(60);
/// After so many compactions during the visit of the index, the next visit keeps the state locked.
const RESTARTS_MAX: usize = 3;

/// A part of a snapshot.
#[derive(Debug)]
pub struct SnapshotChunk {
    /// The bytes. The last chunk has the checksum alone.
    pub bytes: Bytes,
    /// The size of the rest without the checksum, as etcd counts it.
    pub remaining_bytes: u64,
}

/// A snapshot that is being written. It is given up when this value is dropped.
#[derive(Debug)]
pub struct SnapshotStream {
    client: Client,
    chunks: mpsc::Receiver<SnapshotChunk>,
    /// `None` once the result was returned.
    ended: Option<oneshot::Receiver<Result<(), RequestError>>>,
}

/// The writing end of a [`SnapshotStream`].
struct Output {
    chunks: mpsc::Sender<SnapshotChunk>,
    runtime: runtime::Handle,
    remaining_bytes: u64,
}

impl Client {
    /// Begins a snapshot. If there is a quorum, it has all acknowledged writes. Otherwise it has what this member has
    /// applied, which may be their only copy. Waits until earlier snapshots have ended. Without `has_keys`, it has
    /// only leases and users.
    ///
    /// # Errors
    /// If the cluster isn't open, or the client lacks the right. Unless `may_lag`, also if this member cannot catch up.
    pub async fn snapshot(
        &self,
        has_keys: bool,
        may_lag: bool,
    ) -> Result<(Header, SnapshotStream), RequestError> {
        let running = Arc::clone(self.handle().running_and_open()?);
        self.authorize(Need::Backup).await?;
        let caught_up = self.handle().catch_up_if_led().await;
        if !may_lag {
            caught_up?;
        }
        // If the damage stays, the snapshot fails with the details.
        if has_keys {
            RepairWait::default().for_store(&running.shared).await;
        }
        let turns = match has_keys {
            true => &self.shared.exporting,
            false => &self.shared.exporting_without_keys,
        };
        let turn = Arc::clone(turns).lock_owned().await;
        let header = running.header();
        let (sender, chunks) = mpsc::channel(CHUNKS_QUEUED_MAX);
        let (result, ended) = oneshot::channel();
        let mut output = Output {
            chunks: sender,
            runtime: runtime::Handle::current(),
            remaining_bytes: 0,
        };
        let export = move || {
            let _turn = turn;
            // Ignore a client that has left.
            let _ = result.send(export(&running, has_keys, &mut output));
        };
        // The thread is one of its own, because it lowers its priority.
        let spawned = std::thread::Builder::new()
            .name("snapshot".to_owned())
            .spawn(export);
        spawned.map_err(|error| {
            warn!(%error, "cannot start a thread for a snapshot; raise the limit on processes (pids.max, ulimit -u)");
            RequestError::TooManyRequests
        })?;
        Ok((
            header,
            SnapshotStream {
                client: self.clone(),
                chunks,
                ended: Some(ended),
            },
        ))
    }
}

impl SnapshotStream {
    /// Returns the next part, or the error that ends the snapshot early.
    pub async fn next(&mut self) -> Option<Result<SnapshotChunk, RequestError>> {
        if let Some(chunk) = self.chunks.recv().await {
            return Some(self.client.check_stream(Need::Backup).map(|()| chunk));
        }
        let ended = self.ended.take()?.await;
        ended.unwrap_or(Err(RequestError::Stopped)).err().map(Err)
    }
}

fn export(
    running: &RunningMember,
    has_keys: bool,
    output: &mut Output,
) -> Result<(), RequestError> {
    let (revision, contents, mut writes) = find_writes(running, has_keys);
    // The state isn't locked from here on, so nobody waits for this thread. A failure costs only latency.
    let _ = rustix::process::nice(10);
    let mut share = DiskShare::default();
    let mut pass = |layout: Option<Layout>, output: &mut Output| {
        let mut writer = layout.map_or_else(SnapshotWriter::measuring, SnapshotWriter::new);
        let unreadable =
            |error: raftery_store::StoreIoError| RequestError::Unreadable(error.to_string());
        while let Some(writes) = &mut writes {
            let push = |key: &[u8], value: &[u8]| writer.push(key, value);
            let step = || match layout {
                None => writes.step_for_lengths(push),
                Some(_) => writes.step(push),
            };
            if !share.step(&running.shared, step).map_err(unreadable)? {
                break;
            }
            output.send(writer.take())?;
        }
        Ok::<_, RequestError>(writer.finish(&contents))
    };
    let (layout @ Layout { bytes, .. }, ..) = pass(None, output)?;
    output.remaining_bytes = bytes;
    let (written, rest, checksum) = pass(Some(layout), output)?;
    assert_eq!(written, layout, "both passes read the same frames");
    output.send(rest)?;
    output.send(checksum.to_vec())?;
    info!(revision, bytes, has_keys, "sent a snapshot to a client");
    Ok(())
}

/// Returns the revision, the leases, the users and the writes of one moment.
fn find_writes(
    running: &RunningMember,
    has_keys: bool,
) -> (i64, Contents, Option<EtcdWrites<RealFs>>) {
    let lock = || running.state.read_between_entries();
    let mut restarts = 0;
    loop {
        let mut state = lock();
        let (revision, contents) = (state.store.revision(), contents(&state));
        let auth = Arc::clone(&state.cluster.auth);
        let finish = |writes| {
            let users = user_table::to_etcd(auth.export());
            (revision, Contents { users, ..contents }, writes)
        };
        if !has_keys {
            drop(state);
            return finish(None);
        }
        let mut scope = state.store.export();
        loop {
            match state.store.visit_for_export(scope) {
                ExportVisit::More(rest) => scope = rest,
                ExportVisit::Outdated => break,
                ExportVisit::Done(writes) => {
                    drop(state);
                    return finish(Some(writes));
                }
            }
            if restarts < RESTARTS_MAX {
                drop(state);
                state = lock();
            }
        }
        restarts += 1;
    }
}

/// Leaves the users out, because they can be copied without the lock.
fn contents(state: &State) -> Contents {
    let applied = state.applied();
    let leases = state.cluster.leases.iter().map(|(id, lease)| Lease {
        id,
        ttl_seconds: lease.ttl_s.cast_signed(),
    });
    Contents {
        compact_revision: state.store.compact_revision(),
        index: applied.index.0,
        term: applied.term.0,
        leases: leases.collect(),
        users: Users::default(),
    }
}

impl Output {
    fn send(&mut self, bytes: Vec<u8>) -> Result<(), RequestError> {
        let mut rest = Bytes::from(bytes);
        while !rest.is_empty() {
            let bytes = rest.split_to(rest.len().min(CHUNK_BYTES_MAX));
            self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes.len() as u64);
            let chunk = SnapshotChunk {
                bytes,
                remaining_bytes: self.remaining_bytes,
            };
            let sent = self.chunks.send_timeout(chunk, CLIENT_STALL_MAX);
            if let Err(SendTimeoutError::Timeout(_)) = self.runtime.block_on(sent) {
                warn!("aborting a snapshot: its client has read nothing for {CLIENT_STALL_MAX:?}");
                return Err(RequestError::TimedOut);
            }
        }
        match self.chunks.is_closed() {
            true => Err(RequestError::Stopped),
            false => Ok(()),
        }
    }
}
