//! Runs the export on a thread of its own, so that encoding documents and hashing a password delay no heartbeat.
//!
//! The source is a trait object here. Otherwise each crate that starts an export would compile MongoDB's generic code.

use std::pin::Pin;

use raftery_ledger::LedgerRow;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::clocks::OtherClock;
use crate::export_loop::{
    BatchSource, Batches, CursorError, ExportLoop, ExportSettings, ExportStatus, ReadError,
};
use crate::members::Roster;

/// The driver's futures are deep, above all without optimisation. Only the pages in use cost memory.
const STACK_BYTES: usize = 8 << 20;

type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
type Rows = Result<Vec<LedgerRow>, ReadError>;

/// Like [`ExportLoop::new`] and [`ExportLoop::run`], on another thread. Dropping the future ends that thread.
pub fn export_on_own_thread(
    settings: ExportSettings,
    source: impl BatchSource,
    is_leading: watch::Receiver<bool>,
) -> (Boxed<'static, ()>, watch::Receiver<ExportStatus>) {
    let (export, status) = ExportLoop::new(settings, AnySource(Box::new(source)), is_leading);
    (run(export), status)
}

#[inline(never)]
fn run(export: ExportLoop<AnySource>) -> Boxed<'static, ()> {
    Box::pin(async move {
        let work = Box::pin(export.run());
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("export")
            .thread_stack_size(STACK_BYTES)
            .enable_all()
            .build();
        match runtime {
            Ok(runtime) => {
                let task = runtime.spawn(work);
                let _runtime = EndsOnDrop(Some(runtime));
                if let Err(error) = task.await {
                    std::panic::resume_unwind(error.into_panic());
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot start a thread for the ledger export; it runs on the threads that \
                     serve requests");
                work.await;
            }
        }
    })
}

/// The plain drop of a runtime would wait, which a task must not do.
struct EndsOnDrop(Option<Runtime>);

impl Drop for EndsOnDrop {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

trait DynSource: Send + Sync {
    fn next(&self, max: usize) -> Boxed<'_, Result<Batches, ReadError>>;
    fn mark(&self, index: u64) -> Boxed<'_, Result<(), CursorError>>;
    fn samples(&self, since_unix_ms: u64) -> Boxed<'_, Rows>;
    fn after(&self, index: u64, max: usize) -> Boxed<'_, Rows>;
    fn clocks(&self) -> Boxed<'_, Vec<OtherClock>>;
    fn members(&self) -> Boxed<'_, Option<Roster>>;
}

impl<S: BatchSource> DynSource for S {
    fn next(&self, max: usize) -> Boxed<'_, Result<Batches, ReadError>> {
        Box::pin(self.next_batches(max))
    }

    fn mark(&self, index: u64) -> Boxed<'_, Result<(), CursorError>> {
        Box::pin(self.mark_exported(index))
    }

    fn samples(&self, since_unix_ms: u64) -> Boxed<'_, Rows> {
        Box::pin(self.loss_check_samples(since_unix_ms))
    }

    fn after(&self, index: u64, max: usize) -> Boxed<'_, Rows> {
        Box::pin(self.exported_after(index, max))
    }

    fn clocks(&self) -> Boxed<'_, Vec<OtherClock>> {
        Box::pin(self.other_clocks())
    }

    fn members(&self) -> Boxed<'_, Option<Roster>> {
        Box::pin(self.roster())
    }
}

struct AnySource(Box<dyn DynSource>);

impl BatchSource for AnySource {
    async fn next_batches(&self, max: usize) -> Result<Batches, ReadError> {
        self.0.next(max).await
    }

    async fn mark_exported(&self, index: u64) -> Result<(), CursorError> {
        self.0.mark(index).await
    }

    async fn loss_check_samples(&self, since_unix_ms: u64) -> Rows {
        self.0.samples(since_unix_ms).await
    }

    async fn exported_after(&self, index: u64, max: usize) -> Rows {
        self.0.after(index, max).await
    }

    async fn other_clocks(&self) -> Vec<OtherClock> {
        self.0.clocks().await
    }

    async fn roster(&self) -> Option<Roster> {
        self.0.members().await
    }
}
