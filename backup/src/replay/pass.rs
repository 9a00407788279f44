//! Reads all writes of a chain, and says which of them count.
//!
//! ```text
//! runtime: downloads ──> a thread: decrypts, decompresses, decodes ──> the caller's thread: filters, hashes
//! ```

use std::sync::mpsc::{SyncSender, sync_channel};

use anyhow::{Context, Result, anyhow, bail, ensure};
use raftery_etcd_file::Record;

use super::fetch::{CHANGES_AHEAD_BYTES, Fetched};
use crate::downloads::Part;
use crate::format;
use crate::survey::Survey;
use crate::workplace::{ReportingReader, Unit, Workplace};

const BATCH_BYTES: usize = 256 << 10;
const BATCHES_AHEAD: usize = 2;

pub(super) struct Write {
    pub(super) record: Record,
    /// The write is the last one of its key, and a put.
    pub(super) is_visible: bool,
    /// The write remains after a compaction at [`Fetched::compacted_at`].
    pub(super) is_kept: bool,
}

type Items<'a, T> = &'a mut dyn Iterator<Item = Result<T>>;

impl Fetched {
    /// Prepares passes without history. Usually this reads nothing.
    pub(crate) fn drop_history(&mut self, place: &Workplace) -> Result<()> {
        if self.changes.keys.is_some() && self.selection.is_none() {
            return Ok(());
        }
        self.compact(place, |it| Ok(it.revision))
    }

    /// Prepares passes with the history that the cluster had.
    pub(crate) fn keep_history(&mut self, place: &Workplace) -> Result<()> {
        self.compact(place, |it| {
            Ok(it.compact_revision.max(it.base.compact_revision()?))
        })
    }

    /// Prepares passes for any compact revision, by reading all writes.
    pub(crate) fn compact(
        &mut self,
        place: &Workplace,
        at: impl Fn(&Self) -> Result<i64>,
    ) -> Result<()> {
        self.changes.keys = None;
        self.base.expect_several_reads(place);
        self.survey = Some((self.take_survey(place, || at(self))?, at(self)?));
        Ok(())
    }

    pub(crate) fn compacted_at(&self) -> i64 {
        self.survey.as_ref().map_or(self.revision, |(_, at)| *at)
    }

