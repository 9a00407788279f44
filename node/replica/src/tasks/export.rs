//! Connects the ledger's MongoDB export to this member. The exporter reads batches from the applied
//! state and records its progress in the log. It runs while this member leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raftery_behaviour::MemberId;
use raftery_export::{
    BatchSource, Batches, CursorError, ExportSettings, ExportStatus, OtherClock, ReadError, Roster,
    export_on_own_thread,
};
use raftery_fs::RealFs;
use raftery_ledger::{Ledger, LedgerRow, Rows};
use raftery_raft::{LogIndex, RoleKind, Status};
use raftery_state::LocatedRows;
use raftery_state::command::Command;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::warn;

use crate::clock;
use crate::data::state_lock::{self, StateLock, read_rows};
use crate::requests::proposer::Proposer;

#[derive(Debug)]
struct AppliedLedger {
    state: Arc<StateLock>,
    applied: watch::Receiver<LogIndex>,
    proposer: Arc<Proposer>,
    me: raftery_raft::MemberId,
    cluster_name: Option<String>,
    /// The first index of the gap that was last logged; 0 if none was.
    logged_gap: AtomicU64,
    /// The wall clock minus the steady clock when this member started.
    boot_unix_ms: u64,
}

impl AppliedLedger {
    /// Logs the newest gap once: batches that were dropped before they were exported.
    fn log_gap(&self, ledger: &Ledger) {
        if let Some(gap) = ledger.gaps().last()
            && gap.last_index > ledger.exported_index()
            && self.logged_gap.swap(gap.first_index, Ordering::Relaxed) != gap.first_index
        {
            warn!(
                first = gap.first_index,
                last = gap.last_index,
                batches = gap.batches,
                "ledger batches were dropped before their export, because MongoDB was unavailable for \
                 longer than the retention time"
            );
        }
    }

    async fn locate_rows(&self, which: impl FnOnce(&Ledger) -> Rows + Send) -> LocatedRows<RealFs> {
        let state = state_lock::lock_for_reading(&self.state).await;
        state.locate(which(&state.cluster.ledger))
    }
}

async fn read_ledger_rows(rows: LocatedRows<RealFs>) -> Result<Vec<LedgerRow>, ReadError> {
    let read = read_rows(rows).await;
    let decoded = read.map_err(|error| ReadError(error.to_string()))?;
    Ok(decoded.rows)
}

#[async_trait::async_trait]
impl BatchSource for AppliedLedger {
    async fn next_batches(&self, max: usize) -> Result<Batches, ReadError> {
        let mut applied = self.applied.clone();
        loop {
            applied.mark_unchanged();
            let next = {
                let state = state_lock::lock_for_reading(&self.state).await;
                let ledger = &state.cluster.ledger;
                self.log_gap(ledger);
                let rows = ledger.batches_after(ledger.exported_index(), max);
                let located = || [ledger.last_exported(), rows].map(|it| state.locate(it));
                (ledger.pending() > 0).then(|| (located(), ledger.pending()))
            };
            if let Some(([previous, rows], pending)) = next {
                return Ok(Batches {
                    previous: read_ledger_rows(previous).await?.pop(),
                    rows: read_ledger_rows(rows).await?,
                    pending,
                });
            }
            if applied.changed().await.is_err() {
                // The node is stopping and will cancel this task.
                std::future::pending::<()>().await;
            }
        }
    }

    async fn mark_exported(&self, index: u64) -> Result<(), CursorError> {
        let command = Command::LedgerExported { index };
        let marked = self.proposer.replicate(&command).await;
        marked
            .map(|_| ())
            .map_err(|error| CursorError(error.to_string()))
    }

    async fn loss_check_samples(&self, since_unix_ms: u64) -> Result<Vec<LedgerRow>, ReadError> {
        let rows = self.locate_rows(|ledger| ledger.loss_check_samples(since_unix_ms));
        read_ledger_rows(rows.await).await
    }

    async fn exported_after(&self, index: u64, max: usize) -> Result<Vec<LedgerRow>, ReadError> {
        let rows = self.locate_rows(|ledger| ledger.exported_after(index, max));
        read_ledger_rows(rows.await).await
    }

    async fn other_clocks(&self) -> Vec<OtherClock> {
        let cluster = &state_lock::lock_for_reading(&self.state).await.cluster;
        let (membership, me) = (&cluster.membership, self.me);
        let peers = membership
            .members()
            .filter(|id| *id != me)
            .filter_map(|id| {
                let unix_ms = self.proposer.shared.peers.wall_clock_ms(id)?;
                Some((format!("that of member {id}"), unix_ms.cast_signed()))
            });
        let mut clocks = Vec::from_iter(peers);
        // A sole voter has no witness but its steady clock.
        let voters = membership.members().filter(|id| membership.is_voter(*id));
        if voters.count() == 1 {
            let name = "its own earlier readings, which count until the member restarts";
            let unix_ms = self.boot_unix_ms.wrapping_add(clock::now_ms());
            clocks.push((name.to_owned(), unix_ms.cast_signed()));
        }
        clocks
    }

    async fn roster(&self) -> Option<Roster> {
        let former = self.proposer.shared.former_members();
        let cluster = &state_lock::lock_for_reading(&self.state).await.cluster;
        let current = cluster
            .members
            .iter()
            .map(|(id, it)| (*id, it.name.clone()));
        let names = former.into_iter().chain(current);
        let removed = cluster.membership.removed.iter();
        let mut roster = Roster::default();
        roster.cluster.clone_from(&self.cluster_name);
        roster.names = names.map(|(id, name)| (MemberId(id.0), name)).collect();
        roster.removed = removed.map(|id| MemberId(id.0)).collect();
        Some(roster)
    }
}

/// Starts the task that exports the ledger while this member leads.
#[must_use]
pub(crate) fn start(
    settings: ExportSettings,
    cluster_name: Option<String>,
    mut raft: watch::Receiver<Status>,
    proposer: Arc<Proposer>,
    state: Arc<StateLock>,
    applied: watch::Receiver<LogIndex>,
) -> (watch::Receiver<ExportStatus>, JoinHandle<()>) {
    let source = AppliedLedger {
        state,
        applied,
        proposer,
        me: raft.borrow().id,
        cluster_name,
        logged_gap: AtomicU64::new(0),
        boot_unix_ms: clock::wall_clock_ms().wrapping_sub(clock::now_ms()),
    };
    let (leads, is_leading) = watch::channel(false);
    let (export, status) = export_on_own_thread(settings, source, is_leading);
    let task = tokio::spawn(async move {
        let follow_role = async {
            // This loop ends with the driver. Dropping `leads` then ends the export, too.
            while raft.changed().await.is_ok() {
                let leading = raft.borrow_and_update().role == RoleKind::Leader;
                leads.send_if_modified(|was| std::mem::replace(was, leading) != leading);
            }
            drop(leads);
        };
        tokio::join!(follow_role, export);
    });
    (status, task)
}
