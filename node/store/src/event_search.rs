//! Lets a lagging watcher skip the writes of other keys.
//!
//! The events of a range can be found by scanning all writes, or by walking the range's keys. Either may be
//! far cheaper than the other. So a search does both in turns, and stops scanning when the walk is complete.

use crate::index::Index;
use crate::key_range::KeyRange;
use crate::record::Revision;
use crate::write_window::WriteWindow;

/// The state of [`crate::Store::search_events`] between its steps.
#[derive(Debug)]
pub struct EventSearch {
    ranges: Vec<KeyRange>,
    /// The number of `ranges` whose keys are in `window`.
    walked: usize,
    window: Option<WriteWindow>,
}

impl EventSearch {
    /// The ranges may overlap.
    #[must_use]
    pub fn new(ranges: Vec<KeyRange>) -> Self {
        Self {
            ranges,
            walked: 0,
            window: None,
        }
    }

    /// Returns the writes of all ranges, if they are known from `from` on.
    pub(crate) fn window_at(&self, from: Revision) -> Option<&WriteWindow> {
        let window = self.window.as_ref()?;
        (self.walked == self.ranges.len() && window.span.contains(&from)).then_some(window)
    }

    /// Visits about `visits_max` keys and writes, to find the writes from `from` up to revision `newest`.
    pub(crate) fn walk(&mut self, index: &Index, from: Revision, newest: i64, visits_max: usize) {
        self.window.take_if(|window| !window.span.contains(&from));
        let window = self.window.get_or_insert_with(|| {
            self.walked = 0;
            WriteWindow::up_to(newest)
        });
        let mut visits = 0;
        while visits < visits_max
            && let Some(range) = self.ranges.get(self.walked)
        {
            let added = if let KeyRange::Key(key) = range {
                Some(index.history(key).map_or(0, |it| window.add_key(it, from)))
            } else {
                let mut shared = index.walks.lock().expect("no holder of the lock panics");
                let mut walk = shared.take(range, from, newest);
                visits += walk.step(visits_max - visits, |rest| index.histories(rest));
                let added = walk.add_to(window, from);
                shared.keep(walk);
                added
            };
            visits += 1 + added.unwrap_or(0);
            self.walked += usize::from(added.is_some());
        }
    }
}
