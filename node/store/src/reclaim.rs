//! Chooses the segments that a rewrite takes, so that the files stay within a multiple of the live
//! data.
//!
//! A rewrite frees dead records, and the orphans (see [`crate::rewrite`]) that hide nothing. An
//! orphan is *pinned* while an older segment has a dead put that was superseded at or before the
//! orphan's revision. That segment may be nearly all live, for example with keys that never change.
//! So once there are many pinned orphans, it is rewritten nevertheless, which unpins them.

use std::ops::Range;

use raftery_fs::Fs;

use crate::log::SegmentState;
use crate::outline::SIZE_FRACTION;
use crate::segment::DATA_START;
use crate::store::Store;

/// Adjacent segments smaller than this fraction (1/8) of the segment size are merged.
const SMALL_SEGMENT_FRACTION: u64 = 8;
/// On a full disk, a segment is rewritten if this frees at least this fraction (1/16) of the
/// segment size.
const FREED_BYTES_FRACTION: u64 = 16;
/// Pinned orphans may take this fraction (1/4) of the live bytes, and a segment. Each start reads
/// them. A lower limit rewrites live data more often.
const PINNED_BYTES_FRACTION: u64 = 4;

/// What a rewrite could do with a segment that the manifest lists.
struct SegmentUse {
    file_bytes: u64,
    /// The size of the part that a rewrite could shrink.
    shrinkable_bytes: u64,
    live_bytes: u64,
    /// The size of all orphans of the segment, if any of them is pinned.
    pinned_bytes: u64,
    /// See [`SegmentState::superseded_from`].
    superseded_from: i64,
}

impl SegmentUse {
    /// Returns the most bytes of records that a rewrite would copy.
    fn required_bytes(&self) -> u64 {
        self.live_bytes + self.pinned_bytes
    }
}

impl<F: Fs> Store<F> {
    /// Returns by how many segments the files exceed twice the size of the data as it is stored, rounded up.
    #[must_use]
    pub fn excess_segments(&self) -> u64 {
        let (mut files, mut live) = (0, 0);
        for state in self.log.order.iter().map(|slot| self.log.table.get(*slot)) {
            // With the most that its outline takes.
            files += state.bytes + state.bytes / SIZE_FRACTION;
            live += state.live_bytes;
        }
        let excess = files.saturating_sub(2 * live.min(self.logical_bytes()));
        excess.div_ceil(self.log.segment_bytes)
    }

    /// Returns the bytes that entries have added to the files since the start, or since the last snapshot was installed.
    #[must_use]
    pub fn written_bytes(&self) -> u64 {
        self.log.written_bytes
    }

    /// Changes [`crate::StoreOptions::live_percent_min`] for the next rewrites.
    pub fn set_live_percent_min(&mut self, percent: u64) {
        self.options.live_percent_min = percent;
    }

    /// Returns the position in `log.order` of the segments that one rewrite should merge.
    pub(crate) fn choose_worthwhile_segments(&self) -> Option<Range<usize>> {
        let segments = self.listed_segments();
        self.choose_mostly_dead(&segments).or_else(|| {
            let at = oldest_pin(&segments).filter(|_| self.has_too_many_orphans(&segments))?;
            Some(at..at + 1)
        })
    }

    fn choose_mostly_dead(&self, segments: &[SegmentUse]) -> Option<Range<usize>> {
        let segment_bytes = self.log.segment_bytes;
        let is_mostly_dead = |at: usize| {
            segments.get(at).is_some_and(|segment| {
                self.is_mostly_dead(segment.required_bytes(), segment.shrinkable_bytes)
            })
        };
        let small_bytes = segment_bytes / SMALL_SEGMENT_FRACTION;
        let is_small = |at: usize| {
            let segment = segments.get(at);
            segment.is_some_and(|segment| segment.file_bytes < small_bytes)
        };
        let start = (0..segments.len())
            .find(|at| is_mostly_dead(*at) || (is_small(*at) && is_small(at + 1)))?;
        let mut end = start;
        let mut bytes = 0;
        while is_mostly_dead(end) || is_small(end) {
            bytes += segments[end].required_bytes();
            if end > start && bytes > segment_bytes {
                break;
            }
            end += 1;
        }
        Some(start..end)
    }

    fn is_mostly_dead(&self, required_bytes: u64, bytes: u64) -> bool {
        required_bytes * 100 < bytes * self.options.live_percent_min
    }

