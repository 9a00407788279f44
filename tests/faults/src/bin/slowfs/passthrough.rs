//! The file system. It supports only what a node needs for its data directory: no links, no owners,
//! no extended attributes.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use fuser::{
    Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, LockOwner,
    Mode, OpenAccMode, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request,
    SecurityContext, SetAttr, WriteFlags,
};
use rustix::fs::FallocateFlags;

use crate::faults::Faults;

/// How long the kernel may cache names and attributes of files: not at all, because tests change
/// files in the storage directory directly.
const CACHE_TIME: Duration = Duration::ZERO;

/// Minimum space that a new file needs.
const BLOCK_BYTES: u64 = 4096;

/// Forwards all operations to the storage directory, subject to the faults.
pub(crate) struct Passthrough {
    storage: PathBuf,
    faults: Arc<Faults>,
    open_flags: FopenFlags,
    names: Mutex<InodeNumbers>,
    open: Mutex<HashMap<u64, Arc<File>>>,
    next_handle: AtomicU64,
}

/// Inode numbers of paths. A path gets a number when it is first looked up and keeps it when it is
/// renamed.
struct InodeNumbers {
    paths: HashMap<u64, PathBuf>,
    inodes: HashMap<PathBuf, u64>,
    next: u64,
}

impl InodeNumbers {
    fn inode(&mut self, path: &Path) -> INodeNo {
        if let Some(known) = self.inodes.get(path) {
            return INodeNo(*known);
        }
        self.next += 1;
        self.paths.insert(self.next, path.to_owned());
        self.inodes.insert(path.to_owned(), self.next);
        INodeNo(self.next)
    }

    fn forget(&mut self, path: &Path) {
        if let Some(inode) = self.inodes.remove(path) {
            self.paths.remove(&inode);
        }
    }

    fn rename(&mut self, from: &Path, to: &Path) {
        self.forget(to);
        for (inode, path) in &mut self.paths {
            if let Ok(rest) = path.strip_prefix(from) {
                self.inodes.remove(path);
                *path = match rest.as_os_str().is_empty() {
                    true => to.to_owned(),
                    false => to.join(rest),
                };
                self.inodes.insert(path.clone(), *inode);
            }
        }
    }
}

impl Passthrough {
    pub(crate) fn new(storage: PathBuf, faults: Arc<Faults>, open_flags: FopenFlags) -> Self {
        let root = INodeNo::ROOT.0;
        Self {
            storage: storage.clone(),
            faults,
            open_flags,
            names: Mutex::new(InodeNumbers {
                paths: HashMap::from([(root, storage.clone())]),
                inodes: HashMap::from([(storage, root)]),
                next: root,
            }),
            open: Mutex::default(),
            next_handle: AtomicU64::new(1),
        }
    }

    /// Must be called before an operation that needs `bytes` more space. Fails if there isn't
    /// enough.
    fn before_growing(&self, bytes: u64) -> Result<(), Errno> {
        self.faults.before_growing()?;
        match self.faults.capacity() {
            Some(capacity) if used_bytes(&self.storage)? + bytes > capacity => Err(Errno::ENOSPC),
            Some(_) | None => Ok(()),
        }
    }

    fn names(&self) -> MutexGuard<'_, InodeNumbers> {
        self.names
            .lock()
            .expect("no thread panics while it holds the lock")
    }

    fn open_files(&self) -> MutexGuard<'_, HashMap<u64, Arc<File>>> {
        self.open
            .lock()
            .expect("no thread panics while it holds the lock")
    }

    fn path(&self, inode: INodeNo) -> Result<PathBuf, Errno> {
        let path = self.names().paths.get(&inode.0).cloned();
        path.ok_or(Errno::ENOENT)
    }

    fn child(&self, parent: INodeNo, name: &OsStr) -> Result<PathBuf, Errno> {
        Ok(self.path(parent)?.join(name))
    }

    fn file(&self, handle: FileHandle) -> Result<Arc<File>, Errno> {
        let file = self.open_files().get(&handle.0).cloned();
        file.ok_or(Errno::EBADF)
    }

    fn keep_open(&self, file: File) -> FileHandle {
        let handle = self.next_handle.fetch_add(1, Ordering::Relaxed);
        self.open_files().insert(handle, Arc::new(file));
        FileHandle(handle)
    }

    fn entry(&self, path: &Path) -> Result<FileAttr, Errno> {
        let metadata = fs::symlink_metadata(path)?;
        let inode = self.names().inode(path);
        Ok(attributes(inode, &metadata))
    }

    fn change(
        &self,
        inode: INodeNo,
        mode: Option<Mode>,
        size: Option<u64>,
        handle: Option<FileHandle>,
    ) -> Result<FileAttr, Errno> {
        self.faults.wait_while_frozen();
        let file = match handle {
            Some(handle) => self.file(handle)?,
            None => Arc::new(match size {
                Some(_) => OpenOptions::new().write(true).open(self.path(inode)?)?,
                None => File::open(self.path(inode)?)?,
            }),
        };
        if let Some(size) = size {
            let present = file.metadata()?.len();
            if size > present {
                self.before_growing(size - present)?;
            }
            file.set_len(size)?;
        }
        if let Some(mode) = mode {
            file.set_permissions(Permissions::from_mode(mode.bits().into()))?;
        }
        Ok(attributes(inode, &file.metadata()?))
    }

    fn write_at(&self, handle: FileHandle, data: &[u8], offset: u64) -> Result<(), Errno> {
        let file = self.file(handle)?;
        match (offset + data.len() as u64).checked_sub(file.metadata()?.len()) {
            Some(grows @ 1..) => self.before_growing(grows)?,
            Some(0) | None => self.faults.wait_while_frozen(),
        }
        Ok(file.write_all_at(data, offset)?)
    }

    /// Runs the sync on a new thread, so that a slow sync doesn't block other operations.
    fn sync(&self, file: Result<Arc<File>, Errno>, is_data_only: bool, reply: ReplyEmpty) {
        let faults = Arc::clone(&self.faults);
        std::thread::spawn(move || {
            let done = faults.before_sync().and_then(|()| {
                let file = file?;
                let synced = match is_data_only {
                    true => file.sync_data(),
                    false => file.sync_all(),
                };
                Ok(synced?)
            });
            match done {
                Ok(()) => {
                    faults.after_sync();
                    reply.ok();
                }
                Err(error) => reply.error(error),
            }
        });
    }
}

