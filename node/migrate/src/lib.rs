//! Converts a data directory of the release e2a9e84 to the formats of c1f489c, in place.
//!
//! | Part | In e2a9e84 |
//! |---|---|
//! | log segments | version 2; frames with a state have version 2 |
//! | commands | a header of 17 bytes; writes reserve no answer |
//! | store frames | version 1 as well, but their length is in bytes and not in units of 8 |
//! | checkpoint | layout 7 or 8; no alarms or leases; membership in protobuf |
//!
//! Keys, records and batches of the ledger are encoded alike, and the small files can be read as they are.
//!
//! ```text
//! 1. read and check everything, and the free space   an error changes nothing
//! 2. replace the store's manifest                    from here on, e2a9e84 refuses the directory
//! 3. replace the store's segments, one at a time     so a copy of the whole store needs no room
//! 4. replace the log, then delete the old one        from here on, the directory counts as converted
//! ```
//!
//! Each replacement is a rename, and each step recognises what it has done before. So after a crash, the
//! next start begins at step 1 again. The store must not be opened before step 4: it would take old frames
//! for incomplete writes, and erase them.
//!
//! IDs, lineage, votes, log indexes, revisions and the ledger's hashes stay the same. So a member that was behind
//! catches up as after any restart.

mod checkpoint;
mod entries;
mod error;
mod files;
mod log;
mod membership;
mod store;

use std::path::Path;
use std::time::{Duration, Instant};

use raftery_fs::Fs;
use tracing::info;

use crate::entries::Translator;
pub use crate::error::ConvertError;
use crate::log::OldLog;
use crate::store::OldStore;

/// Room for directories and for the blocks that files fill only in part.
const MARGIN_BYTES: u64 = 64 << 10;

/// Where the data is, and what it is converted for.
#[derive(Clone, Copy, Debug)]
pub struct Conversion<'a> {
    /// The node's data directory.
    pub data_dir: &'a Path,
    /// The directory of the log's segments.
    pub wal_dir: &'a Path,
    /// False if that directory is a link or a mount point, which the new log can't replace.
    pub can_replace_wal_dir: bool,
    /// The size of the new log's segments.
    pub segment_bytes: u64,
    /// Whether the peer URLs of all members change to `https://`. All members must choose alike.
    pub peers_use_tls: bool,
    /// The shortest time that the conversion takes. The old node may have promised its leader not to vote
    /// for this long, and its disk doesn't tell.
    pub promise_time: Duration,
}

impl Conversion<'_> {
    /// Converts the directory if e2a9e84 has written it. Returns false, and reads only the headers of the
    /// log's segments, if that isn't needed.
    ///
    /// # Errors
    /// See [`ConvertError`]. No data is lost, and the conversion can be run again.
    pub fn run<F: Fs + Clone>(&self, fs: &F) -> Result<bool, ConvertError> {
        let is_old = log::is_old(fs, self.wal_dir)?;
        if is_old {
            self.convert(fs)?;
        }
        log::remove_converted(fs, self.wal_dir)?;
        Ok(is_old)
    }

    fn convert<F: Fs + Clone>(&self, fs: &F) -> Result<(), ConvertError> {
        if !self.can_replace_wal_dir {
            let dir = self.wal_dir.to_path_buf();
            return Err(ConvertError::FixedLog { dir });
        }
        let translator = Translator {
            peers_use_tls: self.peers_use_tls,
        };
        let log = OldLog::read(fs, self.wal_dir, translator)?;
        // The log is locked now, so the old node has ended.
        let began = Instant::now();
        let dir = self.data_dir.display();
        info!(%dir, "converting the data of the release e2a9e84; that release can't read it afterwards");
        let store = OldStore::read(fs, &self.data_dir.join("store"), translator)?;
        let store_bytes = store.as_ref().map_or(0, OldStore::room_needed);
        check_room(fs, self.data_dir, store_bytes)?;
        check_room(fs, self.wal_dir, log.room_needed(self.segment_bytes))?;

        if let Some(store) = store {
            store.convert(fs)?;
        }
        std::thread::sleep(self.promise_time.saturating_sub(began.elapsed()));
        log.convert(fs, self.wal_dir, self.segment_bytes)?;
        info!(took = ?began.elapsed(), "converted the data");
        Ok(())
    }
}

fn check_room<F: Fs>(fs: &F, dir: &Path, bytes: u64) -> Result<(), ConvertError> {
    let free_bytes = fs
        .free_bytes(dir)
        .map_err(ConvertError::io("measure", dir))?;
    let needed_bytes = bytes + MARGIN_BYTES;
    if free_bytes < needed_bytes {
        return Err(ConvertError::NoRoom {
            dir: dir.to_path_buf(),
            needed_bytes,
            free_bytes,
        });
    }
    Ok(())
}
