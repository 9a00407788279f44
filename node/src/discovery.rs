//! `--discovery-srv`: a node without data finds the first members of its cluster in DNS.

use std::collections::BTreeMap;
use std::time::Duration;

use hickory_resolver::TokioResolver;
use hickory_resolver::proto::rr::RData;
use raftery_config::{ClusterStart, NodeConfig, SrvDiscovery, has_tls, parse_url};
use tracing::{info, warn};

/// Time for the answer to one lookup, with all name servers and search domains.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);
/// The most members that the records may list. The node calls each of them.
const MEMBERS_MAX: usize = 64;

/// The records don't describe a cluster with this node.
#[derive(Debug, thiserror::Error)]
#[error(
    "--discovery-srv: {why}. Looked up the SRV records of {}. Correct the records, or use --initial-cluster",
    .lookups.join(" and ")
)]
pub(crate) struct DiscoveryError {
    why: String,
    /// Each name with its result.
    lookups: Vec<String>,
}

/// Returns the settings with which this node founds or joins the cluster that DNS describes.
pub(crate) async fn discover(
    config: &NodeConfig,
    discovery: &SrvDiscovery,
) -> Result<NodeConfig, DiscoveryError> {
    let [with_tls, plain] = discovery.records();
    let answers: [_; 2] = tokio::join!(look_up(&with_tls), look_up(&plain)).into();
    let (mut urls, mut lookups) = (Vec::new(), Vec::new());
    for ((name, _), answer) in [with_tls, plain].into_iter().zip(answers) {
        let result = match answer {
            Ok(found) if found.is_empty() => "none".to_owned(),
            Ok(found) => {
                urls.extend_from_slice(&found);
                found.join(", ")
            }
            // As in etcd, the other name may be enough. Some servers refuse names that they don't know.
            Err(error) => {
                warn!(name, error, "cannot look up SRV records");
                error
            }
        };
        lookups.push(format!("{name} ({result})"));
    }
    let found = with_members(config, &urls).map_err(|why| DiscoveryError { why, lookups })?;
    info!(members = urls.join(","), "found the members in DNS");
    Ok(found)
}

/// Returns the name that the certificates of peers must have instead of their host. As in etcd, this is the
/// domain unless the user has named the CAs: a forged record could point to any host with a public
/// certificate.
pub(crate) fn peer_server_name(found: &NodeConfig) -> Option<String> {
    let (
        Some(discovery),
        ClusterStart::Static {
            initial_cluster, ..
        },
        Some(peer),
    ) = (&found.discovery, &found.start, &found.tls.peer)
    else {
        return None;
    };
    let uses_tls = initial_cluster.values().flatten().any(|url| has_tls(url));
    (uses_tls && peer.trusted_ca_file.is_none())
        .then(|| discovery.domain.trim_end_matches('.').to_owned())
}

/// Returns the peer URLs in the records of a name, sorted and without repetitions.
async fn look_up((name, scheme): &(String, &str)) -> Result<Vec<String>, String> {
    let resolver = TokioResolver::builder_tokio().and_then(|builder| builder.build());
    let resolver = resolver.map_err(|error| format!("cannot use /etc/resolv.conf: {error}"))?;
    let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, resolver.srv_lookup(name.as_str()));
    let answer = match lookup.await {
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) if error.is_no_records_found() => return Ok(Vec::new()),
        Ok(Err(error)) => return Err(error.to_string()),
        Err(_) => return Err(format!("no response within {LOOKUP_TIMEOUT:?}")),
    };
    let mut urls = Vec::new();
    for record in answer.answers() {
        // The target "." says that there is no such service.
        if let RData::SRV(record) = &record.data
            && !record.target.is_root()
        {
            let host = record.target.to_lowercase().to_ascii();
            let url = format!("{scheme}://{}:{}", host.trim_end_matches('.'), record.port);
            urls.push(parse_url(&url).map_err(|error| error.to_string())?);
        }
    }
    urls.sort();
    urls.dedup();
    Ok(urls)
}

/// Makes each URL a member. All nodes must write the same first log, so each member, also this one, is named
/// `host:port` until it has started and published its name. This may look up hosts, which blocks.
fn with_members(config: &NodeConfig, urls: &[String]) -> Result<NodeConfig, String> {
    match urls.len() {
        0 => return Err("found no members".to_owned()),
        1..=MEMBERS_MAX => {}
        count => {
            return Err(format!(
                "found {count} members; the maximum is {MEMBERS_MAX}"
            ));
        }
    }
    let name_of = |url: &str| url.rsplit('/').next().unwrap_or(url).to_owned();
    let mut members = BTreeMap::new();
    for url in urls {
        if members.insert(name_of(url), vec![url.clone()]).is_some() {
            return Err(format!("{} is listed with and without TLS", name_of(url)));
        }
    }
    let advertised = config.initial_advertise_peer_urls.join(",");
    let own = match config.own_peer_urls(urls)[..] {
        [own] => own,
        [] => {
            return Err(format!(
                "no member has the scheme, address and port of --initial-advertise-peer-urls={advertised}"
            ));
        }
        [first, second, ..] => return Err(format!("{first} and {second} both mean this node")),
    };
    let mut found = config.clone();
    found.name = name_of(own);
    found.initial_advertise_peer_urls = vec![own.clone()];
    if let ClusterStart::Static {
        initial_cluster, ..
    } = &mut found.start
    {
        *initial_cluster = members;
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(advertised: &str, urls: &str) -> Result<NodeConfig, String> {
        let list = |urls: &str| Vec::from_iter(urls.split_whitespace().map(str::to_owned));
        let config = NodeConfig {
            initial_advertise_peer_urls: list(advertised),
            ..NodeConfig::default()
        };
        with_members(&config, &list(urls))
    }

    #[test]
    fn all_nodes_derive_the_same_members() {
        let urls = "http://a:1 https://b:1";
        let [a, b] = ["http://a:1", "https://b:1"].map(|own| found(own, urls).unwrap());
        assert_eq!(a.start, b.start);
        assert_eq!((&*a.name, &*b.name), ("a:1", "b:1"));
        assert_eq!(a.check_first_start(), Ok(()));
    }

    #[test]
    fn records_that_describe_no_cluster_are_refused() {
        let crowd = Vec::from_iter((1..=65).map(|port| format!("http://a:{port}")));
        for (urls, start) in [
            ("", "found no members"),
            (&crowd.join(" "), "found 65 members"),
            ("http://a:1 https://a:1", "a:1 is listed with and without"),
            ("https://a:1 http://a:2", "no member has the scheme"),
            ("http://a:1 http://b:1", "http://a:1 and http://b:1 both"),
        ] {
            let why = found("http://a:1 http://b:1", urls).unwrap_err();
            assert!(why.starts_with(start), "{why}");
        }
    }
}
