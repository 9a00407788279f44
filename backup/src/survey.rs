//! Finds the newest write of each key, in memory that hardly grows with the number of keys.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{BufReader, BufWriter, Read, Seek, Write};

use anyhow::{Context, Result};
use raftery_etcd_file::Record;

use crate::fault::Fault;
use crate::format::Bitmap;
use crate::workplace::Workplace;

/// The keys are spread over so many files. Only those of one file are in memory at a time.
const PARTITIONS: usize = 64;
/// Takes the place of a version.
const DELETED: i64 = -1;

/// Two halves of a key's hash, and a write's position, revision and version.
type Entry = [i64; 5];

/// Two bits for each write, by its position among all writes.
#[derive(Default)]
pub(crate) struct Survey {
    visible: Bitmap,
    /// The writes up to the compact revision that etcd keeps.
    pub(crate) surviving: Bitmap,
}

/// The writes of one key that matter so far.
#[derive(Default)]
struct Newest {
    /// The position and the version of the last write, if it is a put.
    put: Option<(usize, i64)>,
    survivor: Option<usize>,
}

impl Survey {
    /// Also checks that each write after the revision `checked_after` follows from the previous one of its key.
    /// `compact` is called after the last record, because a base has its compact revision at the end.
    pub(crate) fn of(
        place: &Workplace,
        records: impl Iterator<Item = Result<Record>>,
        compact: impl FnOnce() -> Result<i64>,
        checked_after: i64,
    ) -> Result<Self> {
        let files = (0..PARTITIONS).map(|_| Ok((BufWriter::new(place.file()?), 0_u64)));
        let mut files = files.collect::<Result<Vec<_>>>()?;
        let (hashers, mut survey) = ([RandomState::new(), RandomState::new()], Self::default());
        for record in records {
            let record = record?;
            let [a, b] = hashers
                .each_ref()
                .map(|it| it.hash_one(&record.key).cast_signed());
            let version = record.put.map_or(DELETED, |put| put.version);
            let entry: Entry = [a, b, survey.visible.len() as i64, record.revision, version];
            let (file, entries) = &mut files[a as usize % PARTITIONS];
            file.write_all(entry.map(i64::to_le_bytes).as_flattened())
                .with_context(|| place.cannot_write())?;
            *entries += 1;
            survey.visible.push(false);
        }
        let compact = compact()?;
        survey.surviving = survey.visible.clone();
        for (mut file, entries) in files {
            file.rewind().with_context(|| place.cannot_write())?;
            survey.add_partition(
                BufReader::new(file.into_inner()?),
                entries,
                compact,
                checked_after,
            )?;
        }
        Ok(survey)
    }

    pub(crate) fn is_visible_at_end(&self, at: usize) -> bool {
        self.visible.get(at)
    }

    fn add_partition(
        &mut self,
        mut file: impl Read,
        entries: u64,
        compact: i64,
        checked_after: i64,
    ) -> Result<()> {
        let mut keys: HashMap<[i64; 2], Newest> = HashMap::new();
        for _ in 0..entries {
            let mut entry = [[0; 8]; 5];
            file.read_exact(entry.as_flattened_mut())?;
            let [a, b, at, revision, version]: Entry = entry.map(i64::from_le_bytes);
            let (newest, at) = (keys.entry([a, b]).or_default(), at as usize);
            let follows = match (newest.put, version) {
                (previous, DELETED) => previous.is_some(),
                (previous, _) => version - 1 == previous.map_or(0, |(_, version)| version),
            };
            if revision > checked_after && !follows {
                let text = format!(
                    "a write at revision {revision} doesn't follow from the previous one of its key, so the backup lacks a write"
                );
                return Err(Fault::Mismatch(text).into());
            }
            newest.put = (version != DELETED).then_some((at, version));
            if revision <= compact {
                newest.survivor = (version != DELETED || revision == compact).then_some(at);
            }
        }
        for Newest { put, survivor } in keys.into_values() {
            if let Some((at, _)) = put {
                self.visible.set(at, true);
            }
            if let Some(at) = survivor {
                self.surviving.set(at, true);
            }
        }
        Ok(())
    }
}
