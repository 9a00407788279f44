//! The rules of quotas by prefix, which are a replicated setting.

use std::sync::Arc;

use bytes::Bytes;
use raftery_store::{CountScope, LiveCount};
use serde::{Deserialize, Serialize};

/// The most rules of a cluster.
pub const QUOTA_RULES_MAX: usize = 256;
/// The longest prefix of a rule.
pub const QUOTA_PREFIX_BYTES_MAX: usize = 1024;
const NAME_BYTES_MAX: usize = 63;

/// Limits the keys that exist below a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaRule {
    /// A DNS label.
    pub name: String,
    /// The beginning of the keys.
    pub prefix: Bytes,
    /// Whether the limits apply to each child of the prefix, up to and including the next slash.
    pub each: bool,
    /// The limit on the logical size of the keys with their current values.
    pub bytes_max: Option<u64>,
    /// The limit on their number.
    pub keys_max: Option<u64>,
}

/// Valid rules without duplicates, in the order of their names. Clones share them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::Deref)]
#[deref(forward)]
pub struct QuotaRules(Arc<Vec<QuotaRule>>);

/// A change of the rules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QuotaChange {
    /// Adds a rule, or replaces the one with its name.
    Set(QuotaRule),
    /// Deletes the rule with this name.
    Delete(String),
    /// Replaces all rules, for the operator. Only the leader proposes this.
    Replace(Vec<QuotaRule>),
}

/// The reason why a change of the rules was refused. The texts in the variants are names of rules.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuotaRuleError {
    /// The cluster version is too low.
    #[error("quotas by prefix need cluster version 9; upgrade all members first")]
    NotEnabled,
    /// The first rule would let compaction at the quota shorten the retention.
    #[error(
        "the members have --auto-compaction-retention, but one prefix can fill the cluster's quota with its history. \
         Restart them with --auto-compaction-at-quota=true to keep less history in that case, or with \
         --auto-compaction-at-quota=false to reject all writes, and then set the quota again"
    )]
    CompactionUndecided,
    /// The name is not a DNS label. A long name is cut.
    #[error(
        "quota name {0:?} is invalid; use 1 to {NAME_BYTES_MAX} lowercase letters, digits and hyphens, and begin \
         and end with a letter or digit"
    )]
    InvalidName(String),
    /// The prefix is empty.
    #[error("quota {0:?} has an empty prefix; give the beginning of the keys, such as /tenants/")]
    EmptyPrefix(String),
    /// The prefix is too long.
    #[error("the prefix of quota {0:?} has more than {QUOTA_PREFIX_BYTES_MAX} bytes; shorten it")]
    LongPrefix(String),
    /// The rule limits nothing.
    #[error("quota {0:?} has no limit; give a size, a number of keys, or both")]
    NoLimit(String),
    /// Two rules have this name.
    #[error("two quotas have the name {0:?}; rename one of them")]
    DuplicateName(String),
    /// Two rules count the same keys in the same way.
    #[error("quotas {0:?} and {1:?} have the same prefix; put both limits into one of them")]
    DuplicatePrefix(String, String),
    /// There would be too many rules.
    #[error(
        "a cluster can have at most {QUOTA_RULES_MAX} quotas; use one quota with `each` for all children of a prefix"
    )]
    TooMany,
    /// The rule to delete does not exist.
    #[error("quota {0:?} does not exist")]
    NotFound(String),
}

impl QuotaRules {
    /// Validates and sorts rules.
    ///
    /// # Errors
    /// With the first fault.
    pub fn new(mut rules: Vec<QuotaRule>) -> Result<Self, QuotaRuleError> {
        if rules.len() > QUOTA_RULES_MAX {
            return Err(QuotaRuleError::TooMany);
        }
        rules.sort_by(|a, b| a.name.cmp(&b.name));
        for (at, rule) in rules.iter().enumerate() {
            rule.validate()?;
            let name = || rule.name.clone();
            for other in rules[..at].iter().rev() {
                if other.name == rule.name {
                    return Err(QuotaRuleError::DuplicateName(name()));
                }
                if other.counts_same_keys(rule) {
                    return Err(QuotaRuleError::DuplicatePrefix(other.name.clone(), name()));
                }
            }
        }
        Ok(Self(Arc::new(rules)))
    }

    pub(crate) fn changed(&self, change: &QuotaChange) -> Result<Self, QuotaRuleError> {
        let mut rules = self.to_vec();
        match change {
            QuotaChange::Set(rule) => {
                rules.retain(|it| it.name != rule.name);
                rules.push(rule.clone());
            }
            QuotaChange::Delete(name) => {
                check_name(name)?;
                rules.retain(|it| it.name != *name);
                if rules.len() == self.len() {
                    return Err(QuotaRuleError::NotFound(name.clone()));
                }
            }
            QuotaChange::Replace(all) => rules.clone_from(all),
        }
        Self::new(rules)
    }
}

impl QuotaChange {
    /// Checks everything that does not depend on the current rules.
    ///
    /// # Errors
    /// With the first fault.
    pub fn validate(&self) -> Result<(), QuotaRuleError> {
        match self {
            Self::Set(rule) => rule.validate(),
            Self::Delete(name) => check_name(name),
            Self::Replace(rules) => QuotaRules::new(rules.clone()).map(drop),
        }
    }
}

impl QuotaRule {
    /// Returns the larger of the used fractions of both limits. A limit of 0 is exactly full.
    #[must_use]
    pub fn fill_ratio(&self, used: LiveCount) -> f64 {
        let ratio = |used: u64, max: Option<u64>| match max {
            None => 0.0,
            Some(0) => 1.0,
            Some(max) => used as f64 / max as f64,
        };
        ratio(used.bytes, self.bytes_max).max(ratio(used.keys, self.keys_max))
    }

    pub(crate) fn counts_same_keys(&self, other: &Self) -> bool {
        self.each == other.each && self.prefix == other.prefix
    }

    pub(crate) fn scope(&self) -> CountScope {
        CountScope {
            prefix: self.prefix.clone(),
            each: self.each,
        }
    }

    fn validate(&self) -> Result<(), QuotaRuleError> {
        check_name(&self.name)?;
        let fault = if self.prefix.is_empty() {
            QuotaRuleError::EmptyPrefix
        } else if self.prefix.len() > QUOTA_PREFIX_BYTES_MAX {
            QuotaRuleError::LongPrefix
        } else if self.bytes_max.is_none() && self.keys_max.is_none() {
            QuotaRuleError::NoLimit
        } else {
            return Ok(());
        };
        Err(fault(self.name.clone()))
    }
}

fn check_name(name: &str) -> Result<(), QuotaRuleError> {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(is_allowed)
        && name.trim_matches('-') == name
    {
        return Ok(());
    }
    let shown = name.chars().take(2 * NAME_BYTES_MAX).collect();
    Err(QuotaRuleError::InvalidName(shown))
}
