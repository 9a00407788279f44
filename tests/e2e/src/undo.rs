//! Restores what a test has changed outside its namespace, even if the test fails.

use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Commands that run when this value is dropped, at the latest. Create it before the change, so
/// that a change that fails halfway is undone, too.
#[must_use = "dropping it undoes the change"]
pub struct Undo(Vec<Command>);

impl Undo {
    pub fn with(commands: impl Into<Vec<Command>>) -> Self {
        Self(commands.into())
    }

    /// Undoes the change now.
    pub fn undo(mut self) -> Result<()> {
        self.run_all()
    }

    /// Runs all commands, even after one has failed. Returns the first error.
    fn run_all(&mut self) -> Result<()> {
        let mut result = Ok(());
        for command in self.0.drain(..) {
            result = result.and(run_blocking(command).map(drop));
        }
        result
    }
}

impl Drop for Undo {
    fn drop(&mut self) {
        if let Err(error) = self.run_all() {
            eprintln!("cannot restore the cluster; later tests may fail: {error:#}");
        }
    }
}

/// Runs a command without an async runtime, and returns its standard output.
pub(crate) fn run_blocking(mut command: Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    let error = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {error}");
    Ok(String::from_utf8(output.stdout)?)
}
