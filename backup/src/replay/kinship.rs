//! Compares a restored revision with a later snapshot of a cluster, which may have compacted that revision.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use anyhow::Result;
use raftery_etcd_file::{Buckets, EtcdFile, Record};

use super::fetch::Fetched;
use crate::catalog::Kinship;
use crate::survey::Survey;
use crate::workplace::Workplace;

/// So many keys that have changed since are checked for their creation and version.
const CHANGED_KEYS_MAX: usize = 100_000;
const COMPARING: &str = "Comparing the cluster with the backup";

impl Fetched {
    /// Each key that the cluster had at this revision, as far as it still shows them, must be ours. A compaction
    /// hides the keys that were deleted since, so at least one must be left as proof.
    pub(crate) fn kinship(mut self, place: &Workplace, snapshot: &EtcdFile) -> Result<Kinship> {
        self.drop_history(place)?;
        place.wait(COMPARING);
        let is_whole = snapshot.compact_revision()? <= self.revision;
        let hasher = RandomState::new();
        let creation = |it: &Record| {
            let put = it
                .put
                .as_ref()
                .filter(|put| put.create_revision <= self.revision)?;
            Some((
                hasher.hash_one((&it.key, put.create_revision)),
                put.create_revision,
                put.version,
            ))
        };
        let mut changed = HashMap::new();
        for record in snapshot.records() {
            let record = record?;
            if record.revision > self.revision && record.key.is_empty() {
                // A restore has raised the revision.
                return Ok(Kinship::Differs);
            }
            if record.revision > self.revision
                && changed.len() < CHANGED_KEYS_MAX
                && let Some((key, _, version)) = creation(&record)
            {
                changed.entry(key).or_insert(version);
            }
        }
        let until_then = || {
            let records = snapshot.records().map(|record| anyhow::Ok(record?));
            Ok(records.take_while(|it| !it.as_ref().is_ok_and(|it| it.revision > self.revision)))
        };
        let mut theirs = visible(place, until_then)?;
        let (mut next, mut lacks_any) = (theirs.next().transpose()?, false);
        // The newest revision that the cluster provably had, and the newest one whose key is gone.
        let (mut proven, mut vanished) = (0, 0);
        let mut went_back = false;
        self.restore(place, COMPARING, &mut |ours| {
            if ours.put.is_none() || ours.key.is_empty() {
                return Ok(());
            }
            let (key, created, version) = creation(&ours).unwrap_or_default();
            let is_same = next.as_ref() == Some(&ours);
            match changed.remove(&key) {
                Some(later) if later <= version => went_back = true,
                _ if is_same => (proven, next) = (ours.revision, theirs.next().transpose()?),
                Some(_) => proven = proven.max(created),
                None => vanished = ours.revision,
            }
            lacks_any |= !is_same;
            Ok(())
        })?;
        Ok(
            if went_back || next.is_some() || !changed.is_empty() || (is_whole && lacks_any) {
                Kinship::Differs
            } else if is_whole {
                Kinship::Continues
            } else if vanished <= proven {
                Kinship::Skips
            } else if proven > 0 {
                Kinship::Likely
            } else {
                Kinship::Differs
            },
        )
    }
}

/// Returns the last put of each key that exists at the end, oldest first.
fn visible<I: Iterator<Item = Result<Record>>>(
    place: &Workplace,
    records: impl Fn() -> Result<I>,
) -> Result<impl Iterator<Item = Result<Record>>> {
    let survey = Survey::of(place, records()?, || Ok(-1), i64::MAX)?;
    let is_hidden = move |at, it: &Record| !survey.is_visible_at_end(at) || it.key.is_empty();
    let kept = records()?
        .enumerate()
        .filter(move |(at, it)| !it.as_ref().is_ok_and(|it| is_hidden(*at, it)));
    Ok(kept.map(|(_, record)| record))
}
