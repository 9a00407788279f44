//! A backup in a directory. An error in a history fails the listing; foreign files never do.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, DirEntry, File, Metadata, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use jiff::Timestamp;

use super::failure::{Cause, Result};
use super::store::{Abandoned, Entry, Report, Store, parts, read_part};
use crate::name::{HistoryId, Name};

/// A file is written as `NAME#NUMBER`, and then renamed. Version 0.9.0 has shorter numbers.
const STAGE_DIGITS: usize = 20;
const SETGID: u32 = 0o2000;
const STICKY: u32 = 0o1000;
const GROUP_WRITES: u32 = 0o020;

/// Decides about a directory that doesn't exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IfAbsent {
    /// Only its owner can read it.
    Create,
    /// A volume that isn't mounted must not pass for an empty backup.
    Fail,
}

#[derive(Clone)]
pub(super) struct Directory {
    root: PathBuf,
    if_absent: IfAbsent,
}

/// A file that is being written. It is removed unless it is published.
struct Staged {
    file: File,
    path: PathBuf,
    target: PathBuf,
}

impl Directory {
    pub(super) fn open(path: &Path, if_absent: IfAbsent) -> io::Result<Self> {
        let root = std::path::absolute(path)?;
        let directory = Self { root, if_absent };
        directory.top()?;
        Ok(directory)
    }

    /// The directory may be removed under a running backup.
    fn provide_root(&self) -> io::Result<()> {
        match self.if_absent {
            IfAbsent::Create => (DirBuilder::new().recursive(true).mode(0o700)).create(&self.root),
            IfAbsent::Fail => Ok(()),
        }
    }

    fn top(&self) -> io::Result<Vec<DirEntry>> {
        self.provide_root()?;
        let mut all = children(&self.root)?;
        all.retain(|it| it.file_name() != "lost+found");
        Ok(all)
    }

    fn list(&self, found: &DirEntry, entries: &mut Vec<Entry>) -> Result<()> {
        if history_of(found).is_none() {
            self.list_foreign(&found.path(), entries);
            return Ok(());
        }
        for path in self.files_of(found)? {
            let name = self.relative(&path);
            if is_staged(&name) {
                continue;
            }
            let metadata = match fs::metadata(&path) {
                Err(_) if path.is_symlink() && Name::parse(&name).is_none() => {
                    path.symlink_metadata()
                }
                other => other,
            };
            match self.unless_deleted(&path, metadata)? {
                Some(metadata) if metadata.is_file() => entries.push(entry(name, &metadata)),
                Some(_) => self.list_foreign(&path, entries),
                None => {}
            }
        }
        Ok(())
    }

    /// Follows no link. What can't be examined may hold data, so it is listed as not empty.
    fn list_foreign(&self, path: &Path, entries: &mut Vec<Entry>) {
        let listed = path.symlink_metadata().and_then(|metadata| {
            if !metadata.is_dir() {
                entries.push(entry(self.relative(path), &metadata));
                return Ok(());
            }
            for child in children(path)? {
                self.list_foreign(&child.path(), entries);
            }
            Ok(())
        });
        if listed.is_err_and(|error| error.kind() != ErrorKind::NotFound) {
            entries.push(Entry {
                path: self.relative(path),
                bytes: 1,
                stored_at: Timestamp::UNIX_EPOCH,
            });
        }
    }

    fn files_of(&self, history: &DirEntry) -> Result<Vec<PathBuf>> {
        let all = self.unless_deleted(&history.path(), children(&history.path()))?;
        Ok(all.iter().flatten().map(DirEntry::path).collect())
    }

    /// Another process may delete what was just listed. But a link without a target may lead to a lost volume.
    fn unless_deleted<T>(&self, path: &Path, result: io::Result<T>) -> Result<Option<T>> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => Ok(None),
            Err(error) => Err(Cause::Refused.because(format!("{}: {error}", self.relative(path)))),
        }
    }

    fn relative(&self, path: &Path) -> String {
        let relative = path.strip_prefix(&self.root).unwrap_or(path);
        relative.to_string_lossy().into_owned()
    }

    /// Returns the permissions of new directories and files. The group gets access only if the root is set up for
    /// sharing, as Kubernetes does for `fsGroup`. Existing files keep theirs, because nothing shows who reads them.
    fn modes(&self) -> io::Result<(u32, u32)> {
        self.provide_root()?;
        let mode = self.root.metadata()?.mode();
        let is_shared = mode & SETGID != 0 || mode & (STICKY | GROUP_WRITES) == GROUP_WRITES;
        Ok(if is_shared {
            (0o770, 0o660)
        } else {
            (0o700, 0o600)
        })
    }

    fn stage(&self, target: PathBuf) -> Result<Staged> {
        let (directory_mode, file_mode) = self.modes()?;
        match (DirBuilder::new().mode(directory_mode)).create(target.with_file_name("")) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => created.and_then(|()| File::open(&self.root)?.sync_all())?,
        }
        let (mut path, number) = (target.clone(), RandomState::new().hash_one(()));
        (path.as_mut_os_string()).push(format!("#{number:0STAGE_DIGITS$}"));
        let file = (OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(file_mode))
        .open(&path)?;
        Ok(Staged { file, path, target })
    }

    /// An empty file is whole as soon as it exists, so it needs no staging.
    fn create_empty(&self, path: &Path) -> io::Result<()> {
        let (directory_mode, file_mode) = self.modes()?;
        let parent = path.with_file_name("");
        if !parent.is_dir() {
            (DirBuilder::new().recursive(true).mode(directory_mode)).create(&parent)?;
            for above in parent
                .ancestors()
                .skip(1)
                .take_while(|it| it.starts_with(&self.root))
            {
                File::open(above)?.sync_all()?;
            }
        }
        (OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(file_mode))
        .open(path)?;
        File::open(parent)?.sync_all()
    }

    /// Writes nothing, so it works on a full disk.
    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)?;
        for parent in path.ancestors().skip(1).take_while(|it| *it != self.root) {
            // It fails unless that was the last file.
            let _ = fs::remove_dir(parent);
        }
        Ok(())
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let this = self.clone();
        let ended = tokio::task::spawn_blocking(move || work(&this)).await;
        ended.map_err(|error| Cause::Unavailable.because(error))?
    }
}

