//! A stand-in for the members of one founded cluster: their disks, their quorum and their faults.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use raftery_proto::admin::{self, Role, StatusResponse};
use serde_json::{Value, json};
use tonic::Status;

use super::tls::Ports;
use crate::clusters::VERSION;

/// Size of each cluster.
pub(super) const MEMBERS: usize = 3;
const CATCHING_UP: Duration = Duration::from_millis(500);
/// The lowest one at which the operator supports the members.
const CLUSTER_VERSION: u32 = 10;

#[derive(Clone)]
pub(super) struct Cluster {
    pub(super) name: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    /// By ordinal.
    pub(super) nodes: [Node; MEMBERS],
    pub(super) backup_fault: Option<Fault>,
    pub(super) members: Vec<admin::Member>,
    pub(super) removed: Vec<u64>,
    pub(super) auth: admin::AuthStatus,
    /// When each pod was created, and with which image.
    pub(super) pods: Vec<(Instant, String)>,
    id: u64,
    config_index: u64,
    leader: Option<usize>,
    term: u64,
}

#[derive(Default)]
pub(super) struct Node {
    pub(super) fault: Option<Fault>,
    pub(super) incarnation: u64,
    /// 0 on a blank disk.
    pub(super) id: u64,
    pub(super) ports: Option<Arc<Ports>>,
    /// When the running process started, or got its identity.
    pub(super) started: Option<Instant>,
    pub(super) comparison: admin::Comparison,
    pub(super) last_asked: Option<Instant>,
    last_heard: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The process ends once, and then finds a blank disk. All other faults last.
    EmptyDisk,
    /// Only the kubelet reaches the pod. Others wait for an answer until they give up.
    Unreachable,
    OutOfMemory,
    /// The process ends, and its image can't be pulled again.
    ImageGone,
}

impl Cluster {
    pub(super) fn new(name: String) -> Self {
        let mut state = State {
            id: fastrand::u64(1..),
            config_index: 1,
            ..State::default()
        };
        for (ordinal, node) in state.nodes.iter_mut().enumerate() {
            *node = Node {
                id: fastrand::u64(1..),
                ..Node::blank()
            };
            state.members.push(admin::Member {
                id: node.id,
                incarnation: node.incarnation,
                name: format!("{name}-{ordinal}"),
                ..Default::default()
            });
        }
        Self {
            name,
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// Returns the state after any election that is due.
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        let mut state = self.state.lock().expect("not poisoned");
        state.elect();
        state
    }
}

impl Node {
    pub(super) fn blank() -> Self {
        Self {
            incarnation: fastrand::u64(1..),
            ..Self::default()
        }
    }

    fn is_connected(&self) -> bool {
        let is_certified = self.ports.as_ref().is_some_and(|it| it.is_certified());
        self.started.is_some() && self.id != 0 && self.fault.is_none() && is_certified
    }

    fn is_caught_up(&self) -> bool {
        self.is_connected() && self.started.is_some_and(|at| at.elapsed() >= CATCHING_UP)
    }
}

impl State {
    pub(super) fn voter_at(&self, ordinal: usize) -> Option<u64> {
        let id = self.nodes[ordinal].id;
        (self.members.iter().any(|it| it.id == id && !it.is_learner)).then_some(id)
    }

    pub(super) fn is_ready(&self, ordinal: usize) -> bool {
        self.leader.is_some() && self.votes(ordinal)
    }

    pub(super) fn check_leads(&self, ordinal: usize) -> Result<(), Status> {
        require(self.leader == Some(ordinal), "this member does not lead")
    }

    /// Accepts a change of the membership that was planned against the present one.
    pub(super) fn change(
        &mut self,
        ordinal: usize,
        expected: u64,
    ) -> Result<admin::ChangeResponse, Status> {
        self.check_leads(ordinal)?;
        require(expected == self.config_index, "the membership has changed")?;
        self.config_index += 1;
        Ok(admin::ChangeResponse {
            config_index: self.config_index,
        })
    }

    /// Returns the ordinal of a member that may be promoted or lead.
    pub(super) fn find_caught_up(&self, id: u64) -> Result<usize, Status> {
        let found = (self.nodes.iter()).position(|it| it.id == id && it.is_caught_up());
        found.ok_or_else(|| Status::failed_precondition("the member has not caught up"))
    }

