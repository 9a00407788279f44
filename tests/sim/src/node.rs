//! The process of a member: the product's driver and state, and the work between them. Its host
//! decides when that work happens, injects the faults and checks the properties.

use std::collections::VecDeque;

use raftery_defects::are_assertions_off;
use raftery_driver::{
    AppliedChanges, Clients, Committed, Divergence, Driver, DriverConfig, DriverParts, Effect,
    Facts, Input,
};
use raftery_fs::MemFs;
use raftery_raft::{Instant, LogId, LogIndex, Raft, RaftConfig, RecoveredState};
use raftery_state::command::Outcome;
use raftery_state::{ApplyOptions, LogRetention, LogRetentionOptions, State, StateError};
use raftery_store::ReplacedFiles;

use crate::inputs::InputCounts;
use crate::store_maintenance::{MaintenanceStep, StoreMaintenance};
use crate::streams::Received;

/// An applied entry with its client, and its outcome.
pub(crate) type Applied<W> = (Committed<W>, Option<Outcome>);

#[derive(Debug)]
pub(crate) struct Node<C: Clients> {
    pub(crate) driver: Driver<C>,
    pub(crate) state: State<MemFs>,
    changes: AppliedChanges,
    pub(crate) maintenance: StoreMaintenance,
    /// Committed entries that aren't applied yet, with the clients that wait for them.
    pub(crate) to_apply: VecDeque<Committed<C::Writer>>,
    /// A completely received snapshot, until Raft rejects it or it is installed.
    pub(crate) received: Option<Received>,
}

impl<C: Clients> Node<C> {
    pub(crate) fn new(
        now: Instant,
        config: RaftConfig,
        adaptive_timers: bool,
        recovered: RecoveredState,
        state: State<MemFs>,
        retention: LogRetentionOptions,
        first_renewal: u64,
    ) -> Self {
        let timers = DriverConfig {
            heartbeat_interval: config.heartbeat_interval,
            election_timeout: config.election_timeout,
            adaptive_timers,
        };
        let parts = DriverParts {
            raft: Raft::new(now, config, recovered),
            retention: LogRetention::new(retention),
            applied: state.applied(),
            lease_clock_ms: state.cluster.leases.clock_ms(),
            first_renewal,
        };
        Self {
            driver: Driver::new(now, timers, parts),
            state,
            changes: AppliedChanges::default(),
            maintenance: StoreMaintenance::default(),
            to_apply: VecDeque::new(),
            received: None,
        }
    }

    /// Passes the inputs that the driver needs before its first turn.
    pub(crate) fn start(
        &mut self,
        counts: &mut InputCounts,
        now: Instant,
        quarantine: Option<Divergence>,
        is_restart: bool,
    ) {
        let leaderships = self.state.cluster.leaderships.clone();
        for input in Input::at_start(leaderships, quarantine, is_restart) {
            counts.pass(&mut self.driver, now, input);
        }
        self.report_changes(counts, now);
    }

    /// Tells the driver what has changed in the applied state, like the server's apply task.
    pub(crate) fn report_changes(&mut self, counts: &mut InputCounts, now: Instant) {
        let pass = |input: Input<C>| _ = counts.pass(&mut self.driver, now, input);
        self.changes.report(&self.state.cluster, pass);
    }

    pub(crate) fn end_turn(
        &mut self,
        now: Instant,
        wall_clock_ms: u64,
        is_receiving_snapshot: bool,
        checks_invariants: bool,
    ) -> Vec<Effect<C>> {
        let facts = Facts {
            wall_clock_ms,
            first_lease_deadline_ms: self.state.cluster.leases.first_deadline_ms(),
            is_receiving_snapshot,
            has_hung: false,
        };
        self.driver.end_turn(now, facts);
        if checks_invariants && !are_assertions_off() {
            self.driver.check_invariants();
        }
        let mut effects = Vec::new();
        self.driver.take_effects(&mut effects);
        effects
    }

    /// Applies the oldest entry of the queue. After an error, the entry stays there.
    pub(crate) fn apply_next(&mut self) -> Option<Result<Applied<C::Writer>, StateError>> {
        let next = self.to_apply.front()?;
        let options = ApplyOptions {
            is_awaited: next.client.is_some(),
            may_take_long: true,
        };
        let result = self.state.apply(&next.entry, options);
        Some(result.map(|outcome| (self.to_apply.pop_front().expect("it is queued"), outcome)))
    }

    /// Replaces the state by the received snapshot, and returns the snapshot's last entry.
    pub(crate) fn install(&mut self) -> Result<(LogId, ReplacedFiles<MemFs>), StateError> {
        // The snapshot contains the queued entries.
        self.to_apply.clear();
        let Received { last, snapshot } = self.received.take().expect("Raft has accepted it");
        Ok((last, self.state.install(snapshot)?))
    }

    pub(crate) fn maintain(&mut self, is_full: bool) -> Result<MaintenanceStep, StateError> {
        self.maintenance.step(&mut self.state, is_full)
    }

    /// Returns the input that follows [`MaintenanceStep::Synced`].
    pub(crate) fn stored(&self, durable: LogIndex, free_bytes: u64) -> Input<C> {
        Input::Stored {
            durable,
            snapshot_bytes: self.state.store.logical_bytes(),
            free_bytes,
        }
    }
}
