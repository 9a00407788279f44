//! Decides by the size of the store when the alarm NOSPACE is raised, and how much history
//! `--auto-compaction-mode=quota` gives up.
//!
//! No retention suits all applications: a short one breaks watchers that expect to resume, and a long one doesn't
//! protect a cluster with a fast writer. So the leader compacts the older half of the history when the quota runs
//! short. The half is measured in bytes, because half of the revisions may free nothing. It must free a tenth of the
//! quota, or a store full of live data would lose its history in ever smaller steps.

use crate::alarms::{AlarmKind, Alarms};

/// The alarm is raised at most this fraction (1/16) below the quota, even if requests may be larger.
const ALARM_FRACTION: u64 = 16;
/// The store counts some bytes for each key of a request. Those of the largest transaction fit into this.
const REQUEST_OVERHEAD_BYTES: u64 = 64 << 10;
/// A compaction must free this fraction (1/10) of the quota. It is due when less than that is left.
const COMPACTION_FRACTION: u64 = 10;

/// The quota of a member, and the sizes that follow from it.
#[derive(Clone, Copy, Debug)]
pub struct Quota {
    /// The largest size of the store.
    pub bytes: u64,
    /// The largest size of a request.
    pub request_bytes_max: u64,
    /// Whether the leader compacts history to stay below the quota.
    pub compacts: bool,
}

impl Quota {
    /// Applies `--auto-compaction-at-quota`, which works beside any retention. If it is unset, quotas by prefix turn it
    /// on. They limit only live data, so one tenant's history could fill the store. A member with a retention refuses
    /// the first rule while the option is unset, but a cluster that has both must keep taking writes.
    #[must_use]
    pub fn beside_retention(self, at_quota: Option<bool>, has_rules: bool) -> Self {
        Self {
            compacts: at_quota.unwrap_or(self.compacts || has_rules),
            ..self
        }
    }

    /// Returns true if a store of `bytes` has room for `added_bytes`.
    #[must_use]
    pub fn fits(self, bytes: u64, added_bytes: u64) -> bool {
        bytes + added_bytes <= self.bytes
    }

    /// Returns true if writes may be refused because a store of `bytes` is too full. The first refusal then raises
    /// NOSPACE, and the alarm lasts as long as this holds. A write of more than half of the quota is too large itself.
    #[must_use]
    pub fn is_tight(self, bytes: u64) -> bool {
        let largest = (self.request_bytes_max + REQUEST_OVERHEAD_BYTES).min(self.bytes / 2);
        !self.fits(bytes, largest)
    }

    /// Returns the size of the store from which on a member reports NOSPACE although it has refused nothing: the
    /// largest writes no longer fit then. A store whose writes are refused never reaches the quota itself.
    pub(crate) fn alarm_bytes(self) -> u64 {
        self.bytes - self.request_bytes_max.min(self.bytes / ALARM_FRACTION)
    }

    /// Returns true if a leader with these settings would compact a store of `bytes` now.
    #[must_use]
    pub fn is_compaction_due(self, bytes: u64, live_bytes: u64, alarms: &Alarms) -> bool {
        let due = self.bytes_to_free(bytes, live_bytes);
        due.is_some() && alarms.refuses_write(false) != Some(AlarmKind::Corrupt)
    }

    /// Returns how many bytes of history to compact in a store of `bytes`, of which `live_bytes` aren't
    /// history. That is the older half, or several halves in a row if the store is far above its quota.
    /// Returns `None` if the store would be full all the same.
    #[must_use]
    pub fn bytes_to_free(self, bytes: u64, live_bytes: u64) -> Option<u64> {
        let freed_min = (self.bytes / COMPACTION_FRACTION).max(1);
        // The leader doesn't know which writes wait on other members. So it compacts as soon as the
        // largest one doesn't fit.
        let room_min = freed_min.max(self.request_bytes_max.min(self.bytes / 2));
        let mut left = bytes;
        while self.compacts && left >= self.bytes.saturating_sub(room_min) {
            let half = left.saturating_sub(live_bytes) / 2;
            if half < freed_min {
                break;
            }
            left -= half;
        }
        (left < bytes && left < self.alarm_bytes()).then_some(bytes - left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUOTA: Quota = Quota {
        bytes: 1_000,
        request_bytes_max: 50,
        compacts: true,
    };

    #[test]
    fn the_older_half_goes_only_where_that_helps() {
        for (bytes, live_bytes, freed, case) in [
            (899, 99, None, "there is room"),
            (900, 100, Some(400), "nearly full"),
            (1_000, 800, Some(100), "half is a tenth of the quota"),
            (1_000, 810, None, "half is less than a tenth"),
            (4_100, 100, Some(3_500), "the quota was lowered"),
            (5_000, 1_100, None, "live data exceeds the quota"),
            (2_470, 870, None, "the last halves would be too small"),
            (950, 960, None, "the sizes are of different moments"),
        ] {
            assert_eq!(QUOTA.bytes_to_free(bytes, live_bytes), freed, "{case}");
        }
    }

    #[test]
    fn large_requests_make_a_compaction_due_earlier() {
        let quota = |request_bytes_max| Quota {
            request_bytes_max,
            ..QUOTA
        };
        assert_eq!(quota(300).bytes_to_free(700, 300), Some(200));
        assert_eq!(quota(300).bytes_to_free(699, 300), None);
        assert_eq!(quota(5_000).bytes_to_free(499, 0), None);
    }

    #[test]
    fn a_store_that_refuses_a_write_is_tight() {
        for bytes in [1 << 20, 16 << 20, 2 << 30] {
            let quota = Quota {
                bytes,
                request_bytes_max: 3 << 19,
                compacts: false,
            };
            for added in [1, 64 << 10, quota.request_bytes_max.min(bytes / 2)] {
                let refusing = bytes - added + 1;
                assert!(!quota.fits(refusing, added) && quota.is_tight(refusing));
            }
            assert!(!quota.is_tight(bytes / 2));
        }
    }

    #[test]
    fn other_modes_never_compact_for_the_quota() {
        let compacts = false;
        assert_eq!(Quota { compacts, ..QUOTA }.bytes_to_free(1_000, 0), None);
    }
}
