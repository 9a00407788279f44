//! Describes keys without their values: sizes, versions and locks. The answers come from this member, without a
//! quorum, and count only the keys that the client may read.

use bytes::Bytes;
use raftery_proto::insight::Lease;
use raftery_state::auth::{Auth, Need};
use raftery_store::{
    Children, Claim, Contest, KeyPage, KeyPageScan, KeyRange, KeyVersions, LockScan, UsageScan,
};

use super::{Client, reading};
use crate::data::state_lock::State;
use crate::error::RequestError;
use crate::running::RunningMember;
use crate::watch::LaggingStream;

/// The history of a key.
#[derive(Clone, Debug)]
pub struct InspectedKey {
    /// Its writes.
    pub versions: KeyVersions,
    /// Its present lease.
    pub lease: Option<Lease>,
    /// A write from before this revision must be read at this revision.
    pub compact_revision: i64,
}

impl Client {
    /// Returns the sizes of the keys below `prefix`, with up to `limit` children.
    ///
    /// # Errors
    /// If the client may read no such key, or the cluster isn't open.
    pub async fn usage(&self, prefix: &[u8], limit: usize) -> Result<Children, RequestError> {
        let running = self.handle().running_and_open()?;
        let mut scan = UsageScan::new(prefix, self.readable_below(prefix).await?, limit);
        reading::scan(running, move |state, visits| {
            scan.step(&state.store, visits)
        })
        .await
    }

    /// Returns up to `limit` keys below `prefix` that follow `after` and contain `filter`.
    ///
    /// # Errors
    /// As [`Client::usage`].
    pub async fn key_page(
        &self,
        prefix: &[u8],
        after: &[u8],
        filter: &[u8],
        limit: usize,
    ) -> Result<KeyPage, RequestError> {
        let running = self.handle().running_and_open()?;
        let mut scan = KeyPageScan::new(self.readable_below(prefix).await?, after, filter, limit);
        reading::scan(running, move |state, visits| {
            scan.step(&state.store, visits)
        })
        .await
    }

    /// Returns up to `limit` versions of a key.
    ///
    /// # Errors
    /// If the client may not read it, or the cluster isn't open.
    pub async fn versions(&self, key: Bytes, limit: usize) -> Result<InspectedKey, RequestError> {
        let running = self.handle().running_and_open()?;
        let range = KeyRange::Key(key);
        self.authorize_keys(Need::Read(&range)).await?;
        let state = running.read_state_between_entries().await;
        let versions = state.store.key_versions(range.start(), limit);
        Ok(InspectedKey {
            lease: lease_times(running, &state, versions.lease),
            compact_revision: state.store.compact_revision(),
            versions,
        })
    }

    /// Returns up to `limit` locks and elections below `prefix`, each with the leases of its holder and of its first
    /// waiters, and whether these are all.
    ///
    /// # Errors
    /// As [`Client::usage`].
    pub async fn locks(
        &self,
        prefix: &[u8],
        limit: usize,
    ) -> Result<(Vec<(Contest, Lease, Vec<Lease>)>, bool), RequestError> {
        let running = self.handle().running_and_open()?;
        let mut scan = LockScan::new(self.readable_below(prefix).await?);
        let step = move |state: &State, visits| scan.step(&state.store, visits);
        let (contests, is_complete) = reading::scan(running, step).await?;
        let is_complete = is_complete && contests.len() <= limit;
        let state = running.read_state().await;
        let with_lease = contests.into_iter().take(limit).filter_map(|contest| {
            let read = |claim: &Claim| lease_times(running, &state, claim.lease);
            let lease = read(&contest.holder)?;
            let waiters = contest.waiters.iter().filter_map(read).collect();
            Some((contest, lease, waiters))
        });
        Ok((with_lease.collect(), is_complete))
    }

    /// Returns up to `limit` of the watch streams that are furthest behind.
    ///
    /// # Errors
    /// If the client isn't root, or the node has no identity.
    pub async fn lagging_streams(&self, limit: usize) -> Result<Vec<LaggingStream>, RequestError> {
        self.authorize_keys(Need::Root).await?;
        Ok(self.handle().running()?.watch.laggards(limit).await)
    }

    /// Returns `index`, or else that of the last applied entry, with the random number of the leader whose term
    /// includes it, if that is known. This call needs a quorum.
    ///
    /// # Errors
    /// As for a linearizable read.
    pub async fn log_position(
        &self,
        index: Option<u64>,
    ) -> Result<(u64, Option<u64>), RequestError> {
        self.handle().linearizable_barrier().await?;
        let state = self.handle().running()?.read_state().await;
        let index = index.unwrap_or(state.applied().index.0);
        let mut marks = state.cluster.leaderships.iter();
        let mark = marks.rfind(|it| it.at().index.0 <= index);
        Ok((index, mark.map(|it| it.id())))
    }

    async fn readable_below(&self, prefix: &[u8]) -> Result<Vec<KeyRange>, RequestError> {
        let readable = |auth: &Auth| auth.readable_below(&self.login, prefix);
        if let Ok(ranges) = self.handle().with_auth(readable) {
            return Ok(ranges);
        }
        self.catch_up().await;
        Ok(self.handle().with_auth(readable)?)
    }
}

fn lease_times(running: &RunningMember, state: &State, id: i64) -> Option<Lease> {
    let leases = &state.cluster.leases;
    leases.get(id).map(|lease| Lease {
        id,
        ttl_seconds: lease.ttl_s,
        remaining_seconds: leases.remaining_s(lease, running.shared.lease_clock_ms()),
    })
}
