//! Decides when a process gives up a history in which another process has announced writes that its cluster lacks.

use std::collections::BTreeMap;

use crate::name::HistoryId;

/// The conflicts that a process has met since it last stored a recovery point.
///
/// All of them are kept, because a copy of the cluster may have left intents both in a history and in its successor.
#[derive(Clone, Debug, Default)]
pub struct Conflicts {
    /// For each history and its newest revision, whether the conflict has occurred twice.
    repeated: BTreeMap<(HistoryId, i64), bool>,
}

impl Conflicts {
    /// Notes a conflict after this revision of a history. Returns true if that blocks the history.
    ///
    /// A second conflict at the same revision shows an intent that no upload has followed. It may still be followed by
    /// one, so the history cannot be continued.
    pub fn note(&mut self, id: HistoryId, revision: i64) -> bool {
        let entry = self.repeated.entry((id, revision));
        *entry.and_modify(|it| *it = true).or_default()
    }

    /// Returns the histories that cannot be continued, each with the revision after which it is blocked.
    pub fn blocked(&self) -> impl Iterator<Item = (HistoryId, i64)> {
        (self.repeated.iter()).filter_map(|(at, is_repeated)| is_repeated.then_some(*at))
    }
}
