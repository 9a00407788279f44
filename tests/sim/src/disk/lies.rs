//! Volume snapshots, and bit rot in the store.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use fastrand::Rng;
use raftery_fs::Fs;

use super::Disk;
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
