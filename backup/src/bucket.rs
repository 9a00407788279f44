//! Lists, reads, writes and deletes the objects of one backup.

mod directory;
mod failure;
mod leftovers;
mod location;
mod pages;
mod remote;
mod retries;
mod store;
mod transport;
mod trust;
mod variables;
mod xml;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use jiff::Timestamp;

pub use self::directory::IfAbsent;
use self::failure::{Cause, Failure};
pub(crate) use self::store::Entry;
use self::store::{Abandoned, Store};
use crate::catalog::{Object, Owner};
use crate::fault::Fault;
use crate::format::{self, FORMAT, Fingerprint, Header};
use crate::keys::Keys;
use crate::name::{HistoryId, Kind, Name};
use crate::workplace::{Unit, Workplace};

/// Covers the header of age and its first encrypted chunk.
const START_BYTES: u64 = 128 << 10;
const AHEAD_OBJECTS_MAX: u64 = 32;

/// The place of one backup: a prefix in an object store, or a directory.
///
/// Each write can be repeated, also in a store that refuses to replace an object.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn Store>,
    url: String,
    warnings: Vec<String>,
    pub(crate) keys: Keys,
    pub(crate) owner: Option<Owner>,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Locked(String);

impl Bucket {
    /// Checks the URL, and takes the credentials from the variables of its cloud. Sends nothing.
    pub fn open(url: &str, keys: Keys, if_absent: IfAbsent) -> Result<Self> {
        let text = |it: std::ffi::OsString| it.to_string_lossy().into_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        Self::open_with(url, keys, if_absent, variables.collect())
    }

    /// Like [`Bucket::open`], with these variables in place of the environment's. Later ones replace earlier
    /// ones. `HTTPS_PROXY` and its like still come from the environment.
    pub fn open_with(
        url: &str,
        keys: Keys,
        if_absent: IfAbsent,
        variables: Vec<(String, String)>,
    ) -> Result<Self> {
        let (url, variables) = (url.trim(), variables.into_iter().collect());
        let mut warnings = Vec::new();
        Ok(Self {
            store: location::open(url, if_absent, &variables, &mut warnings)?,
            url: url.to_owned(),
            warnings,
            keys,
            owner: None,
        })
    }

    /// Returns a sentence for each setting that is ignored or looks wrong.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the warning about a key for server-side encryption that has no effect.
    pub(crate) fn ignored_encryption(&self) -> Option<&String> {
        let is_ignored =
            |it: &&String| it.starts_with("AWS_SSE_") && it.contains(" is ignored without ");
        self.warnings.iter().find(is_ignored)
    }

    /// Returns the URL as it was given. It has no credentials.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Lists everything but unfinished uploads, in any order.
    pub(crate) async fn entries(&self) -> Result<Vec<Entry>> {
        let listed = self.store.entries().await;
        listed.map_err(|error| self.cannot("list", "", &error))
    }

    /// Returns at least those paths in a directory whose file names sort after `start`.
    pub(crate) async fn paths_after(&self, directory: &str, start: &str) -> Result<Vec<String>> {
        let listed = self.store.paths_after(directory, start).await;
        listed.map_err(|error| self.cannot("list", directory, &error))
    }

    /// Returns the names of the directories at the top, with one request. In a file system, they may be empty.
    pub(crate) async fn directories(&self) -> Result<BTreeSet<String>> {
        let listed = self.store.directories().await;
        listed.map_err(|error| self.cannot("list", "", &error))
    }

    /// Returns true if the store keeps deleted or replaced objects of this backup as old versions. Returns
    /// false if it has no versions, or if the right to list them is missing.
    pub async fn has_hidden_versions(&self) -> Result<bool> {
        let found = self.store.has_hidden_versions().await;
        found.map_err(|error| self.cannot("list old versions in", "", &error))
    }

