//! Reads stored and deflated files from an untrusted ZIP archive, with ZIP64 for those above 4 GiB.
//!
//! Only the directory at the end is reliable: a writer that streams leaves the sizes out of a file's own header.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;

use flate2::CrcReader;
use flate2::read::DeflateDecoder;

const ENTRIES_MAX: u64 = 1_000;
const STORED: u64 = 0;
const DEFLATED: u64 = 8;
const ZIP64_FIELD: u64 = 1;

/// The signature of a kind of record, and the size of its fixed part.
struct Kind(&'static [u8; 4], u64);

const FILE_HEADER: Kind = Kind(b"PK\x03\x04", 30);
const DIRECTORY_ENTRY: Kind = Kind(b"PK\x01\x02", 46);
const ZIP64_END: Kind = Kind(b"PK\x06\x06", 56);
const ZIP64_LOCATOR: Kind = Kind(b"PK\x06\x07", 20);
const END: Kind = Kind(b"PK\x05\x06", 22);

pub(super) struct Entry {
    is_encrypted: bool,
    method: u64,
    crc: u64,
    packed_bytes: u64,
    offset: u64,
}

/// The contents of an entry. Their CRC is compared at the end.
pub(super) struct Contents<'a> {
    reader: CrcReader<Box<dyn Read + 'a>>,
    crc: u64,
}

pub(super) fn entries(archive: &File) -> io::Result<Vec<Entry>> {
    let (count, mut at) = find_directory(archive)?;
    if count > ENTRIES_MAX {
        return Err(io::Error::other(format!(
            "the ZIP archive has more than {ENTRIES_MAX} files"
        )));
    }
    let next = |_| {
        let fixed = DIRECTORY_ENTRY.read(archive, at)?;
        let [name, extra, comment] = [28, 30, 32].map(|at| number(&fixed[at..at + 2]));
        let fields = read(archive, at + DIRECTORY_ENTRY.1 + name, extra)?;
        at += DIRECTORY_ENTRY.1 + name + extra + comment;
        // The field has those of the unpacked size, the packed size and the offset that need 64 bits.
        let mut wide = zip64_field(&fields).unwrap_or_default().chunks(8);
        let [_, packed_bytes, offset] = [24, 20, 42].map(|at| match &fixed[at..at + 4] {
            full @ [0xff, 0xff, 0xff, 0xff] => number(wide.next().unwrap_or(full)),
            narrow => number(narrow),
        });
        Ok(Entry {
            is_encrypted: fixed[8] & 1 == 1,
            method: number(&fixed[10..12]),
            crc: number(&fixed[16..20]),
            packed_bytes,
            offset,
        })
    };
    (0..count).map(next).collect()
}

impl Entry {
    /// Moves the position of the archive, so only one entry can be read at a time.
    pub(super) fn open<'a>(&self, mut archive: &'a File) -> io::Result<Contents<'a>> {
        let header = FILE_HEADER.read(archive, self.offset)?;
        let name_and_extra = number(&header[26..28]) + number(&header[28..30]);
        archive.seek(SeekFrom::Start(
            self.offset + FILE_HEADER.1 + name_and_extra,
        ))?;
        let packed = archive.take(self.packed_bytes);
        let reader: Box<dyn Read> = match self.method {
            _ if self.is_encrypted => return Err(io::Error::other("the ZIP archive is encrypted")),
            STORED => Box::new(packed),
            DEFLATED => Box::new(DeflateDecoder::new(packed)),
            _ => {
                return Err(io::Error::other(
                    "the ZIP archive uses another method than deflate",
                ));
            }
        };
        Ok(Contents {
            reader: CrcReader::new(reader),
            crc: self.crc,
        })
    }
}

impl Read for Contents<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.reader.read(buffer)? {
            0 if !buffer.is_empty() && u64::from(self.reader.crc().sum()) != self.crc => {
                Err(damaged())
            }
            bytes => Ok(bytes),
        }
    }
}

impl Kind {
    fn read(&self, archive: &File, at: u64) -> io::Result<Vec<u8>> {
        let record = read(archive, at, self.1)?;
        record
            .starts_with(self.0)
            .then_some(record)
            .ok_or_else(damaged)
    }
}

/// Returns the number of entries, and the offset of the first one.
fn find_directory(archive: &File) -> io::Result<(u64, u64)> {
    let bytes = archive.metadata()?.len();
    // A comment may follow the last record.
    let tail_at = bytes.saturating_sub(END.1 + u64::from(u16::MAX));
    let tail = read(archive, tail_at, bytes - tail_at)?;
    let found = (tail.windows(END.1 as usize)).rposition(|it| it.starts_with(END.0));
    let end_at = tail_at + found.ok_or_else(damaged)? as u64;
    if let Ok(locator) = ZIP64_LOCATOR.read(archive, end_at.saturating_sub(ZIP64_LOCATOR.1)) {
        let end = ZIP64_END.read(archive, number(&locator[8..16]))?;
        return Ok((number(&end[32..40]), number(&end[48..56])));
    }
    let end = END.read(archive, end_at)?;
    Ok((number(&end[10..12]), number(&end[16..20])))
}

fn zip64_field(mut fields: &[u8]) -> Option<&[u8]> {
    loop {
        let (header, rest) = fields.split_at_checked(4)?;
        let (field, rest) = rest.split_at_checked(number(&header[2..]) as usize)?;
        if number(&header[..2]) == ZIP64_FIELD {
            return Some(field);
        }
        fields = rest;
    }
}

fn read(archive: &File, at: u64, bytes: u64) -> io::Result<Vec<u8>> {
    if at.saturating_add(bytes) > archive.metadata()?.len() {
        return Err(damaged());
    }
    let mut buffer = vec![0; bytes as usize];
    archive.read_exact_at(&mut buffer, at).map(|()| buffer)
}

/// Decodes up to eight little-endian bytes.
fn number(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .rfold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn damaged() -> io::Error {
    io::Error::other("the ZIP archive is truncated or damaged")
}
