//! Lets a request that has met a damaged value wait until peers have supplied it.

use std::time::{Duration, Instant};

use raftery_state::ClusterVersion;

use crate::error::RequestError;
use crate::shared_status::SharedStatus;

/// After this time, the client is better off with another member.
const VALUE_WAIT_MAX: Duration = Duration::from_secs(5);
/// The same for a hash or a snapshot, which needs each damaged segment to be rewritten.
const STORE_WAIT_MAX: Duration = Duration::from_secs(30);

/// The time that one request has waited.
#[derive(Debug, Default)]
pub(crate) struct RepairWait {
    since: Option<Instant>,
}

/// Returns true if this member fetches damaged values from its peers.
pub(crate) fn fetches_values(shared: &SharedStatus) -> bool {
    shared.cluster_version() >= ClusterVersion::REPAIRS_VALUES
        && shared.members().borrow().len() > 1
}

/// Returns true if a damaged value is probably readable again soon.
pub(crate) fn expects_repair(shared: &SharedStatus) -> bool {
    fetches_values(shared) && !shared.store.has_unrepaired()
}

impl RepairWait {
    /// Returns false if the request should give up a damaged value.
    pub(crate) fn goes_on(&mut self, shared: &SharedStatus) -> bool {
        self.is_within(VALUE_WAIT_MAX) && expects_repair(shared)
    }

    /// Waits until a read that has failed with `error` is worth another attempt.
    ///
    /// # Errors
    /// `error`, if none is.
    pub(crate) async fn for_value(
        &mut self,
        shared: &SharedStatus,
        error: RequestError,
    ) -> Result<(), RequestError> {
        if !matches!(error, RequestError::Unreadable(_)) || !self.goes_on(shared) {
            return Err(error);
        }
        // The future of each request is copied several times. The box keeps it small.
        Box::pin(shared.store.changed()).await;
        Ok(())
    }

    /// Waits until no damaged segment is known. Returns false if that cannot be expected, or takes too long.
    pub(crate) async fn for_store(&mut self, shared: &SharedStatus) -> bool {
        while self.is_within(STORE_WAIT_MAX) && expects_repair(shared) {
            if shared.store.damage().segments == 0 {
                return true;
            }
            shared.store.changed().await;
        }
        false
    }

    fn is_within(&mut self, time: Duration) -> bool {
        self.since.get_or_insert_with(Instant::now).elapsed() < time
    }
}