    /// Deletes objects in this order. Those that are gone already are no error. Locked ones are passed over,
    /// and reported at the end.
    pub async fn delete(&self, place: &Workplace, names: &[Name]) -> Result<()> {
        let groups = names
            .chunk_by(|a, b| std::mem::discriminant(&a.kind) == std::mem::discriminant(&b.kind));
        let groups = Vec::from_iter(groups.map(|it| it.iter().map(Name::to_string).collect()));
        let report = |done| place.report("Deleting", Unit::Steps, done, names.len() as u64);
        self.delete_groups(&groups, report).await
    }

    /// Like [`Bucket::delete`], for any paths and in any order.
    pub(crate) async fn delete_paths(&self, paths: &[String]) -> Result<()> {
        self.delete_groups(&[paths.to_vec()], |_| {}).await
    }

    async fn delete_groups(&self, groups: &[Vec<String>], report: impl Fn(u64)) -> Result<()> {
        let (mut done, mut deleted, mut lock) = (0, 0, None);
        for group in groups {
            let mut results = self.store.delete(group);
            while let Some(result) = results.next().await {
                match result.map_err(|error| (error.cause, error)) {
                    Ok(()) | Err((Cause::Missing, _)) => deleted += 1,
                    Err((Cause::Locked, error)) => lock = lock.or(Some(error)),
                    Err((Cause::Refused | Cause::Unavailable, error)) => {
                        return Err(self.cannot("delete objects in", "", &error));
                    }
                }
                done += 1;
                report(done);
            }
        }
        let total: usize = groups.iter().map(Vec::len).sum();
        lock.map_or(Ok(()), |reason| {
            let (kept, url) = (total - deleted, &self.url);
Err(anyhow!(Locked(format!(
                "{kept} of {total} objects in {url} remain, because the object storage has locked them: {reason}; \
                 delete them when the lock has expired"
))))
        })
    }

    /// Returns true if a deletion has removed everything but objects under a retention lock.
    #[must_use]
    pub fn is_locked(error: &anyhow::Error) -> bool {
        error.is::<Locked>()
    }

    /// Removes what interrupted uploads have left, as far as the store and the rights allow, and returns their number.
    /// Without a `history`, this includes histories that have no object yet. Leaves the uploads that have advanced
    /// within `idle_for`. In an object store, only a whole part counts as an advance.
    pub async fn remove_unfinished(
        &self,
        history: Option<HistoryId>,
        idle_for: Duration,
    ) -> Result<u64> {
        let which = Abandoned { history, idle_for };
        let removed = self.store.remove_unfinished(which).await;
        removed.map_err(|error| self.cannot("remove unfinished uploads in", "", &error))
    }

    pub(crate) fn name(&self, history: HistoryId, kind: Kind, time: Timestamp) -> Name {
        Name {
            history,
            kind,
            time,
            is_encrypted: self.keys.encrypts(),
        }
    }

    /// Writes any object but a base. `frames` follow the header. Returns the stored size. If the store keeps
    /// an earlier attempt with the same revisions, the header of that attempt stays.
    pub(crate) async fn put(
        &self,
        place: &Workplace,
        name: Name,
        header: Header,
        frames: Bytes,
    ) -> Result<u64> {
        let (keys, mut start) = (self.keys.clone(), Vec::new());
        let (digest, hash) = (header.digest, header.hash);
        format::append_frame(
            &Header {
                format: FORMAT,
                name: name.to_string(),
                ..header
            },
            &mut start,
        );
        let sealed = place.blocking(move |_| {
            let mut sealed = Vec::new();
            keys.seal(&[], start.chain(&frames[..]), &mut sealed)?;
            Ok(sealed)
        });
        let sealed = sealed.await?;
        let bytes = sealed.len() as u64;
        let path = name.to_string();
        let Err(error) = self.store.put(&path, sealed.into()).await else {
            return Ok(bytes);
        };
        let bytes = self.size_after(&path, &error).await?;
        let stored = self.header(place, name).await;
        let stored = stored.with_context(|| self.cannot("replace", name, &error))?;
        let is_same = stored.hash == hash && stored.digest.zip(digest).is_none_or(|(a, b)| a == b);
        ensure!(is_same, self.cannot("replace other data in", name, &error));
        Ok(bytes)
    }

