//! How the command line, the console and the backup reach a cluster. It knows no buckets and no Kubernetes.
//!
//! ```text
//! Session ──> Link ──> Connection ──┐     calls of gRPC, with a login; steps of an import, and a Download
//!                                   ├──> a TCP stream: to an Endpoint, or one that other Members provide
//!                  HttpConnection ──┘     /ledger, /status
//! ```
//!
//! [`replay`] returns the past changes of a [`Selection`] of keys, and a [`Summary`] condenses them.
//!
//! Everywhere, the code `Unavailable` means that another member may do better. [`Link`] gives it to each
//! transient [`Failure`](raftery_proto::Failure), and [`Session::call_while`] acts on it. The futures of this crate stay on one thread.

mod change;
mod connection;
mod cutter;
mod endpoint;
mod fields;
mod http;
mod import;
mod link;
mod login;
mod members;
mod replay;
mod revisions;
mod room;
mod selection;
mod session;
pub mod signals;
mod snapshot;
mod summary;
#[cfg(test)]
mod summary_test;

pub use self::change::{Change, ChangeKind, is_namespace_or_crd, is_terminating};
pub use self::connection::{Authorized, Connection, MESSAGE_BYTES_MAX, Purpose, describe};
pub use self::endpoint::{Advice, CLIENT_PORT, Endpoint, TlsFiles};
pub use self::fields::field_bytes;
pub use self::http::HttpConnection;
pub use self::link::{Link, is_transient};
pub use self::login::{Token, User, describe_denial, is_denial};
pub use self::members::{Endpoints, Members, try_each};
pub use self::replay::{replay, replay_pairs, watch_in_fragments};
pub use self::revisions::{RevisionTimes, Revisions, compact_revision, is_compacted, lineage};
pub use self::room::ensure_room;
pub use self::selection::{KeyRange, Selection, prefix_pattern};
pub use self::session::{CALL_TIMEOUT, LONG_CALL_TIMEOUT, Session};
pub use self::snapshot::{Download, snapshot_member};
pub use self::summary::{Period, Summary};
