//! Decides how quickly a member frees the space of compacted revisions. All members apply a compaction at the same
//! moment. If all of them then worked at full speed, every quorum would be slow.

use std::time::{Duration, Instant};

/// How often the store is synced. Until then, applied entries are only durable in the Raft log. A longer
/// period means more memory, and more entries to replay after a restart.
pub(super) const SYNC_PERIOD: Duration = Duration::from_millis(250);
/// An idle member with more excess than this works at full speed.
const PACED_EXCESS_SEGMENTS_MAX: u64 = 3;
/// A disk with less room is short of space.
const FREE_SEGMENTS_MIN: u64 = 8;
/// A member counts as busy for so long after a write.
const BUSY_TIME: Duration = Duration::from_secs(1);
/// Members take turns by their wall clocks. If the clocks differ, turns overlap, but are no longer or more frequent.
const TURN_MS: u64 = 1_000;
const TURNS: u64 = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Pace {
    Full,
    /// A rewrite leaves part of the disk's time to the log.
    Gentle,
    /// In addition, the work takes at most a third of a core.
    OwnTurn,
    OthersTurn,
}

#[derive(Clone, Copy)]
pub(super) struct Facts {
    pub(super) now: Instant,
    pub(super) wall_clock_ms: u64,
    /// The position of this member among all members, by their IDs.
    pub(super) rank: u64,
    pub(super) revision: i64,
    pub(super) file_bytes: u64,
    pub(super) free_bytes: u64,
    /// See [`raftery_store::Store::excess_segments`].
    pub(super) excess_segments: u64,
    pub(super) is_full: bool,
    /// Memory is short, or a repair or a new quota waits for the work.
    pub(super) is_urgent: bool,
}

pub(super) struct Pacer {
    segment_bytes: u64,
    /// The revision, and when it was first seen.
    written: Option<(i64, Instant)>,
    /// The least size of the files since they have had too much excess.
    least_file_bytes: u64,
}

impl Pacer {
    pub(super) fn new(segment_bytes: u64) -> Self {
        Self {
            segment_bytes,
            written: None,
            least_file_bytes: u64::MAX,
        }
    }

    pub(super) fn decide(&mut self, facts: Facts) -> Pace {
        self.written
            .take_if(|(revision, _)| *revision != facts.revision);
        let (_, written_at) = *self.written.get_or_insert((facts.revision, facts.now));
        let is_busy = facts.now - written_at < BUSY_TIME;
        let has_excess = facts.excess_segments > PACED_EXCESS_SEGMENTS_MAX;
        self.least_file_bytes = match has_excess {
            true => self.least_file_bytes.min(facts.file_bytes),
            false => u64::MAX,
        };
        // The writes outpace the work. Without this rule, a steady load would not give a steady size.
        let is_behind = facts.file_bytes > self.least_file_bytes.saturating_add(self.segment_bytes);
        let is_short = facts.is_urgent || facts.free_bytes < FREE_SEGMENTS_MIN * self.segment_bytes;
        if facts.is_full || (has_excess && (is_behind || is_short || !is_busy)) {
            Pace::Full
        } else if is_short || !is_busy {
            Pace::Gentle
        } else if facts.wall_clock_ms / TURN_MS % TURNS == facts.rank % TURNS {
            Pace::OwnTurn
        } else {
            Pace::OthersTurn
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEGMENT: u64 = 100;

    /// The facts of a busy member right after a large compaction.
    fn compacted() -> Facts {
        Facts {
            now: Instant::now(),
            wall_clock_ms: 0,
            rank: 0,
            revision: 1,
            file_bytes: 5_000,
            free_bytes: 5_000,
            excess_segments: 20,
            is_full: false,
            is_urgent: false,
        }
    }

    #[test]
    fn a_majority_of_three_busy_members_never_works_at_once() {
        for wall_clock_ms in (0..6_000).step_by(250) {
            let paces = [0, 1, 2].map(|rank| {
                Pacer::new(SEGMENT).decide(Facts {
                    wall_clock_ms,
                    rank,
                    ..compacted()
                })
            });
            let count = |pace| paces.iter().filter(|it| **it == pace).count();
            assert_eq!((count(Pace::OwnTurn), count(Pace::OthersTurn)), (1, 2));
        }
    }

    #[test]
    fn a_member_that_is_short_or_idle_does_not_wait() {
        let first = Facts {
            rank: 1,
            ..compacted()
        };
        let later = first.now + BUSY_TIME;
        for (facts, pace) in [
            (
                Facts {
                    now: later,
                    revision: 2,
                    ..first
                },
                Pace::OthersTurn,
            ),
            (
                Facts {
                    now: later,
                    ..first
                },
                Pace::Full,
            ),
            (
                Facts {
                    now: later,
                    excess_segments: 3,
                    ..first
                },
                Pace::Gentle,
            ),
            (
                Facts {
                    is_full: true,
                    excess_segments: 0,
                    ..first
                },
                Pace::Full,
            ),
            (
                Facts {
                    is_urgent: true,
                    ..first
                },
                Pace::Full,
            ),
            (
                Facts {
                    free_bytes: 799,
                    ..first
                },
                Pace::Full,
            ),
        ] {
            let mut pacer = Pacer::new(SEGMENT);
            pacer.decide(first);
            assert_eq!(pacer.decide(facts), pace);
        }
    }

    #[test]
    fn files_that_grow_with_an_excess_are_freed_at_full_speed() {
        let mut pacer = Pacer::new(SEGMENT);
        for (file_bytes, excess_segments, pace) in [
            (5_000, 20, Pace::OwnTurn),
            (4_000, 10, Pace::OwnTurn),
            (4_100, 11, Pace::OwnTurn),
            (4_101, 11, Pace::Full),
            (3_000, 3, Pace::OwnTurn),
            // The next compaction finds larger files.
            (6_000, 20, Pace::OwnTurn),
        ] {
            assert_eq!(
                pacer.decide(Facts {
                    file_bytes,
                    excess_segments,
                    ..compacted()
                }),
                pace,
                "{file_bytes}"
            );
        }
    }
}
