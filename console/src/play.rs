//! Passes the commands of the page to a playground. No other console takes commands.

use anyhow::{Context, Result};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot};

/// A line as one types it in the terminal, and the way back to the page. An empty line only asks for the faults.
pub type Play = (String, oneshot::Sender<Played>);

/// The answer of a playground.
#[derive(Debug, Serialize)]
pub struct Played {
    /// The effect of the command, or why it has none.
    pub text: String,
    /// One line for each member that has a fault.
    pub faults: Vec<String>,
}

pub(crate) async fn play(playground: Option<&mpsc::Sender<Play>>, line: String) -> Result<Played> {
    let playground = playground
        .context("this console is read-only; only the console of a playground accepts commands")?;
    let (reply, played) = oneshot::channel();
    // A failure drops `reply`.
    let _ = playground.send((line, reply)).await;
    played.await.context("the playground has stopped")
}
