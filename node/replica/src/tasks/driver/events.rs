//! Turns the events of the member's tasks, of peers and of clients into inputs of the driver.

use raftery_driver::{Refusal, Response, SpaceUser};
use raftery_raft::StepError;
use raftery_state::log_id;
use raftery_wal::WalEvent;
use tracing::{debug, error, info, warn};

use super::old_entries::OldEntriesRead;
use super::{DriverTask, ExitReason, Input};
use crate::clock;
use crate::data::reserve::ReserveEvent;
use crate::error::RequestError;
use crate::requests::{ClientRequest, DriverInput, Reply};
use crate::tasks::apply::ApplyWork;
use crate::tasks::maintenance::MaintenanceEvent;
use crate::transport::{PeerEvent, SnapshotEvent};

impl DriverTask {
    /// Passes an input to the driver, with the present time.
    pub(super) fn step(&mut self, input: DriverInput) -> Response {
        if let DriverInput::MembersChanged(members) = &input {
            self.outputs.transport.set_members(members);
        }
        let response = self.driver.step(clock::now(), input);
        if let Response::MessageRefused(error) = &response {
            self.report_refusal(error);
        }
        response
    }

    pub(super) fn on_input(&mut self, input: Input) -> Option<ExitReason> {
        let input = match input {
            Input::Driver(input) => input,
            Input::Wal(WalEvent::Durable { seq, sync_time, .. }) => {
                (self.outputs.metrics.wal_sync_seconds).observe(sync_time.as_secs_f64());
                self.slow_disk.on_sync(sync_time);
                DriverInput::Durable(seq, sync_time)
            }
            Input::Wal(WalEvent::SpaceLow { .. }) => {
                DriverInput::SpaceChanged(SpaceUser::Log, false)
            }
            Input::Wal(WalEvent::SpaceRegained) => DriverInput::SpaceChanged(SpaceUser::Log, true),
            Input::Wal(WalEvent::Failed(failure)) => {
                error!(error = %failure, "the write-ahead log failed; this process must exit");
                return Some(ExitReason::WalFailed(failure));
            }
            Input::Maintenance(MaintenanceEvent::Durable { last, free_bytes }) => {
                DriverInput::Stored {
                    durable: last.index,
                    snapshot_bytes: self.outputs.shared.logical_bytes(),
                    free_bytes,
                }
            }
            Input::Maintenance(MaintenanceEvent::Failed(failure)) => {
                error!(error = %failure, "the store failed; this process must exit");
                return Some(ExitReason::StateFailed(failure));
            }
            Input::Snapshot(SnapshotEvent::Received { message, received }) => {
                let input = DriverInput::of_snapshot(message, received.state.meta());
                let last = log_id(received.state.at());
                let marks = match &input {
                    DriverInput::Snapshot(_, marks) => Some(marks.clone()),
                    _ => None,
                };
                self.step(input);
                if !self.driver.raft().is_installing()
                    && marks.is_some_and(|it| self.driver.has_committed(last, &it))
                    && self.outputs.shared.store.is_stalled()
                {
                    // An error means that the apply task has failed. The process exits then.
                    let _ = self.outputs.apply.send(ApplyWork::SkipTo(received));
                } else {
                    self.received = Some(received);
                }
                return None;
            }
            Input::PeerStalled(id) => {
                self.driver.send_snapshot_to_stalled(id);
                return None;
            }
            Input::Snapshot(SnapshotEvent::Sent { to, last }) => {
                DriverInput::SnapshotSent(to, last)
            }
            Input::Snapshot(SnapshotEvent::LacksSpace) => DriverInput::FreeSpace,
            Input::Reserve(ReserveEvent { is_held }) => {
                DriverInput::SpaceChanged(SpaceUser::Reserve, is_held)
            }
            Input::OldEntriesRead(OldEntriesRead { to, entries }) => {
                DriverInput::OldEntries(to, entries)
            }
            Input::LimitMemory(window_bytes) => {
                self.driver.limit_memory(window_bytes);
                return None;
            }
            Input::Transfer {
                to,
                is_chosen,
                reply,
            } => {
                let input = match is_chosen {
                    true => DriverInput::ChooseLeader(to),
                    false => DriverInput::TransferLeader(to),
                };
                let _ = reply.send(match self.step(input) {
                    Response::TransferRefused(error) => Err(error),
                    _ => Ok(()),
                });
                return None;
            }
            Input::Successors(reply) => {
                let _ = reply.send(self.driver.successors());
                return None;
            }
            Input::ReportLog(question, reply) => {
                let _ = reply.send(self.driver.report_log(clock::now(), &question));
                return None;
            }
            Input::LogReports(reports, reply) => {
                self.driver.on_log_reports(clock::now(), reports);
                let _ = reply.send(());
                return None;
            }
            Input::Change {
                change,
                expected,
                reply,
            } => {
                let (client, applied) = Reply::channel();
                let input = DriverInput::ChangeMembers(change, expected, client);
                let _ = reply.send(match self.step(input) {
                    Response::ChangeRefused(error) => Err(RequestError::from(error)),
                    _ => Ok(applied),
                });
                return None;
            }
            Input::PublishStatus(reply) => {
                self.status_waiters.push(reply);
                return None;
            }
            Input::LineageEnded => return Some(ExitReason::LineageEnded),
            Input::Stop => return Some(ExitReason::Stopped),
        };
        self.step(input);
        None
    }

