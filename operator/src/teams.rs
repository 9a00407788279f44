//! Serves RaftUsers.
//!
//! ```text
//! RaftUsers, Namespaces ──► reconciliation of the cluster ──► Offer ──► reconciliation of each RaftUser
//!                           admits and declares the users               writes its Secret and its status
//! ```
//!
//! A cluster's reconciliation makes no request in a team's namespace, so no team can delay it. RaftUsers have no
//! finalizer: the next declaration revokes a deleted one, and Kubernetes deletes its Secret.

mod controller;
mod directory;
mod secret;

pub(crate) use controller::run;
pub(crate) use directory::{Directory, Issuing};
