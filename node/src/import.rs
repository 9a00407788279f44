//! A new cluster that begins with the data of etcd: `--import-file`, or etcd's own data directory.
//!
//! ```text
//! first start   read and check the source; nothing is written if it is refused
//! founding      only nodes with equal sources agree. The first log names the source
//! import        each member with the source stages it. The leader sends it to the others, or else another member does
//! afterwards    etcd's directory is set aside, so that etcd can't serve its old data
//! ```

mod shortage;
mod source;

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftery_api::{import_source, import_step};
use raftery_import::{Prepared, SendError, Sender, send};
use raftery_proto::Failure;
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{Progress, StepRequest};
use raftery_replica::data::arrival::Arrival;
use raftery_replica::data::retire;
use raftery_replica::handle::Handle;
use raftery_replica::memory::container_limit_bytes;
use tokio::time::sleep;
use tonic::Status;
use tracing::{debug, error, info, warn};

use self::shortage::MemoryShortage;
pub(crate) use self::source::{ImportStartError, Source, adopt_members, open_source};

const CHECK_PERIOD: Duration = Duration::from_millis(50);
/// A follower imports if the leader has made no progress for so long.
const LEADER_PATIENCE: Duration = Duration::from_secs(5);
const REPORT_PERIOD: Duration = Duration::from_secs(5);

/// Takes part in an import until the cluster is open. `source` is given at the first start.
pub(crate) async fn run(handle: Handle, source: Option<Source>) {
    while !handle.is_open() && !handle.imports().is_importing() {
        sleep(CHECK_PERIOD).await;
    }
    // After a restart, the member may be applying the steps of an import that has long been finished.
    while source.is_none()
        && handle.imports().is_importing()
        && handle.linearizable_barrier().await.is_err()
    {
        sleep(CHECK_PERIOD).await;
    }
    let asked = &handle.config().import;
    if handle.imports().is_importing() {
        if asked.is_awaited {
            info!("waiting for an import; run `raftery import FILE`");
        }
        let prepared = match source {
            Some(source) => Some(source.prepared),
            None => reopen(&handle).await,
        };
        take_part(&handle, prepared.map(Arc::new)).await;
    } else if source.is_none() && (asked.file.is_some() || asked.is_awaited) {
        warn!(
            "--import-file and --wait-for-import are ignored: only a new cluster with empty data directories \
             imports, so nothing was imported at this start"
        );
    }
    if handle.imports().import_progress().await.is_some() {
        let config = handle.config().clone();
        // An error means that the runtime is shutting down.
        let _ = tokio::task::spawn_blocking(move || {
            retire::set_etcd_aside(&config);
            raftery_replica::data::salvaged::retire(&config);
        })
        .await;
    }
}

/// Opens the source again after a restart. The member runs without it, since another one may have it.
async fn reopen(handle: &Handle) -> Option<Prepared> {
    let (config, begun) = (
        handle.config().clone(),
        handle.imports().import_progress().await?.source,
    );
    let open = move || {
        let source = open_source(&config, begun)?;
        if source
            .as_ref()
            .is_some_and(|it| it.is_in_data_dir && Some(it.description()) == begun)
        {
            // The first start may have left no note.
            Arrival::note(&config.data_dir, true);
        }
        Ok::<_, ImportStartError>(source)
    };
    let opened = tokio::task::spawn_blocking(open).await.ok()?;
    let log = |error| {
        error!(
            "cannot continue the import: {:#}",
            anyhow::Error::from(error)
        );
    };
    Some(opened.map_err(log).ok()??.prepared)
}

