//! The node's status as the gRPC and HTTP services show it.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::{Score, Verdict};
use raftery_fs::RealFs;
use raftery_ledger::{LedgerPage, LedgerRow, MemberJson, RowJson, StandingJson};
use raftery_proto::insight::StoredMemory;
use raftery_raft::{MemberId, Membership, PeerProgress, PeerState};
use raftery_state::{ClusterState, ClusterVersion, Growth, LocatedRows, Members, StateError};
use raftery_store::OperationCounts;

use super::StatusView;
use crate::clock;
use crate::data::identity::lineage_name;
use crate::data::state_lock::read_rows;
use crate::data::volume::VolumeSpace;
use crate::running::RunningMember;

/// A follower that lacks at most this many entries counts as caught up.
const CAUGHT_UP_LAG_MAX: u64 = 1_000;
const HEALTH_READ_TIMEOUT_MIN: Duration = Duration::from_secs(1);

/// The progress of another member, as the leader sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberProgress {
    /// The member whose progress this is.
    pub id: MemberId,
    /// The highest log index that is known to be durable on the member.
    pub matched: u64,
    /// The time since the member's last answer; `None` if it hasn't answered in this term.
    pub last_heard: Option<Duration>,
    /// Whether the member has answered within the last election timeout.
    pub active: bool,
    /// Whether the member lacks only a few entries.
    pub caught_up: bool,
}

/// The state of the ledger and its export.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct LedgerStatus {
    /// The score and the last verdict of each member, after the newest batch.
    pub scores: BTreeMap<u64, (Score, Option<Verdict>)>,
    /// Whether this node has a MongoDB URI.
    pub mongodb: bool,
    /// The Raft index of the newest batch; 0 if there is none.
    pub last_index: u64,
    /// The Raft index of the newest batch that is known to be exported; 0 if there is none.
    pub exported_index: u64,
    /// The number of batches that wait for export.
    pub pending: u64,
    /// The number of batches that were dropped before their export; 0 if no MongoDB is configured.
    pub lost: u64,
    /// The time since the end of the last judged window, by the wall clocks of the leader and this
    /// member.
    pub judged_ago_ms: Option<u64>,
}

/// The state of the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreStatus {
    /// The number of keys that exist.
    pub keys: u64,
    /// The bytes that no compaction can free.
    pub live_bytes: u64,
    /// The newest revision.
    pub revision: i64,
    /// -1 before the first compaction.
    pub compact_revision: i64,
    /// The operations of all writes since the store was opened.
    pub operations: OperationCounts,
}

/// Rows of the ledger.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct LedgerRows {
    /// The rows, oldest first.
    pub rows: Vec<LedgerRow>,
    /// The index of the oldest batch that is kept; 0 if there is none.
    pub oldest_index: u64,
    /// The Raft index of the newest batch that is known to be exported.
    pub exported_index: u64,
}

/// Selects batches of the ledger.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LedgerPart {
    /// The first batches from this Raft index on.
    From(u64),
    /// The newest batches.
    Last,
}

/// The lag alone isn't enough: in a short log, it is small even for a member that has nothing.
fn is_caught_up(peer: &PeerProgress, last_index: u64) -> bool {
    peer.matched.0 > 0
        && !matches!(peer.state, PeerState::Snapshot { .. })
        && last_index.saturating_sub(peer.matched.0) <= CAUGHT_UP_LAG_MAX
}

