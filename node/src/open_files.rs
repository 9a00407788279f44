//! The process's limit on open files. Connections and files share it.

use raftery_config::{ListenUrl, NodeConfig};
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

/// Returns how many connections each port may have.
pub(crate) fn connections_per_port(config: &NodeConfig) -> u64 {
    share(
        getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        config,
    )
}

/// The ports that listen share half of all files. The rest is left for the log, the store and connections to other
/// members. If these could not be opened, the process would have to end. A client's connection has a second
/// descriptor, and these may take half of that rest.
fn share(open_files_max: u64, config: &NodeConfig) -> u64 {
    let listening =
        |ports: &[&Vec<ListenUrl>]| ports.iter().filter(|urls| !urls.is_empty()).count() as u64;
    let for_clients = listening(&[&config.listen_client_urls, &config.listen_client_http_urls]);
    let others = listening(&[
        &config.listen_peer_urls,
        &config.listen_admin_urls,
        &config.listen_metrics_urls,
    ]);
    let shares = for_clients + others.max(for_clients);
    (open_files_max / 2 / shares.max(1)).min(CONNECTIONS_PER_PORT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ports_that_listen_take_a_share() {
        let urls =
            |count: usize| vec!["http://127.0.0.1:2379".parse::<ListenUrl>().unwrap(); count];
        for (http, admin, metrics, expected) in [
            (0, 0, 0, 1_024),
            (0, 0, 2, 682),
            (0, 1, 1, 512),
            (1, 0, 0, 512),
            (1, 1, 1, 409),
        ] {
            let config = NodeConfig {
                listen_client_urls: urls(1),
                listen_peer_urls: urls(1),
                listen_client_http_urls: urls(http),
                listen_admin_urls: urls(admin),
                listen_metrics_urls: urls(metrics),
                ..NodeConfig::default()
            };
            assert_eq!(share(4_096, &config), expected);
            assert_eq!(share(u64::MAX, &config), CONNECTIONS_PER_PORT_MAX);
        }
    }
}
