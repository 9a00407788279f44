//! A model of Kubernetes and Raft for testing the operator's planner, and random walks over it.
//!
//! The model checks its safety rules for every plan and every write. If one is broken, it panics
//! with a message that starts with [`BROKEN_RULE`].

#![expect(missing_docs, reason = "tests set the fields of the model directly")]

mod model;
mod walk;

pub use model::{
    BROKEN_RULE, Claim, Driver, Flaw, GIB, Model, Policies, Power, Scarcity, Topology, printed,
};
pub use walk::{Counts, FIRST_ADMISSION_SEED, FIRST_SCARCE_SEED, FIRST_ZONED_SEED, walk};