    /// Gives all writes to `read`, oldest first, which must take them all or fail. They are known to be the cluster's
    /// only if this succeeds.
    pub(super) fn pass<T>(
        &self,
        place: &Workplace,
        label: &'static str,
        read: impl FnOnce(Items<'_, Write>) -> Result<T>,
    ) -> Result<T> {
        let Some((survey, compact)) = &self.survey else {
            return self.pass_by_bitmap(place, label, read);
        };
        let mut count = 0;
        let mut mark = |record: Record| {
            count += 1;
            Write {
                is_visible: survey.is_visible_at_end(count - 1),
                is_kept: record.revision > *compact || survey.surviving.get(count - 1),
                record,
            }
        };
        let result = self.records(place, label, |all| {
            read(&mut all.map(|it| it.map(&mut mark)))
        })?;
        ensure_unchanged(count == survey.surviving.len()).map(|()| result)
    }

    fn pass_by_bitmap<T>(
        &self,
        place: &Workplace,
        label: &'static str,
        read: impl FnOnce(Items<'_, Write>) -> Result<T>,
    ) -> Result<T> {
        let both = self.base.surviving.as_ref().zip(self.changes.keys.as_ref());
        let (surviving, changed) = both.context("the backup has not been surveyed")?;
        let (mut in_base, mut in_changes, mut found, mut all_follow) = (0, 0, 0, true);
        let mut is_newest = |record: &Record| {
            if record.revision > self.base.revision {
                in_changes += 1;
                return changed.newest.get(in_changes - 1);
            }
            in_base += 1;
            if !surviving.get(in_base - 1) {
                return false;
            }
            let changes = changed.get(&record.key);
            if let Some((changes, put)) = changes.zip(record.put.as_ref()) {
                found += 1;
                all_follow &= changes.follow(put.version);
            }
            changes.is_none()
        };
        let mut mark = |record: Record| {
            let (is_newest, is_put) = (is_newest(&record), record.put.is_some());
            Write {
                is_visible: is_newest && is_put,
                is_kept: is_newest && (is_put || record.revision == self.revision),
                record,
            }
        };
        let result = self.records(place, label, |all| {
            read(&mut all.map(|it| it.map(&mut mark)))
        })?;
        if !all_follow || found != changed.expected_in_base || in_base != surviving.len() {
            // If a write is missing, the survey fails with its revision.
            self.take_survey(place, || Ok(self.revision))?;
            bail!(self.base.damaged("its bitmap doesn't match its writes"));
        }
        ensure_unchanged(in_changes == changed.newest.len()).map(|()| result)
    }

    fn take_survey(
        &self,
        place: &Workplace,
        compact: impl FnOnce() -> Result<i64>,
    ) -> Result<Survey> {
        self.records(place, "Finding the newest writes", |all| {
            Survey::of(place, all, compact, self.base.revision)
        })
    }

    fn records<T>(
        &self,
        place: &Workplace,
        label: &'static str,
        read: impl FnOnce(Items<'_, Record>) -> Result<T>,
    ) -> Result<T> {
        let (sender, batches) = sync_channel(BATCHES_AHEAD);
        let decode = move || {
            if let Err(error) = self.decode(place, label, &sender) {
                // Ignore a reader that has left.
                let _ = sender.send(vec![Err(error)]);
            }
        };
        let is_selected = |record: &Result<Record>| match (record, &self.selection) {
            (Ok(record), Some(selection)) => {
                selection.note(&record.key);
                selection.contains(&record.key)
            }
            (Err(_), _) | (_, None) => true,
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().spawn_scoped(scope, decode);
            thread.context("cannot start a thread")?;
            read(&mut batches.into_iter().flatten().filter(is_selected))
        })
    }

    fn decode(
        &self,
        place: &Workplace,
        label: &'static str,
        batches: &SyncSender<Vec<Result<Record>>>,
    ) -> Result<()> {
        let send = |batch| {
            batches
                .send(batch)
                .map_err(|_| anyhow!("the reader has left"))
        };
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let mut push = |record: Record| {
            bytes += record.bytes() + size_of::<Record>();
            batch.push(Ok(record));
            if bytes < BATCH_BYTES {
                return Ok(());
            }
            bytes = 0;
            send(std::mem::take(&mut batch))
        };
        let total = self.objects().map(|it| it.bytes).sum();
        let report = |done| place.report(label, Unit::Bytes, done, total);
        self.base.read_reporting(place, &report, &mut push)?;

        let (objects, downloads) = (&self.changes.objects, &self.changes.downloads);
        let contents = downloads.read(
            objects.iter().copied().map(Part::whole),
            CHANGES_AHEAD_BYTES,
        );
        let (mut done, mut reached) = (self.base.object.bytes, self.base.revision);
        for (object, sealed) in objects.iter().zip(contents) {
            place.ensure_wanted()?;
            let (name, sealed, wanted) = (object.name, sealed?, reached + 1..=self.revision);
            let input = ReportingReader {
                input: &sealed[..],
                done,
                report: &report,
            };
            let plain = downloads.bucket.keys.open(name, input)?;
            format::read_object(name, plain, |piece| match wanted.contains(&piece.number) {
                true => piece.into_records().try_for_each(&mut push),
                false => Ok(()),
            })?;
            (done, reached) = (done + object.bytes, name.kind.revision().unwrap_or(reached));
        }
        report(total);
        send(batch)
    }
}

fn ensure_unchanged(has_same_writes: bool) -> Result<()> {
    ensure!(
        has_same_writes,
        "an object was replaced while it was read; run the command again"
    );
    Ok(())
}
