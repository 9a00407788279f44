//! An open stage, and the thread that syncs it while more writes arrive.

use std::thread::{self, JoinHandle};

use raftery_fs::RealFs;
use raftery_proto::Failure;
use raftery_state::{Growth, ImportError, ImportSource, MemoryLimit};
use raftery_store::{ImportedWrite, Stage, StageDir, StageSummary, StoreIoError};
use tonic::Status;
use tracing::{info, warn};

use crate::error::RequestError;

/// A sync begins after so many bytes. A larger one would hold up the syncs of the log on a slow volume.
const SYNC_BYTES: u64 = 8 << 20;
/// A stage leaves this much of the disk to the log and the store.
const FREE_BYTES_MIN: u64 = 2 << 20;

#[derive(Debug)]
pub(super) struct Loader {
    sync: RunningSync,
    stage: Stage<RealFs>,
    /// The size of the stage when the last sync began.
    synced_bytes: u64,
    /// The size of the stage when it was last found to be incomplete.
    incomplete_bytes: Option<u64>,
}

/// Dropping it waits for the thread, which must not write a manifest into the next stage.
#[derive(Debug)]
struct RunningSync(Option<JoinHandle<Result<(), StoreIoError>>>);

impl Loader {
    pub(super) fn open(
        dir: impl Fn() -> Result<StageDir<RealFs>, Status>,
        id: u64,
    ) -> Result<Self, Status> {
        let found = match dir()?.summary() {
            Ok(Some(summary)) if summary.id == id => dir()?.open(),
            other => other.map(|_| None),
        };
        let found = found.unwrap_or_else(|error| {
            warn!(%error, "cannot continue the staged data of an import; starting over");
            None
        });
        let stage = match found {
            Some(stage) => stage,
            None => dir()?.create(id).map_err(|error| disk_status(&error))?,
        };
        let synced_bytes = stage.summary().logical_bytes;
        info!(done_bytes = synced_bytes, "staging the data of an import");
        Ok(Self {
            sync: RunningSync(None),
            stage,
            synced_bytes,
            incomplete_bytes: None,
        })
    }

    pub(super) fn summary(&self) -> StageSummary {
        self.stage.summary()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.stage.memory_bytes()
    }

    pub(super) fn check_room(
        &self,
        writes: &[ImportedWrite],
        free_bytes: u64,
        limit: Option<MemoryLimit>,
    ) -> Result<(), Status> {
        let newest = self.summary().newest;
        let new = writes.iter().filter(|it| Some(it.position) > newest);
        let bytes: u64 = new.map(ImportedWrite::logical_bytes).sum();
        match limit.filter(|it| self.memory_bytes() >= it.bytes_max(Growth::Import)) {
            _ if bytes == 0 => Ok(()),
            Some(limit) => Err(refusal(ImportError::NoMemory(limit.bytes))),
            None if free_bytes < bytes + FREE_BYTES_MIN => Err(disk_full()),
            None => Ok(()),
        }
    }

    pub(super) fn append(&mut self, writes: &[ImportedWrite]) -> Result<(), StoreIoError> {
        self.stage.append(writes)?;
        let bytes = self.summary().logical_bytes;
        if bytes - self.synced_bytes >= SYNC_BYTES {
            self.sync.wait()?;
            let sync = self.stage.next_sync();
            let thread = thread::Builder::new().name("stage".to_owned());
            self.sync.0 = Some(
                thread
                    .spawn(|| sync.run())
                    .map_err(|_| StoreIoError::Failed)?,
            );
            self.synced_bytes = bytes;
        }
        Ok(())
    }

    /// Returns true if the stage is too small, unless it has not grown since the last call. The sender has then found
    /// nothing to add, so the stage has wrong writes.
    pub(super) fn may_grow_into(&mut self, source: &ImportSource) -> bool {
        let bytes = self.summary().logical_bytes;
        bytes < source.logical_bytes() && self.incomplete_bytes.replace(bytes) != Some(bytes)
    }

    pub(super) fn seal(mut self) -> Result<Stage<RealFs>, StoreIoError> {
        self.sync.wait()?;
        self.stage.seal()?;
        Ok(self.stage)
    }
}

impl RunningSync {
    fn wait(&mut self) -> Result<(), StoreIoError> {
        (self.0.take()).map_or(Ok(()), |it| it.join().unwrap_or(Err(StoreIoError::Failed)))
    }
}

impl Drop for RunningSync {
    fn drop(&mut self) {
        // The stage is given up, and its manifest lists only what was synced.
        let _ = self.wait();
    }
}

pub(super) fn refusal(error: ImportError) -> Status {
    RequestError::from(error).into()
}

fn disk_full() -> Status {
    let text = "its disk is full; free space or expand the volume";
    Failure::DiskFull.mark(Status::resource_exhausted(text))
}

pub(super) fn disk_status(error: &StoreIoError) -> Status {
    match error.is_out_of_space() {
        true => disk_full(),
        false => Status::unavailable(error.to_string()),
    }
}
