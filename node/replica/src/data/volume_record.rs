//! The file by which a member recognises a copy of its volume, and in which it keeps evidence of restores.
//!
//! A volume is identified by the birth time of the file `start-key`, which is never written again, and under the operator
//! also by the UID of its PVC. Copying the files changes the former, and restoring a volume snapshot the latter. Inode
//! and device numbers are not used, because they can change when a volume is attached again.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use prost::Message;
use raftery_fs::{Fs, RealFs, small};
use raftery_proto::peer::{Held, Stamp};
use tokio::sync::watch;
use tracing::warn;

use crate::data::boot_id_key::BOOT_ID_KEY_FILE;

/// The name of the file in the data directory.
pub const VOLUME_RECORD_FILE: &str = "volume";
/// How long to wait before the file is written again, for instance on a full disk.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The contents of the file.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct VolumeRecord {
    /// The record has no effect in another lineage, because a forced recovery has chosen this volume then.
    #[prost(fixed64, tag = "1")]
    lineage: u64,
    /// The birth time when the member was last current, in nanoseconds since 1970; 0 if it is unknown.
    #[prost(uint64, tag = "2")]
    pub(crate) born_unix_ns: u64,
    /// The UID of the PVC at that time; empty if it is unknown.
    #[prost(string, tag = "3")]
    pub(crate) claim_uid: String,
    /// For each peer, its statement that it has stored the last change of the membership.
    #[prost(btree_map = "fixed64, message", tag = "4")]
    pub(crate) statements: BTreeMap<u64, Held>,
    /// See [`raftery_driver::VolumeStatus::evidence`].
    #[prost(btree_map = "fixed64, message", tag = "5")]
    pub(crate) evidence: BTreeMap<u64, Stamp>,
    /// The members whose writes a user has given up, and that have not returned since.
    #[prost(fixed64, repeated, tag = "6")]
    pub(crate) given_up: Vec<u64>,
}

impl VolumeRecord {
    /// Reads the record of this lineage. A damaged file counts as empty.
    pub(crate) fn read(fs: &impl Fs, data_dir: &Path, lineage: u64) -> io::Result<Self> {
        let path = data_dir.join(VOLUME_RECORD_FILE);
        let record = Self::decode(&*small::read(fs, &path)?.unwrap_or_default());
        let record = record.inspect_err(
            |_| warn!(path = %path.display(), "file is damaged; a restore before now may go unnoticed"),
        );
        let empty = || Self {
            lineage,
            ..Self::default()
        };
        Ok((record.ok().filter(|it| it.lineage == lineage)).unwrap_or_else(empty))
    }

    /// Returns true if the files are known to be others than those of the record.
    pub(crate) fn is_of_other_files(&self, born_unix_ns: u64) -> bool {
        born_unix_ns != 0 && self.born_unix_ns != 0 && self.born_unix_ns != born_unix_ns
    }

    /// Writes the file whenever the record changes, and then publishes its contents in `durable`.
    pub(crate) async fn store_changes(
        mut record: watch::Receiver<Self>,
        durable: watch::Sender<Self>,
        data_dir: PathBuf,
    ) {
        let mut has_failed = false;
        while record.changed().await.is_ok() {
            let contents = record.borrow_and_update().clone();
            let bytes = contents.encode_to_vec();
            let path = data_dir.join(VOLUME_RECORD_FILE);
            let write = tokio::task::spawn_blocking(move || small::replace(&RealFs, &path, &bytes));
            if let Ok(Err(error)) = write.await {
                if !std::mem::replace(&mut has_failed, true) {
                    warn!(%error, "cannot record the identity of the volume; will retry");
                }
                tokio::time::sleep(RETRY_AFTER).await;
                record.mark_changed();
            } else {
                durable.send_replace(contents);
            }
        }
    }
}

/// Returns the present value for [`VolumeRecord::born_unix_ns`].
pub(crate) fn birth_time(data_dir: &Path) -> u64 {
    let born = std::fs::metadata(data_dir.join(BOOT_ID_KEY_FILE)).and_then(|it| it.created());
    let since = born.ok().and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    since.map_or(0, |it| it.as_nanos() as u64)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use raftery_fs::MemFs;

    use super::*;

    #[test]
    fn a_record_holds_only_for_its_lineage() {
        let (fs, dir) = (MemFs::new(1), Path::new("/data"));
        fs.create_dir_all(dir).unwrap();
        let mut record = VolumeRecord::read(&fs, dir, 7).unwrap();
        assert!(!record.is_of_other_files(5), "the first start only records");
        record.born_unix_ns = 4;
        let path = dir.join(VOLUME_RECORD_FILE);
        small::replace(&fs, &path, &record.encode_to_vec()).unwrap();
        let is_copy = |lineage, born| {
            let record = VolumeRecord::read(&fs, dir, lineage).unwrap();
            record.is_of_other_files(born)
        };
        assert!(is_copy(7, 5));
        assert!(!is_copy(7, 4));
        assert!(!is_copy(7, 0), "the file system has no birth times");
        assert!(!is_copy(8, 5), "a forced recovery has chosen this copy");
        small::replace(&fs, &path, b"\xff").unwrap();
        assert!(!is_copy(7, 5));
    }

    #[test]
    fn new_permissions_and_another_path_make_no_copy() {
        let dir = tempfile::tempdir().unwrap();
        let (old, new) = (dir.path().join("old"), dir.path().join("new"));
        std::fs::create_dir(&old).unwrap();
        std::fs::write(old.join(BOOT_ID_KEY_FILE), "key").unwrap();
        let born = birth_time(&old);
        std::fs::rename(&old, &new).unwrap();
        let shared = std::fs::Permissions::from_mode(0o660);
        std::fs::set_permissions(new.join(BOOT_ID_KEY_FILE), shared).unwrap();
        assert_eq!(birth_time(&new), born);
    }
}
