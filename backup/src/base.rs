//! Stores a base, and reads one while it is downloaded.
//!
//! ```text
//! age, if there is a key ( fingerprint | bitmap | zstd with a checksum ( snapshot | its SHA-256 ) )
//! ```

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Read, Seek, Write};
use std::sync::OnceLock;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes};
use raftery_etcd_file::{Buckets, EtcdFile, FileError, Lease, Record, RecordStream, Trailer};
use raftery_proto::imports::Users;

use crate::bucket::Bucket;
use crate::catalog::{History, Object};
use crate::downloads::{Downloads, Part};
use crate::fault::Fault;
use crate::format::{Bitmap, Fingerprint};
use crate::name::{Kind, Name};
use crate::survey::Survey;
use crate::workplace::{ReportingReader, Unit, Workplace};

/// The start of a base is read in such parts, one at a time.
const START_PART_BYTES: u64 = 256 << 10;
const PART_BYTES: u64 = 8 << 20;
/// A command that may not write files runs beside `backup run`, and shares its memory limit.
const SMALL_PART_BYTES: u64 = 2 << 20;
const PARTS_AT_ONCE: u64 = 4;
/// The flag in the fifth byte of a zstd frame that announces a checksum (RFC 8878, section 3.1.1.1.1).
const ZSTD_CHECKSUM_FLAG: u8 = 1 << 2;
const WRONG_NAME: &str = "its contents don't match its name";
const NO_SNAPSHOT: &str = "it contains no whole snapshot";

/// A base that can be read several times. Its methods block, except for `open`.
pub(crate) struct Base {
    pub(crate) object: Object,
    pub(crate) revision: i64,
    pub(crate) snapshot_bytes: u64,
    /// The writes that survive a compaction at `revision`. Bases before format 5 don't say.
    pub(crate) surviving: Option<Bitmap>,
    downloads: Downloads,
    /// A verification has compared the SHA-256, and zstd's checksum shows any change since then.
    skips_sha256: bool,
    /// A snapshot of etcd, whose pages are in no order.
    file: Option<EtcdFile>,
    /// The end of any other snapshot, once that has been read.
    trailer: OnceLock<Trailer>,
}

/// Reads the parts of an object as one stream.
struct Parts<I> {
    parts: I,
    part: Bytes,
    failure: Option<anyhow::Error>,
}

impl Bucket {
    /// Writes a snapshot as a base. Returns the stored size.
    pub(crate) async fn put_base(
        &self,
        place: &Workplace,
        name: Name,
        fingerprint: Fingerprint,
        mut snapshot: File,
    ) -> Result<u64> {
        let (keys, revision) = (self.keys.clone(), name.kind.revision().unwrap_or_default());
        let seal = move |place: &Workplace| {
            let file = EtcdFile::from_file(snapshot.try_clone()?, &place.dir)?;
            let survey = Survey::of(
                place,
                file.records().map(|it| Ok(it?)),
                || Ok(revision),
                i64::MAX,
            )?;
            let start = [
                fingerprint.to_skippable_frame(),
                survey.surviving.to_skippable_frame(),
            ];
            let mut sealed = BufWriter::new(place.file()?);
            snapshot.rewind()?;
            let written = keys.seal(&start.concat(), BufReader::new(snapshot), &mut sealed);
            written
                .and_then(|()| sealed.flush())
                .with_context(|| place.cannot_write())?;
            Ok(sealed.into_inner()?)
        };
        let check = async |stored| {
            let base = Base::open(Downloads::new(self, 0), place, stored, None).await?;
            place
                .blocking(move |place| base.read(place, &mut |_| Ok(())))
                .await
        };
        self.put_sealed_base(place, name, place.blocking(seal).await?, check)
            .await
    }
}

impl Base {
    /// Reads the start of a base, or all of etcd's into a temporary file. `history` may show that it was verified.
    pub(crate) async fn open(
        downloads: Downloads,
        place: &Workplace,
        object: Object,
        history: Option<&History>,
    ) -> Result<Self> {
        let base = Self {
            object,
            revision: object.name.kind.revision().unwrap_or_default(),
            snapshot_bytes: 0,
            surviving: None,
            downloads,
            skips_sha256: history.is_some_and(|it| was_verified(it, object.name)),
            file: None,
            trailer: OnceLock::new(),
        };
        place.blocking(move |place| base.read_start(place)).await
    }

