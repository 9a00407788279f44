//! Fetches this member's lost values from its peers, and keeps track of what that leaves.
//!
//! A *round* asks all connected members for all lost values, in calls of limited size, and takes the first copy of each
//! that the store accepts. If an entry still cannot be applied, the leader is asked for a snapshot instead: the others
//! have applied that entry, and may have compacted the value since.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use raftery_fs::RealFs;
use raftery_proto::peer::{self as proto, peer_client::PeerClient};
use raftery_raft::MemberId;
use raftery_store::{LostValue, StoreIoError, ValueId};
use tokio::task::spawn_blocking;
use tonic::transport::Channel;
use tracing::{error, info, warn};

use super::value_copies::{CALL_BYTES, CALL_VALUES_MAX, empty_request, encode_id, fetch};
use crate::clock;
use crate::data::damage_history::DamageHistory;
use crate::metrics::{Counter, Metrics};
use crate::repair_wait::fetches_values;
use crate::requests::DriverInput;
use crate::running::RunningMember;
use crate::transport::failure_reason;

/// The time between two rounds for the same values.
const ROUND_PAUSE: Duration = Duration::from_secs(2);
/// The time between two requests for a snapshot.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(10);
/// A member whose repair has made no progress for this long asks to be replaced.
const PATIENCE: Duration = Duration::from_secs(30);
/// The log and root are told so many keys of values that no member has, each up to this length.
const LOST_KEYS_MAX: usize = 100;
const LOST_KEY_BYTES_MAX: usize = 1 << 10;

type Lost = Arc<LostValue<RealFs>>;

pub(super) struct ValueRepair {
    history: DamageHistory,
    /// When the first value was repaired that the history doesn't count yet.
    incident_since: Option<Instant>,
    /// The end of the last round, and the number of values that it has left.
    last_round: Option<(Instant, usize)>,
    progress_at: Instant,
    snapshot_asked_at: Option<Instant>,
    /// The revisions of the values whose loss is logged.
    logged_losses: BTreeSet<(i64, u32)>,
    /// The last obstacle that is logged for each peer, or for this member.
    logged_obstacles: BTreeMap<MemberId, String>,
    repaired_values: Counter,
}

impl ValueRepair {
    pub(super) fn new(data_dir: &Path, metrics: &Metrics) -> Self {
        Self {
            history: DamageHistory::open(data_dir),
            incident_since: None,
            last_round: None,
            progress_at: Instant::now(),
            snapshot_asked_at: None,
            logged_losses: BTreeSet::new(),
            logged_obstacles: BTreeMap::new(),
            repaired_values: metrics.get(
                "raftery_store_repaired_values",
                "Number of damaged values that were fetched from peers",
            ),
        }
    }

    /// Does what is due. Returns true if values are lost that a round has just left, or that no round can fetch.
    pub(super) async fn step(&mut self, running: &Arc<RunningMember>) -> bool {
        let (shared, health) = (&running.shared, &running.shared.store);
        self.follow_incidents(running).await;
        let lost_values = health.damage().lost_values;
        if lost_values == 0 || shared.is_receiving_snapshot() {
            self.progress_at = Instant::now();
        }
        if lost_values == 0 {
            self.last_round = None;
            self.logged_losses.clear();
            self.logged_obstacles.clear();
            health.set_unrepaired(false, Vec::new());
            return false;
        }
        let is_recent =
            |(at, left): (Instant, _)| left == lost_values && at.elapsed() < ROUND_PAUSE;
        if self.last_round.is_some_and(is_recent) {
            return false;
        }
        let (left, nowhere) = self.run_round(running).await;
        self.last_round = Some((Instant::now(), left));
        health.set_unrepaired(left > 0, self.report_losses(running, &nowhere));
        if left > 0 && health.is_stalled() && fetches_values(shared) {
            self.ask_for_snapshot(running).await;
        }
        left > 0
    }

    /// Returns true if only a replacement can help this member, as far as its peers go.
    pub(super) fn has_given_up(&self, running: &RunningMember) -> bool {
        !fetches_values(&running.shared) || self.progress_at.elapsed() >= PATIENCE
    }

