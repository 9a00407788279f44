//! Passes the events of the member's tasks, of peers and of clients to the driver.

use raftery_driver::{Refusal, SpaceUser};
use raftery_raft::{Instant, StepError};
use raftery_state::ClusterState;
use raftery_wal::WalEvent;
use tracing::{debug, error, info, warn};

use super::old_entries::OldEntriesRead;
use super::{DriverTask, ExitReason, Input};
use crate::clock;
use crate::data::reserve::ReserveEvent;
use crate::error::RequestError;
use crate::requests::{ClientRequest, Reply};
use crate::tasks::apply::ApplyEvent;
use crate::tasks::maintenance::MaintenanceEvent;
use crate::transport::{PeerEvent, SnapshotEvent};

impl DriverTask {
    pub(super) fn on_input(&mut self, input: Input) -> Option<ExitReason> {
        let (now, driver) = (clock::now(), &mut self.driver);
        match input {
            Input::Wal(event) => return self.on_wal_event(now, event),
            Input::Apply(event) => self.on_apply_event(now, event),
            Input::Maintenance(MaintenanceEvent::Durable { last, free_bytes }) => {
                let snapshot_bytes = self.outputs.shared.logical_bytes();
                driver.on_stored(now, last.index, snapshot_bytes, free_bytes);
            }
            Input::Maintenance(MaintenanceEvent::Failed(failure)) => {
                error!(error = %failure, "the store failed; this process must exit");
                return Some(ExitReason::StateFailed(failure));
            }
            Input::Snapshot(SnapshotEvent::Received { message, received }) => {
                let result = match ClusterState::decode(received.state.meta()) {
                    Ok(state) => driver.on_snapshot(now, message, &state.leaderships),
                    // The installation reports this error.
                    Err(_) => driver.on_message(now, message),
                };
                self.received = Some(received);
                self.report_refusal(result);
            }
            Input::Snapshot(SnapshotEvent::Sent { to, last }) => {
                driver.on_snapshot_sent(now, to, last);
            }
            Input::Snapshot(SnapshotEvent::LacksSpace) => driver.free_space(now),
            Input::Reserve(ReserveEvent { is_held }) => {
                driver.on_space_changed(now, SpaceUser::Reserve, is_held);
            }
            Input::OldEntriesRead(OldEntriesRead { to, entries }) => {
                driver.on_old_entries(now, to, entries);
            }
            Input::Transfer {
                to,
                is_chosen,
                reply,
            } => {
                let _ = reply.send(match is_chosen {
                    true => driver.choose_leader(now, to),
                    false => driver.transfer_leader(now, to),
                });
            }
            Input::Successors(reply) => _ = reply.send(driver.successors()),
            Input::ClientLoad(load) => driver.on_client_load(load),
            Input::Change {
                change,
                expected,
                reply,
            } => {
                let (client, applied) = Reply::channel();
                let proposed = driver.propose_change(now, change, expected, client);
                let _ = reply.send(proposed.map(|()| applied).map_err(RequestError::from));
            }
            Input::RaiseClusterVersion { to, expected } => {
                driver.raise_cluster_version(now, to, expected);
            }
            Input::PublishStatus(reply) => self.status_waiters.push(reply),
            Input::LineageEnded => return Some(ExitReason::LineageEnded),
            Input::Stop => return Some(ExitReason::Stopped),
        }
        None
    }

    fn on_wal_event(&mut self, now: Instant, event: WalEvent) -> Option<ExitReason> {
        match event {
            WalEvent::Durable { seq, sync_time, .. } => {
                (self.outputs.metrics.wal_sync_seconds).observe(sync_time.as_secs_f64());
                self.driver.on_durable(now, seq, sync_time);
            }
            WalEvent::SpaceLow { .. } => self.driver.on_space_changed(now, SpaceUser::Log, false),
            WalEvent::SpaceRegained => self.driver.on_space_changed(now, SpaceUser::Log, true),
            WalEvent::Failed(failure) => {
                error!(error = %failure, "the write-ahead log failed; this process must exit");
                return Some(ExitReason::WalFailed(failure));
            }
        }
        None
    }

    fn on_apply_event(&mut self, now: Instant, event: ApplyEvent) {
        let driver = &mut self.driver;
        match event {
            ApplyEvent::Applied(index) => driver.on_applied(now, index),
            ApplyEvent::Renewed(id, ttls) => driver.on_renewed(now, id, ttls),
            ApplyEvent::Progressed => driver.on_apply_progress(now),
            ApplyEvent::Installed {
                last,
                lease_clock_ms,
            } => driver.on_installed(now, last, lease_clock_ms),
            ApplyEvent::SpaceChanged { has_space } => {
                driver.on_space_changed(now, SpaceUser::Store, has_space);
            }
            ApplyEvent::MembersChanged(members) => {
                driver.on_members_changed(&members);
                self.outputs.transport.set_members(&members);
            }
            ApplyEvent::SettingsChanged(settings) => driver.on_settings_changed(settings),
            ApplyEvent::ScoresChanged(scores) => driver.on_scores_changed(now, &scores),
        }
    }

