//! The objects that the load of `nodes` writes.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Mix {
    /// Leases, Node status, Pods and Events
    Full,
    /// The node Leases alone
    Leases,
}

impl Mix {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Leases => "leases",
        }
    }
}
