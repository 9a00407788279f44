//! The task that exports batches while this node is the leader.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use raftery_ledger::LedgerRow;
use tokio::sync::watch;

use crate::archive::Archive;
use crate::clocks::OtherClock;
use crate::error::{DENIED, VOLUME_OF, with_causes};
use crate::expiry::Expiry;
use crate::exporter::Exporter;
use crate::fork::chains;
use crate::members::Roster;
use crate::tls::MongodbTls;
use crate::upkeep::Upkeep;

/// Batches exported at a time. With three members these are about 1,000 documents.
const ROUND_BATCHES_MAX: usize = 256;
/// Delay after the first failure. It doubles with each further failure.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// How often the loop checks whether MongoDB still has the exported documents. It also checks after
/// each connect.
const LOSS_CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The warning until the first batch of the ledger is exported. The operator knows this text.
const NOTHING_EXPORTED: &str = "MongoDB has not taken any documents yet";

/// Access to the replicated ledger: provides the batches and replicates the export cursor.
#[async_trait]
pub trait BatchSource: Send + Sync + 'static {
    /// Returns the first batches after the replicated export cursor, at most `max`. Waits until
    /// there is one. Must be cancel-safe.
    ///
    /// # Errors
    /// If the batches can't be read from the disk.
    async fn next_batches(&self, max: usize) -> Result<Batches, ReadError>;

    /// Moves the export cursor to `index` with a log entry. Returns when this node has applied the
    /// entry, so that the next call of [`BatchSource::next_batches`] starts after the cursor.
    ///
    /// # Errors
    /// If the entry was not committed, or if that is unknown. The loop then exports the same
    /// batches again.
    async fn mark_exported(&self, index: u64) -> Result<(), CursorError>;

    /// Returns the exported batches to look up in MongoDB in order to detect a loss, see
    /// [`raftery_ledger::Ledger::loss_check_samples`].
    ///
    /// # Errors
    /// If the batches can't be read from the disk.
    async fn loss_check_samples(&self, since_unix_ms: u64) -> Result<Vec<LedgerRow>, ReadError>;

    /// Returns the first exported batches after `index` that are still retained, at most `max`.
    ///
    /// # Errors
    /// If the batches can't be read from the disk.
    async fn exported_after(&self, index: u64, max: usize) -> Result<Vec<LedgerRow>, ReadError>;

    /// Returns the clocks that can reveal an error of this node's wall clock. Nothing expires while there is none.
    async fn other_clocks(&self) -> Vec<OtherClock>;

    /// Returns what is known about the members. Without it, their names are not exported.
    async fn roster(&self) -> Option<Roster> {
        None
    }
}

/// Where batches are exported to, and how long documents stay there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExportSettings {
    /// File whose only content is MongoDB's connection string.
    pub uri_file: PathBuf,
    /// Applies in addition to the connection string.
    pub tls: MongodbTls,
    /// Hexadecimal ID of the unbroken history that the batches belong to.
    pub lineage: String,
    /// Time after which verdicts and intervals expire in MongoDB; `None` if they never do.
    pub retention: Option<Duration>,
    /// The oldest verdicts and intervals are deleted when MongoDB's volume is nearly full.
    pub drops_oldest: bool,
}

/// Batches that are ready for export.
#[derive(Debug, Clone)]
pub struct Batches {
    /// The batch at the export cursor, if it is still retained.
    pub previous: Option<LedgerRow>,
    /// The first batches that are not exported yet, in the order of their index.
    pub rows: Vec<LedgerRow>,
    /// The number of all batches that are not exported yet, including `rows`.
    pub pending: u64,
}

/// Batches can't be read from the disk. Contains the cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot read the ledger's batches: {0}")]
pub struct ReadError(pub String);

/// An error of any type from an export attempt.
type AnyError = Box<dyn std::error::Error + Send + Sync>;

/// The export cursor was not replicated, or that is unknown. Contains the cause.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot replicate the export cursor: {0}")]
pub struct CursorError(pub String);

