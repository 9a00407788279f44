//! Ends long work at Ctrl-C, SIGTERM, or the loss of the terminal.

use std::time::Duration;

use anyhow::{Result, bail};
use futures::FutureExt;
use futures::future::LocalBoxFuture;
use tokio::signal::unix::{SignalKind, signal};

/// `timeout` and service managers may send one signal twice: to the process, and to its group.
const ECHO_WITHIN: Duration = Duration::from_secs(1);

/// Returns the next signal as a word for messages. It counts from this call on, not from the first poll.
pub fn next() -> Result<impl Future<Output = &'static str>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = (!ignores_hangups())
        .then(|| signal(SignalKind::hangup()))
        .transpose()?;
    Ok(async move {
        tokio::select! {
            Some(()) = async { hangup.as_mut()?.recv().await } => "hung up",
            _ = interrupt.recv() => "interrupted",
            _ = terminate.recv() => "terminated",
        }
    })
}

/// Returns true under `nohup`, which a handler would undo.
fn ignores_hangups() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_none_or(|mask| mask & 1 == 1)
}

/// Drops `work` at a signal, which removes its incomplete files.
pub async fn cancelling<T>(work: impl Future<Output = Result<T>>) -> Result<T> {
    let signal = next()?;
    tokio::select! {
        result = work => result,
        word = signal => bail!(word),
    }
}

/// Passes the first signal to `work`, which then ends in order. A second one drops it, and `loss` is the error.
pub async fn stopping<T>(
    loss: &str,
    work: impl AsyncFnOnce(LocalBoxFuture<'static, ()>) -> Result<T>,
) -> Result<T> {
    let (first, stop) = (next()?, next()?);
    let second = async {
        first.await;
        tokio::time::sleep(ECHO_WITHIN).await;
        anyhow::Ok(next()?.await)
    };
    tokio::select! {
        result = work(stop.map(drop).boxed_local()) => result,
        word = second => bail!("{} again; {loss}", word?),
    }
}