    /// Lets the next reads share one download. Temporary files never exceed the size of the snapshot.
    pub(crate) fn expect_several_reads(&self, place: &Workplace) {
        if self.file.is_none() {
            self.downloads.allow_file(place, self.snapshot_bytes);
        }
    }

    /// Passes all writes to `each`, oldest first. They are known to be intact only if this succeeds.
    pub(crate) fn read(
        &self,
        place: &Workplace,
        each: &mut dyn FnMut(Record) -> Result<()>,
    ) -> Result<()> {
        self.read_reporting(place, &|done| self.report(place, done), each)
    }

    /// Like [`Base::read`]. `report` gets the stored bytes that are done.
    pub(crate) fn read_reporting(
        &self,
        place: &Workplace,
        report: &dyn Fn(u64),
        each: &mut dyn FnMut(Record) -> Result<()>,
    ) -> Result<()> {
        let mut last = (0, u32::MAX);
        let mut each = |record: Record| {
            let before = std::mem::replace(&mut last, (record.revision, record.sub));
            ensure!(before < last, self.damaged("its writes are out of order"));
            ensure!(record.revision <= self.revision, self.damaged(WRONG_NAME));
            place.ensure_wanted()?;
            each(record)
        };
        match &self.file {
            Some(file) => self.read_file(file, report, &mut each)?,
            None => self.decompress(place, report, |plain| self.read_stream(plain, &mut each))?,
        }
        let revision = self.compact_revision()?.max(last.0).max(1);
        ensure!(revision == self.revision, self.damaged(WRONG_NAME));
        Ok(())
    }

    /// Like the users and the leases, this is known after the first read.
    pub(crate) fn compact_revision(&self) -> Result<i64> {
        let found = match &self.file {
            Some(file) => file.compact_revision(),
            None => self.trailer()?.compact_revision(),
        };
        found.map_err(|error| self.unreadable(error))
    }

    pub(crate) fn users(&self) -> Result<Users> {
        Ok(match &self.file {
            Some(file) => file.users()?,
            None => self.trailer()?.users()?,
        })
    }

    pub(crate) fn leases(&self) -> Result<Vec<Lease>> {
        Ok(match &self.file {
            Some(file) => file.leases().collect::<Result<_, _>>()?,
            None => self.trailer()?.leases().collect::<Result<_, _>>()?,
        })
    }

    pub(crate) fn damaged(&self, cause: impl std::fmt::Display) -> Fault {
        Fault::damaged(self.object.name, cause)
    }

    fn read_start(mut self, place: &Workplace) -> Result<Self> {
        let parts = Part::split(self.object, START_PART_BYTES);
        let parse = |mut input: &mut dyn Read| {
            let (surviving, head) = Bitmap::find(&mut input)?;
            let stream = RecordStream::open(zstd::Decoder::new(Read::chain(&head[..], input))?)?;
            let has_checksum = head[4] & ZSTD_CHECKSUM_FLAG != 0;
            io::Result::Ok((
                surviving,
                has_checksum,
                stream.map(|it| it.database_bytes()),
            ))
        };
        let (surviving, has_checksum, bytes) = self
            .decrypt(self.downloads.read(parts, 0), |input| {
                Ok(parse(input).map_err(|it| self.damaged(it))?)
            })?;
        self.surviving = surviving;
        self.skips_sha256 &= has_checksum;
        self.snapshot_bytes = match bytes {
            Some(bytes) => bytes,
            None => self.file.insert(self.unpack(place)?).file_bytes(),
        };
        Ok(self)
    }

    fn unpack(&self, place: &Workplace) -> Result<EtcdFile> {
        ensure!(
            place.has_files,
            "{} is a snapshot of etcd, and unpacking it could fill the volume of the running backup. Read the backup \
             directly with --backup URL",
            self.object.name
        );
        let (mut file, mut buffer) = (place.file()?, vec![0; 1 << 20]);
        raftery_client::ensure_room(&file, self.object.bytes)
            .with_context(|| place.cannot_write())?;
        self.decompress(place, &|done| self.report(place, done), |plain| {
            while let bytes @ 1.. = plain.read(&mut buffer).map_err(|it| self.damaged(it))? {
                place.ensure_wanted()?;
                file.write_all(&buffer[..bytes])
                    .with_context(|| place.cannot_write())?;
            }
            Ok(())
        })?;
        let file = EtcdFile::from_file(file, &place.dir).map_err(|it| self.unreadable(it))?;
        ensure!(file.has_checksum(), self.damaged(NO_SNAPSHOT));
        if !self.skips_sha256 {
            let total = file.file_bytes();
            let report = |done| place.report("Checking the base backup", Unit::Bytes, done, total);
            file.verify_checksum(report)
                .map_err(|it| self.unreadable(it))?;
        }
        Ok(file)
    }

