//! Asks a person at the terminal for confirmation.

use std::io::{self, IsTerminal, Write};

use anyhow::{Result, ensure};

pub(crate) const YES: [&str; 2] = ["yes", "y"];

/// Fails unless the user types one of the `answers`. The error then says that the `outcome` holds.
pub(crate) async fn confirm(question: &str, answers: &[&str], outcome: &str) -> Result<()> {
    // A closed pipe must not pass for success, and without the question no answer counts.
    ensure!(
        io::stdin().is_terminal() && write!(io::stderr(), "{question}").is_ok(),
        "there is no terminal for the confirmation prompt, so {outcome}; to confirm, add --yes"
    );
    // The runtime would wait for a blocking task of its own, even after Ctrl-C.
    let (sender, answer) = tokio::sync::oneshot::channel();
    std::thread::spawn(|| sender.send(io::stdin().lines().next()));
    let answer = answer.await?.transpose()?.unwrap_or_default();
    let is_given = |it: &&str| answer.trim().eq_ignore_ascii_case(it);
    ensure!(
        answers.iter().any(is_given),
        "the answer was not {}, so {outcome}",
        answers[0]
    );
    Ok(())
}

/// Fails unless the user types the name of the cluster. `action` follows the word "To".
pub(crate) async fn accept_loss(name: &str, action: &str) -> Result<()> {
    let question =
        format!("To {action} and accept this data loss, type the name of the cluster ({name}): ");
    confirm(&question, &[name], "nothing was requested").await
}
