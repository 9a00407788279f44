//! Runs the user's command and waits for silence, while the fence is guarded.

use std::convert::Infallible;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use raftery_proto::imports::MoveState;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

use super::fence::Fence;
use super::silence::Silence;
use crate::workplace::Workplace;

const SHELL: &str = "/bin/sh";
const SILENCE_WAIT_MAX: Duration = Duration::from_secs(60);
const SILENCE_PERIOD: Duration = Duration::from_millis(10);
const GUARD_PERIOD: Duration = Duration::from_millis(50);
const REPORT_AFTER: Duration = Duration::from_secs(2);

/// Returns when etcd is silent, with the time that the command has taken.
pub(super) async fn run(
    place: &Workplace,
    command: &str,
    fence: &Fence<'_>,
    seal: &MoveState,
    silence: Silence,
) -> Result<Duration> {
    // The seal may have taken long, and a quick command would outrun the guard.
    if let Some(breach) = fence.breach(seal).await? {
        return cancel(fence, breach).await;
    }
    let began = Instant::now();
    // Standard output is kept for the result of the move.
    let child = shell(&["-c", command]).stdout(std::io::stderr()).spawn();
    let mut child =
        child.with_context(|| format!("cannot start {SHELL} for the switch command"))?;
    let mut group = Group(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));
    let switch = async {
        let status = child.wait().await?;
        ensure!(
            status.success(),
            "the switch command has failed with {status}"
        );
        let taken = began.elapsed();
        await_silence(place, silence).await?;
        group.0 = None;
        Ok(taken)
    };
    let breach = tokio::select! {
        result = switch => return result,
        Err(breach) = guard(fence, seal) => breach,
    };
    drop(group);
    cancel(fence, breach).await
}

/// Kills the processes of the command when it is dropped. Otherwise one could stop etcd after the fence is taken back.
struct Group(Option<Pid>);

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // It fails if all have ended.
            let _ = kill_process_group(leader, Signal::KILL);
        }
    }
}

/// After a breach the target may lack writes, so it must not stay sealed even if etcd stops now.
async fn cancel<T>(fence: &Fence<'_>, breach: &'static str) -> Result<T> {
    let cancelled = fence.target.cancel().await;
    cancelled.with_context(|| format!("{breach}. Do not use --finish"))?;
    bail!(breach)
}

/// Fails if the shell can't parse the command. Nothing of it runs.
pub(super) async fn check_syntax(command: &str) -> Result<()> {
    ensure!(!command.trim().is_empty(), "the switch command is empty");
    let output = shell(&["-n", "-c", command]).output().await;
    let output = output.with_context(|| format!("cannot start {SHELL} for the switch command"))?;
    ensure!(
        output.status.success(),
        "the switch command is invalid: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(())
}

fn shell(arguments: &[&str]) -> Command {
    let mut shell = Command::new(SHELL);
    shell.args(arguments).stdin(Stdio::null()).process_group(0);
    shell
}

async fn await_silence(place: &Workplace, mut silence: Silence) -> Result<()> {
    let (began, mut has_reported) = (Instant::now(), false);
    loop {
        let answering = silence.answering().await.join(", ");
        if answering.is_empty() {
            return Ok(());
        }
        ensure!(
            began.elapsed() < SILENCE_WAIT_MAX,
            "{answering} still responds {SILENCE_WAIT_MAX:?} after the switch command, which must stop each member of etcd"
        );
        if began.elapsed() > REPORT_AFTER && !std::mem::replace(&mut has_reported, true) {
            place.note(&format!("Waiting for {answering} to stop. Clients can't write meanwhile; Ctrl-C removes the fence"));
        }
        sleep(SILENCE_PERIOD).await;
    }
}

async fn guard(fence: &Fence<'_>, seal: &MoveState) -> Result<Infallible, &'static str> {
    loop {
        // An etcd that stops gives errors, and takes no write either.
        if let Ok(Some(breach)) = fence.breach(seal).await {
            return Err(breach);
        }
        sleep(GUARD_PERIOD).await;
    }
}
