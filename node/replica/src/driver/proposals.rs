//! Requests of clients: commands and membership changes that the driver appends, forwards or refuses.

use bytes::Bytes;
use raftery_raft::{ConfChange, Instant, LogIndex, MemberId, Payload, Term};
use raftery_state::command::{self, ClientRequestId, Command};
use raftery_state::{ClockDemand, ClusterVersion};
use tokio::sync::oneshot;
use tracing::{debug, error, info};

use super::effects::Effects;
use super::{Driver, NO_CLIENT};
use crate::error::RequestError;
use crate::requests::{ClientRequest, ProposalResult};
use crate::transport::Refusal;

/// The most committed entries that may wait to be applied. Beyond that, writes are refused (etcd's
/// limit).
const UNAPPLIED_MAX: u64 = 5_000;

impl Driver {
    pub(super) fn on_client(&mut self, input: ClientRequest) {
        let now = self.now();
        match input {
            ClientRequest::Read(_) => self.execute_request(now, input),
            // The opening of a stream keeps its place among the commands of that peer.
            ClientRequest::Propose { .. }
            | ClientRequest::Forwarded { .. }
            | ClientRequest::StreamOpened { .. } => self.group_commit.add(now, input),
        }
    }

    /// Appends or forwards the commands that have arrived, unless they should wait for the next batch.
    pub(super) fn propose_due_commands(&mut self) {
        let now = self.now();
        let last = self.raft.last_id_if_leader();
        let is_committing = last.is_some_and(|last| last.index > self.raft.commit());
        for request in self.group_commit.take_due(now, is_committing) {
            self.execute_request(now, request);
        }
    }

    fn execute_request(&mut self, now: Instant, input: ClientRequest) {
        match input {
            ClientRequest::Propose {
                data,
                is_forwarded,
                request,
                reply,
            } => match self.propose(now, data, is_forwarded) {
                Ok(leader) => self
                    .effects
                    .entries
                    .wait_for_command(request, leader, reply),
                Err(error) => {
                    let _ = reply.send(Err(error));
                }
            },
            ClientRequest::Forwarded {
                from,
                stream,
                commands,
            } => {
                if !self.streams.is_newest(from, stream.number) {
                    stream.superseded.cancel();
                }
                for (term, data) in commands {
                    let may_append =
                        (self.streams).may_append(from, stream.number, term, &self.raft);
                    self.propose_forwarded(now, from, data, may_append);
                }
            }
            ClientRequest::StreamOpened {
                from,
                stream,
                reply,
            } => {
                let _ = reply.send(self.streams.on_opened(from, stream, &self.raft));
            }
            ClientRequest::Read(reply) => self.effects.readers.add(reply),
        }
    }

    /// Appends a command, or forwards it to the leader. Returns the leader and its term.
    pub(super) fn propose(
        &mut self,
        now: Instant,
        data: Bytes,
        is_forwarded: bool,
    ) -> Result<(MemberId, Term), RequestError> {
        match self.effects.leader {
            Some(leader) if leader != self.effects.me => {
                let term = self.effects.term;
                if is_forwarded && self.effects.transport.forward(leader, term, data) {
                    Ok((leader, term))
                } else {
                    Err(RequestError::NotLeader { leader: None })
                }
            }
            Some(_) | None => Ok((self.effects.me, self.append(now, data)?)),
        }
    }

    /// Appends a command that `from` has forwarded, unless it is too late: `from` may have proposed the
    /// command again. Reports a refusal to `from`.
    pub(super) fn propose_forwarded(
        &mut self,
        now: Instant,
        from: MemberId,
        data: Bytes,
        may_append: bool,
    ) {
        let Ok(ClientRequestId { request, .. }) = command::decode_client_request_id(&data) else {
            return; // Can't happen: the command was checked when it arrived.
        };
        let appended = if may_append {
            self.append(now, data)
        } else {
            Err(RequestError::NotLeader { leader: None })
        };
        let refusal = match appended {
            Ok(_) => return,
            Err(RequestError::TooManyRequests) => Refusal::TooManyRequests,
            Err(RequestError::NoSpace) => Refusal::NoSpace,
            Err(_) => Refusal::NotLeader,
        };
        self.effects.transport.refuse(from, request, refusal);
    }