    pub(super) fn on_client(&mut self, request: ClientRequest) {
        let driver = &mut self.driver;
        match request {
            ClientRequest::Propose(proposal) => driver.propose(clock::now(), proposal),
            ClientRequest::Read(reply) => driver.read(reply),
            ClientRequest::Renew {
                arrived,
                leases,
                reply,
            } => driver.renew(arrived, leases, reply),
            ClientRequest::Forwarded {
                from,
                stream,
                commands,
            } => {
                if !driver.is_newest_stream(from, stream.number) {
                    stream.superseded.cancel();
                }
                let now = clock::now();
                for (term, data) in commands {
                    driver.on_forwarded(now, stream.number, term, data);
                }
            }
            ClientRequest::StreamOpened {
                from,
                stream,
                reply,
            } => {
                let log_end = driver.on_stream_opened(from, stream);
                let _ = reply.send((log_end, driver.committed_stamp()));
            }
        }
    }

    pub(super) fn on_peer_event(&mut self, event: PeerEvent) -> Option<ExitReason> {
        let (now, driver) = (clock::now(), &mut self.driver);
        match event {
            PeerEvent::Message(message) => {
                let result = driver.on_message(now, message);
                self.report_refusal(result);
            }
            PeerEvent::Stamped(message, stamp) => {
                let result = driver.on_stamped(now, message, stamp);
                self.report_refusal(result);
            }
            PeerEvent::Committed(peer, stamp) => driver.on_peer_committed(peer, stamp),
            PeerEvent::Witnessed(held) => driver.on_witnessed(now, held),
            PeerEvent::UnknownSender { id, answers } => {
                self.outputs.transport.on_unknown_sender(id, answers);
            }
            PeerEvent::Connected {
                id,
                start,
                leader_log_end,
                handled,
            } => {
                driver.on_connected(id, start, leader_log_end);
                let _ = handled.send(());
            }
            PeerEvent::StreamBroke { id, handled } => {
                driver.on_disconnected(now, id);
                let _ = handled.send(());
            }
            PeerEvent::PingAnswered { id, took } => driver.on_ping_answered(id, took),
            PeerEvent::ConnectionRefused(id) => driver.on_connection_refused(now, id),
            PeerEvent::Note(from, note) => driver.on_note(now, from, note),
            PeerEvent::DataArriving => driver.on_data_arriving(now),
            PeerEvent::Receiving(from) => driver.on_receiving(from),
            PeerEvent::DiskSpace { id, is_full } => driver.on_peer_space(id, is_full),
            PeerEvent::Report { id, report } => driver.on_report(id, *report),
            PeerEvent::Refused { by, refusals } => {
                for (request, refusal) in refusals {
                    driver.on_refused(now, by, request, refusal);
                }
            }
            PeerEvent::LateRenewals(data) => driver.on_late_renewals(now, data),
            PeerEvent::Renewed { by, request, ttls } => {
                driver.on_renewed_by(now, by, request, &ttls);
            }
            PeerEvent::Overflowed { from, requests } => {
                for request in requests {
                    (self.outputs.transport).refuse(from, request, Refusal::TooManyRequests);
                }
            }
            PeerEvent::RollbackClaimed { by, evidence } => {
                driver.on_rollback_claimed(now, by, evidence);
            }
            // A survivor is alone, so nobody could confirm its claim. The claim isn't stored, so a false
            // one ends when its sender does.
            PeerEvent::LineageEnded { by } => {
                info!(%by, "a peer was recovered after a lost quorum, and now belongs to another lineage than this \
                     member");
                return Some(ExitReason::LineageEnded);
            }
            PeerEvent::RemovalClaimed { by } => {
                if driver.on_removal_claimed(now, by) {
                    info!(%by, "this member was removed from the cluster, as other members confirm");
                    return Some(ExitReason::Removed);
                }
                debug!(%by, "a peer claims that this member was removed; waiting for another peer to confirm it");
            }
        }
        None
    }

    fn report_refusal(&self, result: Result<(), StepError>) {
        match result {
            Ok(()) => {}
            Err(
                error @ (StepError::WrongReceiver { .. }
                | StepError::Removed { .. }
                | StepError::NotMember { .. }),
            ) => debug!(%error, "message refused"),
            Err(error @ StepError::Malformed { .. }) => {
                self.outputs.metrics.malformed_messages.inc();
                warn!(%error, "malformed message refused");
            }
        }
    }
}
