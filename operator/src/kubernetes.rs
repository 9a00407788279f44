//! Access to the Kubernetes API: the client, the watch caches, and the operator's Lease.

mod answers;
mod cache;
mod changes;
mod client;
mod labelled;
mod lease;
mod objects;
mod optional;
mod outage;
mod pace;
mod trimmed;

pub(crate) use answers::Answers;
pub(crate) use cache::{Cache, Triggers, WatchedCluster};
pub(crate) use client::{connect, fence};
pub(crate) use lease::{Election, LeaseDeadline, holder_watches};
pub(crate) use objects::{Object, Objects, version_of};
pub(crate) use optional::watch_optional;
pub(crate) use outage::CACHE_TIMEOUT;
pub(crate) use pace::Pace;
