//! URLs to listen on and URLs to advertise.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;

use crate::error::ValueError;
use crate::values::serde_as_text;

/// Checks a URL to advertise, `http[s]://host:port`, and returns it without surrounding white space.
/// The host may be a name.
pub fn parse_url(text: &str) -> Result<String, ValueError> {
    let (scheme, host, port) = split_url(text.trim()).map_err(|why| ValueError::Url {
        url: text.to_owned(),
        why,
    })?;
    Ok(format!("{scheme}://{host}:{port}"))
}

/// Returns the host of a valid URL, in brackets if it is an IPv6 address.
#[must_use]
pub fn host_of(url: &str) -> Option<&str> {
    split_url(url).ok().map(|(_, host, _)| host)
}

/// Parses scheme, host (in brackets if it is an IPv6 address) and port. Nothing may follow.
pub(crate) fn split_url(url: &str) -> Result<(&str, &str, u16), &'static str> {
    let Some((scheme @ ("http" | "https"), rest)) = url.split_once("://") else {
        return Err("it doesn't start with http:// or https://");
    };
    if rest.contains(['/', '?', '#', '@']) {
        return Err("it contains more than host and port");
    }
    let (host, port) = rest.rsplit_once(':').ok_or("the port is missing")?;
    let port = port
        .parse()
        .map_err(|_| "the port is not a number up to 65535")?;
    let is_ipv6 = host.starts_with('[') && host.ends_with(']');
    match host {
        "" => Err("the host is missing"),
        host if is_ipv6 => match host[1..host.len() - 1].parse::<std::net::Ipv6Addr>() {
            Ok(_) => Ok((scheme, host, port)),
            Err(_) => Err("the text in brackets is not an IPv6 address"),
        },
        host if host.contains(|c: char| !(c.is_ascii_alphanumeric() || ".-_".contains(c))) => {
            Err("the host is not a valid name or address")
        }
        host => Ok((scheme, host, port)),
    }
}

/// A URL to listen on: `http[s]://address:port`. The address is an IP address or `localhost`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ListenUrl {
    host: ListenHost,
    port: u16,
    is_https: bool,
    /// Whether another URL of the node has this port in the other version of IP.
    shares_port: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum ListenHost {
    Localhost,
    Ip(IpAddr),
}

impl ListenUrl {
    /// Returns `http://localhost:<port>`.
    #[must_use]
    pub const fn localhost(port: u16) -> Self {
        Self {
            host: ListenHost::Localhost,
            port,
            is_https: false,
            shares_port: false,
        }
    }

    /// Returns `http://0.0.0.0:<port>`, which stands for all addresses of the machine.
    #[must_use]
    pub const fn any(port: u16) -> Self {
        Self {
            host: ListenHost::Ip(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
            port,
            is_https: false,
            shares_port: false,
        }
    }

    /// Returns true if connections to this URL use TLS.
    #[must_use]
    pub const fn is_https(&self) -> bool {
        self.is_https
    }

    /// Returns true if this URL stands for all addresses of IPv4 and of IPv6. As in etcd, both `0.0.0.0`
    /// and `[::]` do, unless another URL needs the port in the other version.
    #[must_use]
    pub const fn serves_both_ip_versions(&self) -> bool {
        self.address().ip().is_unspecified() && !self.shares_port
    }

    /// Returns a URL under which clients on this machine reach this one.
    pub(crate) fn to_local_url(mut self) -> String {
        if self.address().ip().is_unspecified() {
            self.host = ListenHost::Localhost;
        }
        self.to_string()
    }

    /// Restricts this URL to its own version of IP if one of `others` needs the port in the other one.
    pub(crate) fn make_room_for(&mut self, others: &[SocketAddr]) {
        let own = self.address();
        let competes =
            |other: &SocketAddr| other.port() == own.port() && other.is_ipv4() != own.is_ipv4();
        self.shares_port = own.port() != 0 && others.iter().any(competes);
    }

    /// The socket address to bind. `localhost` is 127.0.0.1, as in etcd. With port 0, the system
    /// selects a free port.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        match self.host {
            ListenHost::Localhost => SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), self.port),
            ListenHost::Ip(ip) => SocketAddr::new(ip, self.port),
        }
    }
}

impl fmt::Display for ListenUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        match self.host {
            ListenHost::Localhost => write!(f, "{scheme}://localhost:{}", self.port),
            ListenHost::Ip(ip) => write!(f, "{scheme}://{}", SocketAddr::new(ip, self.port)),
        }
    }
}

impl FromStr for ListenUrl {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let text = text.trim();
        let error = |why| ValueError::ListenUrl {
            url: text.to_owned(),
            why,
        };
        let (scheme, host, port) = split_url(text).map_err(error)?;
        let host = match host.trim_start_matches('[').trim_end_matches(']') {
            "localhost" => ListenHost::Localhost,
            ip => ListenHost::Ip(
                ip.parse()
                    .map_err(|_| error("the host must be an IP address or localhost"))?,
            ),
        };
        Ok(Self {
            host,
            port,
            is_https: scheme == "https",
            shares_port: false,
        })
    }
}

serde_as_text!(ListenUrl);

