//! Finds wall clocks that differ from those of a majority.

/// Clocks agree if they differ by at most this time. etcd warns at the same difference.
pub const CLOCK_DIFFERENCE_MAX_MS: u64 = 1_000;

/// Returns the offset on which more than half of these clocks agree. All offsets are from one clock.
#[must_use]
pub fn agreed_offset_ms(offsets: impl Iterator<Item = i64>) -> Option<i64> {
    let mut offsets = Vec::from_iter(offsets);
    offsets.sort_unstable();
    let median = *offsets.get(offsets.len() / 2)?;
    let agreeing = offsets
        .iter()
        .filter(|it| it.abs_diff(median) <= CLOCK_DIFFERENCE_MAX_MS);
    (agreeing.count() * 2 > offsets.len()).then_some(median)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_decides_which_clock_is_right() {
        let agreed = |offsets: &[i64]| agreed_offset_ms(offsets.iter().copied());
        assert_eq!(agreed(&[0, -9_000, -9_010]), Some(-9_000));
        assert_eq!(agreed(&[0, 5, 9_000]), Some(5));
        assert_eq!(agreed(&[0, 9_000]), None);
        assert_eq!(agreed(&[0, 0, 9_000, 9_000]), None);
        assert_eq!(agreed(&[]), None);
    }
}