    pub(super) fn on_client(&mut self, request: ClientRequest) {
        match request {
            ClientRequest::Driver(input) => _ = self.step(input),
            ClientRequest::Forwarded {
                from,
                stream,
                commands,
            } => {
                if !self.driver.is_newest_stream(from, stream.number) {
                    stream.superseded.cancel();
                }
                let now = clock::now();
                for (term, data) in commands {
                    (self.driver).step(now, DriverInput::Forwarded(stream.number, term, data));
                }
            }
            ClientRequest::StreamOpened {
                from,
                stream,
                reply,
            } => {
                if let Response::Accepted {
                    leader_log_end,
                    committed,
                } = self.step(DriverInput::StreamOpened(from, stream))
                {
                    let _ = reply.send((leader_log_end, committed));
                }
            }
        }
    }

    pub(super) fn on_peer_event(&mut self, event: PeerEvent) -> Option<ExitReason> {
        let input = match event {
            PeerEvent::Driver(input) => input,
            PeerEvent::Witnessed { by, statement, url } => {
                let response = self.step(DriverInput::Witnessed(by, statement));
                if let Some(url) = url.filter(|_| response == Response::Witness) {
                    self.outputs.transport.witness.add_url(by, url);
                }
                return None;
            }

            PeerEvent::UnknownSender { id, answers } => {
                self.outputs.transport.on_unknown_sender(id, answers);
                return None;
            }
            PeerEvent::Awaited(input, handled) => {
                self.step(input);
                let _ = handled.send(());
                return None;
            }
            PeerEvent::Refused { by, refusals } => {
                for (request, refusal) in refusals {
                    self.step(DriverInput::Refused(by, request, refusal));
                }
                return None;
            }
            PeerEvent::Overflowed { from, requests } => {
                for request in requests {
                    (self.outputs.transport).refuse(from, request, Refusal::TooManyRequests);
                }
                return None;
            }
            // A survivor is alone, so nobody could confirm its claim. The claim isn't stored, so a false
            // one ends when its sender does.
            PeerEvent::LineageEnded { by } => {
                info!(%by, "a peer was recovered after a lost quorum, and now belongs to another lineage than this \
                     member");
                return Some(ExitReason::LineageEnded);
            }
            PeerEvent::RemovalClaimed { by } => {
                if self.step(DriverInput::RemovalClaimed(by)) == Response::Removed {
                    info!(%by, "this member was removed from the cluster, as other members confirm");
                    return Some(ExitReason::Removed);
                }
                debug!(%by, "a peer claims that this member was removed; waiting for another peer to confirm it");
                return None;
            }
        };
        self.step(input);
        None
    }

    fn report_refusal(&self, error: &StepError) {
        match error {
            StepError::WrongReceiver { .. }
            | StepError::Removed { .. }
            | StepError::NotMember { .. } => {
                debug!(%error, "message refused");
            }
            StepError::Malformed { .. } => {
                self.outputs.metrics.malformed_messages.inc();
                warn!(%error, "malformed message refused");
            }
        }
    }
}
