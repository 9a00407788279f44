//! Records the observed leaders. Times count from the start of the load.

use std::collections::BTreeMap;
use std::time::Duration;

/// The leader of each term, and when a member first reported it.
#[derive(Default)]
pub(crate) struct ObservedLeaders {
    seen: BTreeMap<u64, (u64, Duration)>,
}

impl ObservedLeaders {
    /// Records that a member reported this leader for this term. Only the first report of a term
    /// counts.
    pub(crate) fn record_report(&mut self, term: u64, leader: u64, at: Duration) {
        self.seen.entry(term).or_insert((leader, at));
    }

    /// Returns the leaders first reported between two times, with the time of the report.
    pub(crate) fn first_reported_between(
        &self,
        from: Duration,
        to: Duration,
    ) -> impl Iterator<Item = (Duration, u64)> {
        let seen = self.seen.values().map(|(leader, at)| (*at, *leader));
        seen.filter(move |(at, _)| (from..to).contains(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_leader_counts_from_when_the_first_member_named_it() {
        let mut leaders = ObservedLeaders::default();
        leaders.record_report(2, 7, MS * 10);
        leaders.record_report(3, 8, MS * 200);
        leaders.record_report(3, 8, MS * 250);
        leaders.record_report(2, 7, MS * 260);
        let began: Vec<_> = leaders.first_reported_between(MS * 11, MS * 300).collect();
        assert_eq!(began, [(MS * 200, 8)]);
    }
}
