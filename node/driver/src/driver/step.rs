//! Passes each input to the part of the driver that handles it.

use raftery_raft::Instant;

use super::Driver;
use crate::clients::Clients;
use crate::input::{Input, Response};

impl<C: Clients> Driver<C> {
    /// Handles one input. Its effects are complete after [`Driver::end_turn`].
    pub fn step(&mut self, now: Instant, input: Input<C>) -> Response {
        let mut refusal = None;
        match input {
            Input::Leaderships(leaderships) => self.set_leaderships(&leaderships),
            Input::Quarantine(divergence) => self.quarantine(now, divergence),
            Input::StoredEvidence(evidence) => self.restores.on_stored_evidence(evidence),
            Input::Copied => self.restores.on_copied(),
            Input::Restarted => self.on_restarted(),
            Input::Tick => self.tick(now),
            Input::TimerDelay(delay) => self.work.behaviour.service.on_timer_delay(delay),

            Input::Propose(proposal) => self.propose(now, proposal),
            Input::Read(client) => self.read(client),
            Input::Renew(arrived, leases, client) => self.renew(arrived, leases, client),
            Input::ChangeMembers(change, expected, client) => {
                let result = self.propose_change(now, change, expected, client);
                refusal = result.err().map(Response::ChangeRefused);
            }
            Input::RaiseClusterVersion(to, expected) => {
                self.raise_cluster_version(now, to, expected);
            }
            Input::TransferLeader(to) => {
                refusal = (self.transfer_leader(now, to).err()).map(Response::TransferRefused);
            }
            Input::ChooseLeader(to) => {
                refusal = (self.choose_leader(now, to).err()).map(Response::TransferRefused);
            }
            Input::AcceptLoss => self.restores.accept_loss(),
            Input::ClientLoad(load) => self.work.behaviour.service.on_load(load),
            Input::Stopping => self.announce_stop(now),

            Input::Message(message) => {
                refusal = (self.on_message(now, message).err()).map(Response::MessageRefused);
            }
            Input::Stamped(message, stamp) => {
                let result = self.on_stamped(now, message, stamp);
                refusal = result.err().map(Response::MessageRefused);
            }
            Input::Snapshot(message, leaderships) => {
                let result = self.on_snapshot(now, message, &leaderships);
                refusal = result.err().map(Response::MessageRefused);
            }
            Input::Forwarded(stream, term, data) => self.on_forwarded(now, stream, term, data),
            Input::LateRenewals(data) => self.on_late_renewals(now, data),
            Input::Refused(by, request, why) => self.on_refused(now, by, request, why),
            Input::RenewedBy(by, request, ttls) => self.on_renewed_by(now, by, request, &ttls),
            Input::Report(from, report) => self.work.behaviour.on_report(from, *report),
            Input::Note(from, note) => self.on_note(now, from, note),

            Input::StreamOpened(from, stream) => {
                return Response::Accepted {
                    leader_log_end: self.on_stream_opened(from, stream),
                    committed: self.committed_stamp(),
                };
            }
            Input::PeerCommitted(peer, stamp) => self.on_peer_committed(peer, stamp),
            Input::Connected(peer, start, log_end) => self.on_connected(now, peer, start, log_end),
            Input::Disconnected(peer) => self.on_disconnected(now, peer),
            Input::ConnectionRefused(peer) => self.on_connection_refused(now, peer),
            Input::PingAnswered(peer, took) => self.on_ping_answered(now, peer, took),
            Input::Obstacle(peer, it) => self.work.behaviour.peers().of(peer).obstacle = it,
            Input::PeerClock(peer, offset_ms) => {
                self.work.behaviour.peers().of(peer).clock_offset_ms = Some(offset_ms);
            }
            Input::PeerSpace(peer, is_full) => self.on_peer_space(peer, is_full),
            Input::PeerDamage(peer, true) => _ = self.damaged_peers.insert(peer),
            Input::PeerDamage(peer, false) => _ = self.damaged_peers.remove(&peer),
            Input::DataArriving => self.on_data_arriving(now),
            Input::Receiving(from) => self.on_receiving(from),
            Input::PeerHolds(peer, held) => self.on_peer_holds(peer, held),
            Input::Witnessed(by, statement) => return self.on_witnessed(now, by, statement),
            Input::RollbackClaimed(by, evidence) => self.on_rollback_claimed(now, by, evidence),
            Input::RemovalClaimed(by) => {
                if self.on_removal_claimed(now, by) {
                    return Response::Removed;
                }
            }

            Input::Durable(seq, sync_time) => self.on_durable(now, seq, sync_time),
            Input::Stored {
                durable,
                snapshot_bytes,
                free_bytes,
            } => self.on_stored(now, durable, snapshot_bytes, free_bytes),
            Input::OldEntries(to, entries) => self.on_old_entries(now, to, entries),
            Input::SnapshotSent(to, last) => self.on_snapshot_sent(now, to, last),
            Input::SpaceChanged(user, has_space) => self.on_space_changed(now, user, has_space),
            Input::ValuesRepaired(values) => self.work.behaviour.on_values_repaired(values),
            Input::FreeSpace => self.free_space(now),

            Input::Applied(index) => self.on_applied(now, index),
            Input::Renewed(id, ttls) => self.on_renewed(now, id, ttls),
            Input::ApplyProgress => self.on_apply_progress(now),
            Input::Installed(last, lease_clock_ms) => self.on_installed(now, last, lease_clock_ms),
            Input::MembersChanged(members) => self.on_members_changed(&members),
            Input::SettingsChanged(settings) => self.settings = settings,
            Input::ScoresChanged(scores) => self.on_scores_changed(now, &scores),
            Input::StageSealed => self.adoption.has_sealed_stage = true,
            Input::StageAdopted(index) => self.adoption.index = Some(index),
        }
        refusal.unwrap_or(Response::Done)
    }
}