async fn take_part(handle: &Handle, mut prepared: Option<Arc<Prepared>>) {
    let (mut done_bytes, mut progressed_at) = (0, Instant::now());
    let (mut report, mut has_staged) = (reporter(), false);
    let mut shortage: Option<MemoryShortage<'_>> = None;
    while let Some(now) = handle
        .imports()
        .import_progress()
        .await
        .filter(|now| !now.is_finished)
    {
        let has_progressed = std::mem::replace(&mut done_bytes, now.done_bytes) != now.done_bytes;
        if has_progressed {
            progressed_at = Instant::now();
        }
        progressed_at =
            progressed_at.max(handle.imports().stage_asked_at().unwrap_or(progressed_at));
        let is_own_turn = handle.is_running_leader() || progressed_at.elapsed() > LEADER_PATIENCE;
        let is_other = |own: &mut Arc<Prepared>| {
            now.source
                .is_some_and(|source| source != import_source(own.source))
        };
        if prepared.take_if(is_other).is_some() {
            warn!(
                source = ?now.source,
                "the cluster imports other data than this node has, or with another --bump-revision or \
                 --drop-users. Another member or `raftery import` must send it"
            );
        }
        shortage.take_if(|it| has_progressed || it.may_be_over());
        let may_send = now.source.is_some() && shortage.is_none();
        match prepared.as_ref().filter(|_| may_send) {
            Some(own) if is_own_turn => {
                let call = |request| import_step(handle.clone(), request);
                let on_progress = |now: &Progress| report(now.done_bytes, now.total_bytes);
                let limit_bytes = container_limit_bytes().unwrap_or(u64::MAX);
                match send(own, limit_bytes, call, on_progress).await {
                    Ok(end) => info!(revision = end.revision, "the import is finished"),
                    Err(SendError::Stalled(status)) => {
                        warn!(
                            reason = status.message(),
                            "the import makes no progress; will retry"
                        );
                    }
                    Err(error) => {
                        if let SendError::Refused(status) = &error
                            && Failure::of(status) == Failure::ImportExceedsMemory
                        {
                            shortage = Some(MemoryShortage::begin(handle, status));
                        } else {
                            error!("the import has failed: {:#}", anyhow::Error::from(error));
                            prepared = None;
                        }
                        // The steps that were just sent are no news.
                        done_bytes = handle
                            .imports()
                            .import_progress()
                            .await
                            .unwrap_or(now)
                            .done_bytes;
                    }
                }
            }
            Some(own) if !has_staged => {
                // The leader sends at once instead, since the others may have no source.
                let knows_leader = (handle.running_cell().get())
                    .is_some_and(|it| it.raft_status().leader.is_some());
                if knows_leader {
                    has_staged = true;
                    stage_alone(handle, own, &mut report).await;
                }
                progressed_at = Instant::now();
            }
            Some(_) | None if has_progressed => report(now.done_bytes, now.total_bytes),
            Some(_) | None => {}
        }
        sleep(CHECK_PERIOD).await;
    }
}

/// Reads this member's stage from its own source. After a failure, the sending member provides the rest.
async fn stage_alone(handle: &Handle, own: &Arc<Prepared>, report: &mut impl FnMut(u64, u64)) {
    let call = |request: StepRequest| {
        let handle = handle.clone();
        async move {
            let Some(Step::Stage(stage)) = request.step else {
                return Err(Status::invalid_argument("only a stage can be local"));
            };
            handle.imports().stage_alone(stage).await
        }
    };
    let on_progress = |now: &Progress| report(now.done_bytes, now.total_bytes);
    let limit_bytes = container_limit_bytes().unwrap_or(u64::MAX);
    handle.imports().set_stages_alone(true);
    let mut sender = Sender::new(Arc::clone(own), call, on_progress).within(limit_bytes);
    if let Err(error) = sender.stage().await {
        debug!(error = %SendError::from(error), "cannot stage this member's own source");
    }
    handle.imports().set_stages_alone(false);
}

/// Returns a function that logs the progress now and then, once the import has begun.
fn reporter() -> impl FnMut(u64, u64) {
    let mut last: Option<Instant> = None;
    move |done_bytes, total_bytes| {
        if total_bytes > 0 && last.is_none_or(|at| at.elapsed() >= REPORT_PERIOD) {
            last = Some(Instant::now());
            info!(done_bytes, total_bytes, "importing");
        }
    }
}
