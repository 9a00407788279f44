//! Lists, reads, writes and deletes the objects of one backup.

mod location;
mod pages;

use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use jiff::Timestamp;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use raftery_etcd_file::{EtcdFile, FileError};

pub use self::location::IfAbsent;
use crate::catalog::{Catalog, Object};
use crate::fault::Fault;
use crate::format::{self, FORMAT, Header};
use crate::keys::Keys;
use crate::name::{HistoryId, Kind, Name};
use crate::workplace::{Unit, Workplace};

/// A base travels in parts, so that each request can have a time limit.
const PART_BYTES: u64 = 8 << 20;
const PARTS_AT_ONCE: usize = 3;

/// The place of one backup: a prefix in an object store, or a directory.
#[derive(Clone)]
pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    url: String,
    pub(crate) keys: Keys,
}

impl Bucket {
    /// Checks the URL, and takes the credentials from the variables of its cloud. Sends nothing.
    pub fn open(url: &str, keys: Keys, if_absent: IfAbsent) -> Result<Self> {
        let url = url.trim();
        let (store, prefix) = location::open(url, if_absent)?;
        Ok(Self {
            store,
            prefix,
            url: url.to_owned(),
            keys,
        })
    }

    /// Returns the URL as it was given. It has no credentials.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Lists all objects. A listing that fails on any page is an error.
    pub async fn catalog(&self) -> Result<Catalog> {
        let first = self.list().await?;
        if first
            .histories
            .iter()
            .all(|history| history.flaws().is_empty())
        {
            return Ok(first);
        }
        // A listing is no snapshot: it may show an object, but not the one that was written just before.
        Ok(first.completed_by(self.list().await?))
    }

    async fn list(&self) -> Result<Catalog> {
        let (mut objects, mut others) = (Vec::new(), Vec::new());
        let mut listing = self.store.list(Some(&self.prefix));
        while let Some(found) = listing
            .try_next()
            .await
            .map_err(|error| self.cannot("list", "", &error))?
        {
            let relative = Path::from_iter(
                found
                    .location
                    .prefix_match(&self.prefix)
                    .into_iter()
                    .flatten(),
            );
            match Name::parse(relative.as_ref()) {
                Some(name) => objects.push(Object {
                    name,
                    bytes: found.size,
                }),
                // Consoles of clouds show an empty object as a folder.
                None if found.size == 0 => {}
                None => others.push(relative.to_string()),
            }
        }
        Ok(Catalog::new(objects, others))
    }

    /// Deletes objects in this order. Those that are gone already are no error.
    pub async fn delete(&self, place: &Workplace, names: &[Name]) -> Result<()> {
        let mut done = 0;
        for group in names
            .chunk_by(|a, b| std::mem::discriminant(&a.kind) == std::mem::discriminant(&b.kind))
        {
            let paths = Vec::from_iter(group.iter().map(|name| Ok(self.path(*name))));
            let mut results = self.store.delete_stream(stream::iter(paths).boxed());
            while let Some(result) = results.next().await {
                match result {
                    Ok(_) | Err(object_store::Error::NotFound { .. }) => done += 1,
                    Err(error) => return Err(self.cannot("delete objects in", "", &error)),
                }
                place.report("Deleting", Unit::Steps, done, names.len() as u64);
            }
        }
        Ok(())
    }

    pub(crate) fn name(&self, history: HistoryId, kind: Kind, time: Timestamp) -> Name {
        Name {
            history,
            kind,
            time,
            is_encrypted: self.keys.encrypts(),
        }
    }

