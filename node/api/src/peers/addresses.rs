//! Finds the member that a joining node means if one of them uses a host's name and the other its
//! address. This happens before the request is proposed: applying an entry must not depend on DNS.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::join_all;
use raftery_state::{Members, peer_url_in_use};

/// A name that isn't resolved in this time has no addresses. The node asks again.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// The most URLs of one node that are resolved. Each lookup takes a thread.
const LOOKUPS_MAX: usize = 8;

/// Returns the recorded peer URLs that have the same scheme and socket address as one of `urls`. Returns
/// `None` if one of `urls` is recorded as it is, or unless exactly one member matches.
pub(super) async fn recorded_urls(members: &Members, urls: &[String]) -> Option<Vec<String>> {
    if peer_url_in_use(members, None, urls).is_some() {
        return None;
    }
    let wanted = join_all(urls.iter().take(LOOKUPS_MAX).map(|url| resolve(url))).await;
    let wanted: BTreeSet<_> = wanted.into_iter().flatten().collect();
    let matching = members.values().map(async |member| {
        let urls = member.peer_urls.iter().take(LOOKUPS_MAX);
        let resolved = join_all(urls.clone().map(|url| resolve(url))).await;
        let same = urls.zip(resolved).filter(|(_, r)| !r.is_disjoint(&wanted));
        same.map(|(url, _)| url.clone()).collect::<Vec<_>>()
    });
    let mut matching = join_all(matching).await;
    matching.retain(|urls| !urls.is_empty());
    matching.pop().filter(|_| matching.is_empty())
}

/// Returns the socket addresses of a URL, each with whether the scheme is https.
async fn resolve(url: &str) -> BTreeSet<(bool, SocketAddr)> {
    let Some((scheme @ ("http" | "https"), authority)) = url.split_once("://") else {
        return BTreeSet::new();
    };
    let lookup = tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(authority));
    let addresses = lookup.await.into_iter().flatten().flatten();
    addresses.map(|found| (scheme == "https", found)).collect()
}

#[cfg(test)]
mod tests {
    use raftery_raft::MemberId;
    use raftery_state::MemberRecord;

    use super::*;

    async fn find(recorded: &[&str], url: &str) -> Option<String> {
        let record = |url: &&str| MemberRecord {
            peer_urls: vec![(*url).to_owned()],
            ..MemberRecord::default()
        };
        let members = (1..).map(MemberId).zip(recorded.iter().map(record));
        let found = recorded_urls(&members.collect(), &[url.to_owned()]).await;
        found.map(|urls| urls.join(","))
    }

    #[tokio::test]
    async fn a_name_and_its_address_mean_the_same_member() {
        let [name, address] = ["http://localhost:2", "http://127.0.0.1:2"];
        let other = "http://127.0.0.1:1";
        assert_eq!(find(&[other, name], address).await.unwrap(), name);
        assert_eq!(find(&[other, address], name).await.unwrap(), address);
        assert_eq!(find(&[other], name).await, None);
        assert_eq!(find(&[address], "https://localhost:2").await, None);
        assert_eq!(find(&[address], "unix://localhost:2").await, None);
    }

    #[tokio::test]
    async fn addresses_decide_only_if_they_are_unambiguous() {
        let both = ["http://localhost:2", "http://127.0.0.1:2"];
        assert_eq!(find(&both, "http://127.0.0.1:2").await, None);
        assert_eq!(find(&both, "http://127.0.0.1:02").await, None);
    }
}