    fn read_file(
        &self,
        file: &EtcdFile,
        report: &dyn Fn(u64),
        each: &mut dyn FnMut(Record) -> Result<()>,
    ) -> Result<()> {
        let ratio = self.object.bytes as f64 / self.snapshot_bytes as f64;
        let (mut done, mut next_report) = (0, 0);
        for record in file.records() {
            let record = record.map_err(|it| self.unreadable(it))?;
            done += record.bytes() as u64;
            if done >= next_report {
                report((done as f64 * ratio) as u64);
                next_report = done + PART_BYTES;
            }
            each(record)?;
        }
        Ok(())
    }

    fn read_stream(
        &self,
        plain: &mut dyn Read,
        each: &mut dyn FnMut(Record) -> Result<()>,
    ) -> Result<()> {
        let records = RecordStream::open(plain).map_err(|it| self.damaged(it))?;
        let mut records = records.ok_or_else(|| self.damaged(NO_SNAPSHOT))?;
        if self.skips_sha256 {
            records.skip_checksum();
        }
        records.try_for_each(|record| each(record.map_err(|it| self.damaged(it))?))?;
        let trailer = records
            .into_trailer()
            .ok_or_else(|| self.damaged(NO_SNAPSHOT))?;
        self.trailer.get_or_init(|| trailer);
        Ok(())
    }

    fn decompress(
        &self,
        place: &Workplace,
        report: &dyn Fn(u64),
        read: impl FnOnce(&mut dyn Read) -> Result<()>,
    ) -> Result<()> {
        let bytes = if place.has_files {
            PART_BYTES
        } else {
            SMALL_PART_BYTES
        };
        report(0);
        let parts = Part::split(self.object, bytes);
        self.decrypt(self.downloads.read(parts, PARTS_AT_ONCE * bytes), |input| {
            read(&mut zstd::Decoder::new(ReportingReader {
                input,
                done: 0,
                report,
            })?)
        })
    }

    fn decrypt<T>(
        &self,
        parts: impl Iterator<Item = Result<Bytes>>,
        read: impl FnOnce(&mut dyn Read) -> Result<T>,
    ) -> Result<T> {
        let mut parts = Parts {
            parts,
            part: Bytes::new(),
            failure: None,
        };
        let input = self
            .downloads
            .bucket
            .keys
            .decrypt(self.object.name, &mut parts);
        let result = input.map_err(Into::into).and_then(|mut it| read(&mut it));
        // To the reader, a failed download looks like damage.
        parts.failure.map_or(result, Err)
    }

    fn trailer(&self) -> Result<&Trailer> {
        self.trailer
            .get()
            .context("the base backup has not been read")
    }

    fn report(&self, place: &Workplace, done: u64) {
        place.report(
            "Reading the base backup",
            Unit::Bytes,
            done,
            self.object.bytes,
        );
    }

    fn unreadable(&self, error: FileError) -> anyhow::Error {
        match error {
            FileError::Io { .. } => error.into(),
            _ => self.damaged(NO_SNAPSHOT).into(),
        }
    }
}

/// The note of a verification names only a revision, so it counts for the last base of that revision.
fn was_verified(history: &History, name: Name) -> bool {
    let names = history.objects.iter().map(|it| it.name);
    let mut later = names.filter(|it| it.time >= name.time && *it != name);
    later.clone().all(|it| it.kind != name.kind)
        && later.any(|it| matches!(it.kind, Kind::Verified { base, .. } if Some(base) == name.kind.revision()))
}

impl<I: Iterator<Item = Result<Bytes>>> Read for Parts<I> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.is_empty() && self.failure.is_none() {
            // The finished part is freed before another one is requested.
            self.part = Bytes::new();
            match self.parts.next().transpose() {
                Ok(part) => self.part = part.unwrap_or_default(),
                Err(error) => self.failure = Some(error),
            }
        }
        (&mut self.part).reader().read(buffer)
    }
}