    /// Writes any object but a base. `frames` follow the header. Returns the stored size.
    pub(crate) async fn put(
        &self,
        place: &Workplace,
        name: Name,
        header: Header,
        frames: Bytes,
    ) -> Result<u64> {
        let (keys, mut start) = (self.keys.clone(), Vec::new());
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
            keys.seal(start.chain(&frames[..]), &mut sealed)?;
            Ok(sealed)
        });
        let sealed = sealed.await?;
        let bytes = sealed.len() as u64;
        location::recreate_directory(&self.url);
        let written = self.store.put(&self.path(name), sealed.into()).await;
        written.map_err(|error| self.cannot("write", name, &error))?;
        Ok(bytes)
    }

    /// Writes a snapshot as a base. Returns the stored size.
    pub(crate) async fn put_base(
        &self,
        place: &Workplace,
        name: Name,
        mut snapshot: File,
    ) -> Result<u64> {
        let keys = self.keys.clone();
        let sealed = place.blocking(move |place| {
            let mut sealed = BufWriter::new(place.file()?);
            snapshot.rewind()?;
            let written = keys
                .seal(BufReader::new(snapshot), &mut sealed)
                .and_then(|()| sealed.flush());
            written.with_context(|| place.cannot_write())?;
            Ok(sealed.into_inner()?)
        });
        let sealed = sealed.await?;
        let total = sealed.metadata()?.len();
        let failed = |error| self.cannot("write", name, &error);
        location::recreate_directory(&self.url);
        let mut upload = self
            .store
            .put_multipart(&self.path(name))
            .await
            .map_err(failed)?;
        let parts = stream::iter(parts(total)).map(|range| {
            let mut part = vec![0; (range.end - range.start) as usize];
            let sent = sealed
                .read_exact_at(&mut part, range.start)
                .map(|()| upload.put_part(part.into()));
            async move {
                sent?.await.map_err(failed)?;
                place.report("Storing the base", Unit::Bytes, range.end, total);
                anyhow::Ok(())
            }
        });
        let mut result = parts.buffered(PARTS_AT_ONCE).try_collect::<()>().await;
        if result.is_ok() {
            result = upload.complete().await.map(drop).map_err(failed);
        }
        if result.is_err() {
            // If this fails too, only the store's own rules can remove the parts.
            let _ = upload.abort().await;
        }
        result.map(|()| total)
    }

    /// Returns true if the store says that an object doesn't exist.
    pub(crate) async fn lacks(&self, name: Name) -> bool {
        let found = self.store.head(&self.path(name)).await;
        matches!(found, Err(object_store::Error::NotFound { .. }))
    }

    /// Returns any object but a base, as it is stored.
    pub(crate) async fn get(&self, name: Name) -> Result<Bytes> {
        let read = async { self.store.get(&self.path(name)).await?.bytes().await };
        read.await.map_err(|error| self.cannot_read(name, &error))
    }

    /// Checks a whole object that is no base, and returns its header.
    pub(crate) async fn header(&self, place: &Workplace, name: Name) -> Result<Header> {
        let (keys, sealed) = (self.keys.clone(), self.get(name).await?);
        let read = move |_: &Workplace| {
            format::read_object(name, keys.open(name, &sealed[..])?, |_| Ok(()))
        };
        place.blocking(read).await
    }

    /// Returns the snapshot in a base, whose checksum is right.
    pub(crate) async fn get_base(
        &self,
        place: &Workplace,
        Object { name, bytes }: Object,
    ) -> Result<EtcdFile> {
        let (path, mut sealed) = (self.path(name), place.file()?);
        let parts = stream::iter(parts(bytes)).map(|range| self.store.get_range(&path, range));
        let (mut parts, mut done) = (parts.buffered(PARTS_AT_ONCE), 0);
        while let Some(part) = parts
            .try_next()
            .await
            .map_err(|error| self.cannot_read(name, &error))?
        {
            if done == 0 {
                self.keys.open(name, &part[..])?;
            }
            sealed
                .write_all(&part)
                .with_context(|| place.cannot_write())?;
            done += part.len() as u64;
            place.report("Reading the base", Unit::Bytes, done, bytes);
        }
        let keys = self.keys.clone();
        place.wait("Checking the base");
        place
            .blocking(move |place| unpack_base(place, &keys, name, sealed))
            .await
    }

    fn path(&self, name: Name) -> Path {
        self.prefix
            .parts()
            .chain(Path::from(name.to_string()).parts())
            .collect()
    }

    fn cannot_read(&self, name: Name, error: &object_store::Error) -> anyhow::Error {
        match error {
            object_store::Error::NotFound { .. } => Fault::Missing(name).into(),
            _ => self.cannot("read", name, error),
        }
    }

    fn cannot(
        &self,
        verb: &str,
        name: impl std::fmt::Display,
        error: &object_store::Error,
    ) -> anyhow::Error {
        let place = format!("{}/{name}", self.url.trim_end_matches('/'));
        anyhow!(
            "cannot {verb} {}: {}",
            place.trim_end_matches('/'),
            location::explain(&self.url, error)
        )
    }
}

fn parts(total: u64) -> impl Iterator<Item = std::ops::Range<u64>> {
    (0..total)
        .step_by(PART_BYTES as usize)
        .map(move |start| start..total.min(start + PART_BYTES))
}

fn unpack_base(place: &Workplace, keys: &Keys, name: Name, mut sealed: File) -> Result<EtcdFile> {
    sealed.rewind()?;
    let mut plain = keys.open(name, BufReader::new(sealed))?;
    let (mut file, mut buffer) = (place.file()?, vec![0; 1 << 20]);
    loop {
        match plain
            .read(&mut buffer)
            .map_err(|error| Fault::damaged(name, error))?
        {
            0 => break,
            bytes => file
                .write_all(&buffer[..bytes])
                .with_context(|| place.cannot_write())?,
        }
    }
    let checked = EtcdFile::from_file(file, place.dir()).and_then(|file| {
        file.verify_checksum(|_| {})?;
        Ok((file.revision()?, file))
    });
    match checked {
        Ok((revision, file)) if file.has_checksum() && name.kind == (Kind::Base { revision }) => {
            Ok(file)
        }
        Ok(_) => Err(Fault::damaged(name, "its contents don't match its name").into()),
        Err(error @ FileError::Io { .. }) => Err(error.into()),
        Err(_) => Err(Fault::damaged(name, "it contains no whole snapshot").into()),
    }
}
