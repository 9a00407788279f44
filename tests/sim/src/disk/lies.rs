//! Volume snapshots, forced recoveries, and bit rot in the store.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use fastrand::Rng;
use raftery_fs::Fs;
use raftery_wal::{RecoveredState, continue_alone};

use super::{Disk, DiskError, contents};
use crate::expected_disk::ExpectedDisk;

const STORE_DIR: &str = "/store";

impl Disk {
    /// Returns what a snapshot of the volume would contain now: the files as a power failure would leave them. The
    /// member keeps running. The copy has no expected contents, so the verdict of its next start means nothing.
    pub(crate) fn copy(&self, rng: &mut Rng) -> Self {
        let fs = self.fs.fork();
        fs.crash_at_random(rng);
        Self {
            fs,
            wal: None,
            readers: BTreeMap::new(),
            queue: VecDeque::new(),
            syncing: None,
            expected: ExpectedDisk::default(),
            ..*self
        }
    }

    /// Rewrites the log of a member that is down, as a forced recovery does. Returns false if it refuses the member.
    pub(crate) fn continue_alone(&mut self) -> Result<bool, DiskError> {
        let found = self.open()?.recovered;
        let wal = self.wal.take().expect("it was just opened");
        let log = RecoveredState {
            identity: wal.identity(),
            hard_state: found.hard_state,
            base: found.base,
            entries: found.entries,
            repair_until: found.repair_until,
            torn_tail: None,
        };
        let Some(alone) = continue_alone(log, wal.identity().lineage + 1, found.membership) else {
            return Ok(false);
        };
        wal.replace(&alone)?;
        self.expected.durable = contents(alone.hard_state, alone.base, &alone.entries);
        Ok(true)
    }

    /// Flips so many bits of one byte, where the store contains `bytes`, or anywhere if they are empty. Returns the file.
    pub(crate) fn flip_bits_in_store(
        &self,
        rng: &mut Rng,
        bits: u8,
        bytes: &[u8],
    ) -> Option<PathBuf> {
        let mut files = self.files_in(Path::new(STORE_DIR));
        rng.shuffle(&mut files);
        for path in files {
            let contents = self.fs.contents(&path);
            let place = match bytes.len() {
                0 => rng.choice(0..contents.len()),
                len => (contents.windows(len).position(|it| it == bytes))
                    .map(|at| at + rng.usize(0..len)),
            };
            if let Some(place) = place {
                let first = rng.u8(0..8);
                for bit in first..first + bits {
                    self.fs.flip_bit(&path, place as u64, bit % 8);
                }
                return Some(path);
            }
        }
        None
    }

    fn files_in(&self, path: &Path) -> Vec<PathBuf> {
        match self.fs.list(path) {
            Ok(names) => (names
                .into_iter()
                .flat_map(|name| self.files_in(&path.join(name))))
            .collect(),
            Err(_) => vec![path.to_path_buf()],
        }
    }
}
