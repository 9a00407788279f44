//! Where a connection comes from.

use std::net::IpAddr;

/// The unit by which connections are limited and logged.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, derive_more::Display)]
pub(crate) enum CallerAddress {
    Ip(IpAddr),
    /// Clients on a Unix socket have no address, so the ID of the process's user stands in.
    #[display("local user {_0}")]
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