    fn has_too_many_orphans(&self, segments: &[SegmentUse]) -> bool {
        let sum = |bytes: fn(&SegmentUse) -> u64| segments.iter().map(bytes).sum::<u64>();
        let live = sum(|segment| segment.live_bytes);
        let slack = self.log.segment_bytes.saturating_sub(DATA_START);
        let beyond_slack = sum(|segment| segment.shrinkable_bytes).saturating_sub(slack);
        sum(|segment| segment.pinned_bytes) > live / PINNED_BYTES_FRACTION + slack
            || self.is_mostly_dead(live, beyond_slack)
    }

    /// Returns true if [`Store::next_rewrite_for_space`] would find a segment to rewrite on a disk that has
    /// `extra_bytes` more free space.
    #[must_use]
    pub fn can_reclaim_with(&self, extra_bytes: u64) -> bool {
        self.choose_most_reclaimable_with(extra_bytes).is_some()
    }

    /// Returns the position of the segment whose rewrite frees the most space, or else of one that
    /// pins orphans. Its copy fits on the disk.
    pub(crate) fn choose_most_reclaimable_segment(&self) -> Option<Range<usize>> {
        self.choose_most_reclaimable_with(0)
    }

    fn choose_most_reclaimable_with(&self, extra_bytes: u64) -> Option<Range<usize>> {
        let segments = self.listed_segments();
        let freed_min = self.log.segment_bytes / FREED_BYTES_FRACTION;
        // If the free space is unknown, assume that there is none.
        let free = self.free_bytes().unwrap_or(0).saturating_add(extra_bytes);
        let fits = |at: &usize| match segments[*at].required_bytes() {
            0 => true,
            // The copy also needs space for its header and frames.
            required => required + freed_min <= free,
        };
        let freed = |at: &usize| {
            let segment = &segments[*at];
            (segment.shrinkable_bytes).saturating_sub(segment.required_bytes())
        };
        let worthwhile = (0..segments.len()).filter(|at| freed(at) >= freed_min && fits(at));
        let at = worthwhile.max_by_key(freed).or_else(|| {
            let pinned: u64 = segments.iter().map(|segment| segment.pinned_bytes).sum();
            oldest_pin(&segments).filter(|at| pinned >= freed_min && fits(at))
        })?;
        Some(at..at + 1)
    }

    /// Returns the first revision whose orphans are pinned by one of the `count` oldest segments.
    pub(crate) fn pinned_from(&self, count: usize) -> i64 {
        let older = self.log.order[..count].iter();
        let pins = older.map(|slot| self.log.table.get(*slot).superseded_from);
        pins.min().unwrap_or(i64::MAX)
    }

    /// Returns the segments that may be rewritten. They are the first ones in `log.order`.
    fn listed_segments(&self) -> Vec<SegmentUse> {
        let mut pinned_from = i64::MAX;
        let describe = |state: &SegmentState<F>| {
            let is_pinned = state.orphans_until >= pinned_from;
            pinned_from = pinned_from.min(state.superseded_from);
            if state.finding.is_some() {
                // Only a repair rewrites it, so it must seem neither small, nor dead, nor a pin.
                return SegmentUse {
                    file_bytes: u64::MAX,
                    shrinkable_bytes: 0,
                    live_bytes: 0,
                    pinned_bytes: 0,
                    superseded_from: i64::MAX,
                };
            }
            SegmentUse {
                file_bytes: state.bytes,
                shrinkable_bytes: match state.segment.id.generation {
                    0 => state.bytes - DATA_START,
                    // A rewrite has already combined the frames, so only records can be saved.
                    _ => state.record_bytes,
                },
                live_bytes: state.live_bytes,
                pinned_bytes: if is_pinned { state.orphan_bytes } else { 0 },
                superseded_from: state.superseded_from,
            }
        };
        self.log.listed().map(describe).collect()
    }
}

/// Returns the position of the segment that pins orphans of the oldest revisions. Compactions add
/// only later pins, so they can't keep this choice from reaching every segment.
fn oldest_pin(segments: &[SegmentUse]) -> Option<usize> {
    let last_pinned = (segments.iter()).rposition(|segment| segment.pinned_bytes > 0)?;
    let pins = (0..last_pinned).filter(|at| segments[*at].superseded_from < i64::MAX);
    pins.min_by_key(|at| segments[*at].superseded_from)
}
