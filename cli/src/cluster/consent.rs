//! Asks a person before data is given up.

use std::io::{self, IsTerminal, Write};

use anyhow::{Result, ensure};

/// Fails unless the user types the name of the cluster. `action` follows the word "To".
pub(super) async fn confirm(name: &str, action: &str) -> Result<()> {
    ensure!(
        io::stdin().is_terminal(),
        "there is no terminal for the confirmation prompt, so nothing was requested; to accept this data loss, add --yes"
    );
    write!(
        io::stderr(),
        "To {action} and accept this data loss, type the name of the cluster ({name}): "
    )?;
    // The runtime would wait for a blocking task of its own, even after Ctrl-C.
    let (sender, answer) = tokio::sync::oneshot::channel();
    std::thread::spawn(|| sender.send(io::stdin().lines().next()));
    let answer = answer.await?.transpose()?.unwrap_or_default();
    ensure!(
        answer.trim() == name,
        "that is not the name of the cluster, so nothing was requested"
    );
    Ok(())
}
