//! Reads old log entries from the disk for members that lag, on a separate thread.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{io, thread};

use raftery_fs::RealFs;
use raftery_raft::{Entry, MESSAGE_BYTES_MAX, MemberId, OldEntries};
use raftery_wal::LogReader;
use tracing::{info, warn};

use crate::events::EventSender;

/// Log files are closed if no old entries are requested for this long. Otherwise, deleting them would
/// not free their space.
const CLOSE_FILES_AFTER: Duration = Duration::from_secs(5);

/// Old entries that were read for a lagging member.
#[derive(Debug)]
pub(crate) struct OldEntriesRead {
    /// The lagging member.
    pub to: MemberId,
    /// The entries; empty if the log's files no longer contain them.
    pub entries: Vec<Entry>,
}

/// The thread that reads old entries. It ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct OldEntryReader(Sender<(MemberId, OldEntries)>);

impl OldEntryReader {
    /// Starts the thread for the log in `dir`. It answers each request with [`OldEntriesRead`].
    ///
    /// # Errors
    /// If the system can't create a thread.
    pub(crate) fn spawn(dir: &Path, driver: EventSender<OldEntriesRead>) -> io::Result<Self> {
        let (requests, queue) = mpsc::channel::<(MemberId, OldEntries)>();
        let dir = dir.to_path_buf();
        let read = move || {
            // Each lagging member has its own reader, since each is at another position in the log.
            let mut readers = BTreeMap::new();
            loop {
                let (to, wanted) = match queue.recv_timeout(CLOSE_FILES_AFTER) {
                    Ok(request) => request,
                    Err(RecvTimeoutError::Timeout) => {
                        readers.clear();
                        continue;
                    }
                    Err(RecvTimeoutError::Disconnected) => return,
                };
                let reader = readers.entry(to).or_insert_with(|| {
                    info!(member = %to, from = %wanted.first, "reading old log entries from disk for a lagging member");
                    LogReader::new(RealFs, &dir)
                });
                let read = reader.read(wanted, MESSAGE_BYTES_MAX);
                let entries = read.unwrap_or_else(|error| {
                    warn!(member = %to, %error, "cannot read old log entries; sending the member a snapshot instead");
                    Vec::new()
                });
                // Ignore an error: the driver has ended.
                let _ = driver.send(OldEntriesRead { to, entries });
            }
        };
        thread::Builder::new()
            .name("log-reader".to_owned())
            .spawn(read)?;
        Ok(Self(requests))
    }

    /// Requests entries for member `to`. Raft requests one batch at a time for each member.
    pub(super) fn read(&self, to: MemberId, entries: OldEntries) {
        // The thread can only have ended by a panic, which was printed.
        let _ = self.0.send((to, entries));
    }
}
