//! Counts the starts ("boots") of a node on its disk. If a peer remembers a later start than the node
//! itself, the disk was rolled back, for instance by restoring an old copy of the volume. The member has
//! then forgotten votes.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raftery_fs::{Fs, RealFs, small};
use raftery_raft::MemberId;
use tracing::{error, warn};

/// The file in the data directory that each start of a member writes.
pub const BOOT_COUNT_FILE: &str = "boots";
/// The file with the number of the last start that has ended with a graceful stop.
pub(crate) const PLANNED_STOP_FILE: &str = "planned-stop";
const PEER_BOOTS_FILE: &str = "peer-boots";
/// If all volumes are restored from snapshots that are less than this time apart, none may know a start that another
/// one has forgotten.
const RESTART_SAVED_AFTER: Duration = Duration::from_secs(30);

/// One start of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Boot {
    /// The number of this start, counted on the node's disk.
    pub(crate) number: u64,
    /// The ID that the node issued for this start; see [`BootIdKey`](crate::data::boot_id_key::BootIdKey).
    pub(crate) id: u64,
}

impl Boot {
    /// Returns how long a peer keeps this start only in memory. No snapshot of a member precedes its first start.
    pub(crate) fn saved_after(self) -> Duration {
        match self.number {
            1 => Duration::ZERO,
            _ => RESTART_SAVED_AFTER,
        }
    }

    /// Returns true if this remembered start proves that the disk was rolled back before the start
    /// `now`. Either this start has a higher number, or it has the same number and another ID: then the
    /// disk was copied before this start and the copy was restored later.
    pub(crate) fn shows_rollback(self, now: Self) -> bool {
        self.number > now.number || (self.number == now.number && self.id != now.id)
    }
}

/// The latest known start of each peer. Only the peer's answers on connections that this member opened
/// count, since anyone could use the peer's name in an incoming handshake. The starts are saved, so that
/// this node still knows them after its own restart.
#[derive(Debug)]
pub(crate) struct PeerBoots<F = RealFs> {
    fs: F,
    path: PathBuf,
    /// The contents of the file. Locked while it is written, so only [`PeerBoots::save`] waits for the disk.
    saved: Mutex<BTreeMap<MemberId, Boot>>,
    known: Mutex<BTreeMap<MemberId, Boot>>,
    /// The highest start of this member that a peer has proven, although its disk had forgotten it.
    forgotten: AtomicU64,
}

impl<F: Fs> PeerBoots<F> {
    /// Reads the known starts of peers from `data_dir`. A damaged file counts as empty, since it says
    /// nothing about this node's own disk.
    ///
    /// # Errors
    /// If the file can't be read.
    pub(crate) fn open(fs: F, data_dir: &Path) -> io::Result<Self> {
        let path = data_dir.join(PEER_BOOTS_FILE);
        let known = small::read(&fs, &path)?.map(|bytes| parse_peer_boots(&bytes));
        let known = known.unwrap_or_else(|| Some(BTreeMap::new()));
        if known.is_none() {
            error!(path = %path.display(), "file is damaged; a rollback of a peer's disk before now may go unnoticed");
        }
        Ok(Self {
            fs,
            path,
            saved: Mutex::new(known.clone().unwrap_or_default()),
            known: Mutex::new(known.unwrap_or_default()),
            forgotten: AtomicU64::new(0),
        })
    }

    /// Remembers a start of `peer` if its number is higher than the known one. Returns true if so; the
    /// caller must call [`PeerBoots::save`] after [`Boot::saved_after`]. Never waits for the disk.
    #[must_use]
    pub(crate) fn remember(&self, peer: MemberId, boot: Boot) -> bool {
        let mut boots = self.known.lock();
        let known = boots.get(&peer);
        let is_new = known.is_none_or(|known| boot.number > known.number);
        if is_new {
            boots.insert(peer, boot);
        }
        is_new
    }

    /// Adds a start to the file, unless that has a later one, and waits for the sync.
    pub(crate) fn save(&self, peer: MemberId, boot: Boot) {
        let mut saved = self.saved.lock();
        let known = saved.entry(peer).or_insert(boot);
        if boot.number > known.number {
            *known = boot;
        }
        let line =
            |(peer, boot): (&MemberId, &Boot)| format!("{peer} {} {}\n", boot.number, boot.id);
        let text = saved.iter().map(line).collect::<String>();
        if let Err(error) = small::replace(&self.fs, &self.path, text.as_bytes()) {
            warn!(%error, "cannot save the start numbers of peers");
        }
    }

    /// Notes that this member has forgotten its start with this number.
    pub(crate) fn on_forgotten(&self, number: u64) {
        self.forgotten.fetch_max(number, Ordering::Relaxed);
    }

    /// Counts the forgotten starts, so that peers don't hold them against the next one. This destroys the evidence of
    /// the rollback, so the log must have stored that the member is rolled back.
    pub(crate) fn skip_forgotten(&self) {
        let path = self.path.with_file_name(BOOT_COUNT_FILE);
        let forgotten = self.forgotten.load(Ordering::Relaxed);
        let skip = || match small::read(&self.fs, &path)?.and_then(|it| parse_boot_count(&it)) {
            Some(count) if count < forgotten => {
                small::replace(&self.fs, &path, format!("{forgotten}\n").as_bytes())
            }
            Some(_) | None => Ok(()),
        };
        if let Err(error) = skip() {
            warn!(%error, "cannot save the number of this member's starts");
        }
    }

