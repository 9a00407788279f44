//! The Kubernetes operator: creates the Raft cluster that a `RaftCluster` resource describes, and
//! keeps it healthy.
//!
//! Each reconciliation looks at the current state, plans again from scratch, takes at most one
//! disruptive step, and reports:
//!
//! ```text
//!   observe ──► plan ──────► write status ──► act
//!   objects,    raftery-plan with the plan's  objects,
//!   nodes                    notes            admin calls
//! ```
//!
//! The operator manages the Kubernetes objects of a cluster and its Raft membership. The source of
//! truth is what the nodes report about themselves. The status is written before the operator acts,
//! so a plan that is based on an outdated RaftCluster is never carried out.

mod act;
mod api;
mod args;
mod authorities;
mod backup;
mod controller;
mod error;
mod events;
#[cfg(test)]
mod fake_api_test;
mod http;
mod images;
mod kubernetes;
mod metrics;
mod observe;
mod reconcile;
mod resources;
mod run;
mod status;
mod teams;
mod template;

pub use api::crd_files;
pub use args::Args;
pub use run::{RunError, run};