impl StatusView<'_> {
    /// Returns the last applied configuration, and the records of exactly its members. The
    /// configuration in Raft's status may be newer.
    #[must_use]
    pub async fn applied_membership(&self) -> (Membership, Members) {
        let Some(running) = self.running_cell().get() else {
            return Default::default();
        };
        let cluster = &running.read_state().await.cluster;
        (cluster.membership.clone(), cluster.members.clone())
    }

    /// Returns the progress of the other members if this member leads. Returns nothing otherwise.
    #[must_use]
    pub fn progress(&self) -> Vec<MemberProgress> {
        let Some(status) = self.status() else {
            return Vec::new();
        };
        let now = clock::now();
        let timeout = self.shared.config.election_timeout;
        let last = status.last_index.0;
        let progress = |(id, peer): (&MemberId, &PeerProgress)| {
            let last_heard = peer.last_heard.map(|at| now.since(at));
            MemberProgress {
                id: *id,
                matched: peer.matched.0,
                last_heard,
                active: last_heard.is_some_and(|ago| ago < timeout),
                caught_up: is_caught_up(peer, last),
            }
        };
        status.progress.iter().map(progress).collect()
    }

    /// Returns the state of the export to MongoDB, which is empty unless this member runs it.
    #[must_use]
    pub fn export_status(&self) -> raftery_export::ExportStatus {
        let export = self.running_cell().get().and_then(|it| it.export.as_ref());
        export.map(|it| it.borrow().clone()).unwrap_or_default()
    }

    /// Returns the state of the ledger and its export.
    #[must_use]
    pub async fn ledger_status(&self) -> LedgerStatus {
        let Some(running) = self.running_cell().get() else {
            return LedgerStatus::default();
        };
        let state = running.read_state().await;
        let ledger = &state.cluster.ledger;
        let has_mongodb = running.export.is_some();
        let score = |(id, score): (raftery_behaviour::MemberId, Score)| {
            (id.0, (score, ledger.last_verdict(id).cloned()))
        };
        LedgerStatus {
            scores: scores_of_members(&state.cluster).map(score).collect(),
            mongodb: has_mongodb,
            last_index: ledger.last_index(),
            exported_index: ledger.exported_index(),
            pending: ledger.pending(),
            lost: if has_mongodb { ledger.lost() } else { 0 },
            judged_ago_ms: ledger
                .last_window_end_unix_ms()
                .map(|at| clock::wall_clock_ms().saturating_sub(at)),
        }
    }

    /// Returns the state of the store.
    #[must_use]
    pub async fn store_status(&self) -> StoreStatus {
        let Some(running) = self.running_cell().get() else {
            return StoreStatus::default();
        };
        let store = &running.read_state().await.store;
        StoreStatus {
            keys: store.live_keys(),
            live_bytes: store.live_bytes(),
            revision: store.revision(),
            compact_revision: store.compact_revision(),
            operations: store.operations(),
        }
    }

    /// Returns the median of the last round trips to another member; `None` if it doesn't answer.
    #[must_use]
    pub fn round_trip(&self, member: MemberId) -> Option<Duration> {
        self.running_cell()
            .get()?
            .peer_streams
            .links
            .round_trip(member)
    }

    /// Returns why this member cannot connect to another one, while that lasts.
    #[must_use]
    pub fn connection_failure(
        &self,
        member: MemberId,
    ) -> Option<crate::transport::ConnectionFailure> {
        self.running_cell()
            .get()?
            .peer_streams
            .links
            .failure(member)
    }

    /// Returns how far the wall clock of another member is ahead of this one's, if it has just answered a ping.
    #[must_use]
    pub fn clock_offset_ms(&self, member: MemberId) -> Option<i64> {
        (self.running_cell().get()?.peer_streams.links).clock_offset_ms(member)
    }

    /// Returns true while the connection to another member is open.
    #[must_use]
    pub fn is_connected_to(&self, member: MemberId) -> bool {
        let running = self.running_cell().get();
        running.is_some_and(|it| it.peer_streams.links.is_connected(member))
    }

    /// Returns how long a check of health waits for a linearizable read. At a follower, that takes two round trips.
    #[must_use]
    pub fn health_read_timeout(&self) -> Duration {
        HEALTH_READ_TIMEOUT_MIN + self.longest_round_trip() * 3
    }

    /// Returns the round trip to the most distant voter.
    #[must_use]
    pub fn longest_round_trip(&self) -> Duration {
        let voters = self.status().map(|it| it.membership.voters);
        let round_trips = voters
            .iter()
            .flatten()
            .filter_map(|id| self.round_trip(*id));
        round_trips.max().unwrap_or_default()
    }

    /// Returns the present cluster version.
    #[must_use]
    pub fn cluster_version(&self) -> ClusterVersion {
        let running = self.running_cell().get();
        running.map_or(ClusterVersion::FIRST, |running| {
            running.shared.cluster_version()
        })
    }

    /// Returns the highest cluster version that `member` supports, if it is connected.
    #[must_use]
    pub fn cluster_version_of(&self, member: MemberId) -> Option<ClusterVersion> {
        let running = self.running_cell().get()?;
        if member == running.me.id {
            return Some(running.me.cluster_version_max);
        }
        running.peer_versions.get(member)
    }

    /// Returns at most `limit` rows of the ledger, from a Raft index on.
    ///
    /// # Errors
    /// If the rows can't be read from the disk.
    pub async fn ledger_rows(
        &self,
        from_index: u64,
        limit: usize,
    ) -> Result<LedgerRows, StateError> {
        let Some(running) = self.running_cell().get() else {
            return Ok(LedgerRows::default());
        };
        let (rows, oldest_index, exported_index) = {
            let state = running.read_state().await;
            let ledger = &state.cluster.ledger;
            let rows = state.locate(ledger.rows(from_index, limit));
            (rows, ledger.oldest_index(), ledger.exported_index())
        };
        Ok(LedgerRows {
            rows: read_rows(rows).await?.rows,
            oldest_index,
            exported_index,
        })
    }

    /// Returns the newest `limit` rows of the ledger after a Raft index, the oldest first.
    ///
    /// # Errors
    /// If the rows can't be read from the disk.
    pub async fn newest_ledger_rows(
        &self,
        after_index: u64,
        limit: usize,
    ) -> Result<Vec<LedgerRow>, StateError> {
        let Some(running) = self.running_cell().get() else {
            return Ok(Vec::new());
        };
        let rows = {
            let state = running.read_state().await;
            let ledger = &state.cluster.ledger;
            state.locate(ledger.last_rows(limit.min(ledger.count_after(after_index))))
        };
        Ok(read_rows(rows).await?.rows)
    }

    /// Returns at most `limit` batches of the ledger in their JSON form; `None` if the node has no
    /// identity yet.
    ///
    /// # Errors
    /// If the rows can't be read from the disk.
    pub async fn ledger_page(
        &self,
        part: LedgerPart,
        limit: usize,
    ) -> Result<Option<LedgerPage>, StateError> {
        let Some(running) = self.running_cell().get() else {
            return Ok(None);
        };
        let (page, located) = Self::ledger_page_without_rows(running, part, limit).await;
        let stretch = read_rows(located).await?;
        Ok(Some(LedgerPage {
            chain_before: stretch.chain_before,
            rows: stretch.rows.iter().map(RowJson::from).collect(),
            ..page
        }))
    }

    /// Returns the members that this process has seen leave, the latest first.
    #[must_use]
    pub fn former_members(&self) -> Vec<MemberJson> {
        let running = self.running_cell().get().into_iter();
        let former = running.flat_map(|running| running.shared.former_members());
        let member = |(id, name): (MemberId, String)| MemberJson {
            id: raftery_behaviour::MemberId(id.0),
            name,
            standing: None,
        };
        former.map(member).collect()
    }

    /// Returns a ledger page without rows, and the location of its rows on the disk.
    async fn ledger_page_without_rows(
        running: &RunningMember,
        part: LedgerPart,
        limit: usize,
    ) -> (LedgerPage, LocatedRows<RealFs>) {
        let state = running.read_state().await;
        let cluster = &state.cluster;
        let ledger = &cluster.ledger;
        let rows = match part {
            LedgerPart::From(index) => ledger.rows(index, limit),
            LedgerPart::Last => ledger.last_rows(limit),
        };
        let located = state.locate(rows);
        let names = cluster
            .members
            .iter()
            .map(|(id, record)| (id.0, record.name.as_str()));
        let mut members: BTreeMap<u64, &str> = names.collect();
        for (id, _) in scores_of_members(cluster) {
            members.entry(id.0).or_default();
        }
        let member = |(id, name): (u64, &str)| {
            let id = raftery_behaviour::MemberId(id);
            MemberJson {
                id,
                name: name.to_owned(),
                standing: ledger.standing(id).map(StandingJson::from),
            }
        };
        let page = LedgerPage {
            lineage: lineage_name(running.me.lineage),
            oldest_index: ledger.oldest_index(),
            last_index: ledger.last_index(),
            exported_index: ledger.exported_index(),
            chain_before: None,
            gaps: ledger.gaps().copied().collect(),
            scoring: cluster.settings.scoring,
            members: members.into_iter().map(member).collect(),
            rows: Vec::new(),
        };
        (page, located)
    }

    /// Returns the bytes of keys and values in the store. They are the same on every member.
    #[must_use]
    pub fn db_bytes(&self) -> u64 {
        let Some(running) = self.running_cell().get() else {
            return 0;
        };
        running.shared.logical_bytes()
    }

    /// Returns the size of the store's files, including records that wait to be reclaimed.
    #[must_use]
    pub fn store_file_bytes(&self) -> u64 {
        let running = self.running_cell().get();
        running.map_or(0, |running| running.shared.file_bytes())
    }

    /// Returns the last measurement of the data directory's volume, without waiting for the disk.
    #[must_use]
    pub fn volume(&self) -> Option<VolumeSpace> {
        self.running_cell().get()?.shared.volume()
    }

    /// Returns true if this member takes no new data because a disk is full: its own, the leader's, or, if
    /// it leads, those of a majority.
    #[must_use]
    pub fn lacks_disk_space(&self) -> bool {
        let running = self.running_cell().get();
        running.is_some_and(|running| running.shared.refuses_new_data())
    }

    /// Compares the memory of the stored state with the lowest limit of a voter.
    #[must_use]
    pub fn stored_memory(&self) -> StoredMemory {
        let Some(running) = self.running_cell().get() else {
            return StoredMemory::default();
        };
        let (stored, limit) = (running.shared.memory.get(), running.memory_gate.limit());
        let is_process_full = running.memory_gate.is_process_full();
        StoredMemory {
            bytes: stored.bytes,
            live_bytes: stored.live_bytes,
            bytes_max: limit.map_or(0, |it| it.bytes_max(Growth::Create)),
            limit_bytes: limit.map_or(0, |it| it.bytes),
            is_full: is_process_full || limit.is_some_and(|it| it.is_full(stored)),
            is_nearly_full: limit.is_some_and(|it| it.is_nearly_full(stored)),
        }
    }

    /// Returns the revision to which this process last compacted to stay below the quota; 0 if it never did.
    #[must_use]
    pub fn compacted_for_quota(&self) -> i64 {
        let running = self.running_cell().get();
        running.map_or(0, |running| running.shared.compacted_for_quota())
    }

    /// Returns the age of the oldest write to the WAL that isn't durable yet. It is updated several times a second.
    #[must_use]
    pub fn pending_sync(&self) -> Duration {
        let running = self.running_cell().get();
        running.map_or(Duration::ZERO, |running| running.shared.pending_sync())
    }

    /// Returns the number of leases.
    #[must_use]
    pub fn lease_count(&self) -> u64 {
        let running = self.running_cell().get();
        running.map_or(0, |running| running.shared.lease_count())
    }
}

