//! Requests of etcd's Lease service.

use std::time::Instant;

use raftery_config::NodeConfig;
use raftery_state::MemoryNeed;
use raftery_state::auth::Need;
use raftery_state::command::{self, Command, Outcome};

use super::Client;
use super::quota::LEASE_BYTES;
use super::reading::{self, LeaseStatus};
use crate::error::RequestError;
use crate::handle::Header;
use crate::limits::answers::ReservedMemory;
use crate::running::RunningMember;

/// A lease that was granted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct GrantedLease {
    /// The ID of the lease.
    pub id: i64,
    /// The time to live in seconds. It may be longer than requested.
    pub ttl_s: u64,
}

impl Client {
    /// Grants a lease. If `id` is 0, chooses an ID.
    ///
    /// # Errors
    /// If the lease exists already, the time to live is too long, or the store is full. Otherwise as
    /// [`Client::write`].
    pub async fn grant_lease(
        &self,
        mut id: i64,
        ttl_s: i64,
    ) -> Result<(Header, GrantedLease), RequestError> {
        let running = self.handle().running_and_serving()?;
        self.authorize_keys(Need::AnyUser).await?;
        self.wait_for_quota(running, LEASE_BYTES).await?;
        let admit = running
            .memory_gate
            .admit(MemoryNeed::CREATE, running.request_timeout);
        let _admitted = admit.await?;
        // A lease has no owner, so only its ID keeps other users from it.
        while id == 0 {
            let random =
                getrandom::u64().expect("the member has used the random source since its start");
            id = random.cast_signed() & i64::MAX;
        }
        // As in etcd, a time that is too short is no error, even if it is negative.
        let ttl_s = u64::try_from(ttl_s).unwrap_or(0);
        let ttl_s = ttl_s.max(ttl_min_s(self.handle().config()));
        command::check_grant(id, ttl_s)?;
        let command = Command::GrantLease { lease: id, ttl_s };
        match running.proposer.replicate_as(&self.login, &command).await? {
            (_, Outcome::LeaseChanged(revision)) => {
                let header = header_at(running, revision?);
                self.note_renewals([id]);
                Ok((header, GrantedLease { id, ttl_s }))
            }
            _ => Err(RequestError::LeaderChanged),
        }
    }

    /// Revokes a lease and deletes the keys that are attached to it.
    ///
    /// # Errors
    /// If the lease doesn't exist. Otherwise as [`Client::write`].
    pub async fn revoke_lease(&self, lease: i64) -> Result<Header, RequestError> {
        let running = self.handle().running_and_serving()?;
        self.authorize_keys(Need::UseLeases(&[lease])).await?;
        let command = Command::RevokeLease { lease };
        match running.proposer.replicate_as(&self.login, &command).await? {
            (_, Outcome::LeaseChanged(revision)) => Ok(header_at(running, revision?)),
            _ => Err(RequestError::LeaderChanged),
        }
    }

    /// Renews leases. Returns the time to live of each in seconds; 0 for leases that don't exist. While
    /// leadership moves, this waits.
    ///
    /// # Errors
    /// If the renewals can't be committed in time.
    pub async fn renew_leases(&self, leases: Vec<i64>) -> Result<Vec<u64>, RequestError> {
        let running = self.handle().running_and_serving()?;
        self.authorize(Need::UseLeases(&leases)).await?;
        let ttls = running.proposer.renew(leases.clone()).await?;
        let existing = leases.into_iter().zip(&ttls).filter(|(_, ttl)| **ttl > 0);
        self.note_renewals(existing.map(|(lease, _)| lease));
        Ok(ttls)
    }

    fn note_renewals(&self, leases: impl IntoIterator<Item = i64>) {
        if let Some(account) = &self.account {
            let accounts = self.handle().accounts();
            accounts.note_renewals(Instant::now(), &account.name, leases);
        }
    }

    /// Returns the remaining time of a lease, and its keys if requested. Returns `None` if the lease
    /// doesn't exist.
    ///
    /// # Errors
    /// As [`Client::range`].
    pub async fn lease_status(
        &self,
        lease: i64,
        with_keys: bool,
    ) -> Result<(Header, Option<LeaseStatus>, Option<ReservedMemory>), RequestError> {
        let running = self.prepare_read(false).await?;
        let ((revision, status), reserved) =
            reading::read_lease(running, &self.login, lease, with_keys).await?;
        Ok((header_at(running, revision), status, reserved))
    }

    /// Returns the IDs of all leases that exist on this member. The one that expires first comes first.
    ///
    /// # Errors
    /// As for serializable reads.
    pub async fn leases(&self) -> Result<(Header, Vec<i64>, Option<ReservedMemory>), RequestError> {
        let running = self.handle().running_and_serving()?;
        self.authorize(Need::ReadAllLeases).await?;
        let ((revision, leases), reserved) = reading::read_leases(running).await?;
        Ok((header_at(running, revision), leases, reserved))
    }
}

/// Returns the header for a request that took effect at `revision`. The store may be further by now.
fn header_at(running: &RunningMember, revision: i64) -> Header {
    Header {
        revision,
        ..running.header()
    }
}

/// Returns the shortest time to live, like etcd: one and a half election timeouts, in whole seconds.
fn ttl_min_s(config: &NodeConfig) -> u64 {
    let heartbeat_ms = config.heartbeat_interval.as_millis().max(1);
    let election_ticks = config.election_timeout.as_millis() / heartbeat_ms;
    let min_ms = election_ticks * 3 / 2 * heartbeat_ms;
    u64::try_from(min_ms.div_ceil(1_000))
        .unwrap_or(u64::MAX)
        .max(1)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_shortest_time_to_live_is_that_of_etcd() {
        for (heartbeat, election, expected) in [(100, 1_000, 2), (50, 300, 1), (500, 5_000, 8)] {
            let config = NodeConfig {
                heartbeat_interval: Duration::from_millis(heartbeat),
                election_timeout: Duration::from_millis(election),
                ..NodeConfig::default()
            };
            assert_eq!(ttl_min_s(&config), expected);
        }
    }
}
