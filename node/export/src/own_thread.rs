//! Runs the export on a thread of its own, so that encoding documents and hashing a password delay no heartbeat.
//!
//! The source is a trait object here. Otherwise each crate that starts an export would compile MongoDB's generic code.

use std::pin::Pin;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::export_loop::{BatchSource, ExportLoop, ExportSettings, ExportStatus};

/// The driver's futures are deep, above all without optimisation. Only the pages in use cost memory.
const STACK_BYTES: usize = 8 << 20;

type Export = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Like [`ExportLoop::new`] and [`ExportLoop::run`], on another thread. Dropping the future ends that thread.
pub fn export_on_own_thread(
    settings: ExportSettings,
    source: impl BatchSource,
    is_leading: watch::Receiver<bool>,
) -> (Export, watch::Receiver<ExportStatus>) {
    let (export, status) = ExportLoop::new(settings, Box::new(source), is_leading);
    (run(export), status)
}

#[inline(never)]
fn run(export: ExportLoop) -> Export {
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