    /// Damage from one moment is found bit by bit, so an incident ends only once the whole store is verified and intact.
    async fn follow_incidents(&mut self, running: &RunningMember) {
        let (health, now_s) = (&running.shared.store, clock::wall_clock_ms() / 1_000);
        if (self.incident_since).is_some_and(|since| health.is_scrubbed_within(since.elapsed()))
            && running.read_state().await.store.check().is_ok()
        {
            self.incident_since = None;
            self.history.add(now_s);
            let history = self.history.clone();
            // An error means that the runtime is shutting down.
            let _ = spawn_blocking(move || history.save()).await;
        }
        health.set_recurring(self.history.is_recurring(now_s));
    }

    /// Returns how many values stay lost, and the first ones that are damaged on all members.
    async fn run_round(&mut self, running: &Arc<RunningMember>) -> (usize, Vec<ValueId>) {
        let state = Arc::clone(&running.state);
        let lost = spawn_blocking(move || state.read_between_entries().store.lost_values()).await;
        let mut lost = lost
            .unwrap_or_default()
            .into_iter()
            .map(Arc::new)
            .peekable();
        let mut others = Vec::from_iter(running.raft_status().membership.members());
        others.retain(|id| *id != running.me.id);
        let may_ask = fetches_values(&running.shared) && running.shared.divergence().is_none();
        let mut peers = BTreeMap::from_iter(
            (others.iter().copied())
                .filter(|id| may_ask && running.peer_versions.is_connected(*id))
                .filter_map(|id| Some((id, running.bulk_client_for(id).ok()?))),
        );
        let (mut left, mut nowhere) = (0, Vec::new());
        while lost.peek().is_some() {
            let (mut batch, mut bytes) = (Vec::new(), 0);
            while let Some(value) =
                lost.next_if(|_| batch.len() < CALL_VALUES_MAX && bytes < CALL_BYTES)
            {
                bytes += value.copy_bytes();
                batch.push(value);
            }
            let damaged_peers = self.fetch_batch(running, &mut peers, &batch, bytes).await;
            left += damaged_peers.len();
            let everywhere = damaged_peers.iter().filter(|(_, n)| **n == others.len());
            let ids = everywhere.map(|(position, _)| batch[*position].id());
            nowhere.extend(ids.filter(|it| !it.is_blob));
            nowhere.truncate(LOST_KEYS_MAX);
        }
        (left, nowhere)
    }

    /// Returns the positions of the values that stay lost, each with the number of peers on which it is damaged too.
    /// A peer that fails is not asked again in this round.
    async fn fetch_batch(
        &mut self,
        running: &Arc<RunningMember>,
        peers: &mut BTreeMap<MemberId, PeerClient<Channel>>,
        batch: &[Lost],
        bytes: u64,
    ) -> BTreeMap<usize, usize> {
        let mut missing = BTreeMap::from_iter((0..batch.len()).map(|position| (position, 0)));
        let request = proto::FetchValuesRequest {
            values: Vec::from_iter(batch.iter().map(|it| encode_id(it.id()))),
            ..empty_request(running).await
        };
        let mut calls = FuturesUnordered::new();
        for peer in peers.clone() {
            let request = request.clone();
            calls.push(async move { (peer.0, fetch(running, peer, request, bytes).await) });
        }
        while !missing.is_empty()
            && let Some((peer, answer)) = calls.next().await
        {
            let copies = answer.unwrap_or_else(|status| {
                peers.remove(&peer);
                self.report_obstacle(peer, failure_reason(&status));
                Vec::new()
            });
            let mut offered = Vec::new();
            for (position, copy) in copies.into_iter().enumerate() {
                let Some(damaged_peers) = missing.get_mut(&position) else {
                    continue;
                };
                *damaged_peers += usize::from(copy.is_damaged);
                if !copy.record.is_empty() {
                    offered.push((position, Arc::clone(&batch[position]), copy.record));
                }
            }
            let count = offered.len();
            match patch(running, offered).await {
                Ok(patched) => {
                    if patched.len() < count {
                        let reason = "its copy does not match what this member knows of the value";
                        self.report_obstacle(peer, reason.to_owned());
                    }
                    self.on_repaired(running, peer, patched.len());
                    missing.retain(|position, _| !patched.contains(position));
                }
                Err(error) => self.report_obstacle(running.me.id, error.to_string()),
            }
        }
        missing
    }

