//! The error for specs that break a rule.

use std::fmt::Debug;
use std::ops::RangeInclusive;

use thiserror::Error;

/// Why a RaftCluster is invalid. The CRD's schema rejects most of these errors already.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("{field} {rule}")]
pub(crate) struct InvalidSpec {
    field: &'static str,
    rule: String,
}

impl InvalidSpec {
    /// `rule` continues a sentence that starts with the path of the field.
    pub(crate) fn new(field: &'static str, rule: impl Into<String>) -> Self {
        Self {
            field,
            rule: rule.into(),
        }
    }
}

pub(super) fn require(holds: bool, field: &'static str, rule: &str) -> Result<(), InvalidSpec> {
    holds
        .then_some(())
        .ok_or_else(|| InvalidSpec::new(field, rule))
}

pub(super) fn check_range<T: PartialOrd + Debug>(
    field: &'static str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<T, InvalidSpec> {
    if range.contains(&value) {
        return Ok(value);
    }
    let (min, max) = range.into_inner();
    Err(InvalidSpec::new(
        field,
        format!("is {value:?}, but must be between {min:?} and {max:?}"),
    ))
}