/// State of the export on this node. All fields have their default values while the node is not the
/// leader.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ExportStatus {
    /// Why the last attempt failed, with all causes. `None` after a success and before the first
    /// attempt.
    pub last_error: Option<String>,
    /// What needs attention although the export works.
    pub warning: Option<String>,
    /// Raft index of the last batch that this loop exported, with the cursor replicated; 0 if there
    /// is none.
    pub exported_index: u64,
    /// The number of batches that waited for export when the loop last checked.
    pub pending: u64,
}

impl ExportStatus {
    /// Returns true if MongoDB has refused the credentials or the permissions of the last attempt.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        (self.last_error.as_ref()).is_some_and(|it| it.contains(DENIED))
    }

    /// Returns the size of MongoDB's file system if it is nearly full.
    #[must_use]
    pub fn full_volume_mib(&self) -> Option<u64> {
        self.last_error
            .iter()
            .chain(&self.warning)
            .find_map(|text| {
                let (_, rest) = text.split_once(VOLUME_OF)?;
                rest.split_whitespace().next()?.parse().ok()
            })
    }
}

/// Exports batches while this node is the leader.
///
/// While MongoDB works, each new batch is exported at once. After a failure, the loop backs off
/// (100 ms, doubling up to 5 s, with jitter), reads its files again and opens a new connection.
///
/// Each failure halves the number of batches in the next attempt, and each success doubles it. So a
/// backlog gets through in small parts even if the server is slow or connections keep breaking.
pub struct ExportLoop {
    settings: ExportSettings,
    source: Box<dyn BatchSource>,
    is_leading: watch::Receiver<bool>,
    status: watch::Sender<ExportStatus>,
}

impl ExportLoop {
    /// Creates a loop that exports while `is_leading` is true. The returned receiver has its
    /// status.
    #[must_use]
    pub fn new(
        settings: ExportSettings,
        source: Box<dyn BatchSource>,
        is_leading: watch::Receiver<bool>,
    ) -> (Self, watch::Receiver<ExportStatus>) {
        let (status, status_receiver) = watch::channel(ExportStatus::default());
        (
            Self {
                settings,
                source,
                is_leading,
                status,
            },
            status_receiver,
        )
    }

    /// Runs until the sender of `is_leading` is dropped. When this node loses leadership, the
    /// current attempt is cancelled. The next leader exports the same batches again, which
    /// completes them.
    pub async fn run(mut self) {
        while self
            .is_leading
            .wait_for(|is_leading| *is_leading)
            .await
            .is_ok()
        {
            let mut is_leading = self.is_leading.clone();
            let is_deposed = tokio::select! {
                biased;
                deposed = is_leading.wait_for(|is_leading| !is_leading) => deposed.is_ok(),
                () = self.export_with_retries() => true,
            };
            self.status.send_replace(ExportStatus::default());
            if !is_deposed {
                return;
            }
        }
    }

    /// Exports batches until the caller cancels this function. Retries after each failure.
    async fn export_with_retries(&self) {
        let mut exporter = None;
        let mut failures: u32 = 0;
        let mut progress = Progress {
            round_max: ROUND_BATCHES_MAX,
            restored: None,
            swept: 0,
        };
        let exported = self.source.exported_after(0, 1).await;
        if exported.is_ok_and(|rows| rows.is_empty()) {
            self.status
                .send_modify(|status| status.warning = Some(NOTHING_EXPORTED.to_owned()));
        }
        loop {
            let restored = progress.restored;
            let Err(error) = self.export_once(&mut exporter, &mut progress).await else {
                failures = 0;
                progress.round_max = (progress.round_max * 2).min(ROUND_BATCHES_MAX);
                continue;
            };
            progress.round_max = (progress.round_max / 2).max(1);
            if progress.restored > restored {
                failures = 0;
            }
            let error = with_causes(error.as_ref());
            let tries = failures.saturating_add(1);
            // Logs only some failures: an outage of a day has 17,000.
            if tries.is_power_of_two() {
                tracing::warn!(%error, tries, "ledger export to MongoDB failed, retrying");
            }
            self.status
                .send_modify(|status| status.last_error = Some(error));
            tokio::time::sleep(retry_delay(failures)).await;
            failures = tries;
        }
    }

