//! Finds the node that the arguments of `raftery ledger` mean.

use anyhow::{Result, anyhow, ensure};
use raftery_client::{Endpoint, Purpose, TlsFiles};

use crate::args::{LedgerArgs, LedgerTarget, program};
use crate::cluster::pods::Pods;
use crate::node::Node;
use crate::progress::Progress;
use crate::target::{self, Addresses};

/// The second choice. A member can serve its ledger there without TLS.
const METRICS_PORT: u16 = 2381;

pub(super) async fn find(args: &LedgerArgs, progress: &Progress) -> Result<Node> {
    progress.wait("Connecting");
    let LedgerTarget { cluster, kube } = args.command.target();
    let (name, ref node) = target::take_address(cluster.as_deref(), &args.node)?;
    let in_kubernetes = async {
        let pods = Pods::find(name, kube, node, Purpose::Snapshot, progress).await?;
        Node::find(Addresses::Pods(Box::new(pods))).await
    };
    if target::names_raft_cluster(name, kube, node)? {
        return in_kubernetes.await;
    }
    ensure!(
        node.endpoint.as_deref() != Some(""),
        "--endpoint or $RAFTERY_ENDPOINT is empty; name a node"
    );
    let is_named = target::names_endpoints(node);
    let endpoints = with_metrics_ports(target::endpoints(node)?, is_named)?;
    match Node::find(Addresses::Endpoints(endpoints, target::ADVICE)).await {
        // This machine comes first, because scripts forward a port to it and then name nothing.
        Err(local) if !is_named && program() != "raftery" => in_kubernetes
            .await
            .map_err(|error| anyhow!("{local:#}\n{error:#}")),
        found => found,
    }
}

/// Adds the metrics port after each endpoint for which the user has asked for neither a port nor TLS.
fn with_metrics_ports(endpoints: Vec<Endpoint>, is_named: bool) -> Result<Vec<Endpoint>> {
    let mut all = Vec::new();
    for endpoint in endpoints {
        let url = endpoint.url.clone();
        all.push(endpoint);
        if !is_named || (url.scheme_str() == Some("http") && url.port().is_none()) {
            let (host, path) = (url.host().unwrap_or_default(), url.path());
            let address = format!("http://{host}:{METRICS_PORT}{path}");
            all.push(Endpoint::parse(&address, &TlsFiles::default())?);
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metrics_port_is_the_fallback_unless_a_port_is_named() {
        for (url, is_named, expected) in [
            ("http://127.0.0.1:2379", false, "http://127.0.0.1:2381"),
            ("https://127.0.0.1:2379", false, "http://127.0.0.1:2381"),
            ("http://c/", true, "http://c:2381"),
            ("http://[::1]/a", true, "http://[::1]:2381/a"),
            ("http://127.0.0.1:2379", true, ""),
            ("https://c", true, ""),
        ] {
            let url = url.parse().unwrap();
            let all = with_metrics_ports(vec![Endpoint { url, tls: None }], is_named).unwrap();
            assert_eq!(all.get(1).map(Endpoint::name).unwrap_or_default(), expected);
        }
    }
}