/// Splits a list at commas and trims the items.
pub(crate) fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

pub(crate) fn write_comma_separated(
    f: &mut fmt::Formatter<'_>,
    all: &[impl fmt::Display],
) -> fmt::Result {
    for (n, one) in all.iter().enumerate() {
        let comma = if n == 0 { "" } else { "," };
        write!(f, "{comma}{one}")?;
    }
    Ok(())
}

/// URLs to listen on, separated by commas. As in etcd, the list may be empty and may repeat a URL.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenUrls(pub Vec<ListenUrl>);

impl FromStr for ListenUrls {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let mut urls = Vec::new();
        for url in split_list(text) {
            let url = url.parse()?;
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        Ok(Self(urls))
    }
}

impl fmt::Display for ListenUrls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_comma_separated(f, &self.0)
    }
}

serde_as_text!(ListenUrls);

impl From<ListenUrls> for Vec<ListenUrl> {
    fn from(urls: ListenUrls) -> Self {
        urls.0
    }
}

/// URLs to advertise, separated by commas. Each is checked by [`parse_url`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Urls(pub Vec<String>);

impl FromStr for Urls {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let urls = split_list(text)
            .map(parse_url)
            .collect::<Result<Vec<_>, _>>()?;
        if urls.is_empty() {
            Err(ValueError::NoUrl)
        } else {
            Ok(Self(urls))
        }
    }
}

impl fmt::Display for Urls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_comma_separated(f, &self.0)
    }
}

serde_as_text!(Urls);

impl From<Urls> for Vec<String> {
    fn from(urls: Urls) -> Self {
        urls.0
    }
}

/// `name=url,name=url`: peer URLs by member name. A name may occur several times, once per URL. It is empty
/// for members that were added and never started: `etcdctl member add` prints them so. The list may be empty,
/// which suits only a node with data.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct InitialCluster(pub BTreeMap<String, Vec<String>>);

impl FromStr for InitialCluster {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let mut members: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for item in split_list(text) {
            let (name, url) = item
                .split_once('=')
                .ok_or_else(|| ValueError::InitialMember(item.to_owned()))?;
            members
                .entry(name.trim().to_owned())
                .or_default()
                .push(parse_url(url)?);
        }
        Ok(Self(members))
    }
}

impl fmt::Display for InitialCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs: Vec<String> = self
            .0
            .iter()
            .flat_map(|(name, urls)| urls.iter().map(move |url| format!("{name}={url}")))
            .collect();
        write_comma_separated(f, &pairs)
    }
}

serde_as_text!(InitialCluster);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_urls_are_addresses_or_localhost() {
        let urls: ListenUrls =
            "http://localhost:2379, http://0.0.0.0:1,https://[::]:2,http://0.0.0.0:1"
                .parse()
                .expect("valid");
        let addresses: Vec<String> = urls.0.iter().map(|u| u.address().to_string()).collect();
        assert_eq!(addresses, ["127.0.0.1:2379", "0.0.0.0:1", "[::]:2"]);
        assert_eq!(
            urls.to_string(),
            "http://localhost:2379,http://0.0.0.0:1,https://[::]:2"
        );
    }

    #[test]
    fn invalid_urls_are_rejected_with_the_reason() {
        for (url, why) in [
            (
                "localhost:2379",
                "it doesn't start with http:// or https://",
            ),
            ("unixs://a:1", "it doesn't start with http:// or https://"),
            ("http://localhost", "the port is missing"),
            ("http://:1", "the host is missing"),
            ("http://a:70000", "the port is not a number up to 65535"),
            ("http://a:1/path", "it contains more than host and port"),
            (
                "http://[::g]:1",
                "the text in brackets is not an IPv6 address",
            ),
            ("http://::1:1", "the host is not a valid name or address"),
        ] {
            assert_eq!(
                parse_url(url),
                Err(ValueError::Url {
                    url: url.to_owned(),
                    why
                })
            );
        }
        let error = "http://node-0:2379"
            .parse::<ListenUrl>()
            .expect_err("a name");
        assert_eq!(
            error.to_string(),
            "cannot listen on \"http://node-0:2379\": the host must be an IP address or localhost"
        );
    }

    #[test]
    fn initial_cluster_collects_the_urls_of_a_name() {
        let text = "a=http://a:1,b=http://b:1,a=https://a2:1";
        let cluster: InitialCluster = text.parse().expect("valid");
        assert_eq!(cluster.0["a"], ["http://a:1", "https://a2:1"]);
        assert_eq!(cluster.0["b"], ["http://b:1"]);
        assert_eq!(
            cluster.to_string(),
            "a=http://a:1,a=https://a2:1,b=http://b:1"
        );
        assert_eq!(cluster.to_string().parse(), Ok(cluster));
    }

    #[test]
    fn initial_cluster_requires_names_except_of_members_that_never_started() {
        for part in ["http://a:1", "a"] {
            let error = part.parse::<InitialCluster>().expect_err("no name");
            assert_eq!(error, ValueError::InitialMember(part.to_owned()));
        }
        let cluster: InitialCluster = "=http://a:1,b=http://b:1".parse().expect("valid");
        assert_eq!(cluster.0[""], ["http://a:1"]);
    }
}
