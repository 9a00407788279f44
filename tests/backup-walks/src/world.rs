//! Clusters, clocks and a store, as they really are.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use jiff::Timestamp;
use raftery_catalog::name::{HistoryId, Kind, Name};
use raftery_catalog::{Catalog, History, Label, Moment, Object, Owner, Raise};

pub(crate) const HOUR: i64 = 3_600;
pub(crate) const DAY: i64 = 24 * HOUR;
pub(crate) const RETENTION: i64 = 7 * DAY;

/// How often each kind of event has happened.
pub type Counts = BTreeMap<&'static str, u64>;

/// The data after a write, as an index into [`World::writes`]. All states form a tree.
pub(crate) type State = usize;
pub(crate) const EMPTY: State = 0;

pub(crate) struct Write {
    pub(crate) before: State,
    pub(crate) revision: i64,
}

#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) id: u64,
    pub(crate) lineage: Option<u64>,
    pub(crate) owner: Option<Owner>,
    pub(crate) state: State,
    /// It can't go back beyond this state.
    pub(crate) first: State,
    pub(crate) compacted: i64,
    pub(crate) import: Option<Raise>,
}

pub(crate) struct Stored {
    pub(crate) state: State,
    pub(crate) key: u32,
    pub(crate) stored_at: Timestamp,
    pub(crate) true_time: i64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum StoreFault {
    None,
    Away,
    /// It takes so many objects.
    Full(usize),
    /// It deletes nothing, and keeps the first contents of a name.
    WriteOnce,
    LosesAnswers,
    /// A request takes up to an hour.
    Slow,
}

pub(crate) struct World {
    pub(crate) rng: Rng,
    pub(crate) time: i64,
    /// The error of the clock of all processes.
    pub(crate) skew: i64,
    /// A directory has that clock, too.
    pub(crate) is_directory: bool,
    pub(crate) fault: StoreFault,
    pub(crate) writes: Vec<Write>,
    pub(crate) objects: BTreeMap<Name, Stored>,
    pub(crate) labels: BTreeSet<(HistoryId, Label)>,
    /// The cluster that first wrote data into each history.
    pub(crate) writers: BTreeMap<HistoryId, Server>,
    /// Histories that had ended before the upgrade. Nothing in them says whose they are.
    pub(crate) ownerless: BTreeSet<HistoryId>,
    /// Raised states that a person has asked for. Their first history settles the owner's earlier ones.
    pub(crate) wanted: BTreeSet<State>,
    /// A person has done without these states, and those before them.
    pub(crate) given_up: BTreeSet<State>,
    pub(crate) counts: Counts,
    pub(crate) is_traced: bool,
}

impl World {
    pub(crate) fn new(seed: u64, is_traced: bool) -> Self {
        let mut rng = Rng::with_seed(seed);
        Self {
            time: 1_800_000_000,
            skew: 0,
            is_directory: rng.bool(),
            fault: StoreFault::None,
            writes: vec![Write {
                before: EMPTY,
                revision: 1,
            }],
            objects: BTreeMap::new(),
            labels: BTreeSet::new(),
            writers: BTreeMap::new(),
            ownerless: BTreeSet::new(),
            wanted: BTreeSet::new(),
            given_up: BTreeSet::new(),
            counts: Counts::new(),
            is_traced,
            rng,
        }
    }

    pub(crate) fn note(&mut self, event: &'static str, detail: impl std::fmt::Debug) {
        *self.counts.entry(event).or_default() += 1;
        if self.is_traced {
            println!("{} {event}: {detail:x?}", at(self.time));
        }
    }

    pub(crate) fn now(&self) -> Timestamp {
        at(self.time + self.skew)
    }

    pub(crate) fn revision(&self, state: State) -> i64 {
        self.writes[state].revision
    }

    pub(crate) fn write(&mut self, before: State, revision: i64) -> State {
        self.writes.push(Write { before, revision });
        self.writes.len() - 1
    }

    /// Returns the last state on the way to `state` that has at most this revision.
    pub(crate) fn back_to(&self, mut state: State, revision: i64) -> State {
        while state != EMPTY && self.revision(state) > revision {
            state = self.writes[state].before;
        }
        state
    }

