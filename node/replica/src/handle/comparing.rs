//! Compares the members' data (`--corrupt-check-time`, `--compact-hash-check-time`).
//!
//! The leader asks each member for the hash of its keys at the same revision. Members that are behind, have
//! compacted more or don't answer are left out.

mod audition;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use raftery_proto::peer as proto;
use raftery_raft::MemberId;
use raftery_state::{Alarm, AlarmKind};
use raftery_store::KvHash;
use tokio::time::{MissedTickBehavior, timeout};
use tonic::Status;
use tracing::{debug, error, info, warn};

pub use self::audition::Comparison;
use super::Handle;
use crate::error::RequestError;
use crate::running::RunningMember;
use crate::transport::failure_reason;

/// Time in which a member must hash its keys. It reads its whole store.
const HASH_TIMEOUT: Duration = Duration::from_secs(600);
/// It gets another second for each such part of the data.
const HASHED_BYTES_PER_SECOND_MIN: u64 = 10 << 20;

/// Stands for the whole cluster if no majority of the members has the same data.
const ALL_MEMBERS: MemberId = MemberId(0);

/// The data that is compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ComparedData {
    /// Everything up to the newest revision.
    Newest,
    /// Everything up to the latest compaction.
    Compacted,
}

impl Handle {
    /// Compares the members' data regularly while this member leads, and raises the alarm CORRUPT for
    /// members whose data differs.
    pub async fn compare_members_regularly(&self, period: Duration, data: ComparedData) {
        let mut ticks = tokio::time::interval(period);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The first tick comes at once.
        ticks.tick().await;
        let mut last_compared = None;
        loop {
            ticks.tick().await;
            let Ok(running) = self.running() else {
                continue;
            };
            let compacted = running.read_state().await.store.compact_revision();
            let is_done = data == ComparedData::Compacted && last_compared == Some(compacted);
            if !running.is_leader() || is_done {
                continue;
            }
            match self.report_corrupt_members(data).await {
                // Members that were away are compared after the next compaction.
                Ok(()) => last_compared = Some(compacted),
                Err(error) => warn!(%error, "cannot compare the members' data; will retry"),
            }
        }
    }

    /// Raises the alarm CORRUPT for each member whose data differs, after which nobody can write.
    async fn report_corrupt_members(&self, data: ComparedData) -> Result<(), RequestError> {
        for member in self.find_corrupt_members(data).await? {
            if member == ALL_MEMBERS {
                error!("the members have different data, and no majority of them agrees");
            } else {
                error!(%member, "this member's data differs from that of the majority: replace the member");
            }
            let kind = AlarmKind::Corrupt;
            self.set_alarm(Alarm { kind, member }, true).await?;
        }
        Ok(())
    }

    /// Returns the members whose data differs from that of the majority, or member 0 if no majority agrees.
    /// A difference counts only if a second comparison finds it, too.
    ///
    /// # Errors
    /// If this member can't hash its own keys.
    pub async fn find_corrupt_members(
        &self,
        data: ComparedData,
    ) -> Result<BTreeSet<MemberId>, RequestError> {
        let found = self.compare_members(data).await?;
        if found.is_empty() {
            return Ok(found);
        }
        let again = self.compare_members(data).await?;
        Ok(found.intersection(&again).copied().collect())
    }

    async fn compare_members(
        &self,
        data: ComparedData,
    ) -> Result<BTreeSet<MemberId>, RequestError> {
        let running = self.running()?;
        let revision = {
            let store = &running.read_state().await.store;
            match data {
                ComparedData::Compacted if store.compact_revision() > 0 => store.compact_revision(),
                ComparedData::Compacted | ComparedData::Newest => store.revision(),
            }
        };
        let members: Vec<MemberId> = running.raft_status().membership.members().collect();
        let others = members.iter().copied().filter(|id| *id != running.me.id);
        // All at once: after the next compaction, the hashes couldn't be compared any more.
        let answers =
            join_all(others.map(async |id| (id, ask_for_hash(running, id, revision).await)));
        let (own, answers) = tokio::try_join!(self.hash_own_keys(revision), answers.map(Ok))?;
        let mut hashes = BTreeMap::from([(running.me.id, own.hash)]);
        for (id, answer) in answers {
            match answer {
                Ok(hash) if hash.compact_revision == own.compact_revision => {
                    hashes.insert(id, hash.hash);
                }
                Ok(_) => debug!(member = %id, "not compared: it has compacted other revisions"),
                Err(status) => {
                    debug!(member = %id, reason = failure_reason(&status), "member not compared");
                }
            }
        }
        let (compared, revision) = (hashes.len(), own.revision);
        info!(
            compared,
            members = members.len(),
            revision,
            "compared the members' data"
        );
        Ok(find_deviating(&hashes, members.len()))
    }

    /// Hashes this member's keys, also during an import, once everything is applied that was committed before.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn hash_latest_keys(&self, revision: i64) -> Result<KvHash, RequestError> {
        self.linearizable_barrier().await?;
        self.hash_own_keys(revision).await
    }
}

async fn ask_for_hash(
    running: &RunningMember,
    id: MemberId,
    revision: i64,
) -> Result<proto::HashKeysResponse, Status> {
    let unknown = || Status::unavailable("its address is unknown");
    let mut client = running.client_for(id).ok_or_else(unknown)?;
    let request = proto::HashKeysRequest {
        cluster_id: running.me.cluster_id,
        lineage: running.me.lineage,
        revision,
    };
    let seconds = running.shared.logical_bytes() / HASHED_BYTES_PER_SECOND_MIN;
    let answer = timeout(
        HASH_TIMEOUT + Duration::from_secs(seconds),
        client.hash_keys(request),
    );
    let late = |_| Status::deadline_exceeded("it took too long");
    Ok(answer.await.map_err(late)??.into_inner())
}

/// Returns the members whose hash isn't that of a majority of all `members`. If there is no such hash,
/// nobody knows who is right.
fn find_deviating(hashes: &BTreeMap<MemberId, u32>, members: usize) -> BTreeSet<MemberId> {
    let mut groups: BTreeMap<u32, BTreeSet<MemberId>> = BTreeMap::new();
    for (id, hash) in hashes {
        groups.entry(*hash).or_default().insert(*id);
    }
    if groups.len() <= 1 {
        return BTreeSet::new();
    }
    let before = groups.len();
    groups.retain(|_, group| group.len() <= members / 2);
    if groups.len() == before {
        return BTreeSet::from([ALL_MEMBERS]);
    }
    groups.into_values().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_corrupt_if_a_majority_has_other_data() {
        let deviating = |hashes: &[u32], members| {
            let hashes = (1..).map(MemberId).zip(hashes.iter().copied());
            let found = find_deviating(&hashes.collect(), members);
            found.into_iter().map(|id| id.0).collect::<Vec<_>>()
        };
        assert_eq!(deviating(&[7, 7, 7], 3), [0; 0]);
        assert_eq!(deviating(&[7], 3), [0; 0]);
        assert_eq!(deviating(&[7, 8, 7], 3), [2]);
        assert_eq!(deviating(&[7, 8, 7, 9, 7], 5), [2, 4]);
        assert_eq!(deviating(&[7, 8], 3), [0], "the third one didn't answer");
        assert_eq!(deviating(&[7, 8, 9], 3), [0]);
    }
}
