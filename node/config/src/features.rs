//! `--feature-gates`.

use std::fmt;
use std::str::FromStr;

use serde_with::{DeserializeFromStr, SerializeDisplay};

use crate::error::ValueError;
use crate::url::split_list;
use crate::values::parse_switch;

/// Compares the members' data after compactions.
const COMPACT_HASH_CHECK: &str = "CompactHashCheck";
/// Compares a member with its cluster before it serves clients. This node always does that.
const INITIAL_CORRUPT_CHECK: &str = "InitialCorruptCheck";
/// Switches on all features that are off by default.
const ALL_ALPHA: &str = "AllAlpha";
/// etcd's features. Apart from [`COMPACT_HASH_CHECK`], they change how etcd works inside, or this node
/// always behaves as if they were on.
const FEATURES: [&str; 11] = [
    ALL_ALPHA,
    "AllBeta",
    COMPACT_HASH_CHECK,
    "FastLeaseKeepAlive",
    INITIAL_CORRUPT_CHECK,
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "PriorityRequest",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
];

/// Features that are switched on or off: `Name=true,Name=false`.
#[derive(Clone, PartialEq, Eq, Debug, Default, SerializeDisplay, DeserializeFromStr)]
pub struct FeatureGates(Vec<(&'static str, bool)>);

impl FeatureGates {
    /// Returns true if the members' data is to be compared after compactions.
    pub(crate) fn compact_hash_check(&self) -> bool {
        let find = |name| self.0.iter().rev().find(|(known, _)| *known == name);
        find(COMPACT_HASH_CHECK)
            .or_else(|| find(ALL_ALPHA))
            .is_some_and(|(_, is_on)| *is_on)
    }

    /// Switches the comparison after compactions, unless its gate is given.
    pub(crate) fn default_compact_hash_check(&mut self, is_on: bool) {
        self.0.insert(0, (COMPACT_HASH_CHECK, is_on));
    }

    /// Returns true if the comparison at a member's start is switched off.
    pub(crate) fn disables_initial_corrupt_check(&self) -> bool {
        self.0.contains(&(INITIAL_CORRUPT_CHECK, false))
    }

    /// Returns the names of the given features that have no effect.
    pub(crate) fn ignored(&self) -> impl Iterator<Item = &'static str> {
        let names = self.0.iter().map(|(name, _)| *name);
        names.filter(|name| ![COMPACT_HASH_CHECK, INITIAL_CORRUPT_CHECK, ALL_ALPHA].contains(name))
    }
}

impl FromStr for FeatureGates {
    type Err = ValueError;
    fn from_str(text: &str) -> Result<Self, ValueError> {
        let gate = |item: &str| {
            let (name, value) = item
                .split_once('=')
                .ok_or_else(|| ValueError::FeatureGate(item.to_owned()))?;
            let known = FEATURES.into_iter().find(|known| *known == name.trim());
            let name = known.ok_or_else(|| ValueError::Choice {
                given: name.to_owned(),
                known: "etcd's features",
            })?;
            Ok((name, parse_switch(value.trim())?))
        };
        split_list(text)
            .map(gate)
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

impl fmt::Display for FeatureGates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let gates: Vec<String> = self
            .0
            .iter()
            .map(|(name, is_on)| format!("{name}={is_on}"))
            .collect();
        f.write_str(&gates.join(","))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn features_are_switched_by_name() {
        for (text, is_on) in [
            ("", false),
            ("InitialCorruptCheck=true", false),
            ("CompactHashCheck=true,InitialCorruptCheck=true", true),
            ("AllAlpha=true", true),
            ("AllAlpha=true,CompactHashCheck=false", false),
        ] {
            let gates: FeatureGates = text.parse().expect(text);
            assert_eq!(gates.compact_hash_check(), is_on, "{text}");
            assert_eq!(gates.to_string(), text);
        }
        for text in ["CompactHashCheck", "NoSuchFeature=true", "AllBeta=maybe"] {
            assert!(text.parse::<FeatureGates>().is_err(), "{text}");
        }
    }
}
