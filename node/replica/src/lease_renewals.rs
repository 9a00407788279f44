//! Collects the renewals of this member's clients. One entry of the log renews many leases.

use std::sync::Arc;
use std::time::Duration;

use raftery_state::LeaseRenewal;
use raftery_state::command::{Command, Outcome};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::error::RequestError;
use crate::proposer::{Proposer, RETRY_AFTER};

/// Each batch costs every member a sync. So while requests overlap, batches begin at least this far apart.
const BUSY_BATCH_INTERVAL: Duration = Duration::from_millis(5);
/// A renewal that takes up to this long grants the whole time to live. The lease has some time in reserve.
const USUAL_DELAY: Duration = Duration::from_millis(100);
/// The most leases that one command renews. Encoded, they take less than a tenth of a request's limit.
const RENEWALS_PER_COMMAND_MAX: usize = 10_000;
/// The most requests that wait to be collected. Further ones wait in their streams.
const WAITING_REQUESTS_MAX: usize = 4_096;

/// The renewals that have arrived together on one stream.
#[derive(Debug)]
pub(crate) struct RenewalRequest {
    leases: Vec<i64>,
    arrived: Instant,
    /// Receives the time to live of each lease; 0 for leases that don't exist.
    reply: oneshot::Sender<Result<Vec<u64>, RequestError>>,
}

/// Passes renewals to the task that collects them.
#[derive(Debug)]
pub(crate) struct LeaseRenewer(mpsc::Sender<RenewalRequest>);

impl LeaseRenewer {
    /// Creates the queue of renewals, for [`renew_leases`].
    pub(crate) fn new() -> (Self, mpsc::Receiver<RenewalRequest>) {
        let (requests, waiting) = mpsc::channel(WAITING_REQUESTS_MAX);
        (Self(requests), waiting)
    }

    /// Renews leases, and returns the time to live of each in seconds; 0 for leases that don't exist. While
    /// leadership moves, this waits.
    ///
    /// # Errors
    /// If the renewals can't be committed in time.
    pub(crate) async fn renew(&self, leases: Vec<i64>) -> Result<Vec<u64>, RequestError> {
        let (reply, answer) = oneshot::channel();
        let request = RenewalRequest {
            leases,
            arrived: Instant::now(),
            reply,
        };
        let sent = self.0.send(request).await;
        sent.map_err(|_| RequestError::Stopped)?;
        answer.await.map_err(|_| RequestError::Stopped)?
    }
}

/// Collects renewals and replicates them.
///
/// A batch waits for the previous one, but only for the usual delay. If this member is slow to apply entries,
/// renewals must still reach the leader. Each batch ends within the request timeout, which limits their number.
pub(crate) async fn renew_leases(
    proposer: Arc<Proposer>,
    mut waiting: mpsc::Receiver<RenewalRequest>,
) {
    let mut batches = JoinSet::new();
    while let Some(first) = waiting.recv().await {
        let began = Instant::now();
        let mut leases = first.leases.len();
        let mut batch = vec![first];
        while leases < RENEWALS_PER_COMMAND_MAX
            && let Ok(request) = waiting.try_recv()
        {
            leases += request.leases.len();
            batch.push(request);
        }
        let is_busy = batch.len() > 1;
        batches.spawn(replicate(Arc::clone(&proposer), batch));
        let all_ended = async { while batches.join_next().await.is_some() {} };
        let _ = timeout(USUAL_DELAY, all_ended).await;
        if is_busy {
            sleep_until(began + BUSY_BATCH_INTERVAL).await;
        }
    }
}

/// Replicates renewals and answers their requests.
///
/// A renewal may be proposed twice if it is unknown whether it was committed, since the second one does no
/// harm. So no client gets an error because the leader changed.
async fn replicate(proposer: Arc<Proposer>, mut batch: Vec<RenewalRequest>) {
    let first_term = proposer.shared.term();
    loop {
        // Clients that have left don't renew their leases any more.
        batch.retain(|request| !request.reply.is_closed());
        let Some(oldest) = batch.iter().map(|request| request.arrived).min() else {
            return;
        };
        let deadline = oldest + proposer.request_timeout;
        let command = Command::RenewLeases {
            renewals: batch.iter().flat_map(renewals).collect(),
        };
        let proposed = Instant::now();
        match proposer.attempt(None, &command, deadline, first_term).await {
            Ok((_, Outcome::Renewed(ttls))) => answer(&mut batch, &ttls, proposed.elapsed()),
            Err(RequestError::Stopped) => return,
            Ok(_) | Err(_) => {
                fail_overdue(&mut batch, &proposer, first_term);
                sleep(RETRY_AFTER).await;
            }
        }
    }
}

