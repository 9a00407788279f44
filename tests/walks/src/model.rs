//! The state of the model, and the faults that tests can cause.

mod admission;
mod attempts;
mod commands;
mod copies;
mod expansions;
mod images;
mod kubernetes;
mod lineages;
mod observe;
mod pools;
mod quarantines;
mod raft;
mod resets;
mod restores;
mod rules;
mod scarcity;
mod scheduler;
mod slots;
mod stops;
mod storage;
mod writes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use jiff::Timestamp;
use raftery_behaviour::Scoring;
use raftery_plan::restore::Reset;
use raftery_plan::{
    Admission, Blocker, ClusterId, Comparison, FailSlow, FailSlowVeto, Fence, Import, Incarnation,
    Lineage, MemberId, Notes, Observed, Plan, PlanState, Spec, Steering,
};

use admission::AdmittedPod;
pub use admission::Policies;
pub use commands::printed;
pub(crate) use commands::{Command, commands_in};
use copies::Copy;
pub use expansions::Driver;
pub(crate) use images::NEW_IMAGES;
pub(crate) use kubernetes::{BAD_TEMPLATES, MISSING_CLASS};
use raft::Raft;
use restores::Restores;
pub use rules::BROKEN_RULE;
pub use scarcity::Scarcity;
pub use scheduler::Topology;
pub use storage::GIB;
use storage::Storage;

/// One RaftCluster `demo` with its Kubernetes cluster.
///
/// The name of a pod template tells how it behaves: see [`BAD_TEMPLATES`] and `NEW_IMAGES`. All others work.
#[derive(Clone, Debug)]
pub struct Model {
    pub now: Timestamp,
    pub spec: Spec,
    pub notes: Notes,
    pub blocker: Option<Blocker>,
    pub topology: Option<Topology>,
    pub machines: Vec<Machine>,
    pub statefulset: Option<StatefulSet>,
    pub min_available: u32,
    /// The fence of the client Service.
    pub fence: Option<Fence>,
    pub pods: BTreeMap<u32, Pod>,
    pub claims: BTreeMap<u32, Claim>,
    pub raft: Raft,
    pub restores: Restores,
    pub storage: Storage,
    pub scarcity: Scarcity,
    pub policies: Policies,
    /// The results that only the operator's dry run gets. They do not affect real pods.
    pub admission: Admission,
    /// The annotation `raftery.dev/skip-admission-check`.
    pub skips_admission: bool,
    /// Since this restore began, the operator could see that a majority would return behind the fence.
    may_stop_majority: bool,
    /// The member that this restore has stopped first.
    first_stopped: Option<MemberId>,
    /// How long a new pod takes until its container runs.
    pub pull_time: Duration,
    /// How long a node reads its disk before it responds.
    pub start_time: Duration,
    pub refuses_operator: bool,
    /// Templates whose certificate for clients has expired. Their pods run, but are not ready.
    pub expired_templates: BTreeSet<String>,
    /// A network policy keeps the operator from the nodes.
    pub is_operator_cut_off: bool,
    /// The first ordinal of each pair reports that it cannot reach the second. Raft is not affected.
    pub cut_links: Vec<(u32, u32)>,
    /// The members of an ended lineage cannot reach those of the new one.
    pub is_split: bool,
    /// Templates whose nodes are older than 0.11.0.
    pub old_templates: BTreeSet<String>,
    /// A policy gives every new claim this storage class.
    pub forced_class: Option<String>,
    /// The StatefulSet was deleted without its pods, and its successor has not adopted them yet.
    has_orphans: bool,
    /// The cluster before a recovery, until the Service shows that its lineage has ended.
    before_recovery: Option<Box<Raft>>,
    /// The quarantined members that an operator has seen since the status was last lost.
    known_quarantines: BTreeSet<MemberId>,
    config_maps: BTreeSet<String>,
    /// Stands for the resource versions of the StatefulSet and the disruption budget.
    pub(crate) workload_version: u64,
    rng: fastrand::Rng,
}

#[derive(Clone, Debug)]
pub struct Machine {
    pub power: Power,
    since: Timestamp,
    pub cordoned: bool,
    /// It keeps its pods, but takes no new ones without a toleration.
    pub is_tainted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    Up,
    Down,
    /// The Node object is deleted. Its local volumes stay bound to it.
    Deleted,
}

#[derive(Clone, Debug)]
pub struct StatefulSet {
    pub replicas: u32,
    pub template: String,
    /// The template that its controller has seen.
    seen_template: String,
    /// Whether its pods keep clients out, and what its controller has seen of that.
    is_fenced: bool,
    seen_fenced: bool,
    /// Its scheduling preferences, and those that its controller has seen.
    steering: Option<Steering>,
    seen_steering: Option<Steering>,
    /// The order in its template to erase old data, and what its controller has seen of that.
    reset: Option<Reset>,
    seen_reset: Option<Reset>,
    /// The storage class in its claim template, which never changes.
    class: Option<String>,
    /// The size in its claim template.
    claim_bytes: u64,
    created: Timestamp,
    uid: u64,
}

