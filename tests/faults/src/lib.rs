//! Fault injection on one machine: processes, network links and disks that fail on demand. The
//! end-to-end tests and the benchmarks share this crate.
//!
//! Except for [`proxy::ConnectionKind`], it treats Raftery and etcd alike, so that both can be given the
//! same faults. It has few dependencies, so that the benchmarks needn't compile Kubernetes
//! clients.
//!
//! - [`process`]: child processes that are killed when the test or benchmark ends. [`ports`]: free
//!   ports for them.
//! - [`launcher`]: servers of Raftery or etcd as such processes, bootstrapped into a cluster.
//! - [`proxy`]: network links that can be slow, lossy, held or cut, in one or both directions;
//!   a bandwidth for each node; connections that hang, or break after a number of bytes.
//! - [`slowfs`]: disks that can be slow, fail, fill up or freeze. They are served by the program
//!   `slowfs`.
//! - [`volume`]: disks of a fixed size, with a choice of file systems, which can lose power.
//! - [`writer`]: clients that put keys in the background, and the checks of their history.
//! - [`mongodb`]: a MongoDB server.
//! - [`procfs`]: CPU time and memory of processes.
//! - [`wait`]: waits for a condition. [`http`]: reads a server's HTTP endpoints.
//! - [`certificates`]: CAs and certificates in files. [`api_server`]: the flags of a kube-apiserver.
//! - [`linear`]: checks a history for linearizability. [`answers`]: compares two systems' answers. [`report`]: times.

#![allow(missing_docs, reason = "only tests and benchmarks use this crate")]

pub mod answers;
pub mod api_server;
pub mod certificates;
pub mod http;
pub mod launcher;
pub mod linear;
pub mod mongodb;
pub mod ports;
pub mod process;
pub mod procfs;
pub mod proxy;
pub mod report;
pub mod slowfs;
pub mod volume;
pub mod wait;
pub mod writer;