    pub(crate) fn latest(&self, peer: MemberId) -> Option<Boot> {
        let boots = self.known.lock();
        boots.get(&peer).copied()
    }
}

fn parse_peer_boots(bytes: &[u8]) -> Option<BTreeMap<MemberId, Boot>> {
    let line = |line: &str| {
        let (peer, boot) = line.split_once(' ')?;
        let (number, id) = boot.split_once(' ')?;
        let boot = Boot {
            number: number.parse().ok()?,
            id: id.parse().ok()?,
        };
        Some((MemberId(u64::from_str_radix(peer, 16).ok()?), boot))
    };
    std::str::from_utf8(bytes).ok()?.lines().map(line).collect()
}

/// Counts this start durably and returns its number, beginning with 1.
///
/// # Errors
/// If the file can't be read or written, or is damaged.
pub(crate) fn increment_boot_count<F: Fs>(fs: &F, data_dir: &Path) -> io::Result<u64> {
    let now = boot_count(fs, data_dir)? + 1;
    let path = data_dir.join(BOOT_COUNT_FILE);
    small::replace(fs, &path, format!("{now}\n").as_bytes())?;
    Ok(now)
}

pub(crate) fn boot_count<F: Fs>(fs: &F, data_dir: &Path) -> io::Result<u64> {
    let path = data_dir.join(BOOT_COUNT_FILE);
    Ok(small::read_with(fs, &path, parse_boot_count)?.unwrap_or(0))
}

/// Notes that this start ends with a graceful stop. If the note is lost, the restart may only cost points.
pub(crate) fn note_planned_stop(data_dir: &Path, boot: Boot) {
    let _ = std::fs::write(data_dir.join(PLANNED_STOP_FILE), boot.number.to_string());
}

/// Returns true if the start before this one has ended with a graceful stop.
pub(crate) fn follows_planned_stop(data_dir: &Path, boot: Boot) -> bool {
    let noted = std::fs::read(data_dir.join(PLANNED_STOP_FILE)).unwrap_or_default();
    parse_boot_count(&noted) == Some(boot.number - 1)
}

fn parse_boot_count(bytes: &[u8]) -> Option<u64> {
    std::str::from_utf8(bytes).ok()?.trim_end().parse().ok()
}

#[cfg(test)]
mod tests {
    use raftery_fs::MemFs;

    use super::*;

    #[test]
    fn a_later_or_different_remembered_start_proves_a_rollback() {
        let boot = |number, id| Boot { number, id };
        let peer = MemberId(1);
        let (fs, dir) = (MemFs::new(1), Path::new("/data"));
        fs.create_dir_all(dir).unwrap();
        let boots = PeerBoots::open(fs.clone(), dir).unwrap();
        let shows = |now| boots.latest(peer).unwrap().shows_rollback(now);
        assert!(boots.remember(peer, boot(1, 11)));
        assert!(boots.remember(peer, boot(2, 22)));
        assert!(!shows(boot(2, 22)), "the same start connected again");
        assert!(!shows(boot(3, 33)), "a later start");
        assert!(shows(boot(2, 33)), "the disk was copied before start 22");
        assert!(shows(boot(1, 11)));
        assert!(!boots.remember(peer, boot(2, 33)));
        assert!(!boots.remember(peer, boot(1, 11)));
        assert_eq!(boots.latest(peer), Some(boot(2, 22)));
        boots.save(peer, boot(2, 22));
        boots.save(peer, boot(1, 11));
        assert!(boots.remember(peer, boot(3, 33)));
        let boots = PeerBoots::open(fs, dir).unwrap();
        assert_eq!(boots.latest(peer), Some(boot(2, 22)), "after a restart");
    }

    #[test]
    fn a_start_is_remembered_while_the_disk_is_busy() {
        let (fs, dir) = (MemFs::new(1), Path::new("/data"));
        fs.create_dir_all(dir).unwrap();
        let boots = PeerBoots::open(fs, dir).unwrap();
        // `save` holds this lock during its sync.
        let _writing = boots.saved.lock();
        let boot = Boot { number: 1, id: 11 };
        assert!(boots.remember(MemberId(1), boot));
        assert_eq!(boots.latest(MemberId(1)), Some(boot));
    }

    #[test]
    fn starts_are_counted_and_a_damaged_count_is_refused() {
        let (fs, dir) = (MemFs::new(1), Path::new("/data"));
        fs.create_dir_all(dir).unwrap();
        assert_eq!(increment_boot_count(&fs, dir).unwrap(), 1);
        assert_eq!(increment_boot_count(&fs, dir).unwrap(), 2);
        for damaged in ["many", "", "-1", "\u{fffd}"] {
            small::replace(&fs, &dir.join(BOOT_COUNT_FILE), damaged.as_bytes()).unwrap();
            let refused = increment_boot_count(&fs, dir).unwrap_err();
            assert_eq!(refused.kind(), io::ErrorKind::InvalidData, "{damaged:?}");
        }
    }
}
