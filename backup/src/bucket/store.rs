//! What a backup needs from a directory or an object store. All paths are relative to the backup's URL.

use std::collections::BTreeSet;
use std::fs::File;
use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use jiff::Timestamp;

use super::failure::Result;
use crate::name::HistoryId;

/// A base travels in parts, so that a failure repeats only one of them.
pub(super) const PART_BYTES: u64 = 8 << 20;
pub(super) const PARTS_AT_ONCE: usize = 3;

/// One line of a listing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) path: String,
    pub(crate) bytes: u64,
    /// By the store's own clock.
    pub(crate) stored_at: Timestamp,
}

/// Chooses among unfinished uploads.
#[derive(Clone, Copy)]
pub(super) struct Abandoned {
    /// `None` means all histories.
    pub(super) history: Option<HistoryId>,
    pub(super) idle_for: Duration,
}

/// Takes the number of bytes that are done.
pub(super) type Report<'a> = &'a (dyn Fn(u64) + Sync);

/// An object appears whole or not at all.
#[async_trait]
pub(super) trait Store: Send + Sync {
    async fn entries(&self) -> Result<Vec<Entry>>;
    async fn directories(&self) -> Result<BTreeSet<String>>;
    /// Lists one directory, which may be missing. It may leave out the names up to `start`.
    async fn paths_after(&self, directory: &str, start: &str) -> Result<Vec<String>>;
    async fn size(&self, path: &str) -> Result<u64>;
    async fn get(&self, path: &str, range: Option<Range<u64>>) -> Result<Bytes>;
    async fn put(&self, path: &str, contents: Bytes) -> Result<()>;
    async fn put_file(&self, path: &str, file: &File, report: Report<'_>) -> Result<()>;
    /// Deletes in any order, and goes on after a failure.
    fn delete(&self, paths: &[String]) -> BoxStream<'static, Result<()>>;
    async fn remove_unfinished(&self, which: Abandoned) -> Result<u64>;
    async fn has_hidden_versions(&self) -> Result<bool>;
    /// Returns true if a read costs more than that of a temporary file.
    fn is_remote(&self) -> bool;
    /// Says what to check after a failure.
    fn advice(&self) -> &'static str;
}

impl Abandoned {
    pub(super) fn covers(self, history: HistoryId) -> bool {
        self.history.is_none_or(|it| it == history)
    }

    pub(super) fn is_idle(self, advanced_at: Timestamp, now: Timestamp) -> bool {
        Duration::try_from(now.duration_since(advanced_at)).unwrap_or_default() >= self.idle_for
    }
}

pub(super) fn parts(total: u64) -> impl Iterator<Item = Range<u64>> {
    // S3 takes at most 10,000.
    let bytes = PART_BYTES.max(total.div_ceil(10_000));
    (0..total)
        .step_by(bytes as usize)
        .map(move |start| start..total.min(start + bytes))
}

pub(super) fn read_part(file: &File, range: &Range<u64>) -> std::io::Result<Bytes> {
    let mut part = vec![0; (range.end - range.start) as usize];
    std::os::unix::fs::FileExt::read_exact_at(file, &mut part, range.start)?;
    Ok(part.into())
}
