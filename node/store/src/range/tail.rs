//! Finds the end of a range, which is all that a descending read with a limit needs.

use bytes::Bytes;

use crate::index::Index;
use crate::key_range::KeyRange;
use crate::op::{RangeOp, SortOrder, SortTarget};

/// The search can't pause, so it gives up after so many keys.
const VISITS_MAX: usize = 20_000;

/// Splits the range of `op` into a part whose keys only have to be counted, and the last keys: one more than the limit.
/// Returns `None` if the answer may need any key.
pub(crate) fn split_off_tail(
    index: &Index,
    op: &RangeOp,
    revision: i64,
) -> Option<(KeyRange, KeyRange)> {
    let is_descending = op.sort_target == SortTarget::Key && op.sort_order == SortOrder::Descend;
    if !is_descending || op.has_filters() || op.limit_or_max() >= VISITS_MAX {
        return None;
    }
    let last = index.candidates(&op.range, revision).rev().take(VISITS_MAX);
    let mut existing = last.filter(|(_, history)| history.at(revision).is_some());
    let start = Bytes::copy_from_slice(existing.nth(op.limit_or_max())?.0);
    let head = KeyRange::Span {
        start: op.range.start().clone(),
        end: start.clone(),
    };
    Some((head, op.range.starting_at(start)))
}
