//! The record of a lineage: which of its documents were deleted on purpose, and which have a doubtful date.
//!
//! One wrong clock must not make a document look older than it is. That takes two bounds:
//! - The present is no earlier than the earliest clock says.
//! - A batch was made no later than the latest clock said at its export. The record keeps that time unless all
//!   clocks confirmed the batch's own date.
//!
//! A batch expires when a retention lies between these two, and all batches before it have expired.

use std::ops::RangeInclusive;
use std::time::Duration;

use mongodb::bson::{DateTime, Document, doc, serialize_to_document};
use mongodb::options::ReadConcern;
use serde::{Deserialize, Serialize};

use crate::archive::Archive;
use crate::clocks::Clocks;
use crate::error::ExportError;

/// Name of the collection with one record for each lineage.
pub const LINEAGES_COLLECTION: &str = "lineages";
/// Times of export are rounded up to this fraction of the retention, which limits their number.
const STEPS_PER_RETENTION: i64 = 64;
const STEP_MS_MAX: i64 = 86_400_000;
/// As `dropped_before_index`, it stands for all that an earlier lineage had then. Its cluster may have written more since.
pub(crate) const WHOLE_LINEAGE: i64 = i64::MAX;

/// A document of [`LINEAGES_COLLECTION`]. The fields are documented in docs/reference/ledger.md.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    pub(crate) expired_before: Option<DateTime>,
    pub(crate) dropped_before_index: i64,
    pub(crate) misdated: Vec<Misdated>,
    pub(crate) abandoned: Vec<String>,
}

/// Batches whose dates some clock contradicted at their export.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Misdated {
    first_index: i64,
    last_index: i64,
    exported_by: DateTime,
}

impl Record {
    /// Takes back the times that lie in the future by every clock.
    pub(crate) fn correct(&mut self, clocks: &Clocks) {
        if self.expired_before > Some(clocks.latest()) {
            self.expired_before = Some(DateTime::from_millis(0));
        }
        for it in &mut self.misdated {
            if it.exported_by.timestamp_millis() > clocks.latest_ms.saturating_add(STEP_MS_MAX) {
                it.exported_by = clocks.latest();
            }
        }
    }

    /// Prepares for the export of new batches with these Raft indexes and dates.
    pub(crate) fn admit(
        &mut self,
        indexes: RangeInclusive<i64>,
        dates: &[DateTime],
        clocks: &Clocks,
        retention: Option<Duration>,
    ) {
        self.correct(clocks);
        // A cluster that has gone back uses indexes again. What let their earlier batches go must not apply.
        let (first_index, last_index) = indexes.into_inner();
        if self.dropped_before_index != WHOLE_LINEAGE {
            self.dropped_before_index = self.dropped_before_index.min(first_index);
        }
        for it in &mut self.misdated {
            it.last_index = it.last_index.min(first_index - 1);
        }
        if dates.iter().all(|at| clocks.confirm(*at)) {
            return;
        }
        let retention_ms = retention.and_then(|it| i64::try_from(it.as_millis()).ok());
        let spread_ms = clocks.latest_ms.saturating_sub(clocks.earliest_ms);
        let step_ms = retention_ms.unwrap_or(i64::MAX).max(spread_ms) / STEPS_PER_RETENTION;
        match self.misdated.last_mut() {
            Some(it) if it.exported_by >= clocks.latest() => {
                (it.first_index, it.last_index) = (it.first_index.min(first_index), last_index);
            }
            Some(_) | None => self.misdated.push(Misdated {
                first_index,
                last_index,
                exported_by: DateTime::from_millis(
                    clocks.latest_ms.saturating_add(step_ms.min(STEP_MS_MAX)),
                ),
            }),
        }
    }

    /// Returns the Raft indexes of the batches whose own dates decide whether they are from before `cutoff`. Earlier
    /// batches are, and later ones are not.
    pub(crate) fn undecided(&self, cutoff: DateTime) -> RangeInclusive<i64> {
        let (mut first, mut last) = (0, i64::MAX);
        for it in &self.misdated {
            if it.exported_by < cutoff {
                first = first.max(it.last_index.saturating_add(1));
            } else {
                last = last.min(it.first_index - 1);
            }
        }
        first..=last
    }

    /// Call this when no batch from before `cutoff` is left.
    pub(crate) fn forget_before(&mut self, cutoff: DateTime) {
        self.misdated.retain(|it| it.exported_by >= cutoff);
    }
}

