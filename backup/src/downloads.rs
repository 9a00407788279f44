//! Downloads objects ahead of a thread that reads them, once or several times.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use parking_lot::Mutex;
use raftery_client::ensure_room;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::bucket::Bucket;
use crate::catalog::Object;
use crate::name::{Kind, Name};
use crate::workplace::Workplace;

const AHEAD_PARTS_MAX: usize = 32;

/// Clones share a cache. It only saves downloads, so it may be too small, or fail.
#[derive(Clone)]
pub(crate) struct Downloads {
    pub(crate) bucket: Bucket,
    runtime: Handle,
    cache: Arc<Mutex<Cache>>,
}

/// A range of a base, or all of another object.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Part {
    name: Name,
    start: u64,
    bytes: u64,
}

/// Holds parts as they are stored, which is compressed and encrypted.
#[derive(Default)]
struct Cache {
    in_memory: BTreeMap<Part, Bytes>,
    memory_bytes_left: u64,
    offsets: BTreeMap<Part, u64>,
    file: Option<File>,
    file_bytes: u64,
    file_bytes_max: u64,
}

impl Downloads {
    /// The caller's runtime makes the requests. The cache takes up to `memory_bytes`.
    pub(crate) fn new(bucket: &Bucket, memory_bytes: u64) -> Self {
        let cache = Cache {
            memory_bytes_left: memory_bytes,
            ..Cache::default()
        };
        Self {
            bucket: bucket.clone(),
            runtime: Handle::current(),
            cache: Arc::new(Mutex::new(cache)),
        }
    }

    /// Lets the cache also use a temporary file, up to this size and half of the free space.
    pub(crate) fn allow_file(&self, place: &Workplace, bytes_max: u64) {
        let mut cache = self.cache.lock();
        if self.bucket.is_remote() && cache.file.is_none() {
            (cache.file, cache.file_bytes_max) = (place.file().ok(), bytes_max);
        }
    }

    /// Returns an iterator that blocks. Its requests take at most `ahead_bytes`, unless one is larger.
    pub(crate) fn read(
        &self,
        parts: impl Iterator<Item = Part>,
        ahead_bytes: u64,
    ) -> impl Iterator<Item = Result<Bytes>> {
        let (mut parts, mut requests, mut bytes) = (parts.peekable(), VecDeque::new(), 0);
        std::iter::from_fn(move || {
            while requests.len() < AHEAD_PARTS_MAX
                && let Some(part) =
                    parts.next_if(|it| bytes == 0 || bytes + it.bytes <= ahead_bytes)
            {
                bytes += part.bytes;
                requests.push_back((part, self.request(part)));
            }
            let (part, request) = requests.pop_front()?;
            bytes -= part.bytes;
            let arrived = request
                .blocking_recv()
                .context("the download was cancelled");
            Some(arrived.and_then(|it| it).inspect(|it| self.keep(part, it)))
        })
    }

    pub(crate) fn keep(&self, part: Part, contents: &Bytes) {
        let cache = &mut *self.cache.lock();
        let is_known = cache.in_memory.contains_key(&part) || cache.offsets.contains_key(&part);
        if is_known || contents.len() as u64 != part.bytes {
            return;
        }
        let (offset, end) = (cache.file_bytes, cache.file_bytes + part.bytes);
        if let Some(left) = cache.memory_bytes_left.checked_sub(part.bytes) {
            cache.memory_bytes_left = left;
            cache.in_memory.insert(part, contents.clone());
        } else if let Some(file) = &cache.file
            && end <= cache.file_bytes_max
            && ensure_room(file, end + part.bytes).is_ok()
            && file.write_all_at(contents, offset).is_ok()
        {
            cache.file_bytes = end;
            cache.offsets.insert(part, offset);
        }
    }

    /// The request ends when its receiver is dropped.
    fn request(&self, part: Part) -> oneshot::Receiver<Result<Bytes>> {
        let (mut sender, receiver) = oneshot::channel();
        if let Some(contents) = self.cache.lock().get(part) {
            drop(sender.send(Ok(contents)));
            return receiver;
        }
        let (bucket, Part { name, start, bytes }) = (self.bucket.clone(), part);
        // A repeated upload of changes may have another size than the listed one.
        let range = matches!(name.kind, Kind::Base { .. }).then_some(start..start + bytes);
        self.runtime.spawn(async move {
            tokio::select! {
                result = bucket.get_range(name, range) => drop(sender.send(result)),
                () = sender.closed() => {}
            }
        });
        receiver
    }
}

impl Part {
    pub(crate) fn whole(Object { name, bytes, .. }: Object) -> Self {
        Self {
            name,
            start: 0,
            bytes,
        }
    }

    pub(crate) fn split(base: Object, part_bytes: u64) -> impl Iterator<Item = Self> {
        let starts = (0..base.bytes).step_by(part_bytes as usize);
        starts.map(move |start| Self {
            name: base.name,
            start,
            bytes: part_bytes.min(base.bytes - start),
        })
    }
}

impl Cache {
    fn get(&self, part: Part) -> Option<Bytes> {
        self.in_memory.get(&part).cloned().or_else(|| {
            let (offset, mut contents) = (*self.offsets.get(&part)?, vec![0; part.bytes as usize]);
            self.file
                .as_ref()?
                .read_exact_at(&mut contents, offset)
                .ok()?;
            Some(contents.into())
        })
    }
}