    fn on_repaired(&mut self, running: &RunningMember, peer: MemberId, values: usize) {
        if values == 0 {
            return;
        }
        info!(%peer, values, "repaired damaged values with the copies of a peer");
        self.repaired_values.inc_by(values as u64);
        self.progress_at = Instant::now();
        if self.incident_since.is_none() {
            self.incident_since = Some(Instant::now());
            // The same cause may have damaged values that nobody reads.
            running.shared.set_suspects_rot(true);
        }
        let input = DriverInput::ValuesRepaired(values as u32);
        // Ignore an error: the driver has ended.
        let _ = running.driver.inputs.send(input.into());
    }

    fn report_obstacle(&mut self, member: MemberId, reason: String) {
        if self.logged_obstacles.get(&member) != Some(&reason) {
            warn!(%member, reason, "cannot repair damaged values; will retry");
            self.logged_obstacles.insert(member, reason);
        }
    }

    /// Logs the values that no member has, each once. Returns their keys.
    fn report_losses(&mut self, running: &RunningMember, nowhere: &[ValueId]) -> Vec<Bytes> {
        if running.shared.store.damage().needs_replay {
            return Vec::new();
        }
        let logged = std::mem::take(&mut self.logged_losses);
        let report = |ValueId {
                          key, revision, sub, ..
                      }: &ValueId| {
            let key = key.slice(..key.len().min(LOST_KEY_BYTES_MAX));
            if !logged.contains(&(*revision, *sub)) {
                // The operator and `raftery report` recognise the name of this field.
                error!(
                    revision,
                    lost_key = key.escape_ascii().to_string(),
                    "no member has this value; put or delete the key, and then compact"
                );
            }
            self.logged_losses.insert((*revision, *sub));
            key
        };
        nowhere.iter().map(report).collect()
    }

    async fn ask_for_snapshot(&mut self, running: &RunningMember) {
        let is_due = (self.snapshot_asked_at).is_none_or(|at| at.elapsed() >= SNAPSHOT_PAUSE)
            && !running.shared.is_receiving_snapshot();
        let leader = (running.shared.leader()).filter(|id| is_due && *id != running.me.id);
        let Some(leader) = leader.and_then(|id| Some((id, running.client_for(id)?))) else {
            return;
        };
        self.snapshot_asked_at = Some(Instant::now());
        let request = proto::FetchValuesRequest {
            wants_snapshot: true,
            ..empty_request(running).await
        };
        let id = leader.0;
        if let Err(status) = fetch(running, leader, request, 0).await {
            self.report_obstacle(id, failure_reason(&status));
        }
    }
}

/// Stores the copies that the store accepts, and returns their positions.
async fn patch(
    running: &Arc<RunningMember>,
    offered: Vec<(usize, Lost, Bytes)>,
) -> Result<Vec<usize>, StoreIoError> {
    if offered.is_empty() {
        return Ok(Vec::new());
    }
    let running = Arc::clone(running);
    let patch = move || {
        let copies = offered
            .iter()
            .map(|(_, lost, copy)| (&**lost, copy.clone()));
        let patched = LostValue::patch_all(&Vec::from_iter(copies))?;
        let mut state = running.state.write();
        state.store.on_patched(&patched);
        running.shared.store.set_damage(state.store.damage());
        Ok(Vec::from_iter(
            patched.iter().map(|it| offered[it.position].0),
        ))
    };
    // An error means that the runtime is shutting down.
    spawn_blocking(patch).await.unwrap_or(Ok(Vec::new()))
}
