//! Shared by the end-to-end tests and the demo: real processes, a real Kubernetes cluster, real
//! clients, and fault injection.
//!
//! - [`bare`]: nodes as processes on this machine, formed into a cluster by command-line flags.
//!   [`pki`]: their certificates.
//! - [`kube`], [`pods`], [`members`]: a cluster run by the operator, its faults, and the status of
//!   its members over time. [`operator`]: installations of the chart. [`machines`]: faults of
//!   Kubernetes itself. [`claims`]: prepared volumes. [`undo`]: restores what a test has changed.
//! - [`proxy`], [`slowfs`], [`volume`]: network and disk faults. They come from [`raftery_rig`],
//!   which the benchmarks use, too. [`peer_proxy`]: faults in the peers' messages.
//! - [`writer`], [`clients`], [`churn`], [`etcd`], [`mongo`]: clients.
//! - [`s3`]: an S3 server for backups.
//! - [`side_by_side`]: the same requests to etcd and to Raftery, and a comparison of their answers.
//! - [`recorder`], [`linear`]: clients that record their requests, and a check of the recorded
//!   history for linearizability.
//! - [`environment`]: paths of programs. [`report`], [`wait`]: times and time limits.
//!
//! Tests assert safety strictly, based on recorded histories. A time fails a test only if it is far beyond
//! its promise ([`report::Figure`]).
//! Errors are `anyhow` here, unlike in the product, because people read them and no code matches on
//! them.

#![allow(missing_docs, reason = "only the tests and the demo use this crate")]

pub use raftery_rig::{http, linear, ports, process, procfs, proxy, report, slowfs, volume, wait};

pub mod admin;
pub mod api_server;
pub mod bare;
pub mod churn;
pub mod claims;
pub mod clients;
pub mod environment;
pub mod etcd;
pub mod kube;
pub mod machines;
pub mod members;
pub mod mongo;
pub mod operator;
pub mod outcome;
pub mod peer_proxy;
pub mod pki;
pub mod pods;
pub mod recorder;
pub mod s3;
pub mod side_by_side;
pub mod undo;
pub mod writer;
