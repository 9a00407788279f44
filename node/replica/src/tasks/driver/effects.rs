//! Executes the driver's effects: passes them on to the tasks of this member. Never waits.

use raftery_driver::{Effect, Observed, Outgoing, Shedding};
use raftery_raft::MemberId;
use raftery_state::{LogCut, applied_id};
use tracing::{info, warn};

use super::DriverTask;
use crate::requests::Replies;
use crate::tasks::apply::ApplyWork;

impl DriverTask {
    pub(super) fn execute_effects(&mut self) {
        self.outputs.shared.set_driver_values(&self.driver);
        (self.outputs.shared.store).on_log_cut(self.outputs.wal.base());
        let mut effects = std::mem::take(&mut self.effects);
        self.driver.take_effects(&mut effects);
        while !effects.is_empty() {
            for effect in effects.drain(..) {
                self.execute(effect);
            }
            self.driver.take_effects(&mut effects);
        }
        self.effects = effects;
    }

    fn execute(&mut self, effect: Effect<Replies>) {
        let outputs = &mut self.outputs;
        match effect {
            Effect::Persist(batch) => outputs.wal.append(batch),
            Effect::CutLog(LogCut { evicted, base }) => outputs.wal.compact(evicted, base),
            Effect::ReleaseReserve => outputs.reserve.release(),
            Effect::Send(to, outgoing) => self.send(to, outgoing),
            // An error means that the apply task has failed. The process exits then.
            Effect::Apply(committed) => _ = outputs.apply.send(ApplyWork::Entries(committed)),
            Effect::Install(meta) => {
                let received = self.received.take();
                let received =
                    received.expect("Raft only installs a snapshot that was just received");
                assert_eq!(received.state.at(), applied_id(meta.last));
                outputs.shared.store.on_log_cut(meta.last.index);
                let _ = outputs.apply.send(ApplyWork::Install(received));
            }
            Effect::ReadOldEntries(to, entries) => outputs.old_entries.read(to, entries),
            Effect::SendSnapshot(to, term) => {
                outputs.snapshots.send(to, term, outputs.transport.urls(to));
            }
            Effect::Fail(client, error) => client.send(Err(error.into())),
            Effect::ServeRead(client) => client.send(()),
            Effect::Renewed(client, ttls) => client.send(ttls),
            Effect::Status(status) => {
                outputs.transport.set_removed(&status.membership.removed);
                outputs.shared.set_raft(&status);
                self.changed_status = Some(status);
            }
            Effect::Availability(availability) => outputs.shared.set_availability(availability),
            Effect::Quarantine(divergence) => {
                // Nothing waits for the file: the report protects the disk, and a lost proof is found again.
                outputs.shared.set_divergence(divergence);
                tokio::spawn(outputs.quarantine.clone().store(divergence));
            }
            Effect::Volume(status) => _ = outputs.shared.volume_status.send_replace(*status),
            Effect::Shedding(shedding) => self.publish_shedding(shedding),
            Effect::Observed(Observed::LeasesRestarted) => info!(
                leases = outputs.shared.lease_count(),
                "all leases restart with their full TTL after a start or an outage"
            ),
            Effect::Observed(observed) => outputs.metrics.count(observed),
        }
    }

    fn publish_shedding(&self, shedding: Option<Shedding>) {
        let shedding = shedding.filter(|_| self.outputs.sheds_clients);
        self.outputs.metrics.set_shedding(shedding);
        match (self.outputs.shared.set_shedding(shedding), shedding) {
            (None, Some(Shedding::Slow(felt))) => warn!(
                delay_micros = felt.delay_micros,
                usual_micros = felt.usual_micros,
                "shedding clients: they wait far longer here than at the other members. Check this \
                 member's CPU and network"
            ),
            (None, Some(Shedding::Behind)) => info!("shedding clients: this member is behind"),
            (Some(_), None) => info!("no longer shedding clients"),
            (None, None) | (Some(_), Some(_)) => {}
        }
    }

    fn send(&mut self, to: MemberId, outgoing: Outgoing) {
        let if_unsent = outgoing.input_if_unsent(to);
        if !self.outputs.transport.queue(to, outgoing)
            && let Some(input) = if_unsent
        {
            self.step(input);
        }
    }
}
