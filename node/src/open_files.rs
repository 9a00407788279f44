//! The process's limit on open files. Connections and files share it.

use raftery_config::{ListenUrl, NodeConfig};
use raftery_replica::memory::MemoryPlan;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::warn;

/// The limits if the system permits enough open files.
const CONNECTIONS_MAX: ConnectionLimits = ConnectionLimits {
    clients: 100_000,
    others: 10_000,
};

/// How many connections each port for clients may have, and each other port.
#[derive(PartialEq, Eq, Debug)]
pub(crate) struct ConnectionLimits {
    pub(crate) clients: u64,
    pub(crate) others: u64,
}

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

pub(crate) fn connection_limits(config: &NodeConfig) -> ConnectionLimits {
    share(
        getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        config,
        &MemoryPlan::new(config),
    )
}

/// The ports that listen share three quarters of all files. The rest is left for the log, the store and connections to
/// other members. If these could not be opened, the process would have to end. A client's connection has two descriptors.
fn share(open_files_max: u64, config: &NodeConfig, plan: &MemoryPlan) -> ConnectionLimits {
    let listening =
        |ports: &[&Vec<ListenUrl>]| ports.iter().filter(|urls| !urls.is_empty()).count() as u64;
    let for_clients = listening(&[&config.listen_client_urls, &config.listen_client_http_urls]);
    let others = listening(&[
        &config.listen_peer_urls,
        &config.listen_admin_urls,
        &config.listen_metrics_urls,
    ]);
    let shares = for_clients + others.max(for_clients);
    // Only the connections of clients borrow from the memory budget.
    let others_max = match plan.budget_bytes {
        Some(_) => (plan.connections_max() / 32).clamp(64, 512),
        None => CONNECTIONS_MAX.others,
    };
    let each_other = (open_files_max / 2 / shares.max(1)).min(others_max);
    let rest = open_files_max / 4 * 3 - others * each_other;
    ConnectionLimits {
        clients: (rest / 2 / for_clients.max(1)).min(CONNECTIONS_MAX.clients),
        others: each_other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ports_that_listen_take_a_share() {
        let urls =
            |count: usize| vec!["http://127.0.0.1:2379".parse::<ListenUrl>().unwrap(); count];
        for (http, admin, metrics, clients, others) in [
            (0, 0, 0, 1_024, 1_024),
            (0, 0, 2, 854, 682),
            (0, 1, 1, 768, 512),
            (1, 0, 0, 640, 512),
            (1, 1, 1, 461, 409),
        ] {
            let config = NodeConfig {
                listen_client_urls: urls(1),
                listen_peer_urls: urls(1),
                listen_client_http_urls: urls(http),
                listen_admin_urls: urls(admin),
                listen_metrics_urls: urls(metrics),
                ..NodeConfig::default()
            };
            let plan = MemoryPlan { budget_bytes: None };
            assert_eq!(
                share(4_096, &config, &plan),
                ConnectionLimits { clients, others }
            );
            assert_eq!(share(u64::MAX, &config, &plan), CONNECTIONS_MAX);
        }
    }
}
