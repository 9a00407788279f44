//! A file that reserves disk space. It is deleted when the disk is full, so that deletes, compactions
//! and the rewriting of segments have space to work: these operations free more space.
//!
//! ```text
//!   held ─ the disk is nearly full ─> released: writes that add data are refused
//!    ^                                  │
//!    └─────── enough space is free ─────┘
//! ```
//!
//! Another program may take the released space. The store then can't delete a segment, because it must first
//! write its buffer and a new manifest. A second, smaller file covers this case. This *last reserve* is released
//! only when a rewrite has failed for lack of space and could succeed with it.

use std::path::Path;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{io, thread};

use raftery_fs::{Fs, FsFile, RealFs, UNKNOWN_FREE_BYTES};
use tracing::{info, warn};

use crate::events::EventSender;

const RESERVE_FILE: &str = "reserve";
/// Size of the reserve in segments. It suffices for the log's next segment, for writes that were
/// accepted before the leader knew of the full disk, and for rewriting a segment of the store. Received
/// snapshots may use it, too.
const RESERVE_SEGMENTS: u64 = 3;
const LAST_RESERVE_FILE: &str = "last-reserve";
/// The last reserve has this fraction (1/4) of a segment.
const LAST_RESERVE_FRACTION: u64 = 4;
/// XFS creates a file only if some hundred KiB are free.
const LAST_RESERVE_BYTES_MIN: u64 = 1 << 20;
/// If less disk space than this is free, a start might fail.
const START_FREE_BYTES_MIN: u64 = 16 << 20;
/// The reserve is released if less than this fraction (1/4) of a segment is free, before a write fails.
/// A copy-on-write file system needs free space even to overwrite the log's prepared segments.
const MARGIN_FRACTION: u64 = 4;
/// How often the free space is compared with that margin.
const MARGIN_CHECK_PERIOD: Duration = Duration::from_millis(250);
/// How long to wait before another attempt to create the reserve.
const RETRY_AFTER: Duration = Duration::from_secs(1);

pub(crate) const fn reserve_bytes(segment_bytes: u64) -> u64 {
    RESERVE_SEGMENTS * segment_bytes
}

/// The reserve was released because the disk is full, or it was created again.
#[derive(Clone, Copy, Debug)]
pub struct ReserveEvent {
    /// Whether the reserve exists.
    pub is_held: bool,
}

/// The thread that creates and releases the reserve. It ends when this value is dropped.
#[derive(Debug)]
pub struct Reserve(Sender<()>);

