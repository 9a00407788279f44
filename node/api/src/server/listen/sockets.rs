//! Binds the TCP sockets of a URL. As in etcd, `0.0.0.0` and `[::]` each serve IPv4 and IPv6.
//!
//! Each version of IP has a socket of its own. So IPv4 works on a machine without IPv6, and its clients
//! never appear under a mapped address.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use raftery_config::ListenUrl;
use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};
use tracing::{info, warn};

use crate::server::listener::BACKLOG;

pub(super) fn bind(url: &ListenUrl) -> io::Result<Vec<TcpListener>> {
    bind_with(url, bind_one)
}

fn bind_with(
    url: &ListenUrl,
    bind: impl Fn(SocketAddr) -> io::Result<TcpListener>,
) -> io::Result<Vec<TcpListener>> {
    let mut address = url.tcp_address().ok_or(io::ErrorKind::Unsupported)?;
    let mut sockets = Vec::new();
    if url.serves_both_ip_versions() {
        let ipv4 = bind((Ipv4Addr::UNSPECIFIED, address.port()).into())?;
        address = (Ipv6Addr::UNSPECIFIED, ipv4.local_addr()?.port()).into();
        sockets.push(ipv4);
    }
    match bind(address) {
        Ok(socket) => sockets.push(socket),
        Err(error) if address.ip() != Ipv6Addr::UNSPECIFIED => return Err(error),
        Err(error) => match error.kind() {
            io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied => {
                if url.tcp_address().is_some_and(|own| own.is_ipv6()) {
                    return Err(error);
                }
                warn!(%url, %error, "cannot listen on IPv6; serving only IPv4");
            }
            _ => info!(%url, %error, "this host has no IPv6; serving only IPv4"),
        },
    }
    Ok(sockets)
}

fn bind_one(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    if address.ip() == Ipv6Addr::UNSPECIFIED {
        SockRef::from(&socket).set_only_v6(true)?;
    }
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(BACKLOG.into())
}

#[cfg(test)]
mod tests {
    use io::ErrorKind::{AddrInUse, Unsupported};

    use super::*;

    /// Returns the number of sockets on a machine where binding an address of IPv6 fails.
    fn sockets(url: &str, failure: io::ErrorKind) -> Result<usize, io::ErrorKind> {
        let bind = |address: SocketAddr| match address {
            SocketAddr::V4(_) => bind_one((Ipv4Addr::LOCALHOST, 0).into()),
            SocketAddr::V6(_) => Err(failure.into()),
        };
        let bound = bind_with(&url.parse().expect("a URL"), bind);
        bound.map(|all| all.len()).map_err(|error| error.kind())
    }

    #[tokio::test]
    async fn a_wildcard_falls_back_to_ipv4() {
        assert_eq!(sockets("http://0.0.0.0:1", Unsupported), Ok(1));
        assert_eq!(sockets("http://[::]:1", Unsupported), Ok(1));
        assert_eq!(sockets("http://[::1]:1", Unsupported), Err(Unsupported));
        assert_eq!(sockets("http://0.0.0.0:1", AddrInUse), Ok(1));
        assert_eq!(sockets("http://[::]:1", AddrInUse), Err(AddrInUse));
    }
}
