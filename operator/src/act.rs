//! Carries out a plan: writes objects, and takes the plan's step.
//!
//! Each write has a precondition: the version of the object, or the log index of the Raft
//! configuration that it changes. The next observation shows whether it worked.

mod apply;
mod backup;
mod certificates;
mod claims;
mod draining;
mod mongodb;
mod monitoring;
mod quotas;
mod step;
mod upkeep;
mod users;
mod workload;
mod writer;

pub(crate) use apply::apply;
pub(crate) use certificates::Issuer;
pub(crate) use claims::disown_claims;
pub(crate) use quotas::{CONFIGURE_QUOTAS, configure_quotas};
pub(crate) use users::{declaration, declare_users, team_users};
pub(crate) use writer::{Applied, Writer};