    /// Writes a small object as it is, without encryption.
    pub(crate) async fn put_text(&self, path: &str, text: &'static str) -> Result<()> {
        let Err(error) = self.store.put(path, text.into()).await else {
            return Ok(());
        };
        self.size_after(path, &error).await?;
        let is_same = self.store.get(path, None).await.is_ok_and(|it| it == text);
        ensure!(is_same, self.cannot("replace", path, &error));
        Ok(())
    }

    /// Writes a base that is compressed and encrypted. Returns the stored size. If the store keeps an earlier attempt,
    /// that must pass `check`.
    pub(crate) async fn put_sealed_base(
        &self,
        place: &Workplace,
        name: Name,
        sealed: File,
        check: impl AsyncFnOnce(Object) -> Result<()>,
    ) -> Result<u64> {
        let total = sealed.metadata()?.len();
        let path = name.to_string();
        let report = |done| place.report("Storing the base backup", Unit::Bytes, done, total);
        let Err(error) = self.store.put_file(&path, &sealed, &report).await else {
            return Ok(total);
        };
        drop(sealed);
        let (bytes, stored_at) = (self.size_after(&path, &error).await?, name.time);
        let checked = check(Object {
            name,
            bytes,
            stored_at,
        })
        .await;
        checked.with_context(|| self.cannot("replace", name, &error))?;
        Ok(bytes)
    }

    /// A write may be refused because an earlier attempt has arrived, whose answer was lost. Returns the size
    /// of that object, or else the error of the write.
    async fn size_after(&self, path: &str, error: &Failure) -> Result<u64> {
        let size = match error.cause {
            Cause::Unavailable => None,
            Cause::Missing | Cause::Locked | Cause::Refused => self.store.size(path).await.ok(),
        };
        size.ok_or_else(|| self.cannot("write", path, error))
    }

    /// Returns true if the store says that an object doesn't exist.
    pub(crate) async fn lacks(&self, name: Name) -> bool {
        let found = self.store.size(&name.to_string()).await;
        found.is_err_and(|error| error.cause == Cause::Missing)
    }

    /// Returns any object but a base, as it is stored.
    pub(crate) async fn get(&self, name: Name) -> Result<Bytes> {
        self.get_range(name, None).await
    }

    /// A download whose connection breaks continues where it was.
    pub(crate) async fn get_range(&self, name: Name, range: Option<Range<u64>>) -> Result<Bytes> {
        let read = self.store.get(&name.to_string(), range).await;
        read.map_err(|error| match error.cause {
            Cause::Missing => Fault::Missing(name).into(),
            Cause::Locked | Cause::Refused | Cause::Unavailable => {
                self.cannot("read", name, &error)
            }
        })
    }

    /// Like [`Bucket::get`]. Objects that are requested ahead take at most `bytes_max`, unless one is larger.
    pub(crate) fn get_each(
        &self,
        objects: &[Object],
        bytes_max: u64,
    ) -> impl Stream<Item = Result<(Object, Bytes)>> {
        let largest = objects.iter().map(|object| object.bytes).fold(1, u64::max);
        let read = move |object: Object| async move { Ok((object, self.get(object.name).await?)) };
        stream::iter(objects.iter().copied())
            .map(read)
            .buffered((bytes_max / largest).clamp(1, AHEAD_OBJECTS_MAX) as usize)
    }

    pub(crate) fn is_remote(&self) -> bool {
        self.store.is_remote()
    }

    /// Returns enough of an object to tell its key.
    pub(crate) async fn start_of(&self, Object { name, bytes, .. }: Object) -> Result<Bytes> {
        self.get_range(name, Some(0..bytes.min(START_BYTES))).await
    }

    /// Returns the fingerprint of a base's revision, or `None` for a base from before format 3.
    pub(crate) async fn fingerprint_of(&self, base: Object) -> Result<Option<Fingerprint>> {
        if base.bytes == 0 {
            // An object store refuses an empty range.
            return Ok(None);
        }
        let start = self.start_of(base).await?;
        let read = Fingerprint::from_skippable_frame(self.keys.decrypt(base.name, &start[..])?);
        Ok(read.map_err(|error| Fault::damaged(base.name, error))?)
    }