impl Archive {
    pub(crate) async fn record(&self, lineage: &str) -> Result<Record, ExportError> {
        let records = self.collection(LINEAGES_COLLECTION).clone_with_type();
        let find = records.find_one(doc! { "_id": lineage });
        let found = self.run(find.read_concern(ReadConcern::majority())).await?;
        Ok(found.unwrap_or_default())
    }

    /// Returns the changed record once it is durable. Writes only the fields that have changed.
    pub(crate) async fn change_record(
        &self,
        lineage: &str,
        change: impl FnOnce(&mut Record),
    ) -> Result<Record, ExportError> {
        let encode = |it: &Record| serialize_to_document(it).expect("a record always encodes");
        let mut record = self.record(lineage).await?;
        let old = encode(&record);
        change(&mut record);
        let changed = encode(&record).into_iter();
        let changed: Document =
            (changed.filter(|(name, value)| old.get(name) != Some(value))).collect();
        if !changed.is_empty() {
            let records = self.collection(LINEAGES_COLLECTION);
            let update = records.update_one(doc! { "_id": lineage }, doc! { "$set": changed });
            let update = update.upsert(true).write_concern(self.durable().await?);
            self.run(update).await?;
        }
        Ok(record)
    }

    /// Records that documents of a lineage may be missing if they are older than `time`.
    pub(crate) async fn record_expiry(
        &self,
        lineage: &str,
        time: DateTime,
    ) -> Result<(), ExportError> {
        let raise = |it: &mut Record| it.expired_before = it.expired_before.max(Some(time));
        self.change_record(lineage, raise).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const DAY_MS: i64 = 24 * HOUR_MS;
    const RETENTION: Duration = Duration::from_hours(30 * 24);

    /// Exports a batch each hour for 150 days, while the leader's clock and another one are wrong during `fault`.
    /// Returns the least and the greatest age in hours at which a batch has expired.
    fn ages(leader_days: i64, other_days: i64, fault: &RangeInclusive<i64>) -> (i64, i64) {
        let (mut record, mut dates, mut ages) = (Record::default(), Vec::new(), Vec::new());
        for hour in 0..150 * 24 {
            let error = |days: i64| i64::from(fault.contains(&(hour / 24))) * days * DAY_MS;
            let (own, other) = (error(leader_days), error(other_days));
            let now = 20_000 * DAY_MS + hour * HOUR_MS;
            let at = DateTime::from_millis(now + own);
            let clocks = Clocks::new(now + own, &[now + other, now].map(|ms| (String::new(), ms)));
            record.admit(hour..=hour, &[at], &clocks, Some(RETENTION));
            dates.push(at);
            let cutoff = clocks.before(RETENTION);
            let (first, last) = record.undecided(cutoff).into_inner();
            while let oldest = ages.len() as i64
                && oldest <= last
                && (oldest < first || dates[ages.len()] < cutoff)
            {
                ages.push(hour - oldest);
            }
            record.forget_before(cutoff);
            assert!(record.misdated.len() < 200);
        }
        assert_eq!(record.misdated, []);
        (*ages.iter().min().unwrap(), *ages.iter().max().unwrap())
    }

    #[test]
    fn a_wrong_clock_only_delays_the_expiry() {
        assert_eq!(ages(0, 0, &(0..=0)), (721, 721));
        for days in [-4_000, -40, -10, 10, 40, 4_000] {
            for (leader, other) in [(days, 0), (0, days), (days, days)] {
                for fault in [0..=0, 0..=45, 35..=36] {
                    let (least, greatest) = ages(leader, other, &fault);
                    let case = format!("{leader} {other} {fault:?}: {least} to {greatest}");
                    let limit = 24 * (30 + fault.count() as i64 + 2);
                    assert!(least > 720 && greatest <= limit, "{case}");
                }
            }
        }
    }

    #[test]
    fn reused_indexes_are_neither_dropped_nor_released() {
        let date = |days: i64| DateTime::from_millis(days * DAY_MS);
        let admit = |record: &mut Record, indexes, at, now: i64| {
            let clocks = Clocks::new(now * DAY_MS, &[]);
            record.admit(indexes, &[date(at)], &clocks, None);
        };
        let mut record = Record::default();
        admit(&mut record, 10..=900, 0, 5);
        (record.dropped_before_index, record.expired_before) = (800, Some(date(60)));
        admit(&mut record, 500..=510, 50, 50);
        assert_eq!(record.undecided(date(20)), 500..=i64::MAX);
        assert_eq!(record.dropped_before_index, 500);
        assert_eq!(record.expired_before, Some(date(0)));
    }
}
