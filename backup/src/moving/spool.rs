//! Keeps the revisions of etcd in a file until the target takes them. etcd may compact them meanwhile.

use std::cell::Cell;
use std::convert::Infallible;
use std::fs::File;
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_import::STEP_BYTES;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::client::{FollowError, Follower};
use crate::format::{Revision, append_frame, read_frame};
use crate::workplace::Workplace;

const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The move ends when no member has had a working watch for so long.
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) struct Spool {
    file: File,
    read: Cell<u64>,
    written: Cell<u64>,
    grown: Notify,
}

impl Spool {
    pub(super) fn new(place: &Workplace) -> Result<Self> {
        Ok(Self {
            file: place.file()?,
            read: Cell::new(0),
            written: Cell::new(0),
            grown: Notify::new(),
        })
    }

    pub(super) async fn fill(
        &self,
        place: &Workplace,
        mut follower: Follower,
    ) -> Result<Infallible> {
        let mut worked_at = Instant::now();
        loop {
            match follower.next().await {
                Ok(revisions) => {
                    let mut frames = Vec::new();
                    revisions
                        .iter()
                        .for_each(|revision| append_frame(revision, &mut frames));
                    self.file
                        .write_all_at(&frames, self.written.get())
                        .with_context(|| place.cannot_write())?;
                    self.written.set(self.written.get() + frames.len() as u64);
                    self.grown.notify_waiters();
                    worked_at = Instant::now();
                }
                Err(FollowError::Interrupted(_)) if worked_at.elapsed() < PATIENCE => {
                    sleep(RETRY_AFTER).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Waits for revisions, and returns as many as about one step takes.
    pub(super) async fn take(&self) -> Result<Vec<Revision>> {
        while self.read.get() == self.written.get() {
            self.grown.notified().await;
        }
        let (start, end) = (self.read.get(), self.written.get());
        (&self.file).seek(SeekFrom::Start(start))?;
        let (mut rest, mut revisions) = (BufReader::new(&self.file).take(end - start), Vec::new());
        while end - start - rest.limit() < STEP_BYTES as u64
            && let Some(revision) = read_frame(&mut rest)?
        {
            revisions.push(revision);
        }
        // An empty spool begins again at the start of its file.
        let (read, written) = if rest.limit() == 0 {
            (0, 0)
        } else {
            (end - rest.limit(), end)
        };
        self.read.set(read);
        self.written.set(written);
        Ok(revisions)
    }
}