#[derive(Clone, Debug)]
pub struct Pod {
    /// What the API server has. It is not updated while the machine is down.
    pub object: raftery_plan::Pod,
    pub machine: Option<usize>,
    steering: Option<Steering>,
    admitted: AdmittedPod,
    /// The process hangs until it is restarted.
    pub frozen: bool,
    /// The members with which the process compares its data, and its result.
    comparison: Option<(Vec<MemberId>, Comparison)>,
    /// The label that the fence demands.
    label: Option<Lineage>,
    /// Only the backup can connect to it.
    is_fenced: bool,
    reset: Option<Reset>,
    /// When the container was, or will be, started.
    run_at: Timestamp,
    /// When the pod will have terminated.
    ends_at: Option<Timestamp>,
}

#[derive(Clone, Debug)]
pub struct Claim {
    pub object: raftery_plan::Claim,
    pub machine: Option<usize>,
    pub incarnation: Incarnation,
    pub identity: Option<(ClusterId, MemberId)>,
    pub flaw: Option<Flaw>,
    /// The node runs and votes, but cannot keep up. Another disk would be as full.
    pub is_full: bool,
    /// Its member should not lead, but earns its rewards.
    pub is_distant: bool,
    pub copy: Option<Box<Copy>>,
    /// When its request was last changed.
    resized: Timestamp,
}

/// A lasting problem of a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    Slow,
    RolledBack,
    /// Its member is quarantined. Some of these members also count as rolled back.
    Diverged,
    /// The node exits with code 12.
    Damaged,
    /// The node hangs after each start, until its liveness probe fails.
    Hangs,
    Unmountable,
}

impl Flaw {
    /// Returns whether the flaw ends with the data or with its lineage.
    fn is_in_data(self) -> bool {
        matches!(self, Self::RolledBack | Self::Diverged)
    }
}

impl Model {
    /// Only the RaftCluster exists.
    pub fn new(replicas: u32) -> Self {
        let now = Timestamp::constant(1_767_225_600, 0);
        let spec = Spec {
            name: "demo".to_owned(),
            namespace: "default".to_owned(),
            generation: 1,
            replicas,
            storage_class: None,
            growth: None,
            paused: false,
            awaits_import: false,
            restores_backup: false,
            has_backup: false,
            stop_awaits_backup: false,
            backup_revision: None,
            users: None,
            template: "t1".to_owned(),
            may_start_rollout: true,
            next_window: None,
            is_template_urgent: false,
            accepts_reduced_spread: false,
            scoring: Scoring::default(),
            unresponsive_after: Duration::from_secs(30),
            node_lost_after: Duration::from_secs(600),
            replacements_per_hour_max: 1000,
            leaves_cordoned_nodes: false,
            fail_slow: FailSlow::Transfer,
            fail_slow_veto: FailSlowVeto::None,
            trusted_image: None,
            replace: None,
            transfer: None,
            recover: None,
            restore: None,
        };
        let mut model = Self {
            now,
            spec,
            notes: Notes::default(),
            blocker: None,
            topology: None,
            machines: Vec::new(),
            statefulset: None,
            min_available: 0,
            fence: None,
            pods: BTreeMap::new(),
            claims: BTreeMap::new(),
            raft: Raft::default(),
            restores: Restores::default(),
            storage: Storage::default(),
            scarcity: Scarcity::default(),
            policies: Policies::default(),
            admission: Admission::default(),
            skips_admission: false,
            may_stop_majority: false,
            first_stopped: None,
            pull_time: Duration::from_secs(1),
            start_time: Duration::from_secs(1),
            refuses_operator: false,
            expired_templates: BTreeSet::new(),
            is_operator_cut_off: false,
            cut_links: Vec::new(),
            is_split: false,
            old_templates: BTreeSet::new(),
            forced_class: None,
            has_orphans: false,
            before_recovery: None,
            known_quarantines: BTreeSet::new(),
            config_maps: BTreeSet::new(),
            workload_version: 0,
            rng: fastrand::Rng::with_seed(1),
        };
        model.add_machines(10);
        model
    }

    /// A cluster that has matched its spec for some minutes. Ordinal 0 leads, and each pod runs on
    /// the machine with its number.
    pub fn founded(replicas: u32) -> Self {
        let mut model = Self::new(replicas);
        model.run(200);
        assert_eq!(model.plan().state, PlanState::Steady, "{}", model.plan());
        model
    }

    pub fn plan(&self) -> Plan {
        self.plan_for(&self.observe())
    }

    pub fn plan_for(&self, observed: &Observed) -> Plan {
        let (admission, notes) = (self.observe_admission(), self.notes.clone());
        raftery_plan::plan(&self.spec, observed, &admission, notes, self.now)
    }

