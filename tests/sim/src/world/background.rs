//! Runs the decisions of the server's background tasks: the alarm NOSPACE, automatic compaction, the promotion of
//! learners and the choice of the cluster version.

use raftery_driver::{Lane, Response};
use raftery_raft::{ConfChange, MemberId};
use raftery_state::command::Command;
use raftery_state::{ClusterVersion, SpaceUsage, VersionConsent, VersionPlan, learners_to_promote};
use raftery_store::WriteOp;

use super::{BrokenProperty, World};
use crate::member::{Input, Patient, Writer};
use crate::streams::CommandStream;

impl World<'_> {
    /// Raises or ends a member's alarm, and lets it compact if it leads.
    pub(super) fn watch_space(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        let (now, may_compact, quota) = (
            self.local_time(id),
            self.leads(id) && self.importer.is_none(),
            self.settings.space.quota,
        );
        let running = self.running(id);
        let (store, work) = (&running.node.state.store, &mut running.background);
        let usage = SpaceUsage {
            bytes: store.logical_bytes(),
            live_bytes: store.live_bytes(),
            refuses_new_data: running.node.driver.refuses_new_data(),
            alarms: &running.node.state.cluster.alarms,
        };
        let report = (!work.is_reporting)
            .then(|| work.alarm.check(now, usage))
            .flatten();
        let due = match &mut work.compactor {
            Some(compactor) => compactor.on_tick(store.revision()),
            None => (quota.bytes_to_free(usage.bytes, usage.live_bytes))
                .map(|bytes| store.revision_that_frees(bytes)),
        };
        let due = due.filter(|_| may_compact && !work.is_compacting);
        work.is_reporting |= report.is_some();
        work.is_compacting |= due.is_some();
        if let Some(report) = report {
            self.propose_own(id, &report, Writer::SpaceReport)?;
        }
        if let Some(revision) = due {
            let command = Command::Write {
                op: WriteOp::Compact { revision },
                answer_bytes_max: None,
            };
            self.propose_own(id, &command, Writer::Compaction(revision))?;
        }
        Ok(())
    }

    /// Called when a command of the background work is applied, or has failed.
    pub(super) fn on_background_done(&mut self, id: MemberId, writer: &Writer, is_applied: bool) {
        let running = self.running(id);
        let work = &mut running.background;
        match writer {
            Writer::Expiry => running.revokes_in = None,
            Writer::SpaceReport => {
                work.is_reporting = false;
                if is_applied {
                    work.alarm.on_reported();
                    match running.node.state.cluster.alarms.lacks_space(id) {
                        true => self.report.alarms += 1,
                        false => self.report.ended_alarms += 1,
                    }
                }
            }
            Writer::Compaction(revision) => {
                work.is_compacting = false;
                match &mut work.compactor {
                    _ if !is_applied => {}
                    Some(compactor) => {
                        compactor.on_compacted(*revision);
                        self.report.periodic_compactions += 1;
                    }
                    None => self.report.quota_compactions += 1,
                }
            }
            Writer::Client(_) | Writer::Operator => {}
        }
    }

    /// Lets a leader promote a learner that was added as a voter. Like the operator, it pauses for scenarios.
    pub(super) fn promote_learners(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        let is_paused = self.conditions.are_faults_paused || self.is_healing();
        let Some(running) = self.awake(id).filter(|_| !is_paused) else {
            return Ok(());
        };
        let members = &running.node.state.cluster.members;
        for learner in learners_to_promote(running.raft().membership(), members) {
            let change = ConfChange::Promote { id: learner };
            let response = self.turn(
                id,
                Input::ChangeMembers(change, None, Patient(Writer::Operator)),
            )?;
            self.report.promotions += u64::from(response == Some(Response::Done));
        }
        Ok(())
    }

    /// Lets a leader raise the cluster version if every member supports a higher one.
    pub(super) fn raise_cluster_version(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        let Some(running) = self.awake(id) else {
            return Ok(());
        };
        let consent_of = |member| {
            let is_connected = match &self.cloud {
                Some(cloud) => cloud.connections.contains_key(&((id, member), Lane::Data)),
                None => matches!(
                    running.streams_to.get(&member),
                    Some(CommandStream::Open { .. })
                ),
            };
            (member == id || is_connected).then(|| match &self.trials {
                Some(trials) => trials.consent(member),
                None => Some(VersionConsent::at_once(self.supported_version(member))),
            })?
        };
        let (membership, cluster) = (running.raft().membership(), &running.node.state.cluster);
        let current = cluster.settings.cluster_version;
        let plan = VersionPlan::new(current, id, membership, &cluster.members, consent_of);
        let Some(to) = plan.raise_to else {
            return Ok(());
        };
        let (membership, records) = (membership.clone(), cluster.members.clone());
        if let Some(trials) = &mut self.trials {
            trials.check_raise((current, to), &membership, &records)?;
        }
        self.turn(id, Input::RaiseClusterVersion(to, membership.index))?;
        Ok(())
    }

    /// Returns the highest cluster version of a member's build. A late upgrade reaches the members with odd IDs last.
    fn supported_version(&self, id: MemberId) -> ClusterVersion {
        let upgraded_at = self.options.events / 4 * (1 + id.0 % 2);
        if self.settings.is_upgraded_late && self.report.events <= upgraded_at {
            ClusterVersion::FIRST
        } else {
            ClusterVersion::HIGHEST
        }
    }
}
