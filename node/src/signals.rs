//! Stops the node at SIGTERM and SIGINT, and ignores SIGHUP, SIGUSR1 and SIGUSR2.

use anyhow::Context;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;
use tracing::info;

const STOPPING: [(&str, SignalKind); 2] = [
    ("SIGTERM", SignalKind::terminate()),
    ("SIGINT", SignalKind::interrupt()),
];
/// Hooks that renew certificates or rotate logs send these. By default they end a process.
const IGNORED: [(&str, SignalKind); 3] = [
    ("SIGHUP", SignalKind::hangup()),
    ("SIGUSR1", SignalKind::user_defined1()),
    ("SIGUSR2", SignalKind::user_defined2()),
];

/// Handles signals from now on. Returns a token that SIGTERM and SIGINT cancel.
pub(crate) fn listen() -> anyhow::Result<CancellationToken> {
    let stop = CancellationToken::new();
    for (name, kind) in STOPPING {
        let stop = stop.clone();
        on_each(name, kind, move || {
            info!(signal = name, "received signal");
            stop.cancel();
        })?;
    }
    for (name, kind) in IGNORED {
        on_each(name, kind, move || {
            info!(
                signal = name,
                "ignoring signal: changed certificates take effect by themselves, and changed settings need a restart"
            );
        })?;
    }
    Ok(stop)
}

fn on_each(name: &str, kind: SignalKind, act: impl Fn() + Send + 'static) -> anyhow::Result<()> {
    let mut signals = signal(kind).with_context(|| format!("cannot handle {name}"))?;
    tokio::spawn(async move {
        while signals.recv().await.is_some() {
            act();
        }
    });
    Ok(())
}