impl Reserve {
    /// Starts the thread. It sends a [`ReserveEvent`] for each change. The driver assumes at first that
    /// the reserve exists.
    ///
    /// # Errors
    /// If the system can't create a thread.
    pub fn spawn(
        data_dir: &Path,
        segment_bytes: u64,
        driver: EventSender<ReserveEvent>,
    ) -> io::Result<Self> {
        let (releases, release_requests) = mpsc::channel();
        let dir = data_dir.to_path_buf();
        let run = move || {
            let mut last_reported = true;
            loop {
                let is_held =
                    create_reserve(&RealFs, &dir, segment_bytes).unwrap_or_else(|error| {
                        warn!(%error, "cannot reserve disk space");
                        false
                    });
                if is_held != last_reported && driver.send(ReserveEvent { is_held }).is_err() {
                    return;
                }
                last_reported = is_held;
                let request = if is_held {
                    wait_until_full(&release_requests, &dir, segment_bytes)
                } else {
                    release_requests.recv_timeout(RETRY_AFTER)
                };
                match request {
                    Ok(()) => {
                        if let Err(error) = release_reserve(&RealFs, &dir) {
                            warn!(%error, "cannot release the reserved disk space");
                        }
                    }
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        };
        thread::Builder::new()
            .name("reserve".to_owned())
            .spawn(run)?;
        Ok(Self(releases))
    }

    /// Releases the reserve, because the disk is full.
    pub fn release(&self) {
        // The thread ends only with the driver.
        let _ = self.0.send(());
    }
}

/// Waits until the driver asks to release the reserve, or the free space falls below the margin.
fn wait_until_full(
    release_requests: &Receiver<()>,
    dir: &Path,
    segment_bytes: u64,
) -> Result<(), RecvTimeoutError> {
    let has_room = |free| free >= segment_bytes / MARGIN_FRACTION;
    while RealFs.free_bytes(dir).map_or(true, has_room) {
        match release_requests.recv_timeout(MARGIN_CHECK_PERIOD) {
            Err(RecvTimeoutError::Timeout) => {}
            request => return request,
        }
    }
    Ok(())
}

/// Called before a start: releases the reserve if the disk may be so full that the start might fail.
///
/// # Errors
/// If the file system returns an error.
pub fn make_room_to_start<F: Fs>(fs: &F, data_dir: &Path) -> io::Result<()> {
    match fs.free_bytes(data_dir) {
        Ok(..START_FREE_BYTES_MIN | UNKNOWN_FREE_BYTES) => release_reserve(fs, data_dir),
        // The directory doesn't exist before the first start.
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Creates both reserves, as far as the disk has space. Returns true if the main reserve exists now.
fn create_reserve<F: Fs>(fs: &F, data_dir: &Path, segment_bytes: u64) -> io::Result<bool> {
    let create = |name, bytes| create_file(fs, data_dir, name, bytes, segment_bytes);
    let last_bytes = LAST_RESERVE_BYTES_MIN.max(segment_bytes / LAST_RESERVE_FRACTION);
    create(LAST_RESERVE_FILE, last_bytes)?;
    create(RESERVE_FILE, reserve_bytes(segment_bytes))
}

/// Creates a reserve if the disk has space for it and for the log's next segment. Without the latter
/// condition, the reserve would be released again as soon as the log needs that segment. Returns true if
/// the file exists now.
fn create_file<F: Fs>(
    fs: &F,
    data_dir: &Path,
    name: &str,
    bytes: u64,
    segment_bytes: u64,
) -> io::Result<bool> {
    let path = data_dir.join(name);
    match file_bytes(fs, &path) {
        Ok(found) if found == bytes => return Ok(true),
        // The file has another size, or its creation was interrupted.
        Ok(_) => remove(fs, &path)?,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let needed_bytes = bytes + segment_bytes;
    let has_room = match fs.free_bytes(data_dir)? {
        UNKNOWN_FREE_BYTES => {
            let has_room = try_allocate(fs, &path, needed_bytes)?;
            remove(fs, &path)?;
            has_room
        }
        free_bytes => free_bytes >= needed_bytes,
    };
    Ok(has_room && try_allocate(fs, &path, bytes)?)
}

/// Creates a file of this size. Returns false, and leaves no file, if the disk is too full.
fn try_allocate<F: Fs>(fs: &F, path: &Path, bytes: u64) -> io::Result<bool> {
    let allocated = fs.create(path).and_then(|file| file.allocate(bytes));
    if allocated.is_err() {
        remove(fs, path)?;
    }
    match allocated {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(false),
        allocated => allocated.map(|()| true),
    }
}

pub(crate) fn release_reserve<F: Fs>(fs: &F, data_dir: &Path) -> io::Result<()> {
    remove(fs, &data_dir.join(RESERVE_FILE))
}

/// Releases the last reserve if the main reserve is gone, and if `is_enough` says that its size lets the store
/// free more space.
pub(crate) fn release_last_reserve<F: Fs>(
    fs: &F,
    data_dir: &Path,
    is_enough: impl FnOnce(u64) -> bool,
) {
    let path = data_dir.join(LAST_RESERVE_FILE);
    if file_bytes(fs, &data_dir.join(RESERVE_FILE)).is_err()
        && file_bytes(fs, &path).is_ok_and(is_enough)
    {
        match remove(fs, &path) {
            Ok(()) => info!("disk full: released the last reserve to remove compacted data"),
            Err(error) => warn!(%error, "cannot release the last reserve of disk space"),
        }
    }
}

fn file_bytes<F: Fs>(fs: &F, path: &Path) -> io::Result<u64> {
    fs.open_read_only(path)?.size()
}

fn remove<F: Fs>(fs: &F, path: &Path) -> io::Result<()> {
    match fs.remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use raftery_fs::MemFs;

    use super::*;

    const SEGMENT_BYTES: u64 = 64 << 20;
    const RESERVE_BYTES: u64 = reserve_bytes(SEGMENT_BYTES);
    const LAST_BYTES: u64 = SEGMENT_BYTES / LAST_RESERVE_FRACTION;

    #[test]
    fn the_reserve_exists_only_while_the_disk_has_enough_space() {
        let (fs, dir) = (MemFs::new(1), Path::new("/data"));
        make_room_to_start(&fs, dir).unwrap();
        fs.create_dir_all(dir).unwrap();
        fs.set_capacity(Some(LAST_BYTES + RESERVE_BYTES + SEGMENT_BYTES - 1));
        assert!(!create_reserve(&fs, dir, SEGMENT_BYTES).unwrap());
        fs.set_capacity(Some(LAST_BYTES + RESERVE_BYTES + SEGMENT_BYTES));
        assert!(create_reserve(&fs, dir, SEGMENT_BYTES).unwrap());
        assert!(
            create_reserve(&fs, dir, SEGMENT_BYTES).unwrap(),
            "the reserve exists already"
        );
        make_room_to_start(&fs, dir).unwrap();
        assert_eq!(
            fs.free_bytes(dir).unwrap(),
            SEGMENT_BYTES,
            "enough space to start, so the reserve stays"
        );
        fs.set_capacity(Some(LAST_BYTES + RESERVE_BYTES));
        make_room_to_start(&fs, dir).unwrap();
        assert_eq!(fs.free_bytes(dir).unwrap(), RESERVE_BYTES);
        assert!(!create_reserve(&fs, dir, SEGMENT_BYTES).unwrap());
        release_reserve(&fs, dir).unwrap();
    }

    #[test]
    fn the_last_reserve_is_released_last_and_only_if_it_helps() {
        let (fs, dir) = (MemFs::new(1), Path::new("/data"));
        fs.create_dir_all(dir).unwrap();
        fs.set_capacity(Some(LAST_BYTES + RESERVE_BYTES + SEGMENT_BYTES));
        assert!(create_reserve(&fs, dir, SEGMENT_BYTES).unwrap());
        release_last_reserve(&fs, dir, |_| true);
        release_reserve(&fs, dir).unwrap();
        release_last_reserve(&fs, dir, |bytes| bytes > LAST_BYTES);
        assert_eq!(fs.used(), LAST_BYTES);

        fs.set_capacity(Some(LAST_BYTES));
        release_last_reserve(&fs, dir, |bytes| bytes == LAST_BYTES);
        assert!(!create_reserve(&fs, dir, SEGMENT_BYTES).unwrap());
        assert_eq!(fs.used(), 0, "the store hasn't used the space yet");
    }
}
