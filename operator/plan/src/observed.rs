//! The observed state of a cluster. These types draw no conclusions.
//!
//! Kubernetes objects may come from a cache and be outdated. The reports of the nodes are current.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use jiff::Timestamp;
use raftery_behaviour::{Score, Scoring};

use crate::domains::Place;
use crate::fence::Fence;
use crate::ids::{ClusterId, Incarnation, Lineage, MemberId};
use crate::restore_state::Seen;
use crate::supply::Supply;

/// The Kubernetes objects of a cluster, and what its nodes report.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observed {
    /// While there is a blocker, the operator changes nothing in this cluster.
    pub blocker: Option<Blocker>,
    /// The template of the spec needs a Secret that is missing or malformed, so no pod could start.
    pub has_bad_secret: bool,
    /// The StatefulSet that runs the nodes.
    pub statefulset: Option<StatefulSet>,
    /// Some Kubernetes nodes of each zone whose labels and taints admit a new pod. They may be full.
    pub schedulable: Vec<Place>,
    /// The fence that the client Service has.
    pub fence: Option<Fence>,
    /// Hashes of the pod templates that the operator can write again, because their ConfigMaps
    /// exist. It can always write the template of the spec.
    pub templates: BTreeSet<String>,
    /// The image of each of these templates.
    pub images: BTreeMap<String, String>,
    /// The leader's data without its history, if the members compact at the quota. Without it, the
    /// history also makes volumes grow.
    pub live_bytes: Option<u64>,
    /// The limits on new and larger volumes.
    pub supply: Supply,
    /// The traces and conditions of a restore in place.
    pub restore: Seen,
    /// Every ordinal that has a pod or a volume claim.
    pub ordinals: BTreeMap<u32, Ordinal>,
}

impl Observed {
    /// Returns the ordinal of a member that reports a release which this operator does not support.
    pub fn old_member(&self) -> Option<u32> {
        let mut ordinals = self.ordinals.iter();
        ordinals.find_map(|(ordinal, seen)| seen.is_too_old.then_some(*ordinal))
    }

    pub(crate) fn is_blocked(&self) -> bool {
        self.blocker.is_some() || self.old_member().is_some()
    }
}

/// An object that the operator must not overwrite, with a description for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blocker {
    /// The object has a name that the cluster needs, but belongs to somebody else.
    NameTaken(String),
    /// The object belongs to a deleted RaftCluster of the same name. Kubernetes will delete it.
    LeftOver(String),
    /// The Secret with the CAs is damaged or outdated.
    SecretIncomplete(String),
}

/// The StatefulSet that runs the nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatefulSet {
    /// Number of pods in its spec.
    pub replicas: u32,
    /// Hash of its pod template.
    pub template: String,
    /// Its controller has seen the current spec. Until then, new pods may get an older template.
    pub is_settled: bool,
    /// Why its controller cannot create a pod. Only set while a pod is missing.
    pub create_error: Option<String>,
    /// Its template for volume claims.
    pub claims: ClaimTemplate,
}

/// Whether a StatefulSet creates the volume claims that the spec asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClaimTemplate {
    /// It has done so since it was created at this time.
    Current(Timestamp),
    /// This version of it has another class, size or metadata.
    Outdated(ObjectVersion),
    /// It is being deleted.
    Leaving,
}

