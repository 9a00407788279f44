//! Proposes commands, whichever member leads, and waits until they are applied.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raftery_driver::{Proposal, RETRY_AFTER, write_deadline};
use raftery_raft::{Instant, LogIndex, MemberId};
use raftery_state::auth::Login;
use raftery_state::command::{self, ClientRequestId, Command, Outcome};
use tokio::sync::mpsc;

use super::DriverInput;
use crate::clock;
use crate::error::RequestError;
use crate::limits::caller::Caller;
use crate::metrics::{Counter, Gauge, Metrics};
use crate::prefix_gate::ReservedRoom;
use crate::requests::{ClientRequest, Reply};
use crate::shared_status::SharedStatus;

/// Proposes the commands of this member and its clients.
#[derive(Debug)]
pub struct Proposer {
    pub(crate) member: MemberId,
    pub(crate) is_managed: bool,
    pub(crate) clients: mpsc::Sender<ClientRequest>,
    pub(crate) shared: Arc<SharedStatus>,
    /// The longest time without progress for a request, including all attempts.
    pub(crate) request_timeout: Duration,
    /// The number of the next proposal. The first number is random, so that an entry from an earlier run
    /// of this process never answers a client of this run.
    pub(crate) next_number: AtomicU64,
    pub(crate) metrics: ProposalMetrics,
}

#[derive(Debug, Default)]
pub(crate) struct ProposalMetrics {
    pending: Gauge,
    failed: Counter,
}

/// Counts a proposal as pending until it is dropped, since its client may leave at any time.
struct Pending<'a>(&'a Gauge);

impl ProposalMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            pending: metrics.get(
                "etcd_server_proposals_pending",
                "Number of proposals that wait to be applied",
            ),
            failed: metrics.get(
                "etcd_server_proposals_failed",
                "Number of proposals that timed out",
            ),
        }
    }

    fn count_pending(&self) -> Pending<'_> {
        self.pending.inc();
        Pending(&self.pending)
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Proposer {
    /// Replicates a command and waits until it is applied on this member. If a command was certainly not
    /// appended, or was lost when the leader changed, it is proposed again.
    ///
    /// # Errors
    /// As for a client's request. After `LeaderChanged`, `TimedOut` and `LeaderFailed`, the command may or
    /// may not be applied later.
    pub async fn replicate(&self, command: &Command) -> Result<(LogIndex, Outcome), RequestError> {
        self.replicate_as(&Login::Member, command).await
    }

    /// Like [`Proposer::replicate`], with the rights of a client.
    pub(crate) async fn replicate_as(
        &self,
        login: &Login,
        command: &Command,
    ) -> Result<(LogIndex, Outcome), RequestError> {
        self.replicate_in(None, login, command).await
    }

    /// Like [`Proposer::replicate_as`]. The `room` stays reserved while the command is in flight, even if the
    /// caller leaves or times out.
    pub(crate) async fn replicate_in(
        &self,
        room: Option<&Arc<ReservedRoom>>,
        login: &Login,
        command: &Command,
    ) -> Result<(LogIndex, Outcome), RequestError> {
        let began = clock::now();
        let first_term = self.shared.term();
        loop {
            let login =
                (self.shared.is_auth_enabled() && command.need().is_some()).then_some(login);
            match self.attempt(room, login, command, began, first_term).await {
                Err(RequestError::NotLeader { .. }) if self.may_forward(command) => {}
                Ok((_, Outcome::Refused(alarm))) => return Err(alarm.into()),
                // Authentication was turned on while the command was under way.
                Ok((_, Outcome::Denied(_))) if login.is_none() => {}
                Ok((_, Outcome::Denied(denial))) => return Err(denial.into()),
                other => return other,
            }
            if clock::now() + RETRY_AFTER >= self.deadline(began) {
                return Err(self.timeout_error(first_term));
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// Proposes a command once, for a request that `began` then, in `first_term`.
    ///
    /// # Errors
    /// As [`Proposer::replicate`]. After `NotLeader`, the command isn't in the log and never will be: there
    /// was no leader, or the next leader didn't have the entry.
    async fn attempt(
        &self,
        room: Option<&Arc<ReservedRoom>>,
        login: Option<&Login>,
        command: &Command,
        began: Instant,
        first_term: u64,
    ) -> Result<(LogIndex, Outcome), RequestError> {
        // Each attempt has its own number, so that a late refusal of one attempt doesn't affect the next.
        let request = self.unique_number();
        let waiter = ClientRequestId {
            origin: self.member,
            request,
        };
        let data = command::encode_as(waiter, login, command).map_err(|_| RequestError::Stopped)?;
        command::check_size(data.len())?;
        let (client, mut answer) = Reply::channel();
        let propose = DriverInput::Propose(Proposal {
            data,
            request,
            may_forward: self.may_forward(command),
            caller: Caller::current().number(),
            client: client.holding(room.cloned()),
        });
        let _pending = self.metrics.count_pending();
        let stopped = |_| RequestError::Stopped;
        self.clients
            .send(ClientRequest::Driver(propose))
            .await
            .map_err(stopped)?;
        loop {
            let left = self.deadline(began).since(clock::now());
            match tokio::time::timeout(left, &mut answer).await {
                Ok(answer) => return answer.map_err(|_| RequestError::Stopped)?,
                Err(_) if left.is_zero() => return Err(self.slow_error(first_term)),
                Err(_) => {}
            }
        }
    }

    /// Renews leases, and returns the time to live of each in seconds; 0 for leases that don't exist. While
    /// leadership moves, this waits.
    ///
    /// # Errors
    /// If the renewals can't be committed in time.
    pub(crate) async fn renew(&self, leases: Vec<i64>) -> Result<Vec<u64>, RequestError> {
        let (reply, answer) = Reply::channel();
        let first_term = self.shared.term();
        let request = ClientRequest::Driver(DriverInput::Renew(clock::now(), leases, reply));
        let sent = self.clients.send(request).await;
        sent.map_err(|_| RequestError::Stopped)?;
        let answer = tokio::time::timeout(self.request_timeout, answer).await;
        let answer = answer.map_err(|_| self.timeout_error(first_term))?;
        answer.map_err(|_| RequestError::Stopped)
    }

    fn deadline(&self, began: Instant) -> Instant {
        write_deadline(began, self.shared.last_write_turn(), self.request_timeout)
    }

    fn may_forward(&self, command: &Command) -> bool {
        command.is_forwarded() && !(self.is_managed && command.is_administrative())
    }

    /// Returns a number that this member hasn't used before.
    fn unique_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the error for a request that began in `first_term` and has used up its time.
    pub(crate) fn timeout_error(&self, first_term: u64) -> RequestError {
        if self.shared.leader().is_some() {
            self.slow_error(first_term)
        } else {
            self.metrics.failed.inc();
            RequestError::NoLeader
        }
    }

    /// Returns the error for a request that a leader hasn't answered in time.
    fn slow_error(&self, first_term: u64) -> RequestError {
        self.metrics.failed.inc();
        if self.shared.term() == first_term {
            RequestError::TimedOut
        } else {
            RequestError::LeaderFailed
        }
    }
}