    /// Like [`Bucket::header`], but also returns the digest of each revision.
    pub(crate) async fn digests(
        &self,
        place: &Workplace,
        name: Name,
    ) -> Result<(Header, Vec<u32>)> {
        let (keys, sealed) = (self.keys.clone(), self.get(name).await?);
        let read = move |_: &Workplace| {
            format::read_with_digests(name, keys.open(name, &sealed[..])?, |_| Ok(()))
        };
        place.blocking(read).await
    }

    /// Checks a whole object that is no base, and returns its header.
    pub(crate) async fn header(&self, place: &Workplace, name: Name) -> Result<Header> {
        Ok(self.digests(place, name).await?.0)
    }

    fn cannot(&self, verb: &str, name: impl std::fmt::Display, error: &Failure) -> anyhow::Error {
        let place = format!("{}/{name}", self.url.trim_end_matches('/'));
        let (place, advice) = (place.trim_end_matches('/'), self.store.advice());
        anyhow!("cannot {verb} {place}: {error}; {advice}")
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_key_for_the_server_counts_only_with_its_method() -> Result<()> {
        let key = ("AWS_SSE_KMS_KEY_ID".to_owned(), "key".to_owned());
        let method = (
            "AWS_SERVER_SIDE_ENCRYPTION".to_owned(),
            "aws:kms".to_owned(),
        );
        for (variables, is_ignored) in [(vec![key.clone()], true), (vec![key, method], false)] {
            let bucket =
                Bucket::open_with("s3://bucket/a", Keys::default(), IfAbsent::Fail, variables)?;
            assert_eq!(bucket.ignored_encryption().is_some(), is_ignored);
        }
        Ok(())
    }

    #[tokio::test]
    async fn only_a_shared_directory_gives_its_group_access() -> Result<()> {
        for (root, is_shared) in [
            (0o755, false),
            (0o1777, false),
            (0o2755, true),
            (0o777, true),
        ] {
            let directory = tempfile::tempdir()?;
            let mode = |path: &str| {
                let metadata = directory.path().join(path).metadata();
                metadata.map(|it| it.permissions().mode() & 0o077)
            };
            fs::set_permissions(&directory, Permissions::from_mode(root))?;
            // These have all that the umask allows.
            fs::create_dir(directory.path().join("plain"))?;
            fs::write(directory.path().join("plain/file"), "")?;
            let url = directory.path().display().to_string();
            let bucket = Bucket::open(&url, Keys::default(), IfAbsent::Fail)?;
            bucket.put_text("a/file", "text").await?;
            bucket.put_text("b/file", "").await?;
            let group = if is_shared { 0o070 } else { 0 };
            for (path, like) in [
                ("a", "plain"),
                ("b", "plain"),
                ("a/file", "plain/file"),
                ("b/file", "plain/file"),
            ] {
                assert_eq!(mode(path)?, mode(like)? & group, "{path} in {root:o}");
            }
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_text_is_written_twice_listed_and_deleted_twice() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let url = directory.path().display().to_string();
        let bucket = Bucket::open(&url, Keys::default(), IfAbsent::Fail)?;
        let history = "0001-00000000000000aa";
        let paths = [format!("{history}/owner-a=b")];
        for _ in 0..2 {
            bucket.put_text(&paths[0], "text").await?;
        }
        let [entry] = &bucket.entries().await?[..] else {
            panic!("expected one entry");
        };
        assert_eq!((&entry.path, entry.bytes), (&paths[0], 4));
        assert!(Timestamp::now().duration_since(entry.stored_at).as_mins() < 10);
        assert_eq!(Vec::from_iter(bucket.directories().await?), [history]);
        for _ in 0..2 {
            bucket.delete_paths(&paths).await?;
        }
        assert!(bucket.directories().await?.is_empty());
        Ok(())
    }
}
