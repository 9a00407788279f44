//! URLs under which members and clients reach a node.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::str::FromStr;

use serde_with::{DeserializeFromStr, SerializeDisplay};

use crate::error::ValueError;
use crate::old_urls::modernize_url;

/// The longest path of a Unix socket on Linux.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Checks a URL to advertise, `http[s]://host:port` or `unix[s]://path`, and returns it without
/// surrounding white space. The host may be a name.
pub fn parse_url(text: &str) -> Result<String, ValueError> {
    let url = text.trim();
    let checked = match socket_text(url) {
        Some(path) => check_socket_path(path).map(|()| url.to_owned()),
        None => split_url(url).map(|(scheme, host, port)| format!("{scheme}://{host}:{port}")),
    };
    checked.map_err(|why| ValueError::Url {
        url: text.to_owned(),
        why,
    })
}

/// Returns the host of a valid URL, in brackets if it is an IPv6 address. As in etcd's clients, the host of
/// a Unix socket is the name of its file, without `:port`.
#[must_use]
pub fn host_of(url: &str) -> Option<&str> {
    let Some(path) = socket_text(url) else {
        return split_url(url).ok().map(|(_, host, _)| host);
    };
    let name = path.rsplit('/').next()?;
    Some(name.rsplit_once(':').map_or(name, |(host, _)| host))
}

/// Returns the file if the URL is that of a Unix socket. `unix://localhost:2379` is the file
/// `localhost:2379` in the working directory.
#[must_use]
pub fn socket_of(url: &str) -> Option<&Path> {
    socket_text(url).map(Path::new)
}

/// Returns true if connections to this URL use TLS.
#[must_use]
pub fn has_tls(url: &str) -> bool {
    url.starts_with("https:") || url.starts_with("unixs:")
}

pub(crate) fn socket_text(url: &str) -> Option<&str> {
    let rest = (url.strip_prefix("unix:")).or_else(|| url.strip_prefix("unixs:"))?;
    Some(rest.strip_prefix("//").unwrap_or(rest))
}

pub(crate) fn check_socket_path(path: &str) -> Result<(), &'static str> {
    if path.is_empty() || path.ends_with('/') {
        Err("the name of the socket file is missing")
    } else if path.len() > SOCKET_PATH_BYTES_MAX {
        Err(
            "the path is longer than 107 bytes, the limit for sockets; use a shorter or a relative one",
        )
    } else if path.starts_with('@') {
        Err("abstract sockets are not supported; name a file")
    } else if path.contains(|c: char| c.is_control() || "?#%,".contains(c)) {
        // Clients would take these for parts of a URL or of a list, and look for another file.
        Err("the path contains ?, #, %, a comma or a control character")
    } else {
        Ok(())
    }
}

/// Parses scheme, host (in brackets if it is an IPv6 address) and port. Nothing may follow.
pub(crate) fn split_url(url: &str) -> Result<(&str, &str, u16), &'static str> {
    let Some((scheme @ ("http" | "https"), rest)) = url.split_once("://") else {
        return Err("it doesn't start with http://, https://, unix:// or unixs://");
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

pub(crate) fn split_list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

pub(crate) fn comma_separated(all: &[impl ToString]) -> String {
    Vec::from_iter(all.iter().map(ToString::to_string)).join(",")
}

/// URLs to advertise, separated by commas. Each is checked by [`parse_url`].
#[derive(
    Clone, PartialEq, Eq, Debug, Default, SerializeDisplay, DeserializeFromStr, derive_more::Display,
)]
#[display("{}", _0.join(","))]
pub struct Urls(pub Vec<String>);

impl FromStr for Urls {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let urls = split_list(text)
            .map(|url| parse_url(&modernize_url(url)))
            .collect::<Result<Vec<_>, _>>()?;
        if urls.is_empty() {
            Err(ValueError::NoUrl)
        } else {
            Ok(Self(urls))
        }
    }
}

/// `name=url,name=url`: peer URLs by member name. A name may occur several times, once per URL. It is empty
/// for members that were added and never started: `etcdctl member add` prints them so. The list may be empty,
/// which suits only a node with data.
#[derive(Clone, PartialEq, Eq, Debug, Default, SerializeDisplay, DeserializeFromStr)]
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
                .push(parse_url(&modernize_url(url))?);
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
        f.write_str(&pairs.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_have_every_spelling_of_etcd() {
        for (url, path, host) in [
            ("unix://localhost:2379", "localhost:2379", "localhost"),
            ("unixs:///run/etcd/a.sock", "/run/etcd/a.sock", "a.sock"),
            ("unix://run/127.0.0.1:1", "run/127.0.0.1:1", "127.0.0.1"),
            ("unixs:/run/a", "/run/a", "a"),
            ("unix:a", "a", "a"),
        ] {
            assert_eq!(parse_url(url).as_deref(), Ok(url));
            assert_eq!(socket_of(url), Some(Path::new(path)));
            assert_eq!(host_of(url), Some(host));
            assert_eq!(has_tls(url), url.starts_with("unixs"));
        }
        let longest = format!("unix://{}", "a".repeat(SOCKET_PATH_BYTES_MAX));
        assert!(parse_url(&longest).is_ok());
        let message = parse_url(&format!("{longest}a")).unwrap_err().to_string();
        assert!(message.contains("longer than 107 bytes"), "{message}");
    }

    #[test]
    fn invalid_urls_are_rejected_with_the_reason() {
        for (url, why) in [
            (
                "localhost:2379",
                "it doesn't start with http://, https://, unix:// or unixs://",
            ),
            ("unixs://", "the name of the socket file is missing"),
            (
                "unix://@a",
                "abstract sockets are not supported; name a file",
            ),
            (
                "unix:///a?b",
                "the path contains ?, #, %, a comma or a control character",
            ),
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
