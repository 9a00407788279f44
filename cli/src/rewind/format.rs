//! Version 1 of rewind plans: a line with the version, and then records that are only ever appended.
//!
//! ```text
//! file:    "raftery rewind plan 1\n"  Change*  Summary  (State | Replayed | UndoStarted)*
//! record:  length  CRC-32C of the length  CRC-32C of the body  body in postcard     (numbers: 4 bytes, little-endian)
//! ```

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use crc32c::crc32c;
use serde::{Deserialize, Serialize};

use super::key_state::KeyState;

const MAGIC: &str = "raftery rewind plan ";
const VERSION: &str = "1";
const FIRST_LINE_BYTES_MAX: u64 = 32;
const HEAD_BYTES: u64 = 12;

#[derive(Serialize, Deserialize)]
pub(super) enum Record {
    Change(Change),
    Summary(Summary),
    /// The new state of the change with this position in the file.
    State(usize, KeyState),
    /// The states reflect the cluster's history up to this revision.
    Replayed(i64),
    UndoStarted,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) key: Bytes,
    /// That of the past key, if there is one.
    pub(super) create_revision: i64,
    pub(super) state: KeyState,
    /// The value of each side. `None` means that the key does not exist.
    pub(super) values: [Option<Bytes>; 2],
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) cluster_id: u64,
    pub(super) lineage: Option<u64>,
    pub(super) past_revision: i64,
    pub(super) preview_revision: i64,
    pub(super) prefixes: Vec<Vec<u8>>,
    pub(super) patterns: Vec<String>,
    /// The number of keys that differ, but had or have a lease.
    pub(super) leased_keys: u64,
    /// The numbers of keys that only `--exact` would reset and delete.
    pub(super) changed_keys: u64,
    pub(super) new_keys: u64,
    pub(super) has_kubernetes_objects: bool,
    /// The key of a namespace or CRD that Kubernetes was deleting at the preview, and its `mod_revision`.
    pub(super) terminating_namespace: Option<(Bytes, i64)>,
}

pub(super) fn write_version(mut file: &File) -> Result<()> {
    Ok(writeln!(file, "{MAGIC}{VERSION}")?)
}

/// Returns the offset of the first record.
pub(super) fn read_version(mut file: &File) -> Result<u64> {
    file.rewind()?;
    let mut line = Vec::new();
    BufReader::new(file.take(FIRST_LINE_BYTES_MAX)).read_until(b'\n', &mut line)?;
    let version = line.strip_prefix(MAGIC.as_bytes());
    let version = version.and_then(|it| it.strip_suffix(b"\n"));
    let version = String::from_utf8_lossy(version.context("it is not a rewind plan")?);
    ensure!(
        version == VERSION,
        "it has the format {version}, but this release reads only {VERSION}; use the release that wrote it"
    );
    Ok(line.len() as u64)
}

pub(super) fn encode(record: &Record) -> Result<Vec<u8>> {
    let body = postcard::to_vec(record)?;
    let length = u32::try_from(body.len())?.to_le_bytes();
    let checksums = [crc32c(&length), crc32c(&body)].map(u32::to_le_bytes);
    Ok([&length[..], checksums.as_flattened(), &body].concat())
}

/// Returns a record and the offset of the next one. Returns `None` at `end`, and for a last record that is torn.
pub(super) fn read(file: &File, offset: u64, end: u64) -> Result<Option<(Record, u64)>> {
    let mut next = offset + HEAD_BYTES;
    if next > end {
        return Ok(None);
    }
    let mut head = [[0; 4]; 3];
    file.read_exact_at(head.as_flattened_mut(), offset)?;
    let [length, length_checksum, checksum] = head.map(u32::from_le_bytes);
    if crc32c(&head[0]) == length_checksum {
        next += u64::from(length);
        if next > end {
            return Ok(None);
        }
        let mut body = vec![0; length as usize];
        file.read_exact_at(&mut body, offset + HEAD_BYTES)?;
        if crc32c(&body) == checksum {
            let record = postcard::from_bytes(&body);
            let record = record.with_context(|| format!("unknown record at offset {offset}"))?;
            return Ok(Some((record, next)));
        }
    }
    // After a power loss, a file can end in zeros.
    let mut rest = BufReader::new(file);
    rest.seek(SeekFrom::Start(next - 1))?;
    ensure!(
        rest.bytes().all(|byte| matches!(byte, Ok(0))),
        "checksum mismatch at offset {offset}; file left unchanged. Use a copy of it, or start a new rewind"
    );
    Ok(None)
}
