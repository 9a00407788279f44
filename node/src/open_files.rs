//! The process's limit on open files. Connections and files share it.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

/// Limit on the connections of a port if the system permits enough open files.
const CONNECTIONS_PER_PORT_MAX: u64 = 10_000;

/// The other ports have so many times the connections of the probe port. It needs only a few, which come
/// out of the files that are left for data.
pub(crate) const PROBE_PORT_DIVISOR: u64 = 8;

/// Raises the limit as far as the system permits, as etcd does.
pub(crate) fn raise_limit() {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    if let Err(error) = setrlimit(Resource::Nofile, raised) {
        warn!(%error, "cannot raise the limit on open files: the node will accept fewer connections");
    }
}

/// Returns how many connections each of so many ports may have.
///
/// Half of all files are left for the log, the store and connections to other members. If these could not
/// be opened, the process would have to end.
pub(crate) fn connections_per_port(ports: u64) -> u64 {
    let open_files_max = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    (open_files_max / 2 / ports).min(CONNECTIONS_PER_PORT_MAX)
}
