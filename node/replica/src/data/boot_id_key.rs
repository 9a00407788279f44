//! Start IDs, by which a peer can prove that a data directory was rolled back.
//!
//! A node issues an ID for each of its starts. Peers remember the ID and the number of the latest start.
//! If a restarted node learns from a peer of a later start than its own, its data directory was rolled
//! back: the member may have forgotten votes and must not vote for now. Only the node itself could have
//! issued that ID. So the claim of a single peer is sufficient, and a false claim is detected.

use std::io;
use std::path::Path;

use raftery_fs::{Fs, small};
use sha2::{Digest, Sha256};

pub(crate) const BOOT_ID_KEY_FILE: &str = "start-key";
const KEY_BYTES: usize = 32;

/// A secret key in the data directory. Copies of the directory contain the same key.
#[derive(derive_more::Debug)]
#[debug("BootIdKey")]
pub(crate) struct BootIdKey([u8; KEY_BYTES]);

impl BootIdKey {
    /// Reads the key in `data_dir`, or creates one.
    ///
    /// # Errors
    /// If the file can't be read or written, or is damaged.
    pub(crate) fn load_or_create<F: Fs>(fs: &F, data_dir: &Path) -> io::Result<Self> {
        let path = data_dir.join(BOOT_ID_KEY_FILE);
        if let Some(key) = small::read_with(fs, &path, |bytes| bytes.try_into().ok())? {
            return Ok(Self(key));
        }
        let mut key = [0; KEY_BYTES];
        getrandom::fill(&mut key).map_err(io::Error::other)?;
        small::replace(fs, &path, &key)?;
        Ok(Self(key))
    }

    /// Issues an ID for start number `boot`. Each call returns a different ID.
    ///
    /// # Errors
    /// If the operating system's random number generator fails.
    pub(crate) fn issue(&self, boot: u64) -> io::Result<u64> {
        let random = getrandom::u32().map_err(io::Error::other)?;
        Ok(self.sign(boot, random))
    }

    /// Returns true if `id` was issued for start number `boot` with this key.
    pub(crate) fn has_issued(&self, boot: u64, id: u64) -> bool {
        let random = (id >> 32) as u32;
        self.sign(boot, random) == id
    }

    /// Signs the words of a statement about a stored entry.
    pub(crate) fn sign_held(&self, words: &[u64]) -> u64 {
        let hash = Sha256::new()
            .chain_update(self.0)
            .chain_update(Vec::from_iter(words.iter().flat_map(|it| it.to_le_bytes())))
            .finalize();
        u64::from_le_bytes(std::array::from_fn(|at| hash[at]))
    }

    /// Returns an ID with `random` in the upper half, and a signature of `boot` and `random` in the
    /// lower half.
    fn sign(&self, boot: u64, random: u32) -> u64 {
        let hash = Sha256::new()
            .chain_update(self.0)
            .chain_update(boot.to_le_bytes())
            .chain_update(random.to_le_bytes())
            .finalize();
        let signature = u32::from_le_bytes([hash[0], hash[1], hash[2], hash[3]]);
        u64::from(random) << 32 | u64::from(signature)
    }
}

#[cfg(test)]
mod tests {
    use raftery_fs::MemFs;

    use super::*;

    #[test]
    fn only_the_same_directory_issues_a_start_id() {
        let fs = MemFs::new(1);
        let [mine, other] = ["/mine", "/other"].map(|dir| {
            fs.create_dir_all(Path::new(dir)).unwrap();
            BootIdKey::load_or_create(&fs, Path::new(dir)).unwrap()
        });
        let id = mine.issue(7).unwrap();
        assert_ne!(mine.issue(7).unwrap(), id);
        let reopened = BootIdKey::load_or_create(&fs, Path::new("/mine")).unwrap();
        assert!(reopened.has_issued(7, id));
        assert!(!mine.has_issued(8, id));
        assert!(!mine.has_issued(7, id ^ 1));
        assert!(!other.has_issued(7, id));
    }

    #[test]
    fn a_damaged_key_is_refused() {
        let (fs, dir) = (MemFs::new(1), Path::new("/data"));
        fs.create_dir_all(dir).unwrap();
        small::replace(&fs, &dir.join(BOOT_ID_KEY_FILE), b"short").unwrap();
        let refused = BootIdKey::load_or_create(&fs, dir).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::InvalidData);
    }
}