/// The pod, claim and node at one StatefulSet ordinal.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ordinal {
    /// Only a pod that belongs to the cluster's StatefulSet.
    pub pod: Option<Pod>,
    /// Where the pod is scheduled.
    pub place: Option<Place>,
    /// The claim of the data volume.
    pub claim: Option<Claim>,
    /// The Kubernetes node of the pod. For a pod that is not scheduled, the Kubernetes node to
    /// which its volume is bound; the best one if there are several. `None` if neither is known.
    /// It may also be `None` while the Raftery node responds and its pod is ready.
    pub machine: Option<Machine>,
    /// The volume is bound to Kubernetes nodes that are all cordoned, whatever their state and that
    /// of the pod. Only needed with [`crate::Spec::leaves_cordoned_nodes`], and for a restore.
    pub is_cordoned: bool,
    /// The status that the node reported; `None` if it did not respond.
    pub node: Option<NodeReport>,
    /// The node has reported its status, even if a restore hides that report.
    pub has_reported: bool,
    /// The member reports a highest cluster version that this operator does not support.
    pub is_too_old: bool,
    /// The node runs, but TLS with the operator fails, whichever side refuses the other.
    pub refuses_operator: bool,
    /// When the certificate that the node presents to clients expires.
    pub certificate_expires: Option<Timestamp>,
}

/// One version of one Kubernetes object. Writes use it as their precondition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectVersion {
    /// `metadata.uid`.
    pub uid: String,
    /// `metadata.resourceVersion`.
    pub resource_version: String,
}

/// The pod of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pod {
    /// The version that was observed.
    pub version: ObjectVersion,
    /// `metadata.creationTimestamp`.
    pub created: Timestamp,
    /// Hash of the template from which the pod was created.
    pub template: String,
    /// The condition `Ready` is true.
    pub ready: bool,
    /// The pod is being deleted.
    pub terminating: bool,
    /// State of the node's container.
    pub container: Container,
    /// How often the container was restarted in this pod.
    pub restarts: u32,
    /// How the container's most recent finished run ended.
    pub last_exit: Option<Exit>,
}

/// State of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Container {
    /// Kubernetes prepares the container and reports no problem.
    Creating,
    /// Kubernetes cannot start the container. The text has Kubernetes' reason and message.
    Waiting(WaitingFor, String),
    /// The container has ended and will be restarted. See [`Pod::last_exit`].
    Exited,
    /// The container runs, but its startup probe has not succeeded yet.
    Starting,
    /// The container has run since this time, and its startup probe has succeeded.
    Started(Timestamp),
}

/// The resource that a container waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitingFor {
    /// The pod cannot be scheduled.
    Machine,
    /// The data volume cannot be attached or mounted, or its PersistentVolume no longer exists.
    Volume,
    /// The image cannot be pulled.
    Image,
    /// Anything else, for example a Secret or the pod's network.
    Other,
}

/// How a run of a container ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    /// Exit code of the process.
    pub code: i32,
    /// Reason from Kubernetes, for example `OOMKilled`.
    pub reason: String,
    /// The last error in the container's log.
    pub message: String,
    /// How long the container ran.
    pub ran: Duration,
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "exit code {} ({})", self.code, self.reason)?;
        if self.message.is_empty() {
            return Ok(());
        }
        write!(f, ": {}", self.message)
    }
}

/// A Kubernetes node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// Its name. If no Kubernetes node matches a volume, the value that the volume asks for.
    pub name: String,
    /// Whether it can run pods.
    pub state: MachineState,
}

/// State of a Kubernetes node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MachineState {
    /// Ready since this time.
    Ready(Timestamp),
    /// Ready, but cordoned. Only if the volume is bound to it, and the pod is not scheduled or is
    /// ready and due for a restart.
    Cordoned,
    /// Not ready since this time. Its pods may still be running.
    NotReady(Timestamp),
    /// Deleted, or tainted `node.kubernetes.io/out-of-service`.
    Lost,
}

/// A PersistentVolumeClaim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The version that was observed.
    pub version: ObjectVersion,
    /// The claim is being deleted. Kubernetes waits until no pod uses it any more.
    pub terminating: bool,
    /// The annotation `raftery.dev/member-id`: the member whose data is on this volume.
    pub member: Option<MemberId>,
    /// `metadata.creationTimestamp`.
    pub created: Timestamp,
    /// Its storage class.
    pub class: Option<String>,
    /// It names neither a volume nor a source of data, so it has never held any.
    pub is_unused: bool,
    /// How large its volume is, and should be.
    pub size: ClaimSize,
}