    /// Exports the next batches. Connects before it waits for a batch, so that a wrong address is
    /// reported at once. If MongoDB returns an error, the connection is dropped.
    async fn export_once(
        &self,
        reusable: &mut Option<Connection>,
        progress: &mut Progress,
    ) -> Result<(), AnyError> {
        let mut connection = match reusable.take() {
            Some(connection) => connection,
            None => self.connect(progress).await?,
        };
        if connection.losses_checked_at.elapsed() >= LOSS_CHECK_INTERVAL {
            self.check(&mut connection, progress).await?;
        }
        let Batches {
            previous,
            rows,
            pending,
        } = self.source.next_batches(progress.round_max).await?;
        self.status.send_modify(|status| status.pending = pending);
        connection.upkeep.make_room(&rows).await?;
        let (exporter, previous) = (&connection.exporter, previous.as_slice());
        self.resolve_fork(exporter, &[previous, &rows].concat())
            .await?;
        let clocks = self.source.other_clocks().await;
        connection.upkeep.admit(&rows, &clocks).await?;
        exporter.export(&rows).await?;
        // The driver reconnects silently, so MongoDB may have gone back since the last export. Once
        // the cursor has moved, no sample would reveal that.
        if (exporter.lacks_unexpired(previous, Expiry::default())).await? {
            self.restore_lost_documents(&mut connection, progress)
                .await?;
        }
        if let Some(roster) = self.source.roster().await {
            let (upkeep, is_caught_up) = (&mut connection.upkeep, pending <= rows.len() as u64);
            upkeep.name_members(&roster, &rows, is_caught_up).await;
        }
        let warning = connection.upkeep.warning();
        *reusable = Some(connection);
        let Some(last) = rows.last() else {
            return Ok(());
        };
        self.source.mark_exported(last.index).await?;
        tracing::debug!(
            index = last.index,
            batches = rows.len(),
            "exported ledger batches to MongoDB"
        );
        self.status.send_modify(|status| {
            if let Some(error) = status.last_error.take() {
                tracing::info!(last_error = error, "ledger export to MongoDB works again");
            }
            if let Some(warning) = &warning
                && status.warning.as_ref() != Some(warning)
            {
                tracing::warn!(warning, "the ledger export to MongoDB needs attention");
            }
            status.warning = warning;
            status.exported_index = last.index;
            status.pending = pending.saturating_sub(rows.len() as u64);
        });
        Ok(())
    }

    async fn connect(&self, progress: &mut Progress) -> Result<Connection, AnyError> {
        let ExportSettings {
            uri_file,
            tls,
            lineage,
            retention,
            drops_oldest,
        } = &self.settings;
        let archive = Archive::connect_from_file(uri_file, tls, lineage).await?;
        let exporter = Exporter::new(archive, *retention).await?;
        let mut connection = Connection {
            upkeep: Upkeep::start(exporter.archive(), *retention, *drops_oldest).await?,
            exporter,
            losses_checked_at: Instant::now(),
        };
        self.check(&mut connection, progress).await?;
        Ok(connection)
    }

    /// Expiry comes first, because it may make the room that everything else waits for.
    async fn check(
        &self,
        connection: &mut Connection,
        progress: &mut Progress,
    ) -> Result<(), AnyError> {
        let clocks = self.source.other_clocks().await;
        connection.upkeep.expire(&clocks).await;
        connection.upkeep.recheck_members();
        self.restore_lost_documents(connection, progress).await?;
        connection.losses_checked_at = Instant::now();
        Ok(())
    }

