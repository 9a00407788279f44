//! Compares a restored revision with a later snapshot of a cluster, which may have compacted that revision.

use std::collections::HashSet;
use std::hash::{BuildHasher, RandomState};

use anyhow::Result;
use raftery_etcd_file::{EtcdFile, Record};

use super::fetch::Fetched;
use super::survey::Survey;
use crate::catalog::Kinship;
use crate::workplace::Workplace;

/// So many keys that have changed since are checked for their creation.
const CHANGED_KEYS_MAX: usize = 100_000;

impl Fetched {
    /// Each key that the cluster had at this revision, as far as it still shows them, must be ours. A compaction
    /// hides the keys that were deleted since, so at least one must be left as proof.
    pub(crate) fn kinship(&self, place: &Workplace, snapshot: &EtcdFile) -> Result<Kinship> {
        place.wait("Comparing the cluster with the backup");
        let is_whole = snapshot.compact_revision()? <= self.revision;
        let hasher = RandomState::new();
        let creation = |it: &Record| {
            let put = it
                .put
                .as_ref()
                .filter(|put| put.create_revision <= self.revision)?;
            Some(hasher.hash_one((&it.key, put.create_revision)))
        };
        let mut changed = HashSet::new();
        for record in snapshot.records() {
            let record = record?;
            if record.revision > self.revision && record.key.is_empty() {
                // A restore has raised the revision.
                return Ok(Kinship::Differs);
            }
            if record.revision > self.revision && changed.len() < CHANGED_KEYS_MAX {
                changed.extend(creation(&record));
            }
        }
        let until_then = || {
            let records = snapshot.records().map(|record| anyhow::Ok(record?));
            Ok(records.take_while(|it| !it.as_ref().is_ok_and(|it| it.revision > self.revision)))
        };
        let mut theirs = visible(place, until_then)?;
        let (mut next, mut lacks_any) = (theirs.next().transpose()?, false);
        let has_proof = next.is_some() || !changed.is_empty();
        for ours in visible(place, || self.records())? {
            let ours = ours?;
            changed.remove(&creation(&ours).unwrap_or_default());
            match next.as_ref() == Some(&ours) {
                true => next = theirs.next().transpose()?,
                false => lacks_any = true,
            }
        }
        Ok(
            if next.is_some() || !changed.is_empty() || (is_whole && lacks_any) {
                Kinship::Differs
            } else if is_whole {
                Kinship::Continues
            } else if has_proof || !lacks_any {
                Kinship::Skips
            } else {
                Kinship::Unknown
            },
        )
    }
}

/// Returns the last put of each key that exists at the end, oldest first.
fn visible<I: Iterator<Item = Result<Record>>>(
    place: &Workplace,
    records: impl Fn() -> Result<I>,
) -> Result<impl Iterator<Item = Result<Record>>> {
    let survey = Survey::of(place, records()?, -1, i64::MAX)?;
    let is_hidden = move |at, it: &Record| !survey.is_visible_at_end(at) || it.key.is_empty();
    let kept = records()?
        .enumerate()
        .filter(move |(at, it)| !it.as_ref().is_ok_and(|it| is_hidden(*at, it)));
    Ok(kept.map(|(_, record)| record))
}
