//! Compares versions of the nodes.

/// The first two numbers of a version. Nodes gain options only with these.
pub(crate) type Minor = (u64, u64);

pub(crate) const OPERATOR_VERSION: &str = env!("CARGO_PKG_VERSION");
/// Stored templates may have an earlier number, even if their image has a supported release: earlier
/// operators stored 0.1.0 for an image without a version.
pub(crate) const V0_3: Minor = (0, 3);
/// The oldest release that this operator supports.
pub(crate) const V0_11: Minor = (0, 11);
pub(crate) const V0_12: Minor = (0, 12);
pub(crate) const V0_13: Minor = (0, 13);

pub(crate) fn minor(version: &str) -> Option<Minor> {
    let mut numbers = version.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

pub(crate) fn is_at_least(version: &str, first: Minor) -> bool {
    minor(version) >= Some(first)
}