    /// Lets the operator reconcile once, then lets one second pass.
    pub fn turn(&mut self) -> Plan {
        let observed = self.observe();
        let plan = self.plan_for(&observed);
        self.check_plan(&plan);
        self.check_quarantines(&plan, &observed);
        self.check_template(&plan);
        self.check_stop(&plan);
        self.check_order_of_copies(&plan);
        self.check_stopped_pods(&plan, &observed);
        self.store_notes(&plan, &observed);
        if plan.notes.fence.is_some() {
            self.label_pods(&plan, &observed);
        }
        self.apply_workload(&plan);
        self.take_step(&plan);
        self.pass(1);
        plan
    }

    /// Lets the operator work for this many seconds. Returns the kinds of its steps.
    pub fn run(&mut self, seconds: u32) -> Vec<&'static str> {
        (0..seconds)
            .filter_map(|_| Some(self.turn().step?.kind()))
            .collect()
    }

    /// Lets time pass without the operator.
    pub fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.run_controllers();
        self.run_storage();
        self.run_kubelets();
        self.reset_disks();
        self.run_raft();
        self.run_restores();
        self.judge_absences(seconds.cast_signed());
    }

    pub fn edit(&mut self, change: impl FnOnce(&mut Spec)) {
        change(&mut self.spec);
        self.spec.generation += 1;
    }

    pub fn set_template(&mut self, template: &str) {
        self.edit(|spec| template.clone_into(&mut spec.template));
    }

    pub fn set_class(&mut self, class: &str) {
        self.edit(|spec| spec.storage_class = Some(class.to_owned()));
    }

    /// Imports half of a snapshot, if the cluster waits for that and has a leader.
    pub fn import_half(&mut self) {
        if self.raft.is_importing() && self.raft.leader.is_some() {
            self.raft.import = self.raft.import.map(|import| Import {
                revision: 7,
                done_bytes: import.done_bytes + 500,
                total_bytes: 1000,
            });
        }
    }

    pub fn set_full(&mut self, ordinal: u32, is_full: bool) {
        if let Some(claim) = self.claims.get_mut(&ordinal) {
            claim.is_full = is_full;
        }
        self.run_raft();
    }

    pub fn add_machines(&mut self, count: usize) {
        let machine = Machine {
            power: Power::Up,
            since: self.now,
            cordoned: false,
            is_tainted: false,
        };
        self.machines.extend(vec![machine; count]);
    }

    pub fn freeze(&mut self, ordinal: u32) {
        self.set_frozen(ordinal, true);
    }

    pub fn set_frozen(&mut self, ordinal: u32, frozen: bool) {
        if let Some(pod) = self.pods.get_mut(&ordinal) {
            pod.frozen = frozen;
        }
        self.run_raft();
    }

    pub fn set_flaw(&mut self, ordinal: u32, flaw: Option<Flaw>) {
        if let Some(claim) = self.claims.get_mut(&ordinal) {
            claim.flaw = flaw;
        }
        self.pass(0);
    }

    /// Deletes all files on a volume.
    pub fn empty_disk(&mut self, ordinal: u32) {
        if let Some(claim) = self.claims.get_mut(&ordinal) {
            (claim.identity, claim.copy) = (None, None);
            claim.incarnation = Incarnation(self.rng.u64(1..));
            claim.flaw.take_if(|flaw| flaw.is_in_data());
        }
        self.pods
            .entry(ordinal)
            .and_modify(|pod| pod.comparison = None);
        self.run_raft();
    }

    pub fn delete_claim(&mut self, ordinal: u32) {
        if let Some(claim) = self.claims.get_mut(&ordinal) {
            claim.object.terminating = true;
            claim.object.version.resource_version = self.rng.u32(..).to_string();
        }
    }

    /// Cordons the machine of a pod and tries to evict the pod. Returns whether that was allowed.
    pub fn drain(&mut self, ordinal: u32) -> bool {
        let Some(machine) = self.pods.get(&ordinal).and_then(|pod| pod.machine) else {
            return false;
        };
        self.machines[machine].cordoned = true;
        self.evict(ordinal)
    }

    /// Tries again to evict each pod that runs on a cordoned machine.
    pub fn continue_drains(&mut self) {
        for ordinal in 0..10 {
            let machine = self.pods.get(&ordinal).and_then(|pod| pod.machine);
            if machine.is_some_and(|index| self.machines[index].cordoned) {
                self.evict(ordinal);
            }
        }
    }

    fn is_cordoned(&self, ordinal: u32) -> bool {
        let index = self.claims.get(&ordinal).and_then(|claim| claim.machine);
        let mut machines = self.machines.iter().enumerate().filter(|(at, it)| {
            index.is_some_and(|home| self.can_attach(home, *at)) && it.power != Power::Deleted
        });
        machines.clone().next().is_some() && machines.all(|(_, it)| it.cordoned)
    }

    fn flaw(&self, ordinal: u32) -> Option<Flaw> {
        self.claims.get(&ordinal)?.flaw
    }

    fn time_since(&self, since: Timestamp) -> Duration {
        Duration::try_from(self.now.duration_since(since)).unwrap_or_default()
    }
}