/// Returns the total size of all files in a directory and its subdirectories.
pub(crate) fn used_bytes(directory: &Path) -> io::Result<u64> {
    let used = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        let found = entry.metadata()?;
        match found.is_dir() {
            true => used_bytes(&entry.path()),
            false => Ok(found.len()),
        }
    };
    // Files that are removed in the meantime need no space.
    let used = |entry| match used(entry) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        used => used,
    };
    fs::read_dir(directory)?.map(used).sum()
}

fn attributes(inode: INodeNo, metadata: &Metadata) -> FileAttr {
    let time = |time: io::Result<SystemTime>| time.unwrap_or(SystemTime::UNIX_EPOCH);
    FileAttr {
        ino: inode,
        size: metadata.len(),
        blocks: metadata.blocks(),
        atime: time(metadata.accessed()),
        mtime: time(metadata.modified()),
        ctime: time(metadata.modified()),
        crtime: time(metadata.created()),
        kind: FileType::from_std(metadata.file_type()).unwrap_or(FileType::RegularFile),
        perm: (metadata.mode() & 0o7777) as u16,
        nlink: metadata.nlink() as u32,
        uid: metadata.uid(),
        gid: metadata.gid(),
        rdev: 0,
        blksize: metadata.blksize() as u32,
        flags: 0,
    }
}

/// Replies with the result or with the error.
macro_rules! answer {
    ($reply:ident, $result:expr, $found:pat => $answer:expr) => {
        match $result {
            Ok($found) => $answer,
            Err(error) => $reply.error(error),
        }
    };
}

