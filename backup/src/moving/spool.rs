//! Keeps the revisions of etcd in a file until the target takes them. etcd may compact them meanwhile.

use std::cell::Cell;
use std::convert::Infallible;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write};

use anyhow::{Context, Result};
use raftery_import::STEP_BYTES;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::outage::OUTAGE_MAX;
use crate::client::{FollowError, Follower};
use crate::format::{Piece, PieceReader, Revision, append_frame, read_frame};
use crate::workplace::Workplace;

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
        let mut failed_at = None;
        loop {
            match follower.next().await {
                Ok(revisions) => {
                    self.append(&revisions)
                        .with_context(|| place.cannot_write())?;
                    failed_at.take_if(|_| follower.has_progressed());
                }
                Err(error @ FollowError::Interrupted(_))
                    if failed_at.is_none_or(|at: Instant| at.elapsed() < OUTAGE_MAX) =>
                {
                    if failed_at.is_none() {
                        place.note(&format!("Warning: {error}. Trying again"));
                        failed_at = Some(Instant::now());
                    }
                    sleep(follower.retry_after()).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn append(&self, revisions: &[Revision]) -> io::Result<()> {
        (&self.file).seek(SeekFrom::Start(self.written.get()))?;
        let (mut file, mut frame) = (BufWriter::new(&self.file), Vec::new());
        for revision in revisions {
            let mut pieces = PieceReader::new(&revision.frame[..]);
            while let Some(piece) = pieces.read()? {
                frame.clear();
                append_frame(&piece, &mut frame);
                file.write_all(&frame)?;
            }
        }
        file.flush()?;
        self.written.set(file.stream_position()?);
        self.grown.notify_waiters();
        Ok(())
    }

    /// Waits for revisions, and returns as many pieces as about one step takes.
    pub(super) async fn take(&self) -> Result<Vec<Piece>> {
        while self.read.get() == self.written.get() {
            self.grown.notified().await;
        }
        let (start, end) = (self.read.get(), self.written.get());
        (&self.file).seek(SeekFrom::Start(start))?;
        let (mut rest, mut pieces) = (BufReader::new(&self.file).take(end - start), Vec::new());
        while end - start - rest.limit() < STEP_BYTES as u64
            && let Some(piece) = read_frame(&mut rest)?
        {
            pieces.push(piece);
        }
        // An empty spool begins again at the start of its file.
        let (read, written) = if rest.limit() == 0 {
            (0, 0)
        } else {
            (end - rest.limit(), end)
        };
        self.read.set(read);
        self.written.set(written);
        Ok(pieces)
    }
}
