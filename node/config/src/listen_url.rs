//! URLs to listen on.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::str::FromStr;

use serde_with::{DeserializeFromStr, SerializeDisplay};

use crate::error::ValueError;
use crate::old_urls::modernize_url;
use crate::url::{check_socket_path, comma_separated, has_tls, socket_text, split_list, split_url};

/// A URL to listen on: `http[s]://address:port` with an IP address or `localhost`, or `unix[s]://path`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ListenUrl {
    place: Place,
    is_https: bool,
    /// Whether another URL of the node has this port in the other version of IP.
    shares_port: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
enum Place {
    Localhost(u16),
    Ip(SocketAddr),
    Socket(String),
}

/// The address that a socket is bound to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, derive_more::Display)]
pub enum ListenAddress<'a> {
    /// With port 0, the system selects a free port.
    Tcp(SocketAddr),
    /// The file of a Unix socket.
    #[display("{}", _0.display())]
    Unix(&'a Path),
}

impl ListenUrl {
    /// Returns `http://localhost:<port>`.
    #[must_use]
    pub const fn localhost(port: u16) -> Self {
        Self::new(Place::Localhost(port), false)
    }

    /// Returns `http://0.0.0.0:<port>`, which stands for all addresses of the machine.
    #[must_use]
    pub const fn any(port: u16) -> Self {
        let address = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), port);
        Self::new(Place::Ip(address), false)
    }

    const fn new(place: Place, is_https: bool) -> Self {
        Self {
            place,
            is_https,
            shares_port: false,
        }
    }

    /// Returns true if connections to this URL use TLS, so for `unixs`, too.
    #[must_use]
    pub const fn is_https(&self) -> bool {
        self.is_https
    }

    /// Returns the address to bind. `localhost` is 127.0.0.1, as in etcd.
    #[must_use]
    pub fn address(&self) -> ListenAddress<'_> {
        match &self.place {
            Place::Localhost(port) => ListenAddress::Tcp((Ipv4Addr::LOCALHOST, *port).into()),
            Place::Ip(address) => ListenAddress::Tcp(*address),
            Place::Socket(path) => ListenAddress::Unix(Path::new(path)),
        }
    }

    /// Returns the address unless this is a Unix socket.
    #[must_use]
    pub fn tcp_address(&self) -> Option<SocketAddr> {
        match self.address() {
            ListenAddress::Tcp(address) => Some(address),
            ListenAddress::Unix(_) => None,
        }
    }

    /// Returns true if this URL stands for all addresses of IPv4 and of IPv6. As in etcd, both `0.0.0.0`
    /// and `[::]` do, unless another URL needs the port in the other version.
    #[must_use]
    pub fn serves_both_ip_versions(&self) -> bool {
        !self.shares_port && (self.tcp_address()).is_some_and(|tcp| tcp.ip().is_unspecified())
    }

    /// Returns true if other machines can connect without TLS.
    pub(crate) fn is_open_to_network(&self) -> bool {
        !self.is_https && (self.tcp_address()).is_some_and(|tcp| !tcp.ip().is_loopback())
    }

    /// Returns a URL under which clients on this machine reach this one.
    pub(crate) fn to_local_url(&self) -> String {
        match self.tcp_address().filter(|tcp| tcp.ip().is_unspecified()) {
            Some(any) => Self::new(Place::Localhost(any.port()), self.is_https).to_string(),
            None => self.to_string(),
        }
    }

    /// Restricts this URL to its own version of IP if one of `others` needs the port in the other one.
    pub(crate) fn make_room_for(&mut self, others: &[SocketAddr]) {
        let Some(own) = self.tcp_address() else {
            return;
        };
        let competes =
            |other: &SocketAddr| other.port() == own.port() && other.is_ipv4() != own.is_ipv4();
        self.shares_port = own.port() != 0 && others.iter().any(competes);
    }
}

impl fmt::Display for ListenUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let s = if self.is_https { "s" } else { "" };
        match &self.place {
            Place::Localhost(port) => write!(f, "http{s}://localhost:{port}"),
            Place::Ip(address) => write!(f, "http{s}://{address}"),
            Place::Socket(path) => write!(f, "unix{s}://{path}"),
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
        if let Some(path) = socket_text(text) {
            check_socket_path(path).map_err(error)?;
            return Ok(Self::new(Place::Socket(path.to_owned()), has_tls(text)));
        }
        let (_, host, port) = split_url(text).map_err(error)?;
        let place = match host.trim_start_matches('[').trim_end_matches(']') {
            "localhost" => Place::Localhost(port),
            ip => match ip.parse() {
                Ok(ip) => Place::Ip(SocketAddr::new(ip, port)),
                Err(_) => return Err(error("the host must be an IP address or localhost")),
            },
        };
        Ok(Self::new(place, has_tls(text)))
    }
}

/// URLs to listen on, separated by commas. As in etcd, the list may be empty and may repeat a URL.
#[derive(
    Clone, PartialEq, Eq, Debug, Default, SerializeDisplay, DeserializeFromStr, derive_more::Display,
)]
#[display("{}", comma_separated(_0))]
pub struct ListenUrls(pub Vec<ListenUrl>);

impl FromStr for ListenUrls {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let mut urls = Vec::new();
        for url in split_list(text) {
            let url = modernize_url(url).parse()?;
            if !urls.contains(&url) {
                urls.push(url);
            }
        }
        Ok(Self(urls))
    }
}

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
        let error = "http://node-0:2379"
            .parse::<ListenUrl>()
            .expect_err("a name");
        assert_eq!(
            error.to_string(),
            "cannot listen on \"http://node-0:2379\": the host must be an IP address or localhost"
        );
    }

    #[test]
    fn a_socket_is_open_only_to_this_machine() {
        let url: ListenUrl = "unix:/run/a".parse().expect("valid");
        assert_eq!(url.address(), ListenAddress::Unix(Path::new("/run/a")));
        assert_eq!(url.to_local_url(), "unix:///run/a");
        assert!(!url.is_open_to_network() && !url.is_https());
    }
}
