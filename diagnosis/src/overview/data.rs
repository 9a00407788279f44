//! Diagnoses what the members share: the size of the database, and the export of the ledger.

use raftery_proto::insight::MemberResponse;

use super::Sightings;
use super::symptoms::is_disk_full;
use super::vitals::size;
use crate::advice::Step;
use crate::finding::{Finding, Level};

/// These two are the limits of the alert RafteryQuotaNearlyFull. With compaction at the quota, the history fills 90 %
/// of a healthy cluster.
const LIVE_WARNING_SHARE: f64 = 0.75;
const TOTAL_WARNING_SHARE: f64 = 0.95;
const TOTAL_NOTE_SHARE: f64 = 0.8;
/// A compaction of a smaller database frees no file.
const HISTORY_BYTES_MIN: u64 = 1 << 20;
/// Half of what the members keep, as in the alert RafteryLedgerBacklog.
const PENDING_BATCHES_MAX: u64 = 21_600;

impl Sightings {
    pub(super) fn quota(&self, view: &MemberResponse) -> Option<Finding> {
        let share = |bytes: u64| bytes as f64 / view.quota_bytes.max(1) as f64;
        let (live, total) = (share(view.live_bytes), share(view.total_bytes));
        // With a small quota, the alarm stays until half of it is free.
        let is_reached =
            view.alarms.iter().any(|it| it == "NOSPACE") && total >= 0.5 && !is_disk_full(view);
        let (level, runbook) = if is_reached {
            (Level::Bad, "RafteryNoSpace")
        } else if live > LIVE_WARNING_SHARE || total > TOTAL_WARNING_SHARE {
            (Level::Warning, "RafteryQuotaNearlyFull")
        } else if total >= TOTAL_NOTE_SHARE {
            (Level::Plain, "RafteryQuotaNearlyFull")
        } else {
            return None;
        };
        let advice = if live > LIVE_WARNING_SHARE || (is_reached && live >= 0.5) {
            format!(
                "Current keys take {}. Raise the quota, or find the largest prefixes with {} and delete keys. Deleted keys \
                 count until a compaction, for which the status then shows the command.",
                size(view.live_bytes),
                self.command(Step::ShowUsage)
            )
        } else if level == Level::Plain {
            format!(
                "That is normal if the cluster compacts at its quota. {}",
                self.compaction(view)
            )
        } else {
            self.compaction(view)
        };
        let title = format!("The database takes {:.0} % of the quota", 100.0 * total);
        let text = format!("A write that exceeds the quota is rejected. {advice}");
        Some(Finding::new(level, title, text).with_runbook(runbook))
    }

    pub(super) fn stored_memory(&self) -> Option<Finding> {
        let (view, memory) = self
            .views()
            .filter_map(|view| Some((view, view.stored_memory?)))
            .filter(|(_, memory)| memory.is_nearly_full || memory.is_full)
            .max_by_key(|(view, memory)| (memory.is_full, view.revision))?;
        if memory.is_full && memory.bytes < memory.bytes_max {
            let title = "A member's process has nearly reached its memory limit";
            let text = "The keys would fit. Raise the memory limit, or restart the member that the log names.";
            return Some(Finding::new(Level::Bad, title, text).with_runbook("RafteryMemoryFull"));
        }
        let (level, title, runbook) = match memory.is_full {
            true => (
                Level::Bad,
                "The keys have reached the memory limit",
                "RafteryMemoryFull",
            ),
            false => (
                Level::Warning,
                "The keys are close to the memory limit",
                "RafteryMemoryNearlyFull",
            ),
        };
        if !view.is_open {
            let text = format!(
                "They take {} of {}. Raise the memory limit. If the import, restore or migration has failed, run it \
                 again afterwards. A member with --import-file continues when it restarts.",
                size(memory.bytes),
                size(memory.limit_bytes),
            );
            return Some(Finding::new(level, title, text).with_runbook(runbook));
        }
        let compact = match view.compact_revision < view.revision {
            true => format!("run {}", self.command(Step::Compact(view.revision))),
            false => "write any key and compact again".to_owned(),
        };
        let text = format!(
            "They take {}. With a limit of {}, new keys are rejected at {}. Raise the limit, or find the prefixes with \
             the most keys with {} and delete some. To free up to {} of old revisions, {compact}, which cancels watches \
             that lag behind.",
            size(memory.bytes),
            size(memory.limit_bytes),
            size(memory.bytes_max),
            self.command(Step::ShowUsage),
            size(memory.bytes.saturating_sub(memory.live_bytes)),
        );
        Some(Finding::new(level, title, text).with_runbook(runbook))
    }

    /// Deleted keys keep their space on a full disk until a compaction.
    pub(super) fn history_on_full_disks(&self, view: &MemberResponse) -> Option<Finding> {
        let is_worthwhile =
            view.live_bytes < view.total_bytes / 10 * 9 && view.total_bytes >= HISTORY_BYTES_MIN;
        (is_worthwhile && self.views().any(is_disk_full)).then(|| {
            Finding::new(
                Level::Warning,
                "Old revisions take disk space",
                self.compaction(view),
            )
            .with_runbook("RafteryVolumeNearlyFull")
        })
    }

    fn compaction(&self, view: &MemberResponse) -> String {
        format!(
            "A compaction frees {} of old revisions, and cancels watches that lag behind. To compact now, run {}.",
            size(view.total_bytes.saturating_sub(view.live_bytes)),
            self.command(Step::Compact(view.revision))
        )
    }

    pub(super) fn export(&self, view: &MemberResponse) -> Vec<Finding> {
        let Some(export) = &view.export else {
            return Vec::new();
        };
        let (pending, watch) = (export.pending, self.command(Step::Watch));
        let backlog = format!(
            "{pending} batches are waiting, and the members keep {}.",
            2 * PENDING_BATCHES_MAX
        );
        let mut findings = Vec::new();
        if !export.error.is_empty() {
            let text = format!(
                "{}. Clients are not affected. {backlog} Repair MongoDB or its credentials, and confirm that with {watch}.",
                export.error
            );
            let finding = Finding::new(Level::Warning, "The export to MongoDB fails", text);
            findings.push(finding.with_runbook("RafteryLedgerExportFailing"));
        } else if pending > PENDING_BATCHES_MAX {
            let text = format!(
                "{backlog} Check the latency of MongoDB, and follow the backlog with {watch}."
            );
            let finding = Finding::new(Level::Warning, "The export to MongoDB lags", text);
            findings.push(finding.with_runbook("RafteryLedgerBacklog"));
        }
        if export.error.is_empty() && !export.warning.is_empty() {
            let text = format!("{}.", export.warning.trim_end_matches('.'));
            findings.push(Finding::new(
                Level::Plain,
                "The export to MongoDB needs attention",
                text,
            ));
        }
        if export.lost > 0 {
            let text = format!(
                "{} batches were dropped before their export. {} saves the recent ones.",
                export.lost,
                self.command(Step::Report)
            );
            let finding = Finding::new(Level::Plain, "MongoDB lacks verdicts", text);
            findings.push(finding.with_runbook("RafteryLedgerLost"));
        }
        findings
    }
}
