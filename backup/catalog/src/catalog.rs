//! Sorts a listing into histories.

use std::collections::BTreeMap;
use std::fmt;

use jiff::Timestamp;

use crate::history::{History, Object};
use crate::label::{Bond, Label, Link};
use crate::name::{HistoryId, Kind};

/// All objects below the URL of a backup.
#[derive(Clone, Debug)]
pub struct Catalog {
    /// In the order of their numbers.
    pub histories: Vec<History>,
    /// Directories with nothing but labels: histories that are about to begin, and deleted ones whose links are needed.
    pub vacant: Vec<History>,
    /// The names of objects that belong to no backup.
    pub others: Vec<String>,
    /// The time of the listing, by the reader's clock.
    pub now: Timestamp,
}

impl Catalog {
    /// Takes a listing in any order.
    #[must_use]
    pub fn new(
        mut objects: Vec<Object>,
        mut labels: Vec<(HistoryId, Label)>,
        others: Vec<String>,
        now: Timestamp,
    ) -> Self {
        objects.sort_unstable_by_key(|object| object.name);
        objects.dedup_by_key(|object| object.name);
        labels.sort_unstable();
        let mut all = BTreeMap::new();
        for group in objects.chunk_by(|a, b| a.name.history == b.name.history) {
            let (id, objects) = (group[0].name.history, group.to_vec());
            all.insert(
                id,
                History {
                    objects,
                    ..History::new(id, now)
                },
            );
        }
        for (id, label) in labels {
            all.entry(id)
                .or_insert_with(|| History::new(id, now))
                .labels
                .push(label);
        }
        let mut catalog = Self {
            histories: Vec::new(),
            vacant: Vec::new(),
            others,
            now,
        };
        for mut history in all.into_values() {
            relate(&mut history, catalog.begun().next_back());
            match history.objects.is_empty() {
                true => catalog.vacant.push(history),
                false => catalog.histories.push(history),
            }
        }
        catalog.pass_owners_back();
        catalog
    }

    /// The past of a cluster belongs to its owner, also the part from before it had one.
    fn pass_owners_back(&mut self) {
        for at in (0..self.histories.len()).rev() {
            let (earlier, later) = self.histories.split_at_mut(at);
            let link = later[0]
                .parent()
                .filter(|it| matches!(it.bond, Bond::Gap | Bond::Inferred));
            if let Some(parent) = earlier
                .iter_mut()
                .find(|it| link.is_some_and(|link| link.history == it.id))
                && parent.owner.is_none()
            {
                parent.owner.clone_from(&later[0].owner);
            }
        }
    }

    /// Drops what a later listing shows to be deleted, and adds the bases and changes that this one has missed.
    #[must_use]
    pub fn completed_by(self, later: Self) -> Self {
        let known = Vec::from_iter(self.histories.iter().map(|it| (it, it.highest_revision())));
        let is_wanted = |object: &Object| {
            let found = known.iter().find(|(it, _)| it.id == object.name.history);
            found.is_none_or(|&(known, highest)| match object.name.kind {
                Kind::Changes { first, .. } => first <= highest,
                Kind::Base { revision } => revision <= highest,
                Kind::Users(_) => true,
                Kind::Point { .. } | Kind::Verified { .. } | Kind::Mismatch { .. } => {
                    known.contains(object.name)
                }
            })
        };
        let labels = later
            .directories()
            .flat_map(|it| it.labels.iter().map(|label| (it.id, label.clone())));
        let labels = labels.collect();
        let objects = later
            .histories
            .into_iter()
            .flat_map(|history| history.objects);
        Self::new(
            objects.filter(is_wanted).collect(),
            labels,
            later.others,
            later.now,
        )
    }

    /// Returns true if the listing had no object at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.directories().next().is_none() && self.others.is_empty()
    }

    /// Returns the history with this ID.
    #[must_use]
    pub fn history(&self, id: HistoryId) -> Option<&History> {
        self.histories.iter().find(|history| history.id == id)
    }

    /// Like [`Catalog::history`], but also finds a vacant one.
    #[must_use]
    pub fn directory(&self, id: HistoryId) -> Option<&History> {
        self.directories().find(|history| history.id == id)
    }

    /// Returns the histories, and then the vacant ones.
    pub fn directories(&self) -> impl Iterator<Item = &History> {
        self.histories.iter().chain(&self.vacant)
    }

    /// Returns the highest revision of any history; 0 if there is none.
    #[must_use]
    pub fn highest_revision(&self) -> i64 {
        self.histories
            .iter()
            .map(History::highest_revision)
            .max()
            .unwrap_or(0)
    }

    /// Returns when the newest object was stored, by the store's clock. Times in the future don't count.
    #[must_use]
    pub fn last_stored_at(&self) -> Option<Timestamp> {
        let last = |it: &History| {
            it.objects
                .iter()
                .map(|object| object.stored_at)
                .filter(|time| !it.is_ahead(*time))
                .max()
        };
        self.histories.iter().filter_map(last).max()
    }

    pub(crate) fn begun(&self) -> impl DoubleEndedIterator<Item = &History> {
        self.histories.iter().filter(|it| it.has_begun())
    }

    /// Returns the number of choices that people have made.
    pub(crate) fn round(&self) -> u32 {
        self.directories()
            .flat_map(|it| &it.links)
            .map(|link| link.round)
            .max()
            .unwrap_or(0)
    }
}

/// Sets a history's owner and links.
fn relate(history: &mut History, previous: Option<&History>) {
    let has_writer = history.writer().is_some();
    let is_format_1 = !has_writer && !history.objects.is_empty();
    for label in &history.labels {
        match label {
            Label::Owner(owner) => history.owner = Some(owner.clone()),
            Label::Link(link) if has_writer || (is_format_1 && link.bond == Bond::Chosen) => {
                history.links.push(*link);
            }
            _ => {}
        }
    }
    if let Some(previous) = previous.filter(|_| is_format_1) {
        // The previous history has an owner if an upgrade was taken back.
        history.owner = history.owner.take().or_else(|| previous.owner.clone());
        history.links.push(infer_link(previous, history));
    }
}

/// Format 1 has no labels. Its writers only began a history for the same cluster, or for one with a raised revision.
fn infer_link(earlier: &History, later: &History) -> Link {
    let revision = earlier.highest_revision();
    let is_same = earlier.id.cluster_id == later.id.cluster_id;
    let bond = match earlier.may_precede(later.lowest_revision()) {
        true if !earlier.overlaps(later) => Bond::Inferred,
        false if is_same && later.lowest_revision() > revision => Bond::Gap,
        true | false => return Link::fork(earlier.id, 0),
    };
    Link {
        history: earlier.id,
        revision,
        bond,
        round: 0,
    }
}

impl fmt::Display for Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.histories.iter().map(ToString::to_string)).join("\n"))
    }
}