    /// Returns true if `state` has all writes of `earlier`.
    pub(crate) fn has(&self, state: State, earlier: State) -> bool {
        self.back_to(state, self.revision(earlier)) == earlier
    }

    pub(crate) fn catalog(&self) -> Catalog {
        let objects = self.objects.iter().map(|(&name, it)| Object {
            name,
            bytes: 1,
            stored_at: it.stored_at,
        });
        Catalog::new(
            objects.collect(),
            self.labels.iter().cloned().collect(),
            Vec::new(),
            self.now(),
        )
    }

    /// Returns the state of the newest revision that a history names.
    pub(crate) fn head(&self, history: &History) -> State {
        let states = history
            .objects
            .iter()
            .map(|it| self.objects[&it.name].state);
        states.max_by_key(|it| self.revision(*it)).unwrap_or(EMPTY)
    }

    /// Reads a chain. The error is the first object that these keys don't open.
    pub(crate) fn read(
        &self,
        history: &History,
        base: Object,
        revision: i64,
        oldest_key: u32,
    ) -> Result<State, Name> {
        let mut state = EMPTY;
        let changes = history.changes_after(
            base.name.kind.revision().unwrap_or(0),
            Moment::Revision(revision),
        );
        for object in [base].into_iter().chain(changes) {
            let stored = self
                .objects
                .get(&object.name)
                .filter(|it| it.key >= oldest_key);
            state = stored.ok_or(object.name)?.state;
        }
        Ok(self.back_to(state, revision))
    }

    /// Like the product, tries other objects in place of those that can't be read.
    pub(crate) fn restore(
        &self,
        history: &History,
        revision: i64,
        oldest_key: u32,
    ) -> Option<State> {
        let mut history = history.clone();
        loop {
            let base = history.base_for(Moment::Revision(revision))?;
            match self.read(&history, base, revision, oldest_key) {
                Ok(state) => return Some(state),
                Err(name) => history.objects.retain(|it| it.name != name),
            }
        }
    }

    /// Makes a request that adds an object. Returns `None` if the process sees a failure.
    pub(crate) fn upload(&mut self, store: impl FnOnce(&mut Self)) -> Option<()> {
        self.time += 1;
        match self.fault {
            StoreFault::Away => return None,
            StoreFault::Full(limit) if self.objects.len() >= limit => return None,
            StoreFault::Slow => self.time += self.rng.i64(0..HOUR),
            StoreFault::None
            | StoreFault::Full(_)
            | StoreFault::WriteOnce
            | StoreFault::LosesAnswers => {}
        }
        store(self);
        (self.fault != StoreFault::LosesAnswers || self.rng.bool()).then_some(())
    }

    pub(crate) fn insert(&mut self, name: Name, state: State, key: u32) {
        let stored_at = if self.is_directory {
            self.now()
        } else {
            at(self.time)
        };
        // Writes are as old as their first upload, even if a slower process uploads them again.
        let is_changes =
            |it: &Name| it.history == name.history && matches!(it.kind, Kind::Changes { .. });
        let earlier = self.objects.iter().filter(|(it, _)| {
            is_changes(&name) && is_changes(it) && it.kind.revision() >= name.kind.revision()
        });
        let true_time = earlier
            .map(|(_, it)| it.true_time)
            .min()
            .unwrap_or(self.time);
        self.objects.entry(name).or_insert(Stored {
            state,
            key,
            stored_at,
            true_time,
        });
        self.note("stored", format_args!("{name}"));
    }

    /// Without its labelled successor, a history of format 1 goes to whichever cluster continues it.
    pub(crate) fn may_be_unclaimed(&self, id: HistoryId) -> bool {
        self.ownerless.contains(&id) && self.counts.contains_key("deleted by a person")
    }

    /// Notes a person's choice against the present histories of an owner.
    pub(crate) fn give_up(&mut self, owner: Option<&Owner>) {
        let own = self
            .objects
            .iter()
            .filter(|(name, _)| self.writers[&name.history].owner.as_ref() == owner);
        self.given_up.extend(own.map(|(_, it)| it.state));
    }
}

pub(crate) fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).expect("walks stay within this century")
}
