//! Compares versions of the nodes.

/// The first two numbers of a version. Nodes gain options only with these.
pub(crate) type Minor = (u64, u64);

pub(crate) const OPERATOR_VERSION: &str = env!("CARGO_PKG_VERSION");
const V0_1: Minor = (0, 1);
pub(crate) const V0_2: Minor = (0, 2);
pub(crate) const V0_3: Minor = (0, 3);
pub(crate) const V0_4: Minor = (0, 4);
pub(crate) const V0_5: Minor = (0, 5);
pub(crate) const V0_6: Minor = (0, 6);
pub(crate) const V0_7: Minor = (0, 7);
pub(crate) const V0_10: Minor = (0, 10);
pub(crate) const V0_12: Minor = (0, 12);
pub(crate) const V0_13: Minor = (0, 13);

pub(crate) fn minor(version: &str) -> Option<Minor> {
    let mut numbers = version.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

pub(crate) fn is_at_least(version: &str, first: Minor) -> bool {
    minor(version) >= Some(first)
}

/// Returns the version in a tag such as `0.4.0`, `v0.4.0` or `0.4.0-patched`. A version that this
/// operator does not know may belong to somebody's own numbering, and does not count.
pub(super) fn version_in_tag(image: &str) -> Option<&str> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    let tag = name.split_once(':')?.1;
    let version = tag.trim_start_matches('v').split('-').next()?;
    let numbers: Option<Vec<u64>> = version.split('.').map(|text| text.parse().ok()).collect();
    let is_known = is_at_least(version, V0_1) && minor(version) <= minor(OPERATOR_VERSION);
    (numbers?.len() == 3 && is_known).then_some(version)
}
