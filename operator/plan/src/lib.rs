//! The operator's planner: a pure function from the spec and the observed cluster to the next step.
//!
//! A plan contains at most one step, and a step is a single write with a precondition. So the
//! operator can stop at any moment, and a write that arrives late or twice does no harm.
//!
//! The planner has no I/O and does not depend on Kubernetes' types. `tests/walks` tests it against
//! a model of Kubernetes.

mod admission;
mod audition;
pub mod backup_stop;
pub mod certificates;
mod clients;
mod command;
mod decision;
mod disks;
mod domains;
mod expansion;
mod explain;
mod fail_slow;
mod fallback;
mod fence;
mod founding;
mod gates;
mod growth;
mod health;
mod ids;
mod join;
mod leadership;
mod links;
pub mod mongodb;
mod moved;
mod moves;
mod node_pool;
mod notes;
mod observed;
mod old_members;
mod placement;
mod plan;
mod quarantine;
pub mod quotas;
mod recovery;
mod refresh;
mod replace;
pub mod restore;
mod restore_state;
mod rollout;
mod scale_up;
mod shortage;
mod size;
mod slot;
mod spec;
mod split;
mod spread;
mod step;
mod stop;
mod supply;
mod survivors;
pub mod teams;
mod template;
pub mod users;
mod veto;
mod view;
mod volumes;
mod window;

pub use admission::{Admission, Mobility, SKIP_ADMISSION_ANNOTATION};
pub use clients::{Refusal, format_bytes};
pub use command::kubectl;
pub use decision::Obstacle;
pub use domains::{Domain, Place};
pub use fence::{Fence, PendingRecovery};
pub use growth::{SEGMENTS_PER_VOLUME, largest_quota, volume_for};
pub use ids::{ClusterId, Incarnation, Lineage, MemberId, ParseIdError};
pub use moves::ACCEPT_SPREAD_ANNOTATION;
pub use notes::{
    Audition, FailedRollout, Grown, HandledRequests, MemberNote, Move, Notes, Quarantine,
    RolloutSlot, Slowness, Spread, Steering,
};
pub use observed::{
    Alarm, AuthReport, Blocker, Claim, ClaimSize, ClaimTemplate, Comparison, Container, Disk, Exit,
    Identity, Import, LedgerExport, Machine, MachineState, Member, MemoryPressure, NodeReport,
    ObjectVersion, Observed, Ordinal, Pod, Role, Shedding, Space, StatefulSet, WaitingFor,
};
pub use plan::{Plan, PlanState, Workload, plan};
pub use shortage::Shortage;
pub use spec::{FailSlow, Growth, RecoverRequest, Spec, TransferRequest};
pub use step::{Grace, Step};
pub use supply::{Expansion, Pool, QuotaLimit, QuotaResource, Supply};
pub use survivors::LostQuorum;
pub use veto::FailSlowVeto;
pub use view::{ClusterView, Leader, PlacedMember};
pub use window::SKIP_QUEUE_ANNOTATION;