fn renewals(request: &RenewalRequest) -> impl Iterator<Item = LeaseRenewal> {
    let waited_ms = u32::try_from(request.arrived.elapsed().as_millis()).unwrap_or(u32::MAX);
    let leases = request.leases.iter();
    leases.map(move |lease| LeaseRenewal {
        lease: *lease,
        waited_ms,
    })
}

/// Answers the requests. `ttls` has one value for each of their leases, in order. `took` is the time since
/// they were proposed. If a lease may have expired again in that time, its request stays in the batch.
fn answer(batch: &mut Vec<RenewalRequest>, mut ttls: &[u64], took: Duration) {
    for request in std::mem::take(batch) {
        let (own, others) = ttls.split_at(request.leases.len().min(ttls.len()));
        ttls = others;
        let waited = request.arrived.elapsed().saturating_sub(took);
        let is_used_up =
            |ttl_s: &u64| *ttl_s > 0 && took >= LeaseRenewal::lasts_at_least(*ttl_s, waited);
        if own.iter().any(is_used_up) {
            batch.push(request);
            continue;
        }
        // The lease counts from the arrival of the request, but the client from this answer.
        let late = request.arrived.elapsed().saturating_sub(USUAL_DELAY);
        let late_s = late.as_secs_f64().ceil() as u64;
        let left_s = |ttl_s: &u64| match ttl_s {
            0 => 0,
            ttl_s => ttl_s.saturating_sub(late_s).max(1),
        };
        // Ignore clients that have left.
        let _ = request.reply.send(Ok(own.iter().map(left_s).collect()));
    }
}

/// Fails the requests that have waited for too long.
fn fail_overdue(batch: &mut Vec<RenewalRequest>, proposer: &Proposer, first_term: u64) {
    let is_overdue = |request: &mut RenewalRequest| {
        request.arrived.elapsed() + RETRY_AFTER >= proposer.request_timeout
    };
    for request in batch.extract_if(.., is_overdue) {
        let _ = request.reply.send(Err(proposer.timeout_error(first_term)));
    }
}

#[cfg(test)]
mod tests {
    use raftery_raft::{LogIndex, MemberId};

    use super::*;
    use crate::requests::{ClientRequest, ProposalReply};

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// Starts the task. The test plays the driver, which receives the proposals.
    fn start() -> (LeaseRenewer, mpsc::Receiver<ClientRequest>) {
        let (clients, proposals) = mpsc::channel(8);
        let proposer = Proposer {
            is_managed: false,
            member: MemberId(1),
            clients,
            shared: Arc::default(),
            request_timeout: 6 * TIMEOUT,
            next_number: 0.into(),
            metrics: Default::default(),
        };
        let (renewer, waiting) = LeaseRenewer::new();
        tokio::spawn(renew_leases(Arc::new(proposer), waiting));
        (renewer, proposals)
    }

    async fn next(proposals: &mut mpsc::Receiver<ClientRequest>) -> ProposalReply {
        match timeout(TIMEOUT, proposals.recv()).await {
            Ok(Some(ClientRequest::Propose { reply, .. })) => reply,
            _ => panic!("no renewal was proposed"),
        }
    }

    fn apply(proposal: ProposalReply, ttl_s: u64) {
        let outcome = Outcome::Renewed(vec![ttl_s]);
        proposal.send(Ok((LogIndex(1), outcome))).unwrap();
    }

    #[tokio::test]
    async fn renewals_are_proposed_while_earlier_ones_are_not_applied() {
        let (renewer, mut proposals) = start();
        let (first, second) = tokio::join!(renewer.renew(vec![1]), async {
            let stalled = next(&mut proposals).await;
            let (second, ()) = tokio::join!(renewer.renew(vec![2]), async {
                apply(next(&mut proposals).await, 600);
            });
            apply(stalled, 600);
            second
        });
        assert!(first.unwrap()[0] > 0 && second.unwrap()[0] > 0);
    }

    #[tokio::test]
    async fn a_lone_renewal_waits_for_no_timer() {
        let (renewer, mut proposals) = start();
        for _ in 0..3 {
            let (ttls, ()) = tokio::join!(renewer.renew(vec![1]), async {
                for _ in 0..10 {
                    tokio::task::yield_now().await;
                }
                let Ok(ClientRequest::Propose { reply, .. }) = proposals.try_recv() else {
                    panic!("the renewal waits");
                };
                apply(reply, 600);
            });
            assert!(ttls.unwrap()[0] > 0);
        }
    }

    #[tokio::test]
    async fn a_renewal_that_is_applied_too_late_is_repeated() {
        let (renewer, mut proposals) = start();
        let (ttls, ()) = tokio::join!(renewer.renew(vec![1]), async {
            let late = next(&mut proposals).await;
            sleep(Duration::from_secs(1)).await;
            apply(late, 1);
            apply(next(&mut proposals).await, 0);
        });
        assert_eq!(ttls.unwrap(), [0], "the lease has expired meanwhile");
    }
}
