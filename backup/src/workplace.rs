//! The surroundings of long work: its temporary files, its threads, and whoever is told about it.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use anyhow::{Context, Result, ensure};
use tokio::sync::oneshot;

/// Shows what is going on.
pub trait Reporter: Send + Sync {
    /// Shows how far a task has come. A `total` of 0 is unknown.
    fn report(&self, label: &'static str, unit: Unit, done: u64, total: u64);
    /// Shows a line that stays.
    fn note(&self, text: &str);
}

/// The unit of a task's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// Sizes and rates can be shown.
    Bytes,
    /// Only the ratio means something to the user.
    Steps,
}

/// Provides temporary files and threads, and passes reports on.
#[derive(Clone)]
pub struct Workplace {
    pub(crate) dir: PathBuf,
    reporter: Arc<dyn Reporter>,
    pub(crate) has_low_priority: bool,
    pub(crate) has_files: bool,
    /// In [`Workplace::blocking`], this lives while the caller waits.
    caller: Option<Weak<()>>,
}

/// A reader that reports its position after each read.
pub(crate) struct ReportingReader<'a, R> {
    pub(crate) input: R,
    pub(crate) done: u64,
    pub(crate) report: &'a dyn Fn(u64),
}

impl Workplace {
    /// Fails unless `dir` takes temporary files.
    pub fn new(dir: PathBuf, reporter: Arc<dyn Reporter>) -> Result<Self> {
        let place = Self {
            dir,
            reporter,
            has_low_priority: false,
            has_files: true,
            caller: None,
        };
        place.file()?;
        Ok(place)
    }

    /// Returns a workplace that refuses temporary files, and whose threads yield to other work.
    pub fn without_files(reporter: Arc<dyn Reporter>) -> Self {
        Self {
            dir: PathBuf::new(),
            reporter,
            has_low_priority: true,
            has_files: false,
            caller: None,
        }
    }

    /// Returns a workplace whose threads yield to other work.
    pub(crate) fn with_low_priority(&self) -> Self {
        Self {
            has_low_priority: true,
            ..self.clone()
        }
    }

    /// Returns a file without a name, so that no crash leaves the cluster's data behind.
    pub fn file(&self) -> Result<File> {
        ensure!(self.has_files, "this command may not write temporary files");
        tempfile::tempfile_in(&self.dir).with_context(|| self.cannot_write())
    }

    pub(crate) fn cannot_write(&self) -> String {
        format!(
            "cannot write a temporary file in {}; free space there, or choose another --scratch-dir",
            self.dir.display()
        )
    }

    /// Runs work that blocks. Its thread is no pooled one, because a thread can't raise its priority again.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (mut place, (result, ended)) = (self.clone(), oneshot::channel());
        let caller = Arc::new(());
        place.caller = Some(Arc::downgrade(&caller));
        let thread = std::thread::Builder::new().spawn(move || {
            // Other systems would lower the priority of the whole process.
            if place.has_low_priority && cfg!(target_os = "linux") {
                // A failure costs only the latency of others.
                let _ = rustix::process::nice(10);
            }
            // Ignore a caller that has left.
            let _ = result.send(work(&place));
        });
        thread.context("cannot start a thread")?;
        ended.await.context("a thread has panicked")?
    }

    /// Fails if nobody waits for this thread's result any more.
    pub(crate) fn ensure_wanted(&self) -> Result<()> {
        let is_wanted = self.caller.as_ref().is_none_or(|it| it.strong_count() > 0);
        ensure!(is_wanted, "the work was cancelled");
        Ok(())
    }

    pub(crate) fn report(&self, label: &'static str, unit: Unit, done: u64, total: u64) {
        self.reporter.report(label, unit, done, total);
    }

    pub(crate) fn wait(&self, label: &'static str) {
        self.report(label, Unit::Steps, 0, 0);
    }

    pub(crate) fn note(&self, text: &str) {
        self.reporter.note(text);
    }
}

impl<R: Read> Read for ReportingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.input.read(buffer)?;
        self.done += bytes as u64;
        (self.report)(self.done);
        Ok(bytes)
    }
}