/// The size of a claim's volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClaimSize {
    /// The request in its spec.
    pub requested_bytes: u64,
    /// The capacity in its status; `None` until it is bound.
    pub capacity_bytes: Option<u64>,
    /// Its storage class is known to allow no expansion.
    pub is_fixed: bool,
}

/// A node's answer to a status request.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeReport {
    /// Identifies the node's disk.
    pub incarnation: Incarnation,
    /// `None` for a node with a blank disk, which is not a member yet.
    pub identity: Option<Identity>,
}

/// The identity of a node, and the node's view of the cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Identity {
    /// The cluster to which the disk belongs.
    pub cluster_id: ClusterId,
    /// The history to which the disk belongs.
    pub lineage: Lineage,
    /// The member to which the disk belongs.
    pub member_id: MemberId,
    /// The cluster accepts clients.
    pub open: bool,
    /// Set for ever once the cluster has waited for an import.
    pub import: Option<Import>,
    /// `None` while the cluster version has no users.
    pub auth: Option<AuthReport>,
    /// The lineages that its own has replaced after a lost quorum.
    pub ended: Vec<Lineage>,
    /// The revision that it has applied.
    pub revision: i64,
    /// Its current Raft role.
    pub role: Role,
    /// The leader that the node follows, or the node itself if it leads.
    pub leader: Option<MemberId>,
    /// Its current Raft term.
    pub term: u64,
    /// Log index of the applied Raft configuration.
    pub config_index: u64,
    /// Members in the applied configuration.
    pub members: Vec<Member>,
    /// A swap is not complete yet: `members` has both the old and the new voter.
    pub is_joint: bool,
    /// A newer configuration than `members` may be committed, as just after an election.
    pub members_may_be_stale: bool,
    /// IDs of all members that were ever removed.
    pub removed: BTreeSet<MemberId>,
    /// The disk was reset to an earlier state, so the member may have forgotten its votes.
    pub rolled_back: bool,
    /// Why it prevents an election after volumes were restored, and what a person can do.
    pub withheld_vote: Option<String>,
    /// The proof that its history has diverged from the leader's. It then takes no part in Raft.
    pub quarantined: Option<String>,
    /// The replicated scoring settings.
    pub scoring: Scoring,
    /// State of the ledger's export.
    pub ledger: LedgerExport,
    /// Term and index of the last entry of its log.
    pub last_entry: (u64, u64),
    /// If the disk is a copy, the peer URL that its member has in the data. The node then takes no
    /// part in Raft.
    pub moved_from: Option<String>,
    /// The active alarms.
    pub alarms: Vec<Alarm>,
    /// `None` if the node reports no quota.
    pub space: Option<Space>,
    /// How its data compares with that of other members.
    pub comparison: Comparison,
    /// Set while it sends its clients to other members.
    pub shedding: Option<Shedding>,
}

impl Identity {
    /// Returns the node's own member, if it has applied its addition.
    pub fn own_record(&self) -> Option<&Member> {
        self.members
            .iter()
            .find(|member| member.id == self.member_id)
    }

    /// Returns whether the cluster waits for an import, or for the rest of one.
    pub fn is_importing(&self) -> bool {
        self.import.is_some() && !self.open
    }

    /// Returns whether the founding is over. From then on, disks hold data and pods become ready.
    pub(crate) fn is_founded(&self) -> bool {
        self.open || self.import.is_some()
    }

    pub(crate) fn is_held(&self) -> bool {
        self.moved_from.is_some()
    }

    pub(crate) fn refuses_data(&self) -> bool {
        let disk = self.space.and_then(|space| space.disk);
        disk.is_some_and(|disk| disk.is_full)
    }
}

/// What a node's process has found out about its data. Each text is the evidence, for users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// This process has not been asked.
    NotAsked,
    /// No other member could be compared so far.
    Unknown(String),
    /// Another member has the same data.
    Equal(String),
    /// All that could be compared have other data. The IDs are the largest group of them that agrees.
    Different(String, Vec<MemberId>),
}

