//! A file system that reads the disk, and keeps all changes in memory. A store can be opened on it and can apply
//! entries, while its files stay as they are.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use raftery_fs::{Fs, FsFile, RealFile, RealFs, UNKNOWN_FREE_BYTES};

/// Has the paths that were opened or changed; all others are those of the disk. Clones share them. It locks no file,
/// and renames no directory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Overlay(Arc<Mutex<BTreeMap<PathBuf, Node>>>);

#[derive(Clone, Debug)]
enum Node {
    Removed,
    Directory,
    File(OverlayFile),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct OverlayFile(Arc<Mutex<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    /// The file on the disk, and its length.
    original: Option<(RealFile, u64)>,
    bytes: u64,
    /// The offset and the data of each write, oldest first.
    writes: Vec<(u64, Vec<u8>)>,
}

impl Overlay {
    fn get(&self, path: &Path) -> Option<Node> {
        self.0.lock().get(path).cloned()
    }

    fn set(&self, path: &Path, node: Node) {
        self.0.lock().insert(path.to_owned(), node);
    }
}

impl Fs for Overlay {
    type File = OverlayFile;

    fn create(&self, path: &Path) -> io::Result<OverlayFile> {
        if self.open(path).is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }
        let file = OverlayFile::default();
        self.set(path, Node::File(file.clone()));
        Ok(file)
    }

    fn open(&self, path: &Path) -> io::Result<OverlayFile> {
        match self.get(path) {
            Some(Node::Removed) => Err(ErrorKind::NotFound.into()),
            Some(Node::Directory) => Err(ErrorKind::IsADirectory.into()),
            Some(Node::File(file)) => Ok(file),
            None => {
                let original = RealFs.open_read_only(path)?;
                let bytes = original.size()?;
                let file = OverlayFile(Arc::new(Mutex::new(Contents {
                    original: Some((original, bytes)),
                    bytes,
                    writes: Vec::new(),
                })));
                self.set(path, Node::File(file.clone()));
                Ok(file)
            }
        }
    }

    fn open_read_only(&self, path: &Path) -> io::Result<OverlayFile> {
        self.open(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        let mut names = BTreeSet::from_iter(match self.get(dir) {
            Some(Node::Removed) => return Err(ErrorKind::NotFound.into()),
            Some(Node::Directory) if !dir.exists() => Vec::new(),
            Some(Node::Directory | Node::File(_)) | None => RealFs.list(dir)?,
        });
        let nodes = self.0.lock();
        for (path, node) in nodes.iter().filter(|(it, _)| it.parent() == Some(dir)) {
            let name = path.file_name().unwrap_or_default();
            match node {
                Node::Removed => names.remove(name),
                Node::Directory | Node::File(_) => names.insert(name.to_owned()),
            };
        }
        Ok(Vec::from_iter(names))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let file = self.open(from)?;
        self.set(from, Node::Removed);
        self.set(to, Node::File(file));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.open(path)?;
        self.set(path, Node::Removed);
        Ok(())
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.set(path, Node::Removed);
        Ok(())
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        for dir in path.ancestors() {
            self.set(dir, Node::Directory);
        }
        Ok(())
    }

    /// Syncs the real directory, because the store relies on the durability of the files that it finds.
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match RealFs.sync_dir(dir) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            synced => synced,
        }
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(UNKNOWN_FREE_BYTES)
    }

    fn random(&self) -> io::Result<u64> {
        RealFs.random()
    }
}

impl FsFile for OverlayFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.lock().bytes)
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let contents = self.0.lock();
        let end = offset + buf.len() as u64;
        if end > contents.bytes {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        buf.fill(0);
        if let Some((file, bytes)) = &contents.original {
            let on_disk = end.min(*bytes).saturating_sub(offset) as usize;
            file.read_at(offset, &mut buf[..on_disk])?;
        }
        for (at, data) in &contents.writes {
            let (from, to) = (offset.max(*at), end.min(*at + data.len() as u64));
            if from < to {
                let within = |start: u64| (from - start) as usize..(to - start) as usize;
                buf[within(offset)].copy_from_slice(&data[within(*at)]);
            }
        }
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let mut contents = self.0.lock();
        contents.bytes = contents.bytes.max(offset + bytes.len() as u64);
        contents.writes.push((offset, bytes.to_vec()));
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut contents = self.0.lock();
        contents.bytes = contents.bytes.max(len);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_and_drop_cache(&self) -> io::Result<()> {
        let contents = self.0.lock();
        (contents.original.as_ref()).map_or(Ok(()), |(file, _)| file.sync_and_drop_cache())
    }
}
