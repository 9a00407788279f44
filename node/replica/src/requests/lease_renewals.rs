//! Passes the renewals of this member's clients to the driver, which collects them.

use std::sync::Arc;

use crate::clock;
use crate::error::RequestError;
use crate::requests::proposer::Proposer;
use crate::requests::{ClientRequest, Reply};

/// Renews leases for the clients of this member.
#[derive(Debug)]
pub(crate) struct LeaseRenewer(pub(crate) Arc<Proposer>);

impl LeaseRenewer {
    /// Renews leases, and returns the time to live of each in seconds; 0 for leases that don't exist. While
    /// leadership moves, this waits.
    ///
    /// # Errors
    /// If the renewals can't be committed in time.
    pub(crate) async fn renew(&self, leases: Vec<i64>) -> Result<Vec<u64>, RequestError> {
        let (Self(proposer), (reply, answer)) = (self, Reply::channel());
        let first_term = proposer.shared.term();
        let request = ClientRequest::Renew {
            arrived: clock::now(),
            leases,
            reply,
        };
        let sent = proposer.clients.send(request).await;
        sent.map_err(|_| RequestError::Stopped)?;
        let answer = tokio::time::timeout(proposer.request_timeout, answer).await;
        let answer = answer.map_err(|_| proposer.timeout_error(first_term))?;
        answer.map_err(|_| RequestError::Stopped)
    }
}