/// Why a member sends its clients to other members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shedding {
    /// It cannot keep up with the log.
    Behind,
    /// Its clients wait far longer than those of the others.
    Slow {
        /// The wait at this member.
        delay: Duration,
        /// The wait at the others.
        usual: Duration,
    },
}

/// The progress of an import. It is finished once the cluster is open.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Import {
    /// The revision of the source; 0 until the import begins.
    pub revision: i64,
    /// How much is imported.
    pub done_bytes: u64,
    /// How much the source contains.
    pub total_bytes: u64,
}

/// What a node reports about authentication.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthReport {
    /// Clients must log in.
    pub is_enabled: bool,
    /// The digest of the last declaration. It is empty after an import or a change by a client.
    pub digest: String,
    /// The names of the declared users.
    pub declared: Vec<String>,
}

/// An alarm of etcd's API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alarm {
    /// This member has reached the quota, or lacks disk space. Writes go on unless it leads.
    NoSpace(Option<MemberId>),
    /// This member has other data than the majority; `None` if no majority agrees.
    Corrupt(Option<MemberId>),
}

/// How much data a node has, and how much it may have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Keys and values with their history.
    pub data_bytes: u64,
    /// The limit for `data_bytes`; 0 if there is none.
    pub quota_bytes: u64,
    /// `None` if the node cannot tell.
    pub disk: Option<Disk>,
    /// The revision to which the node last compacted to stay below the quota; 0 if it never did.
    pub compacted_for_quota: i64,
    /// `None` if there is enough memory.
    pub memory_pressure: Option<MemoryPressure>,
}

/// The keys are close to the memory limit of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPressure {
    /// The lowest limit of a voter.
    pub limit_bytes: u64,
    /// The node refuses new keys and leases.
    pub is_full: bool,
}

/// The file system of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    /// What the node can still write.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
    /// The node takes no new data, because this disk is full, or that of the leader or a majority.
    pub is_full: bool,
}

/// Raft role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Receives the log but does not vote.
    Learner,
    /// Votes, and follows a leader.
    Follower,
    /// Asks for votes.
    Candidate,
    /// Believes that it leads.
    Leader,
}

/// A member of the Raft configuration, as another member reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Unique for the lifetime of the cluster.
    pub id: MemberId,
    /// Name of the member and of its pod.
    pub name: String,
    /// Identifies the disk that belongs to this member ID.
    pub incarnation: Option<Incarnation>,
    /// The member does not vote yet.
    pub is_learner: bool,
    /// Milliseconds since the member last responded to the leader; `None` if it never did in this
    /// term.
    pub last_heard_ms: Option<u64>,
    /// The member responded to the leader within the last election timeout.
    pub active: bool,
    /// The member's log is close to the leader's.
    pub caught_up: bool,
    /// Long-term score, -1000 (worst) to 1000 (best).
    pub score: i64,
    /// Fast score, 1 (not slow) to 100 (slow). `None` if the node does not report it.
    pub fast_score: Option<i64>,
    /// Points and reason of the last verdict.
    pub last_verdict: String,
    /// The node that reports this cannot reach the member. False if it does not say.
    pub is_cut_off: bool,
}

impl Member {
    /// Returns the member's long-term and fast scores. A missing fast score counts as not slow.
    pub(crate) fn scores(&self) -> Score {
        Score::from_points(self.fast_score.unwrap_or(0), self.score)
    }
}

/// State of the ledger's export to MongoDB, as one node reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LedgerExport {
    /// A MongoDB is configured on this node.
    pub mongodb: bool,
    /// Why the export fails; empty if it works.
    pub error: String,
    /// What needs attention although the export works; empty if nothing does.
    pub warning: String,
    /// Number of ledger windows that were deleted before they were exported.
    pub lost: u64,
    /// Time since the end of the last window for which the leader scored the members; `None` if
    /// there was none.
    pub judged_ago: Option<Duration>,
}
