//! Compares versions of the nodes.

/// The first two numbers of a version. Nodes gain options only with these.
pub(crate) type Minor = (u64, u64);

pub(crate) const V0_2: Minor = (0, 2);
pub(crate) const V0_3: Minor = (0, 3);
pub(crate) const V0_4: Minor = (0, 4);

pub(crate) fn minor(version: &str) -> Option<Minor> {
    let mut numbers = version.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

pub(crate) fn is_at_least(version: &str, first: Minor) -> bool {
    minor(version) >= Some(first)
}
