//! What the leader does in MongoDB besides writing: it keeps indexes, names, retention and free space.

use std::time::{Duration, Instant};

use mongodb::bson::{DateTime, doc};
use raftery_ledger::LedgerRow;

use crate::archive::Archive;
use crate::clocks::OtherClock;
use crate::document::{date, int64};
use crate::error::{ExportError, VOLUME_OF, with_causes};
use crate::indexes::IndexKeeper;
use crate::members::{MemberKeeper, Roster};
use crate::record::Record;
use crate::space::{Course, Space};

/// Space is measured after this time, or after this many intervals (about 2 MB with their verdicts).
const MEASURE_INTERVAL: Duration = Duration::from_secs(10);
const UNMEASURED_INTERVALS_MAX: u64 = 2_000;
/// After this time, the deletion of expired documents gives way to the export until the next check.
const EXPIRY_TIME_MAX: Duration = Duration::from_secs(2);

/// The upkeep over one connection.
#[derive(Debug)]
pub(crate) struct Upkeep {
    archive: Archive,
    retention: Option<Duration>,
    drops_oldest: bool,
    indexes: IndexKeeper,
    members: MemberKeeper,
    measured_at: Option<Instant>,
    unmeasured_intervals: u64,
    space_warning: Option<String>,
    expiry_warning: Option<String>,
}

impl Upkeep {
    pub(crate) async fn start(
        archive: &Archive,
        retention: Option<Duration>,
        drops_oldest: bool,
    ) -> Result<Self, ExportError> {
        // A record tells other clusters that this one needs no TTL index.
        let never = DateTime::from_millis(0);
        archive.record_expiry(archive.lineage(), never).await?;
        // A failure must not stop the export, since there may be room by now.
        if drops_oldest && let Err(error) = archive.finish_drops().await {
            let error = with_causes(&error);
            tracing::warn!(
                error,
                "cannot delete dropped documents; they will be deleted with the next ones"
            );
        }
        Ok(Self {
            archive: archive.clone(),
            retention,
            drops_oldest,
            indexes: IndexKeeper::start(archive.clone(), retention).await,
            members: MemberKeeper::Unread,
            measured_at: None,
            unmeasured_intervals: 0,
            space_warning: None,
            expiry_warning: None,
        })
    }

    /// Deletes documents that are older than the retention. A failure is only a warning.
    pub(crate) async fn expire(&mut self, others: &[OtherClock]) {
        if let Some(retention) = self.retention {
            let why = self.expire_older(retention, others).await;
            self.expiry_warning = why.unwrap_or_else(|error| {
                let why = with_causes(&error);
                Some(format!("expired documents are not deleted: {why}"))
            });
        }
    }

    /// Returns a warning if the clocks hold up the expiry.
    async fn expire_older(
        &self,
        retention: Duration,
        others: &[OtherClock],
    ) -> Result<Option<String>, ExportError> {
        // MongoDB may share the leader's clock. Before its first export, a new leader may not have heard another one.
        if others.is_empty() {
            let why = "expired documents are not deleted while the leader cannot read the clock of another member";
            return Ok(self.measured_at.map(|_| why.to_owned()));
        }
        let (started, clocks) = (Instant::now(), self.archive.clocks(others).await?);
        while self.archive.expire_some(retention, &clocks).await?
            && started.elapsed() < EXPIRY_TIME_MAX
        {}
        Ok(clocks.dissenter.map(|other| {
            format!("documents expire late, because the leader's clock differs from {other}; correct the wrong clock")
        }))
    }

    /// Prepares the lineage's record for new batches, see [`Record::admit`].
    pub(crate) async fn admit(
        &self,
        rows: &[LedgerRow],
        others: &[OtherClock],
    ) -> Result<(), ExportError> {
        let (Some(first), Some(last)) = (rows.first(), rows.last()) else {
            return Ok(());
        };
        let (archive, indexes) = (&self.archive, int64(first.index)..=int64(last.index));
        let clocks = archive.clocks(others).await?;
        let dates = Vec::from_iter(rows.iter().map(|row| date(row.batch.at_unix_ms)));
        let admit = |it: &mut Record| it.admit(indexes, &dates, &clocks, self.retention);
        let changed = archive.change_record(archive.lineage(), admit).await;
        changed.map(drop)
    }

