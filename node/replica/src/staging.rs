//! This member's stage of an import (docs/adr/0066-imports-are-staged.md). It has one user at a time, on a thread
//! that may block.

pub(crate) mod fan_out;
mod loader;

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftery_fs::RealFs;
use raftery_proto::imports as pb;
use raftery_raft::LogIndex;
use raftery_state::{ImportError, ImportSource, MemoryLimit};
use raftery_store::{ImportedWrite, StageDir, StageSummary, WritePosition};
use tokio::sync::{Mutex, watch};
use tokio::time::timeout;
use tonic::Status;
use tracing::{info, warn};

use self::loader::{Loader, disk_status, refusal};
use crate::data::state_lock::{StateLock, lock_for_reading};
use crate::events::EventSender;
use crate::requests::DriverInput;
use crate::shared_status::SharedStatus;

/// A step may overtake the previous one, and waits so long for it.
const GAP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StageStatus {
    /// `None` unless a stage is open or sealed.
    pub(crate) summary: Option<StageSummary>,
    /// The stage is sealed, or no longer needed. Only [`Staging::clean_up`] touches its files from then on.
    pub(crate) is_final: bool,
    /// Whether this member is reading the records from a file of its own.
    pub(crate) is_self_fed: bool,
    pub(crate) revision: i64,
    pub(crate) total_bytes: u64,
    /// The time of the last step that a peer has sent.
    pub(crate) asked_at: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct Staging {
    state: Arc<StateLock>,
    shared: Arc<SharedStatus>,
    driver: EventSender<DriverInput>,
    loader: Arc<Mutex<Option<Loader>>>,
    pub(crate) status: watch::Sender<StageStatus>,
}

impl Staging {
    /// Finds a sealed stage of an earlier process. Call this before entries are applied.
    pub(crate) fn new(
        state: &Arc<StateLock>,
        shared: &Arc<SharedStatus>,
        driver: EventSender<DriverInput>,
    ) -> Arc<Self> {
        let staging = Self {
            state: Arc::clone(state),
            shared: Arc::clone(shared),
            driver,
            loader: Arc::default(),
            status: watch::Sender::default(),
        };
        let found = staging.dir().ok().and_then(|dir| dir.summary().ok()?);
        if let Some(summary) = found.filter(|it| it.is_sealed) {
            staging.on_sealed(summary);
        }
        Arc::new(staging)
    }

    /// Continues the stage of this ID, or else replaces it.
    pub(crate) async fn open(self: &Arc<Self>, stage: pb::Stage) -> Result<(), Status> {
        self.change(move |this, loader| {
            if loader.as_ref().is_none_or(|it| it.summary().id != stage.id) {
                *loader = None;
                *loader = Some(Loader::open(|| this.dir(), stage.id)?);
            }
            this.status.send_modify(|it| {
                (it.revision, it.total_bytes) = (stage.revision, stage.total_bytes);
            });
            Ok(())
        })
        .await
    }

    /// Waits until the stage has the write `after`, and appends those that follow it.
    pub(crate) async fn append(
        self: &Arc<Self>,
        id: u64,
        after: Option<WritePosition>,
        writes: Vec<ImportedWrite>,
        limit: Option<MemoryLimit>,
    ) -> Result<(), Status> {
        self.wait_while(|it| {
            it.summary
                .is_some_and(|it| it.id == id && it.newest < after)
        })
        .await;
        self.change(move |this, loader| {
            let lacks_writes = || refusal(ImportError::OtherPosition);
            let open = loader.as_mut().ok_or_else(lacks_writes)?;
            if open.summary().id != id {
                return Err(refusal(ImportError::OtherStage));
            }
            if open.summary().newest < after {
                return Err(lacks_writes());
            }
            let free_bytes = this.state.read().store.free_bytes();
            open.check_room(&writes, free_bytes.unwrap_or(u64::MAX), limit)?;
            open.append(&writes).map_err(|error| {
                *loader = None;
                disk_status(&error)
            })
        })
        .await
    }

    /// Compares the stage with the source that the log names, and makes it durable.
    pub(crate) async fn seal(self: &Arc<Self>, source: ImportSource) -> Result<(), Status> {
        self.wait_while(|it| it.is_self_fed).await;
        self.change(move |this, loader| {
            let complete = loader.take_if(|it| !it.may_grow_into(&source));
            let complete = complete.ok_or_else(|| refusal(ImportError::OtherPosition))?;
            if !source.describes(&complete.summary()) {
                let (expected, actual) = (source.hash, complete.summary().hash);
                drop(complete);
                this.delete_files();
                return Err(refusal(ImportError::StageHash { expected, actual }));
            }
            let stage = complete.seal().map_err(|error| disk_status(&error))?;
            let summary = stage.summary();
            info!(
                bytes = summary.logical_bytes,
                hash = summary.hash,
                "the staged data matches its source, and is durable"
            );
            this.state.write().replace_stage(Some(stage));
            this.on_sealed(summary);
            Ok(())
        })
        .await
    }

    /// Frees the stage's memory, and its disk space unless it is sealed, because the data arrives in another way.
    pub(crate) async fn give_way(self: &Arc<Self>) {
        self.release(false).await;
    }

    /// Deletes the stage once the cluster has its data.
    pub(crate) async fn clean_up(self: Arc<Self>, mut applied: watch::Receiver<LogIndex>) {
        let mut has_given_way = false;
        loop {
            let state = lock_for_reading(&self.state);
            if !state.await.cluster.may_adopt() {
                return self.release(true).await;
            }
            if self.shared.logical_bytes() > 0 && !std::mem::replace(&mut has_given_way, true) {
                self.give_way().await;
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    async fn release(self: &Arc<Self>, is_obsolete: bool) {
        let release = move |this: &Self, loader: &mut Option<Loader>| {
            let is_final = this.status.borrow().is_final;
            *loader = None;
            // The state stays locked until the files are closed, since an adoption would open them again.
            drop(this.state.write().replace_stage(None));
            this.shared.memory.set_staged(0);
            this.status.send_modify(|it| it.is_final |= is_obsolete);
            if is_obsolete || !is_final {
                this.delete_files();
                this.status.send_modify(|it| it.summary = None);
            }
            Ok(())
        };
        // An error means that the node is stopping.
        let _ = self.run(release).await;
    }

    async fn wait_while(&self, waits: impl Fn(&StageStatus) -> bool) {
        let mut status = self.status.subscribe();
        // The caller checks the state again.
        let _ = timeout(GAP_TIMEOUT, status.wait_for(|it| it.is_final || !waits(it))).await;
    }

    /// Runs `work` unless the stage is final, and publishes the result.
    async fn change(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &mut Option<Loader>) -> Result<(), Status> + Send + 'static,
    ) -> Result<(), Status> {
        self.run(|this, loader| {
            let is_final = || this.status.borrow().is_final;
            let result = if is_final() {
                Ok(())
            } else {
                work(this, loader)
            };
            if !is_final() {
                let open = loader.as_ref();
                (this.shared.memory).set_staged(open.map_or(0, Loader::memory_bytes));
                (this.status).send_modify(|it| it.summary = open.map(Loader::summary));
            }
            result
        })
        .await
    }

    async fn run(
        self: &Arc<Self>,
        work: impl FnOnce(&Self, &mut Option<Loader>) -> Result<(), Status> + Send + 'static,
    ) -> Result<(), Status> {
        let mut loader = Arc::clone(&self.loader).lock_owned().await;
        let this = Arc::clone(self);
        let done = tokio::task::spawn_blocking(move || work(&this, &mut loader)).await;
        done.unwrap_or_else(|_| Err(Status::unavailable("server stopped")))
    }

    fn on_sealed(&self, summary: StageSummary) {
        (self.status).send_modify(|it| (it.summary, it.is_final) = (Some(summary), true));
        // Ignore an error: the driver has ended.
        let _ = self.driver.send(DriverInput::StageSealed);
    }

    fn dir(&self) -> Result<StageDir<RealFs>, Status> {
        let dir = self.state.read().store.stage_dir();
        dir.ok_or_else(|| refusal(ImportError::OtherPosition))
    }

    fn delete_files(&self) {
        if let Ok(Err(error)) = self.dir().map(|dir| dir.discard()) {
            warn!(%error, "cannot delete the staged data of an import");
        }
    }
}
