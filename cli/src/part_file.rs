//! A file that gets its name only when it is complete and on the disk.

use std::fs::{self, File, TryLockError};
use std::io::{Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

/// `FILE.part`. It is locked while this value lives, and removed unless it is committed.
pub(crate) struct PartFile {
    file: File,
    part: PathBuf,
    path: PathBuf,
}

impl PartFile {
    pub(crate) fn create(path: &Path) -> Result<Self> {
        // A rename would replace a device or a link, such as /dev/stdout.
        let is_other = path.symlink_metadata().is_ok_and(|found| !found.is_file());
        let name = path.as_os_str();
        ensure!(
            !is_other && name != "-" && !name.as_encoded_bytes().ends_with(b"/"),
            "it must be a regular file, not a directory, a link or a stream"
        );
        let mut part = path.to_owned();
        part.as_mut_os_string().push(".part");
        remove_abandoned(&part)?;
        // Only a new file is sure to have this mode, and no other reader.
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&part);
        let file = file.with_context(|| format!("cannot create {}", part.display()))?;
        // On a file system without locks, `commit` still notices a second writer.
        let _ = file.try_lock();
        let path = path.to_owned();
        Ok(Self { file, part, path })
    }

    pub(crate) fn clear(&mut self) -> Result<()> {
        let cleared = self.file.set_len(0).and_then(|()| self.file.rewind());
        cleared.with_context(|| self.cannot_write())
    }

    pub(crate) fn append(&mut self, bytes: &[u8]) -> Result<()> {
        self.file
            .write_all(bytes)
            .with_context(|| self.cannot_write())
    }

    pub(crate) fn ensure_room(&self, bytes: u64) -> Result<()> {
        raftery_client::ensure_room(&self.file, bytes).with_context(|| self.cannot_write())
    }

    /// Returns a writer for another thread. The file's removal doesn't wait for that thread.
    pub(crate) fn appender(&self) -> Result<impl FnMut(&[u8]) -> Result<()> + use<>> {
        let failed = self.cannot_write();
        let mut file = self.file.try_clone().context(failed.clone())?;
        Ok(move |bytes: &[u8]| file.write_all(bytes).with_context(|| failed.clone()))
    }

    pub(crate) fn commit(self) -> Result<()> {
        self.file.sync_all().with_context(|| self.cannot_write())?;
        let part = self.part.display();
        ensure!(
            self.is_in_place(),
            "another process has removed or replaced {part}"
        );
        fs::rename(&self.part, &self.path).with_context(|| format!("cannot rename {part}"))?;
        let dir = self.path.with_file_name(".");
        let synced = File::open(&dir).and_then(|dir| dir.sync_all());
        synced.context("the file is complete, but its directory cannot be synced")
    }

    fn is_in_place(&self) -> bool {
        let both = self
            .file
            .metadata()
            .ok()
            .zip(self.part.symlink_metadata().ok());
        both.is_some_and(|(own, named)| own.ino() == named.ino())
    }

    fn cannot_write(&self) -> String {
        format!("cannot write {}", self.part.display())
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        if self.is_in_place() {
            let _ = fs::remove_file(&self.part);
        }
    }
}

/// Removes what a killed process has left.
fn remove_abandoned(part: &Path) -> Result<()> {
    let Ok(found) = part.symlink_metadata() else {
        return Ok(());
    };
    if found.is_file()
        && let Ok(file) = File::options().write(true).open(part)
        && let Err(TryLockError::WouldBlock) = file.try_lock()
    {
        bail!(
            "another process is writing {}; wait for it, or choose another file",
            part.display()
        );
    }
    fs::remove_file(part).with_context(|| format!("cannot remove {}", part.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_writer_is_refused_and_leftovers_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let [path, part, other] = ["a.db", "a.db.part", "other"].map(|name| dir.path().join(name));
        fs::write(&other, "other").unwrap();
        std::os::unix::fs::symlink(&other, &part).unwrap();
        let mut first = PartFile::create(&path).unwrap();
        first.append(b"first").unwrap();
        let error = PartFile::create(&path).err().unwrap().to_string();
        assert!(error.contains("another process is writing"), "{error}");
        first.commit().unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"first");
        assert_eq!(fs::read(&other).unwrap(), b"other");

        let second = PartFile::create(&path).unwrap();
        fs::rename(&other, &part).unwrap();
        assert!(second.commit().is_err());
        assert_eq!(fs::read(&path).unwrap(), b"first");
    }

    #[test]
    fn only_regular_files_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink("elsewhere", dir.path().join("link")).unwrap();
        for name in [".", "link", "new/"] {
            let error = PartFile::create(&dir.path().join(name)).err().unwrap();
            assert!(error.to_string().contains("regular file"), "{error}");
        }
    }
}