#[async_trait]
impl Store for Directory {
    async fn entries(&self) -> Result<Vec<Entry>> {
        self.blocking(|this| {
            let mut entries = Vec::new();
            for found in this.top()? {
                this.list(&found, &mut entries)?;
            }
            Ok(entries)
        })
        .await
    }

    async fn directories(&self) -> Result<BTreeSet<String>> {
        self.blocking(|this| {
            let mut all = this.top()?;
            all.retain(|it| history_of(it).is_some() || it.path().is_dir());
            Ok(all.iter().map(|it| this.relative(&it.path())).collect())
        })
        .await
    }

    async fn paths_after(&self, directory: &str, _: &str) -> Result<Vec<String>> {
        let path = self.root.join(directory);
        self.blocking(move |this| {
            let all = this.unless_deleted(&path, children(&path))?;
            Ok(all
                .iter()
                .flatten()
                .map(|it| this.relative(&it.path()))
                .collect())
        })
        .await
    }

    async fn size(&self, path: &str) -> Result<u64> {
        let path = self.root.join(path);
        self.blocking(|_| Ok(fs::metadata(path)?.len())).await
    }

    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        let path = self.root.join(path);
        self.blocking(move |_| match range {
            Some(range) => Ok(read_part(&File::open(path)?, &range)?),
            None => Ok(fs::read(path)?.into()),
        })
        .await
    }

    async fn put(&self, path: &str, contents: Bytes) -> Result<()> {
        let path = self.root.join(path);
        self.blocking(move |this| match contents.is_empty() {
            true => Ok(this.create_empty(&path)?),
            false => this.stage(path)?.append(&contents)?.publish(),
        })
        .await
    }

    async fn put_file(&self, path: &str, file: &File, report: Report<'_>) -> Result<()> {
        let path = self.root.join(path);
        let mut staged = self.blocking(|this| this.stage(path)).await?;
        for range in parts(file.metadata()?.len()) {
            let part = read_part(file, &range)?;
            staged = self.blocking(move |_| staged.append(&part)).await?;
            report(range.end);
        }
        self.blocking(|_| staged.publish()).await
    }

    fn delete(&self, paths: &[String]) -> BoxStream<'static, Result<()>> {
        let all = Vec::from_iter(paths.iter().map(|it| (self.clone(), self.root.join(it))));
        let results = stream::iter(all).then(|(this, path)| async move {
            this.blocking(move |this| Ok(this.remove(&path)?)).await
        });
        results.boxed()
    }

    async fn remove_unfinished(&self, which: Abandoned) -> Result<u64> {
        self.blocking(move |this| {
            let (mut histories, mut removed) = (this.top()?, 0);
            histories.retain(|it| history_of(it).is_some_and(|id| which.covers(id)));
            for history in histories {
                for path in this.files_of(&history)? {
                    if is_staged(&this.relative(&path))
                        && let Some(metadata) = this.unless_deleted(&path, path.metadata())?
                        && which.is_idle(modified(&metadata), Timestamp::now())
                        && this.unless_deleted(&path, this.remove(&path))?.is_some()
                    {
                        removed += 1;
                    }
                }
            }
            Ok(removed)
        })
        .await
    }

    async fn has_hidden_versions(&self) -> Result<bool> {
        Ok(false)
    }

    fn is_remote(&self) -> bool {
        false
    }

    fn advice(&self) -> &'static str {
        "check the directory's permissions and its free space"
    }
}

impl Staged {
    fn append(mut self, bytes: &[u8]) -> Result<Self> {
        self.file.write_all(bytes)?;
        Ok(self)
    }

    fn publish(mut self) -> Result<()> {
        self.file.sync_all()?;
        // This closes the file, which mounts of object stores need before it is renamed.
        self.file = File::open(self.target.with_file_name(""))?;
        fs::rename(&self.path, &self.target)?;
        // After a refusal, an object that can be read counts as stored. This one isn't durable.
        (self.file.sync_all()).map_err(|error| Cause::Unavailable.because(error))
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // If it stays, it is removed as an unfinished upload.
        let _ = fs::remove_file(&self.path);
    }
}

fn children(path: &Path) -> io::Result<Vec<DirEntry>> {
    path.read_dir()?.collect()
}

fn history_of(found: &DirEntry) -> Option<HistoryId> {
    let name = found.file_name().into_string().ok()?;
    let id: HistoryId = name.parse().ok()?;
    (id.to_string() == name && !found.path().is_file()).then_some(id)
}

fn is_staged(path: &str) -> bool {
    path.rsplit_once('#').is_some_and(|(name, number)| {
        number.parse::<u64>().is_ok()
            && (number.len() == STAGE_DIGITS || Name::parse(name).is_some())
    })
}

fn entry(path: String, metadata: &Metadata) -> Entry {
    Entry {
        path,
        bytes: metadata.len(),
        stored_at: modified(metadata),
    }
}

fn modified(metadata: &Metadata) -> Timestamp {
    let time = metadata.modified().ok();
    time.and_then(|it| it.try_into().ok()).unwrap_or_default()
}