    /// Exports retained batches again if MongoDB has lost them, because its collections were
    /// dropped or a backup was restored. Such a loss affects the oldest documents, the newest, or a
    /// whole collection, so looking up a few samples detects it. For other holes, each call also checks
    /// the next round of a sweep through all retained batches. The replicated export cursor does not move.
    ///
    /// After an error, the next call continues where this one stopped.
    async fn restore_lost_documents(
        &self,
        connection: &mut Connection,
        progress: &mut Progress,
    ) -> Result<(), AnyError> {
        let exporter = &connection.exporter;
        let expiry = exporter.expiry().await?;
        if let Some(restored) = progress.restored {
            // Begin again if MongoDB has lost documents meanwhile.
            let last = self.source.exported_after(restored.saturating_sub(1), 1);
            if exporter.lacks_unexpired(&last.await?, expiry).await? {
                progress.restored = None;
            }
        }
        if progress.restored.is_none() {
            // Rounds overlap by one batch, so that they also cover the indexes between them.
            let max = progress.round_max + 1;
            let round = self.source.exported_after(progress.swept, max).await?;
            let mut has_losses = self.resolve_fork(exporter, &round).await?
                || exporter.lacks_unexpired(&round, expiry).await?;
            progress.swept = round.get(max - 1).map_or(0, |last| last.index - 1);
            let samples = self.source.loss_check_samples(expiry.before_unix_ms);
            let mut samples = samples.await?;
            if let Some(last_dropped) = expiry.before_index.checked_sub(1) {
                samples.extend(self.source.exported_after(last_dropped, 1).await?);
            }
            for row in samples {
                has_losses = has_losses || exporter.lacks_unexpired(&[row], expiry).await?;
            }
            if !has_losses {
                return Ok(());
            }
            tracing::warn!("MongoDB has lost exported ledger documents; exporting them again");
        }
        loop {
            let after = progress.restored.unwrap_or(0);
            let rows = self.source.exported_after(after, progress.round_max);
            let rows = rows.await?;
            let Some(last) = rows.last() else {
                break;
            };
            self.resolve_fork(exporter, &rows).await?;
            if exporter.lacks_unexpired(&rows, expiry).await? {
                connection.upkeep.make_room(&rows).await?;
                // Making room may have dropped these very batches.
                let expiry = exporter.expiry().await?;
                exporter.export_unexpired(&rows, expiry).await?;
            }
            progress.restored = Some(last.index);
            progress.round_max = (progress.round_max * 2).min(ROUND_BATCHES_MAX);
        }
        let up_to_index = progress.restored.take();
        tracing::info!(
            up_to_index,
            "MongoDB has all retained ledger documents again"
        );
        Ok(())
    }

    /// Sets an abandoned history aside if it has documents among these consecutive batches. Returns true if so.
    async fn resolve_fork(
        &self,
        exporter: &Exporter,
        rows: &[LedgerRow],
    ) -> Result<bool, AnyError> {
        let Some(fork) = exporter.archive().find_fork(rows).await? else {
            return Ok(false);
        };
        // A failed attempt may have stored batches after the cursor.
        let pending = self.source.next_batches(ROUND_BATCHES_MAX).await?;
        let mut own = chains(&pending.rows);
        let mut after = Some(fork.index.saturating_sub(1));
        while let Some(index) = after {
            let rows = self.source.exported_after(index, ROUND_BATCHES_MAX).await?;
            own.extend(chains(&rows));
            after = rows.last().map(|row| row.index);
        }
        exporter.set_aside(&fork, &own).await?;
        Ok(true)
    }
}

/// The state of the export that outlives a connection.
#[derive(Debug)]
struct Progress {
    /// The most batches of one round. Falls when connections keep breaking.
    round_max: usize,
    /// While lost documents are restored: the index up to which all are stored.
    restored: Option<u64>,
    /// The index after which the sweep for holes continues.
    swept: u64,
}

#[derive(Debug)]
struct Connection {
    exporter: Exporter,
    upkeep: Upkeep,
    /// When the loop last checked whether MongoDB has lost documents.
    losses_checked_at: Instant,
}

/// Returns the delay after one more failure. Jitter takes off up to half of it, so that the leaders
/// of several clusters don't retry in step.
fn retry_delay(failures: u32) -> Duration {
    let full = RETRY_DELAY_MIN
        .saturating_mul(2_u32.saturating_pow(failures.min(16)))
        .min(RETRY_DELAY_MAX);
    full.mul_f64(0.5 + fastrand::f64() / 2.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_retry_delay_doubles_up_to_five_seconds() {
        for _ in 0..100 {
            for (failures, full_ms) in [(0, 100), (1, 200), (3, 800), (6, 5_000), (u32::MAX, 5_000)]
            {
                let delay = retry_delay(failures);
                let full = Duration::from_millis(full_ms);
                assert!(delay >= full / 2 && delay <= full, "{failures}: {delay:?}");
            }
        }
    }
}
