//! Implements [`Fs`] and [`FsFile`] in memory.

use std::ffi::OsString;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::MutexGuard;

use super::disk::{Disk, FileData, Node, UnsyncedWrite, overwrite};
use super::{MemFile, MemFs};
use crate::{Fs, FsFile, sector_error};

impl Fs for MemFs {
    type File = MemFile;

    fn create(&self, path: &Path) -> io::Result<MemFile> {
        let mut disk = self.disk();
        disk.begin_operation()?;
        let node = disk.add(path, Node::File(FileData::default()))?;
        Ok(self.file(node, disk.crash_count))
    }

    fn open(&self, path: &Path) -> io::Result<MemFile> {
        let mut disk = self.disk();
        let node = disk.find(path)?;
        match disk.nodes[node] {
            Node::File(_) => Ok(self.file(node, disk.crash_count)),
            Node::Directory { .. } => Err(io::ErrorKind::IsADirectory.into()),
        }
    }

    fn open_read_only(&self, path: &Path) -> io::Result<MemFile> {
        self.open(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        let mut disk = self.disk();
        let node = disk.find(dir)?;
        Ok(disk.directory_names(node)?.0.keys().cloned().collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.begin_operation()?;
        let node = disk.find(from)?;
        if let Ok(replaced) = disk.find(to)
            && let Ok((names, _)) = disk.directory_names(replaced)
            && !names.is_empty()
        {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        let (names, name) = disk.parent_names(from)?;
        names.remove(name);
        let (names, name) = disk.parent_names(to)?;
        names.insert(name.to_os_string(), node);
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.find(path)?;
        disk.begin_operation()?;
        let (names, name) = disk.parent_names(path)?;
        names.remove(name);
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        if !self.list(path)?.is_empty() {
            return Err(io::ErrorKind::DirectoryNotEmpty.into());
        }
        self.remove_file(path)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.begin_operation()?;
        for dir in path.ancestors().collect::<Vec<_>>().into_iter().rev() {
            if disk.find(dir).is_err() {
                disk.add(dir, Node::directory())?;
            }
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.begin_operation()?;
        disk.syncs += 1;
        let node = disk.find(dir)?;
        let (live, durable) = disk.directory_names(node)?;
        durable.clone_from(live);
        Ok(())
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        let disk = self.disk();
        let capacity = disk.capacity.unwrap_or(u64::MAX);
        Ok(capacity.saturating_sub(disk.used()))
    }

    fn random(&self) -> io::Result<u64> {
        Ok(self.disk().rng.u64(..))
    }
}

impl MemFile {
    fn disk(&self) -> io::Result<MutexGuard<'_, Disk>> {
        let disk = self.fs.disk();
        if disk.crash_count == self.crash_count {
            Ok(disk)
        } else {
            Err(io::Error::other(
                "the simulated process that opened this file has crashed",
            ))
        }
    }
}

impl FsFile for MemFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.disk()?.data(self.node).live.len() as u64)
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let mut disk = self.disk()?;
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let end = start + buf.len();
        let data = disk.data(self.node);
        if ranges_overlap(&data.unreadable, &(start..end)) {
            return Err(sector_error());
        }
        let found = data.live.get(start..end);
        buf.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    /// A file with unsynced writes is read from the page cache.
    fn read_from_disk_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        self.read_at(offset, buf)?;
        let mut disk = self.disk()?;
        let data = disk.data(self.node);
        let durable = data
            .durable
            .get(offset as usize..offset as usize + buf.len());
        if let Some(durable) = durable.filter(|_| data.unsynced.is_empty()) {
            buf.copy_from_slice(durable);
        }
        Ok(())
    }

    /// Every third KiB counts as not in memory, so that tests take both ways.
    fn try_read_at(&self, offset: u64, buf: &mut [u8]) -> bool {
        (offset >> 10) % 3 != 2 && self.read_at(offset, buf).is_ok()
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut disk = self.disk()?;
        let number = disk.operations;
        let started = disk.begin_operation();
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        disk.check_space(self.node, offset + bytes.len())?;
        let written = match &started {
            Ok(_) => bytes,
            // The simulated process has stopped, so nothing is written.
            Err(_) if disk.has_stopped() => return started.map(drop),
            Err(_) => &bytes[..bytes.len() / 2],
        };
        let data = disk.data(self.node);
        if ranges_overlap(&data.unreadable, &(offset..offset + written.len())) {
            data.unreadable = 0..0;
        }
        let same = unchanged_bytes(data.live.get(offset..).unwrap_or_default(), written);
        overwrite(&mut data.live, offset, written);
        data.unsynced.push(UnsyncedWrite {
            operation: number,
            offset: offset + same,
            bytes: written[same..].to_vec(),
        });
        started.map(drop)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut disk = self.disk()?;
        disk.begin_operation()?;
        let len = usize::try_from(len).map_err(io::Error::other)?;
        disk.check_space(self.node, len)?;
        disk.data(self.node).live.resize(len, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut disk = self.disk()?;
        let started = disk.begin_operation();
        if started.is_err() && disk.has_stopped() {
            return started.map(drop);
        }
        disk.syncs += 1;
        let fails_next = std::mem::take(&mut disk.fails_next_sync);
        if let (Err(_), _) | (_, true) = (&started, fails_next) {
            disk.data(self.node).unsynced.clear();
            return started.and(Err(io::Error::other("input/output error")));
        }
        if !disk.ignores_syncs {
            disk.data(self.node).sync();
        }
        Ok(())
    }

    fn sync_and_drop_cache(&self) -> io::Result<()> {
        self.sync_data()?;
        let mut disk = self.disk()?;
        if !disk.ignores_syncs {
            let data = disk.data(self.node);
            data.live.clone_from(&data.durable);
        }
        Ok(())
    }
}

fn ranges_overlap(a: &Range<usize>, b: &Range<usize>) -> bool {
    a.start.max(b.start) < a.end.min(b.end)
}

/// Returns how many bytes at the beginning of a write equal the existing ones. A crash never
/// corrupts those: no log could survive a disk that damages data which isn't being changed.
fn unchanged_bytes(existing: &[u8], written: &[u8]) -> usize {
    existing
        .iter()
        .zip(written)
        .take_while(|(existing, written)| existing == written)
        .count()
}
