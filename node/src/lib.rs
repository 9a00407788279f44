//! The `raftery-node` process: reads its configuration, starts logging, and runs the node until a
//! signal stops it.
//!
//! On a small machine, one thread serves clients and peers, and runs Raft. Work that takes long must leave that thread,
//! or heartbeats come late.

mod allocator;
mod bootstrap;
mod check;
mod conversion;
mod discovery;
mod error;
mod first_start;
mod import;
mod log;
mod open_files;
mod rejoin;
mod restored;
mod roster;
mod run;
mod salvage;
mod same_program;
mod signals;
mod stale_flags;
mod systemd;

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::ExitCode;

use anyhow::Context;
use raftery_config::{Invocation, NodeConfig};
use raftery_replica::data::kept_overrides;
use raftery_replica::data::reset;
use raftery_replica::data::reset::ResetOrder;
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::runtime::Builder;

use crate::error::{EXIT_USAGE, RunError};
use crate::run::AfterStop;
use crate::same_program::same_program;

/// With at most this many cores, one thread runs all asynchronous tasks, and others do file I/O. A
/// second thread would cost more in wake-ups than it could contribute.
const SINGLE_THREAD_CORES_MAX: usize = 2;
/// Limit on threads for asynchronous tasks. More would only wait for the driver, which is one task.
const ASYNC_THREADS_MAX: usize = 4;

/// Runs the process with its arguments and its environment, and returns its exit code.
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1).peekable();
    if arguments.peek().is_some_and(|it| it == salvage::COMMAND) {
        open_files::raise_limit();
        return salvage::run(arguments);
    }
    let fitted = allocator::fit_to_container();
    let mut arguments = Vec::from_iter(std::env::args_os());
    let only_checks = arguments.get(1).is_some_and(|it| it == check::COMMAND);
    if only_checks {
        arguments.remove(1);
    }
    let reset = ResetOrder::take(&mut arguments);
    let parsed = raftery_config::parse(arguments, std::env::vars_os(), &kept_overrides::is_kept);
    let (config, ignored) = match parsed {
        Ok(Invocation::Run { config, ignored }) => (*config, ignored),
        Ok(Invocation::Print(text)) => {
            // The reader may close the pipe early, as in `--help | head`. That is no error.
            let _ = io::stdout().write_all(text.as_bytes());
            return ExitCode::SUCCESS;
        }
        Err(error) => return refuse_settings(&error),
    };
    if only_checks {
        return check::run(config, &ignored);
    }
    let reset = match reset.map(|it| ResetOrder::parse(&it, &config)).transpose() {
        Ok(order) => order,
        Err(error) => return refuse_settings(&error),
    };
    if let Err(error) = log::start(&config.log) {
        eprintln!("raftery-node: {error:#}");
        return ExitCode::FAILURE;
    }
    if !ignored.is_empty() {
        let settings = ignored.join(", ");
        tracing::info!(
            settings,
            "these settings of etcd have no effect in this node"
        );
    }
    for warning in config.warnings.iter().chain(&config.tls.warnings) {
        tracing::warn!("{warning}");
    }
    if let Err(error) = fitted {
        tracing::warn!(%error, "cannot restart with MIMALLOC_PURGE_DELAY=0; set this environment variable to stay \
             within the memory limit");
    }
    if config.playground_file.is_some()
        && let Err(error) = set_parent_process_death_signal(Some(Signal::KILL))
    {
        tracing::warn!(%error, "this node will keep running if the playground is killed");
    }
    use_small_pages();
    open_files::raise_limit();
    match run(config, reset.as_ref()) {
        Ok(code) => code,
        Err(error) => {
            tracing::error!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Reports wrong settings in one plain line on standard error, wherever the log goes.
fn refuse_settings(error: &dyn std::error::Error) -> ExitCode {
    eprintln!("raftery-node: {error}");
    ExitCode::from(EXIT_USAGE)
}

/// Disables transparent huge pages. They cost each member about 15 MiB of resident memory that the
/// allocator doesn't use, without a measurable gain in speed.
fn use_small_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot disable transparent huge pages: the node will use more memory");
    }
}

/// Runs the node until SIGTERM or SIGINT arrives, or until the node fails.
fn run(config: NodeConfig, reset: Option<&ResetOrder>) -> anyhow::Result<ExitCode> {
    let threads = config.runtime_threads;
    let threads = threads.map_or_else(default_threads, |threads| threads.get().into());
    let mut builder = if threads == 1 {
        Builder::new_current_thread()
    } else {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(threads);
        builder
    };
    let runtime = builder
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    let ended = runtime.block_on(async {
        let stop = signals::listen()?;
        anyhow::Ok(match reset::run(&config, reset) {
            Ok(()) => run::run(config, stop).await,
            Err(error) => Err(error.into()),
        })
    })?;
    // Tasks that are still blocked must not delay the exit.
    runtime.shutdown_background();
    Ok(match ended {
        Ok(AfterStop::Exit) => ExitCode::SUCCESS,
        Ok(AfterStop::StartAgain) => {
            let failure = same_program().exec();
            return Err(failure).context("cannot restart; the next start recovers this member");
        }
        Err(RunError::FirstStart(error)) => refuse_settings(&error),
        Err(error) => {
            let (code, remedy) = (error.exit_code(), error.remedy());
            let kubeadm = error.kubeadm_advice();
            tracing::error!(
                "node failed: {:#}{remedy}{kubeadm}",
                anyhow::Error::new(error)
            );
            ExitCode::from(code)
        }
    })
}

/// Chooses the number of threads for asynchronous tasks by the cores that this process may use. The
/// limit of its container counts.
fn default_threads() -> usize {
    match std::thread::available_parallelism().map_or(1, usize::from) {
        ..=SINGLE_THREAD_CORES_MAX => 1,
        cores => cores.min(ASYNC_THREADS_MAX),
    }
}