    pub(super) fn append(&mut self, now: Instant, data: Bytes) -> Result<Term, RequestError> {
        // Writes that free space are always accepted. The reserve provides space for them.
        if !self.accepts_new_data() && command::adds_data(&data) {
            return Err(RequestError::NoSpace);
        }
        if self.has_apply_backlog() {
            return Err(RequestError::TooManyRequests);
        }
        self.write_held_windows(now);
        let lease_clock = &mut self.effects.lease_clock;
        lease_clock
            .propose(now, &mut self.raft, data)
            .map(|id| id.term)
            .map_err(RequestError::from)
    }

    /// Returns true if so many entries wait to be applied that commands are refused.
    fn has_apply_backlog(&self) -> bool {
        let unapplied = self.raft.commit().0.saturating_sub(self.effects.applied.0);
        unapplied > UNAPPLIED_MAX || self.raft.is_apply_behind()
    }

    /// Appends the value of the lease clock now and then while there are leases, if this member leads.
    pub(super) fn advance_lease_clock(&mut self) {
        // Renewals are refused, too. Without commits, a long backlog counts as an outage.
        self.effects.has_apply_backlog = self.has_apply_backlog();
        if self.effects.has_apply_backlog {
            self.effects.behaviour.disturb();
            return;
        }
        let Effects {
            now,
            lease_clock,
            shared,
            behaviour,
            ..
        } = &mut self.effects;
        let (now, before) = (*now, self.raft.last_index());
        let demand = ClockDemand {
            version: shared.cluster_version(),
            first_deadline_ms: shared.first_lease_deadline_ms(),
            is_calm: behaviour.is_calm(),
        };
        if lease_clock.tick(now, &mut self.raft, demand) > 0 {
            info!(
                leases = shared.lease_count(),
                "each lease has its whole time again after a start or an outage"
            );
        }
        if self.raft.last_index() > before {
            self.write_held_windows(now);
        }
    }

    pub(super) fn propose_change(
        &mut self,
        now: Instant,
        change: ConfChange,
        expected: Option<LogIndex>,
    ) -> Result<oneshot::Receiver<ProposalResult>, RequestError> {
        // Afterwards, a verdict on a member that has left would give it a score again. So even a full disk takes them.
        let _ = (self.effects.behaviour).write_held_windows(now, &mut self.raft);
        let proposed = self.raft.propose_conf_change(now, change, expected);
        let id = proposed.map_err(RequestError::from)?;
        let (sender, receiver) = oneshot::channel();
        self.effects.entries.wait_for_membership_change(id, sender);
        Ok(receiver)
    }

    /// Proposes a higher cluster version. If that fails, the background task requests it again.
    pub(super) fn raise_cluster_version(
        &mut self,
        now: Instant,
        to: ClusterVersion,
        expected: LogIndex,
    ) {
        let planned_for = self.raft.status().membership.index;
        if to <= self.settings.cluster_version || planned_for != expected {
            return;
        }
        let command = Command::SetClusterVersion { version: to };
        let proposed = command::encode(NO_CLIENT, &command).map(|data| {
            let proposed = self.raft.propose(now, Payload::Data(data));
            proposed.map_err(RequestError::from)
        });
        match proposed {
            Ok(Ok(_)) => {
                info!(version = %to, "raising the cluster version: every member supports it");
            }
            Ok(Err(error)) => debug!(%error, "cannot raise the cluster version yet; will retry"),
            Err(error) => {
                error!(%error, "cannot encode the command that raises the cluster version");
            }
        }
    }
}
