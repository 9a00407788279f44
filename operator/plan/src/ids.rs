//! A type for each kind of identifier. IDs are printed in hexadecimal without leading zeros, like
//! etcdctl does. The Kubernetes API uses the same strings, because its integers cannot hold 64
//! unsigned bits.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use thiserror::Error;

/// The text is not a valid identifier.
#[derive(Debug, Error, PartialEq, Eq)]
#[error("{text:?} is not a valid ID: expected a non-zero hexadecimal number of up to 64 bits")]
pub struct ParseIdError {
    text: String,
}

macro_rules! hex_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl $name {
            /// Returns `None` for 0, which means "none" in the protocols.
            pub fn from_wire(value: u64) -> Option<Self> {
                (value != 0).then_some(Self(value))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", self.0)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                u64::from_str_radix(text, 16)
                    .ok()
                    .and_then(Self::from_wire)
                    .ok_or_else(|| ParseIdError { text: text.to_owned() })
            }
        }
    };
}

hex_id! {
    /// Identifies a member of the Raft configuration. IDs are never reused, not even for the same
    /// ordinal.
    MemberId
}
hex_id! {
    /// Identifies a cluster from its bootstrap on.
    ClusterId
}
hex_id! {
    /// Identifies one unbroken history of a cluster. Restoring a backup starts another lineage.
    Lineage
}
hex_id! {
    /// Identifies one blank disk: a random number that a node writes to it.
    Incarnation
}

/// New IDs are derived from the random number of a blank disk. A step that is repeated therefore
/// uses the same ID, and the operator does not have to record it first.
impl Incarnation {
    /// Returns the IDs of the cluster that is founded on this disk.
    pub(crate) fn cluster_ids(self) -> (ClusterId, Lineage) {
        (
            ClusterId(self.derive(u64::MAX)),
            Lineage(self.derive(u64::MAX - 1)),
        )
    }

    /// Returns the ID under which this disk joins the Raft configuration with this log index.
    pub(crate) fn member_id(self, config_index: u64) -> MemberId {
        MemberId(self.derive(config_index))
    }

    fn derive(self, salt: u64) -> u64 {
        // Multiplication by an odd number maps different numbers to different results.
        (self.0 ^ salt).wrapping_mul(0x9e37_79b9_7f4a_7c15).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_prints_as_it_parses() {
        let id: MemberId = "8e9e05c52164694d".parse().expect("valid");
        assert_eq!(id.to_string(), "8e9e05c52164694d");
        assert_eq!(MemberId(10).to_string(), "a");
        assert!("0".parse::<MemberId>().is_err());
        assert!("xyz".parse::<MemberId>().is_err());
    }
}
