//! The protocols a node speaks, generated from `proto/*.proto` at build time.
//!
//! - [`etcdserverpb`], [`mvccpb`], [`v3lockpb`] and [`v3electionpb`]: the part of etcd's v3 API that is
//!   served (port 2379).
//! - [`imports`]: for data that enters a new cluster (port 2379).
//! - [`insight`]: for the console (port 2379).
//! - [`quotas`]: for quotas by prefix (port 2379).
//! - [`recovery`]: for decisions after volumes were restored (port 2379).
//! - [`upgrade`]: for the trial period after an upgrade (port 2379).
//! - [`peer`]: between members (port 2380).
//! - [`admin`]: for the operator (port 2382).
//!
//! These types stop at the gateways (`server::grpc`, `server::transport`, the operator's
//! `observe` and `act`): inside, everyone uses the domain's own types.
#![allow(missing_docs, clippy::all, unreachable_pub)] // generated code below

pub mod codec;
mod config;
pub mod failure;
mod item_limit;

pub use self::failure::{Failure, QUOTA_TRAILER};
pub use self::item_limit::{Excess, txn_excess};
pub use self::raftery::admin::v1 as admin;
pub use self::raftery::imports::v1 as imports;
pub use self::raftery::insight::v1 as insight;
pub use self::raftery::peer::v1 as peer;
pub use self::raftery::quotas::v1 as quotas;
pub use self::raftery::recovery::v1 as recovery;
pub use self::raftery::upgrade::v1 as upgrade;

/// The encoded `FileDescriptorSet` of all protocols.
pub const DESCRIPTORS: &[u8] = tonic::include_file_descriptor_set!("descriptors");

/// With this metadata, `Maintenance.Snapshot` sends only leases and users. etcd ignores it.
pub const SNAPSHOT_WITHOUT_KEYS: &str = "raftery-without-keys";

/// With this metadata, `Maintenance.Snapshot` also succeeds on a member that has a leader, but cannot catch up.
pub const SNAPSHOT_MAY_LAG: &str = "raftery-may-lag";

/// The errors of a quarantined member contain this text, and so does an entry of `errors` in its `Maintenance.Status`.
pub const QUARANTINED: &str = "this member is quarantined";

// A module for each package.
tonic::include_proto!("packages");