    pub(super) fn lead(&mut self, ordinal: usize) {
        self.leader = Some(ordinal);
        self.term += 1;
    }

    /// Numbers differ in each answer, as under load. An operator that stores each change is too expensive.
    pub(super) fn status(&self, ordinal: usize, name: String) -> StatusResponse {
        let node = &self.nodes[ordinal];
        let blank = StatusResponse {
            blank: node.id == 0,
            incarnation: node.incarnation,
            name,
            version: VERSION.to_owned(),
            tls: node.ports.as_deref().map(Ports::status),
            ..Default::default()
        };
        if blank.blank {
            return blank;
        }
        let leader = self.leader.filter(|_| node.is_connected());
        let leads = leader == Some(ordinal);
        let role = match self.voter_at(ordinal) {
            _ if leads => Role::Leader,
            Some(_) => Role::Follower,
            None => Role::Learner,
        };
        let revision = leader.map_or(1, |_| Timestamp::now().as_second());
        StatusResponse {
            cluster_id: self.id,
            lineage: self.id,
            member_id: node.id,
            open: true,
            role: role.into(),
            leader_id: leader.map_or(0, |leader| self.nodes[leader].id),
            term: self.term,
            last_term: self.term,
            last_index: revision.unsigned_abs(),
            revision,
            config_index: self.config_index,
            members: self
                .members
                .iter()
                .map(|it| self.describe(it, leads))
                .collect(),
            members_may_be_stale: !leads,
            removed_ids: self.removed.clone(),
            cluster_version: CLUSTER_VERSION,
            cluster_version_max: CLUSTER_VERSION,
            auth: Some(self.auth.clone()),
            comparison: Some(node.comparison.clone()),
            db_bytes: fastrand::u64(100 << 20..101 << 20),
            quota_bytes: 2 << 30,
            disk: Some(admin::DiskStatus {
                free_bytes: fastrand::u64(7000 << 20..7010 << 20),
                total_bytes: 8 << 30,
                is_full: false,
            }),
            ledger: Some(admin::LedgerStatus {
                judged_ago_ms: Some(fastrand::u64(..1000)),
                ..Default::default()
            }),
            ..blank
        }
    }

    /// Returns the answer of the backup's pod to `GET /status`.
    pub(super) fn backup_status(&self, started: Timestamp) -> Value {
        let until = self.leader.map_or(started, |_| Timestamp::now());
        json!({
            "phase": "Following",
            "current": self.leader.is_some(),
            "errors": Vec::from_iter(self.leader.is_none().then_some("etcdserver: no leader")),
            "history": format!("1-{:016x}", self.id),
            "revision": until.as_second(),
            "recoverableFrom": started.to_string(),
            "recoverableUntil": until.to_string(),
            "verifiedAt": started.to_string(),
            "lagSeconds": Timestamp::now().duration_since(until).as_secs_f64(),
        })
    }

    /// Only a leader knows how the others answer.
    fn describe(&self, member: &admin::Member, leads: bool) -> admin::Member {
        let node = self.nodes.iter().find(|it| leads && it.id == member.id);
        let silence = node.and_then(|it| it.last_heard?.elapsed().as_millis().try_into().ok());
        admin::Member {
            last_heard_ms: silence,
            active: node.is_some_and(Node::is_connected),
            caught_up: node.is_some_and(Node::is_caught_up),
            score: fastrand::i64(800..860),
            fast_score: fastrand::i64(1..4),
            last_verdict: "+1 healthy".to_owned(),
            ..member.clone()
        }
    }

    fn votes(&self, ordinal: usize) -> bool {
        self.voter_at(ordinal).is_some() && self.nodes[ordinal].is_caught_up()
    }

    fn elect(&mut self) {
        for node in self.nodes.iter_mut().filter(|node| node.is_connected()) {
            node.last_heard = Some(Instant::now());
        }
        let voting = Vec::from_iter((0..MEMBERS).filter(|ordinal| self.votes(*ordinal)));
        if voting.len() <= self.members.iter().filter(|it| !it.is_learner).count() / 2 {
            self.leader = None;
        } else if self.leader.is_none_or(|leader| !voting.contains(&leader)) {
            self.lead(voting[0]);
        }
    }
}

pub(super) fn require(holds: bool, otherwise: &str) -> Result<(), Status> {
    holds
        .then_some(())
        .ok_or_else(|| Status::failed_precondition(otherwise))
}
