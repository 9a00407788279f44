//! Access to the Kubernetes API: the client, the watch caches, and the operator's Lease.

mod cache;
mod changes;
mod client;
mod lease;
mod objects;
mod outage;
mod trimmed;

pub(crate) use cache::{Cache, WatchedCluster};
pub(crate) use client::{connect, fence};
pub(crate) use lease::{Election, LeaseDeadline, holder_watches};
pub(crate) use objects::{Object, Objects, version_of};
pub(crate) use outage::CACHE_TIMEOUT;
