//! Where a connection comes from.

use std::fmt;
use std::net::IpAddr;

/// The unit by which connections are limited and logged.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum CallerAddress {
    Ip(IpAddr),
    /// Clients on a Unix socket have no address, so the ID of the process's user stands in.
    User(u32),
}

impl CallerAddress {
    pub(crate) fn ip(self) -> Option<IpAddr> {
        match self {
            Self::Ip(address) => Some(address),
            Self::User(_) => None,
        }
    }
}

impl From<IpAddr> for CallerAddress {
    /// An address of IPv4 is the same in its mapped form.
    fn from(address: IpAddr) -> Self {
        Self::Ip(address.to_canonical())
    }
}

impl fmt::Display for CallerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(address) => address.fmt(f),
            Self::User(id) => write!(f, "local user {id}"),
        }
    }
}
