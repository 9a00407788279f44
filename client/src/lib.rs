//! How the command line, the console and the backup reach a cluster. It knows no buckets and no Kubernetes.
//!
//! ```text
//! Session ──> Link ──> Connection ──┐     calls of gRPC, with a login; steps of an import, and a Download
//!                                   ├──> a TCP stream: to an Endpoint, or one that other Members provide
//!                  HttpConnection ──┘     /ledger, /status
//! ```
//!
//! Everywhere, the code `Unavailable` means that another member may do better. [`Link`] decides which failures get
//! it, and [`try_each`] acts on it. The futures of this crate stay on one thread.

mod connection;
mod endpoint;
mod http;
mod import;
mod link;
mod login;
mod members;
mod room;
mod session;
pub mod signals;
mod snapshot;

pub use self::connection::{Authorized, Connection, MESSAGE_BYTES_MAX, Purpose, describe};
pub use self::endpoint::{Advice, CLIENT_PORT, Endpoint, TlsFiles};
pub use self::http::HttpConnection;
pub use self::link::{Link, is_transient};
pub use self::login::{Token, User, is_denial};
pub use self::members::{Endpoints, Members, try_each};
pub use self::room::ensure_room;
pub use self::session::{CALL_TIMEOUT, LONG_CALL_TIMEOUT, Session};
pub use self::snapshot::{Download, snapshot_member};