    /// Returns when there is room for these batches. Drops the oldest if that is allowed and needed.
    pub(crate) async fn make_room(&mut self, rows: &[LedgerRow]) -> Result<(), ExportError> {
        let intervals = rows.iter().map(|row| row.batch.intervals.len() as u64);
        self.unmeasured_intervals += intervals.sum::<u64>();
        let is_recent = |at: Instant| at.elapsed() < MEASURE_INTERVAL;
        if self.measured_at.is_some_and(is_recent)
            && self.unmeasured_intervals < UNMEASURED_INTERVALS_MAX
        {
            return Ok(());
        }
        self.space_warning = match self.measure().await? {
            Some(space) => self.follow_course(space).await?,
            None => self.drops_oldest.then(|| {
                "MongoDB does not report its free space, so no documents are dropped to make room; set a retention"
                    .to_owned()
            }),
        };
        self.measured_at = Some(Instant::now());
        self.unmeasured_intervals = 0;
        Ok(())
    }

    /// See [`MemberKeeper::update`].
    pub(crate) async fn name_members(
        &mut self,
        roster: &Roster,
        rows: &[LedgerRow],
        is_caught_up: bool,
    ) {
        let update = self
            .members
            .update(&self.archive, roster, rows, is_caught_up);
        update.await;
    }

    /// Makes the next [`Upkeep::name_members`] try again after a failure, and restore lost names.
    pub(crate) fn recheck_members(&mut self) {
        self.members = MemberKeeper::Unread;
    }

    /// Returns what needs attention. The text contains no figure that keeps changing.
    pub(crate) fn warning(&self) -> Option<String> {
        let all = [
            self.space_warning.clone(),
            self.expiry_warning.clone(),
            self.indexes.warning(),
            self.members.warning(),
        ];
        let all: Vec<String> = all.into_iter().flatten().collect();
        (!all.is_empty()).then(|| all.join("; "))
    }

    async fn measure(&self) -> Result<Option<Space>, ExportError> {
        let command = doc! { "dbStats": 1, "freeStorage": 1 };
        let stats = self.archive.database().run_command(command);
        match self.archive.with_timeout(stats).await? {
            Ok(stats) => Ok(Space::from_stats(&stats)),
            // Hosted services may refuse the command.
            Err(error) if matches!(*error.kind, mongodb::error::ErrorKind::Command(_)) => Ok(None),
            Err(error) => Err(self.archive.convert_error(error)),
        }
    }

    async fn follow_course(&self, space: Space) -> Result<Option<String>, ExportError> {
        let total_mib = space.total_bytes >> 20;
        let remedy = if self.drops_oldest {
            "Dropping old documents can't make enough room. Enlarge the volume (of a managed \
             MongoDB: spec.ledger.mongodb.managed.storage.size), or remove other data from it"
        } else {
            "Enlarge the volume (of a managed MongoDB: spec.ledger.mongodb.managed.storage.size), \
             shorten the retention, or set spec.ledger.whenFull: DropOldest (--ledger-drop-oldest)"
        };
        let has_room = match space.course(self.drops_oldest) {
            Course::Export => true,
            Course::Warn => {
                return Ok(Some(format!(
                    "{VOLUME_OF} {total_mib} MiB has room for less than {} MiB of \
                     documents, after which the export pauses. {remedy}",
                    space.warning_bytes() >> 20
                )));
            }
            Course::Drop(factor) => {
                let intervals = factor * self.unmeasured_intervals;
                self.archive.drop_oldest(intervals).await?
            }
            Course::Stop => false,
        };
        if has_room {
            return Ok(None);
        }
        Err(ExportError::NearlyFull {
            total_mib,
            reserve_mib: space.reserve_bytes() >> 20,
            remedy,
        })
    }
}