impl Filesystem for Passthrough {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.faults.wait_while_frozen();
        let found = self.child(parent, name).and_then(|path| self.entry(&path));
        answer!(reply, found, entry => reply.entry(&CACHE_TIME, &entry, Generation(0)));
    }

    fn getattr(&self, _: &Request, inode: INodeNo, handle: Option<FileHandle>, reply: ReplyAttr) {
        let found = self.change(inode, None, None, handle);
        answer!(reply, found, entry => reply.attr(&CACHE_TIME, &entry));
    }

    fn setattr(
        &self,
        _: &Request,
        inode: INodeNo,
        changes: SetAttr,
        handle: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        let changed = self.change(inode, changes.mode, changes.size, handle);
        answer!(reply, changed, entry => reply.attr(&CACHE_TIME, &entry));
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let made = self.before_growing(BLOCK_BYTES).and_then(|()| {
            let path = self.child(parent, name)?;
            fs::DirBuilder::new()
                .mode(mode.difference(umask).bits().into())
                .create(&path)?;
            self.entry(&path)
        });
        answer!(reply, made, entry => reply.entry(&CACHE_TIME, &entry, Generation(0)));
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.faults.wait_while_frozen();
        let done = self.child(parent, name).and_then(|path| {
            fs::remove_file(&path)?;
            self.names().forget(&path);
            Ok(())
        });
        answer!(reply, done, () => reply.ok());
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.faults.wait_while_frozen();
        let done = self.child(parent, name).and_then(|path| {
            fs::remove_dir(&path)?;
            self.names().forget(&path);
            Ok(())
        });
        answer!(reply, done, () => reply.ok());
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        self.faults.wait_while_frozen();
        let done = self.child(parent, name).and_then(|from| {
            if !flags.is_empty() {
                return Err(Errno::EINVAL);
            }
            let to = self.child(new_parent, new_name)?;
            fs::rename(&from, &to)?;
            self.names().rename(&from, &to);
            Ok(())
        });
        answer!(reply, done, () => reply.ok());
    }

    fn open(&self, _: &Request, inode: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        self.faults.wait_while_frozen();
        let opened = self.path(inode).and_then(|path| {
            // Files opened for writing must be readable, too: the kernel reads pages before it
            // writes a part of them.
            let writes = flags.acc_mode() != OpenAccMode::O_RDONLY;
            Ok(OpenOptions::new().read(true).write(writes).open(path)?)
        });
        answer!(reply, opened, file => reply.opened(self.keep_open(file), self.open_flags));
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        _: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let created = self.before_growing(BLOCK_BYTES).and_then(|()| {
            let path = self.child(parent, name)?;
            let file = OpenOptions::new()
                .read(true)
                .write(true)
                .create_new(true)
                .mode(mode.difference(umask).bits().into())
                .open(&path)?;
            Ok((self.entry(&path)?, file))
        });
        answer!(reply, created, (entry, file) => {
            let handle = self.keep_open(file);
            reply.created(&CACHE_TIME, &entry, Generation(0), handle, self.open_flags);
        });
    }

    fn read(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        self.faults.wait_while_frozen();
        let read = self.file(handle).and_then(|file| {
            let mut bytes = vec![0; size as usize];
            let mut filled = 0;
            loop {
                match file.read_at(&mut bytes[filled..], offset + filled as u64)? {
                    0 => break,
                    more => filled += more,
                }
            }
            bytes.truncate(filled);
            Ok(bytes)
        });
        let delay = self.faults.read_delay();
        let answer = move || {
            if !delay.is_zero() {
                // One at a time, as on a volume whose budget is used up.
                static TURN: Mutex<()> = Mutex::new(());
                let _turn = TURN.lock();
                std::thread::sleep(delay);
            }
            answer!(reply, read, bytes => reply.data(&bytes));
        };
        // A slow read must not block other operations.
        match delay.is_zero() {
            true => answer(),
            false => drop(std::thread::spawn(answer)),
        }
    }

    fn write(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let written = self.write_at(handle, data, offset);
        answer!(reply, written, () => reply.written(data.len() as u32));
    }

    fn fallocate(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        offset: u64,
        length: u64,
        mode: fuser::FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let flags = FallocateFlags::from_bits_retain(mode.bits().cast_unsigned());
        let done = self.file(handle).and_then(|file| {
            let present = file.metadata()?.len();
            self.before_growing((offset + length).saturating_sub(present))?;
            Ok(rustix::fs::fallocate(&*file, flags, offset, length).map_err(io::Error::from)?)
        });
        answer!(reply, done, () => reply.ok());
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        _: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.open_files().remove(&handle.0);
        reply.ok();
    }

    fn fsync(&self, _: &Request, _: INodeNo, handle: FileHandle, data: bool, reply: ReplyEmpty) {
        self.sync(self.file(handle), data, reply);
    }

    fn fsyncdir(&self, _: &Request, inode: INodeNo, _: FileHandle, data: bool, reply: ReplyEmpty) {
        let directory = self.path(inode);
        let directory = directory.and_then(|path| Ok(Arc::new(File::open(path)?)));
        self.sync(directory, data, reply);
    }

    fn readdir(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        self.faults.wait_while_frozen();
        let listed = self.path(inode).and_then(|path| {
            let mut entries = vec![
                (inode, FileType::Directory, ".".into()),
                (inode, FileType::Directory, "..".into()),
            ];
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let kind = FileType::from_std(entry.file_type()?);
                let inode = self.names().inode(&entry.path());
                let kind = kind.unwrap_or(FileType::RegularFile);
                entries.push((inode, kind, entry.file_name()));
            }
            // Sorted by name, so that offsets stay valid between calls.
            entries[2..].sort_by(|a, b| a.2.cmp(&b.2));
            Ok(entries)
        });
        answer!(reply, listed, entries => {
            let from = entries.into_iter().enumerate().skip(offset as usize);
            for (index, (inode, kind, name)) in from {
                if reply.add(inode, index as u64 + 1, kind, name) {
                    break;
                }
            }
            reply.ok();
        });
    }

    fn statfs(&self, _: &Request, inode: INodeNo, reply: ReplyStatfs) {
        self.faults.wait_while_frozen();
        let found = self.path(inode).and_then(|path| {
            rustix::fs::statvfs(path).map_err(|error| io::Error::from(error).into())
        });
        let left = self
            .faults
            .capacity()
            .map(|capacity| capacity.saturating_sub(used_bytes(&self.storage).unwrap_or(capacity)));
        answer!(reply, found, all => reply.statfs(
            all.f_blocks,
            left.map_or(all.f_bfree, |bytes| bytes / all.f_frsize),
            left.map_or(all.f_bavail, |bytes| bytes / all.f_frsize),
            all.f_files,
            all.f_ffree,
            all.f_bsize as u32,
            all.f_namemax as u32,
            all.f_frsize as u32,
        ));
    }
}