/// Returns the scores, except those of removed members. A batch that follows a removal in the log may still
/// have verdicts on that member, and gives it a new score that counts only these. The replicated state must
/// keep such a score, because all versions have to apply a batch alike.
fn scores_of_members(
    cluster: &ClusterState,
) -> impl Iterator<Item = (raftery_behaviour::MemberId, Score)> {
    let removed = &cluster.membership.removed;
    let scores = cluster.ledger.scores();
    scores.filter(|(id, _)| !removed.contains(&MemberId(id.0)))
}

#[cfg(test)]
mod tests {
    use raftery_behaviour::{Reason, Rules, Scoring, Window};
    use raftery_ledger::LedgerBatch;
    use raftery_raft::LogIndex;

    use super::*;

    #[test]
    fn a_member_without_the_data_is_not_caught_up() {
        let peer = |matched, state| PeerProgress {
            matched: LogIndex(matched),
            state,
            lost: None,
            last_heard: None,
        };
        let pending = LogIndex(40);
        assert!(is_caught_up(&peer(30, PeerState::Replicate), 50));
        assert!(!is_caught_up(&peer(30, PeerState::Replicate), 5_000));
        assert!(!is_caught_up(&peer(0, PeerState::Probe), 50));
        assert!(!is_caught_up(
            &peer(30, PeerState::Snapshot { pending }),
            50
        ));
    }

    #[test]
    fn a_late_batch_gives_a_removed_member_no_score() {
        let verdict = |id| Verdict {
            member: raftery_behaviour::MemberId(id),
            points: -20,
            reason: Reason::Unreachable {
                last_heard_ms: None,
            },
        };
        let batch = LedgerBatch {
            rules: Rules::HIGHEST,
            term: 1,
            window: Window(0),
            at_unix_ms: 0,
            window_ms: 1_000,
            scoring: None,
            verdicts: vec![verdict(1), verdict(2)],
            intervals: Vec::new(),
        };
        let mut cluster = ClusterState::default();
        cluster.membership.removed.insert(MemberId(2));
        cluster
            .ledger
            .apply_batch(5, 1, &batch, &Scoring::default());
        let shown: Vec<u64> = scores_of_members(&cluster).map(|(id, _)| id.0).collect();
        assert_eq!(shown, [1]);
    }
}
