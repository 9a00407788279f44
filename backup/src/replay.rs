//! Fetches a base and its changes, and turns them into the cluster's data at one moment.

mod fetch;
mod kinship;
mod survey;

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::{BufReader, Seek, Write};

use anyhow::{Context, Result};
use crc32c::crc32c_append;
use raftery_etcd_file::{Contents, EtcdFile, Lease, Put, Record, SnapshotWriter};
use raftery_import::Obstacle;

pub(crate) use self::fetch::{Fetched, Pieces, collect, fetch};
pub(crate) use self::survey::Survey;
use crate::client::Hash;
use crate::fault::Fault;
use crate::format::{Piece, read_frame};
use crate::workplace::{Unit, Workplace};

/// The time to live of a lease that had ended before the backup could ask for it.
const UNKNOWN_TTL_SECONDS: i64 = 60;
const RECORDS_PER_REPORT: usize = 1_024;

/// The numbers of things in a snapshot.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Written {
    pub(crate) keys: u64,
    pub(crate) leases: u64,
}

impl Fetched {
    /// Writes a snapshot that is compacted at `compact`. With `raised`, it has that revision, and is compacted there.
    pub(crate) fn write(
        &self,
        place: &Workplace,
        compact: i64,
        raised: Option<i64>,
        out: &mut dyn FnMut(&[u8]) -> Result<()>,
    ) -> Result<Written> {
        place.wait("Finding the newest writes");
        let survey = Survey::of(place, self.records()?, compact, self.base_revision)?;
        let bump = raised.map(|revision| Record {
            revision,
            sub: 0,
            key: [][..].into(),
            put: Some(Put::default()),
        });
        let (mut named, mut keys) = (BTreeSet::new(), 0);
        let mut pass = |writer: &mut SnapshotWriter, is_first: bool| {
            for (at, record) in self.records()?.enumerate() {
                let record = record?;
                if is_first && survey.is_visible_at_end(at) && !record.key.is_empty() {
                    named.extend(
                        record
                            .put
                            .as_ref()
                            .map(|put| put.lease)
                            .filter(|id| *id != 0),
                    );
                    keys += 1;
                }
                let is_dropped =
                    raised.is_some() && (record.put.is_none() || record.key.is_empty());
                if (record.revision > compact || survey.survives_compaction(at)) && !is_dropped {
                    let (key, value) = record.encode();
                    writer.push(&key, &value);
                    out(&writer.take())?;
                }
                if at.is_multiple_of(RECORDS_PER_REPORT) {
                    let done = at + if is_first { 0 } else { survey.count };
                    place.report(
                        "Writing the snapshot",
                        Unit::Steps,
                        done as u64,
                        2 * survey.count as u64,
                    );
                }
            }
            if let Some((key, value)) = bump.as_ref().map(Record::encode) {
                writer.push(&key, &value);
            }
            let leases = self.leases(&named)?;
            anyhow::Ok(Contents {
                compact_revision: raised.unwrap_or(compact),
                index: 1,
                term: 1,
                leases,
                users: self.users.clone(),
            })
        };
        let mut writer = SnapshotWriter::measuring();
        let contents = pass(&mut writer, true)?;
        let mut writer = SnapshotWriter::new(writer.finish(&contents).0);
        pass(&mut writer, false)?;
        let (_, rest, checksum) = writer.finish(&contents);
        out(&rest)?;
        out(&checksum)?;
        Ok(Written {
            keys,
            leases: contents.leases.len() as u64,
        })
    }

    /// Like [`Fetched::write`], into a temporary file.
    pub(crate) fn into_file(self, place: &Workplace, compact: i64) -> Result<(EtcdFile, Written)> {
        let mut file = place.file()?;
        let mut out = |bytes: &[u8]| file.write_all(bytes).with_context(|| place.cannot_write());
        let written = self.write(place, compact, None, &mut out)?;
        Ok((EtcdFile::from_file(file, place.dir())?, written))
    }

    /// Restores a snapshot, and compares its hash with the cluster's.
    pub(crate) fn compare(self, place: &Workplace, expected: Hash) -> Result<()> {
        let (base, revision) = (self.base_revision, self.revision);
        let (file, _) = self.into_file(place, expected.compact_revision)?;
        place.wait("Hashing the snapshot");
        match hash_kv(place, &file)? {
            hash if hash == expected.hash => Ok(()),
            hash => Err(Fault::Mismatch(format!(
                "a restore from the base of revision {base} to revision {revision} has the hash {hash}, but the cluster had {}",
                expected.hash
            ))
            .into()),
        }
    }

    /// Returns what keeps a cluster of Raftery from importing some of these revisions.
    pub(crate) fn obstacles(&self) -> Result<Vec<Obstacle>> {
        let mut found = Obstacle::of_records(self.records()?)?;
        found.extend(Obstacle::of_leases(self.base.leases().count()));
        found.extend(Obstacle::of_users(&self.users));
        Ok(found)
    }

    /// Returns all writes, oldest first. Only one such iterator may be in use at a time.
    fn records(&self) -> Result<impl Iterator<Item = Result<Record>>> {
        let mut changes: &File = &self.changes;
        changes.rewind()?;
        let (mut changes, mut current) = (BufReader::new(changes), Piece::default().into_records());
        let changes = std::iter::from_fn(move || {
            loop {
                if let Some(record) = current.next() {
                    return Some(Ok(record));
                }
                match read_frame::<Piece>(&mut changes).transpose()? {
                    Ok(piece) => current = piece.into_records(),
                    Err(error) => return Some(Err(error.into())),
                }
            }
        });
        let all = self.base.records().map(|record| Ok(record?)).chain(changes);
        Ok(
            all.filter(|record: &Result<Record>| match (record, &self.selection) {
                (Ok(record), Some(selection)) => selection.contains(&record.key),
                (Err(_), _) | (_, None) => true,
            }),
        )
    }

    /// Returns the leases that keys name. A watch doesn't show when a lease without keys begins or ends.
    fn leases(&self, named: &BTreeSet<i64>) -> Result<Vec<Lease>> {
        let mut ttls = HashMap::new();
        for lease in self.base.leases() {
            let lease = lease?;
            ttls.insert(lease.id, lease.ttl_seconds);
        }
        let lease = |&id: &i64| {
            let ttl_seconds = match (self.lease_ttls.get(&id), ttls.get(&id)) {
                (Some(&ttl @ 1..), _) | (_, Some(&ttl)) => ttl,
                (Some(_), None) => UNKNOWN_TTL_SECONDS,
                // The cluster itself lacked it.
                (None, None) => return None,
            };
            Some(Lease { id, ttl_seconds })
        };
        Ok(named.iter().filter_map(lease).collect())
    }
}

/// Returns the HashKV of an etcd that serves this snapshot, at its newest revision.
fn hash_kv(place: &Workplace, file: &EtcdFile) -> Result<u32> {
    let compact = file.compact_revision()?;
    let survey = Survey::of(
        place,
        file.records().map(|record| Ok(record?)),
        compact,
        i64::MAX,
    )?;
    let mut hash = crc32c_append(0, b"key");
    for (at, record) in file.records().enumerate() {
        let record = record?;
        // etcd treats an empty list of visible writes like a missing one.
        let is_kept =
            survey.is_visible_at_end(at) || (!survey.has_visible_key && record.put.is_some());
        if record.revision > compact || is_kept {
            let (key, value) = record.encode();
            hash = crc32c_append(crc32c_append(hash, &key), &value);
        }
    }
    Ok(hash)
}
