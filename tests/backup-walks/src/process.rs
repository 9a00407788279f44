//! `raftery backup run`, as a sequence of requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use jiff::Timestamp;
use raftery_catalog::name::{HistoryId, Kind, Name};
use raftery_catalog::{
    Care, Catalog, Cluster, Conflicts, History, Intent, Kinship, Label, Link, Raise, Retention,
    Standing, Start, Subject, Work,
};

use crate::rules::{check_append, check_current, check_deletion};
use crate::world::{DAY, RETENTION, Server, State, StoreFault, World};

pub(crate) const BASE_INTERVAL: Duration = Duration::from_secs(DAY.unsigned_abs());

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Status {
    Busy,
    Current,
    /// It names the other history, and asks for a choice.
    Forked(HistoryId),
    /// It asks for a URL of its own.
    Refused,
}

#[derive(Default)]
pub(crate) struct Process {
    recording: Option<Recording>,
    /// The store's newest time, and when that was first seen.
    store_time: Option<(Option<Timestamp>, i64)>,
    conflicts: Conflicts,
}

struct Recording {
    id: HistoryId,
    lineage: Option<u64>,
    labels: VecDeque<Label>,
    deferred_links: Vec<Link>,
    stored: State,
    standing: Standing,
    upload: Upload,
    is_contested: bool,
    care: Care,
    rivals: BTreeSet<HistoryId>,
}

/// How far the next changes have come. Other processes may get any number of turns between two steps.
#[derive(Clone, Copy)]
enum Upload {
    Idle,
    Announced(State),
    Confirmed(State),
}

/// The surroundings of one round.
pub(crate) struct Turn<'a> {
    pub(crate) world: &'a mut World,
    pub(crate) server: &'a Server,
    /// The last one encrypts.
    pub(crate) keys: RangeInclusive<u32>,
    /// After so many more writes and deletions, others get their turn or the process is killed.
    pub(crate) requests: usize,
}

impl Process {
    pub(crate) fn history(&self) -> Option<HistoryId> {
        self.recording.as_ref().map(|it| it.id)
    }

    pub(crate) fn round(&mut self, turn: &mut Turn<'_>) -> Status {
        match turn.world.fault {
            StoreFault::Away => Status::Busy,
            _ => self.work(turn).unwrap_or(Status::Busy),
        }
    }

    fn work(&mut self, turn: &mut Turn<'_>) -> Option<Status> {
        let server = turn.server;
        self.recording.take_if(|it| {
            let newest = match it.upload {
                Upload::Idle => it.stored,
                Upload::Announced(state) | Upload::Confirmed(state) => state,
            };
            it.lineage != server.lineage || kinship(turn, newest) != Kinship::Continues
        });
        let catalog = turn.world.catalog();
        let tended = match &self.recording {
            Some(recording) => recording.labels.is_empty().then_some(recording.id),
            None => match self.start(turn, &catalog) {
                Ok(tended) => tended,
                Err(status) => return Some(status),
            },
        };
        if let Some(tended) = tended {
            self.tidy(turn, &catalog, tended)?;
        }
        self.label(turn)?;
        let recording = self.recording.as_mut()?;
        let advanced = recording.advance(turn);
        if recording.is_contested {
            let (id, revision) = (recording.id, turn.world.revision(recording.stored));
            // In the product, all attempts to begin a history start at one revision.
            let revision = catalog.history(id).map_or(0, |_| revision);
            let is_blocked = self.conflicts.note(id, revision);
            let event = if is_blocked { "blocked" } else { "overtaken" };
            turn.world.note(event, id);
            self.recording = None;
            return None;
        }
        let catalog = advanced?;
        self.conflicts = Conflicts::default();
        let history = catalog.history(recording.id)?;
        let rivals = catalog.rivals(history);
        if rivals
            .iter()
            .any(|it| describe(turn).may_have_written(it) && !recording.rivals.contains(&it.id))
        {
            self.recording = None;
            return None;
        }
        if !rivals.is_empty() {
            turn.world.note("forked", history.id);
            return Some(Status::Forked(history.id));
        }
        recording.rivals.clear();
        recording
            .care
            .vouches_for(history, turn.world.revision(server.state))
            .then_some(())?;
        check_current(turn.world, &catalog, server, history.id, *turn.keys.start());
        turn.world.note("current", history.id);
        Some(Status::Current)
    }

    fn start(
        &mut self,
        turn: &mut Turn<'_>,
        catalog: &Catalog,
    ) -> Result<Option<HistoryId>, Status> {
        let (cluster, mut known) = (describe(turn), BTreeMap::new());
        let head = |world: &World, id| catalog.history(id).map(|it| world.head(it));
        let mut plan = loop {
            match catalog.start(&cluster, &known) {
                Start::Compare(id) => {
                    let head = head(turn.world, id).ok_or(Status::Busy)?;
                    let is_blocked = (self.conflicts.blocked())
                        .any(|(of, revision)| of == id && revision >= turn.world.revision(head));
                    let kinship = match kinship(turn, head) {
                        Kinship::Continues if is_blocked => Kinship::Skips,
                        other => other,
                    };
                    known.insert(id, kinship);
                }
                Start::Write(plan) => break plan,
                Start::Refuse(other) | Start::WrongOwner(other) => {
                    turn.world.note("refused", other);
                    return Err(Status::Refused);
                }
            }
        };
        if catalog.history(plan.id).is_none()
            && self.conflicts.blocked().any(|(id, _)| id == plan.id)
        {
            let abandon = |world: &mut World| _ = world.labels.insert((plan.id, Label::ABANDONED));
            turn.world.upload(abandon);
            return Err(Status::Busy);
        }
        turn.world.note("started", (&plan, &cluster, &known));
        let (world, server) = (&mut *turn.world, turn.server);
        if catalog.directory(plan.id).is_none() {
            // The number of a history of which nothing is left may be used again.
            world.writers.remove(&plan.id);
        }
        let is_recorded = |wanted| {
            catalog.histories.iter().any(|it| {
                it.id.cluster_id == server.id
                    && world.writers[&it.id].owner == server.owner
                    && it.has_begun()
                    && world.has(world.head(it), wanted)
            })
        };
        if world
            .wanted
            .iter()
            .any(|&it| world.has(server.state, it) && !is_recorded(it))
        {
            world.give_up(server.owner.as_ref());
        }
        let (head, token) = (head(world, plan.id), world.rng.u64(..));
        self.recording = Some(Recording {
            id: plan.id,
            lineage: server.lineage,
            deferred_links: plan.defer_links(head.map_or(0, |it| world.revision(it))),
            labels: plan.labels.into(),
            stored: head.unwrap_or(server.state),
            standing: head.map_or(Standing::beginning(token), |it| {
                Standing::continuing(token, world.revision(it), None)
            }),
            upload: Upload::Idle,
            is_contested: false,
            care: Care::default(),
            rivals: catalog
                .candidates(server.owner.as_ref())
                .into_iter()
                .map(|it| it.id)
                .collect(),
        });
        Ok(plan.tended)
    }

    fn label(&mut self, turn: &mut Turn<'_>) -> Option<()> {
        let recording = self.recording.as_mut()?;
        while let Some(label) = recording.labels.front() {
            turn.request()?;
            let written = turn.world.upload(|world| {
                world.labels.insert((recording.id, label.clone()));
            });
            let is_contested = matches!(label, Label::Claim(_))
                && !turn.world.catalog().is_sole_claim(recording.id, label);
            if is_contested {
                turn.world.note("contested", recording.id);
            }
            if written.is_none() || is_contested {
                self.recording = None;
                return None;
            }
            recording.labels.pop_front();
        }
        Some(())
    }

    fn tidy(&mut self, turn: &mut Turn<'_>, catalog: &Catalog, tended: HistoryId) -> Option<()> {
        let last = catalog.last_stored_at();
        self.store_time.take_if(|(known, _)| *known != last);
        let (_, since) = *self.store_time.get_or_insert((last, turn.world.time));
        if turn.world.fault == StoreFault::WriteOnce {
            return Some(());
        }
        let retention = Retention {
            period: Duration::from_secs(RETENTION.unsigned_abs()),
            base_interval: BASE_INTERVAL,
            unchanged_for: Duration::from_secs((turn.world.time - since).unsigned_abs()),
        };
        for name in catalog.expired(tended, &self.recording.as_ref()?.care, retention) {
            turn.request()?;
            check_deletion(turn.world, turn.server, name);
            turn.world.objects.remove(&name);
            let event = match name.kind {
                Kind::Base { .. } if name.history != tended => "a base before a gap expired",
                Kind::Base { .. } => "a base expired",
                _ => "deleted",
            };
            turn.world.note(event, format_args!("{name}"));
        }
        for intent in catalog
            .history(tended)
            .into_iter()
            .flat_map(History::superseded_intents)
        {
            turn.world.labels.remove(&(tended, Label::Intent(intent)));
        }
        for vacant in catalog.expired_directories(tended) {
            for label in vacant.labels.iter().rev() {
                turn.request()?;
                turn.world.labels.remove(&(vacant.id, label.clone()));
            }
        }
        Some(())
    }
}

impl Recording {
    /// Stores the changes, does what is due, and returns a new listing.
    fn advance(&mut self, turn: &mut Turn<'_>) -> Option<Catalog> {
        self.store_changes(turn)?;
        let revision = turn.world.revision(self.stored);
        let mut has_point = false;
        loop {
            let (catalog, now) = (turn.world.catalog(), turn.world.now());
            let blank = History::new(self.id, now);
            let history = catalog.history(self.id).unwrap_or(&blank);
            let verified = |base: Name| Kind::Verified {
                base: base.kind.revision().unwrap_or(0),
                revision,
            };
            self.care.retain(history);
            match self.care.due(history, revision, BASE_INTERVAL) {
                Some(Work::Base) => {
                    let base = turn.put(self.id, Kind::Base { revision }, now)?;
                    self.care.note_read(base, true);
                    turn.put(self.id, verified(base), now)?;
                }
                Some(Work::Read(base)) => {
                    match turn.world.read(history, base, revision, *turn.keys.start()) {
                        Ok(_) => self.care.note_read(
                            base.name,
                            turn.world.objects[&base.name].key == *turn.keys.end(),
                        ),
                        Err(name) => {
                            turn.world.note("unreadable", name.history);
                            self.care.condemn(base.name, String::new());
                        }
                    }
                }
                Some(Work::Verify(base)) => {
                    turn.put(self.id, verified(base.name), now.max(base.name.time))?;
                }
                None if has_point => return Some(catalog),
                None => {}
            }
            if !std::mem::replace(&mut has_point, true) {
                turn.put(self.id, Kind::Point { revision }, now)?;
            }
        }
    }

    /// Finishes an interrupted upload, and then announces and stores the cluster's present state.
    fn store_changes(&mut self, turn: &mut Turn<'_>) -> Option<()> {
        let mut is_present = false;
        loop {
            self.upload = match self.upload {
                Upload::Idle if is_present => return Some(()),
                Upload::Idle => {
                    is_present = true;
                    if let Some(intent) = self.intent(turn.world, turn.server.state) {
                        turn.request()?;
                        let label = (self.id, Label::Intent(intent));
                        turn.world.upload(|world| _ = world.labels.insert(label))?;
                    }
                    Upload::Announced(turn.server.state)
                }
                Upload::Announced(state) => {
                    turn.request()?;
                    self.review(turn, state)?
                }
                Upload::Confirmed(state) => {
                    if state != self.stored {
                        let changes = Kind::Changes {
                            first: turn.world.revision(self.stored) + 1,
                            last: turn.world.revision(state),
                        };
                        turn.put_state(self.id, changes, turn.world.now(), state)?;
                        self.stored = state;
                    }
                    let stored = turn.world.revision(self.stored);
                    let is_due = |it: &Link| self.standing.may_link(it.revision, stored);
                    while let Some(at) = self.deferred_links.iter().position(is_due) {
                        turn.request()?;
                        let label = (self.id, Label::Link(self.deferred_links[at]));
                        turn.world.upload(|world| _ = world.labels.insert(label))?;
                        self.deferred_links.remove(at);
                    }
                    Upload::Idle
                }
            };
        }
    }

    /// A state identifies all writes before it, as a fingerprint does.
    fn intent(&self, world: &World, state: State) -> Option<Intent> {
        (self.standing).intent(Subject::Keys, world.revision(state), state as u64)
    }

    fn review(&mut self, turn: &mut Turn<'_>, state: State) -> Option<Upload> {
        let (world, id) = (&mut *turn.world, self.id);
        let own = self.intent(world, state);
        let listed = Vec::from_iter(world.labels.iter().filter_map(|label| match *label {
            (of, Label::Intent(intent)) if of == id => Some(intent),
            _ => None,
        }));
        let Some(others) = self.standing.review(&listed) else {
            self.upload = Upload::Idle;
            return None;
        };
        // A process knows only the revisions that it has followed.
        let is_shared = |it: &Intent| {
            it.position >= world.revision(self.stored)
                && world.back_to(turn.server.state, it.position) as u64 == it.digest
        };
        if !others.iter().all(is_shared) {
            if let Some(own) = own.filter(|_| world.fault == StoreFault::None) {
                world.labels.remove(&(id, Label::Intent(own)));
            }
            self.is_contested = true;
            return None;
        }
        if let Some(own) = own {
            self.standing.confirm(own);
        }
        Some(Upload::Confirmed(state))
    }
}

impl Turn<'_> {
    fn request(&mut self) -> Option<()> {
        self.requests = self.requests.checked_sub(1)?;
        Some(())
    }

    pub(crate) fn put(&mut self, history: HistoryId, kind: Kind, time: Timestamp) -> Option<Name> {
        self.put_state(history, kind, time, self.server.state)
    }

    fn put_state(
        &mut self,
        history: HistoryId,
        kind: Kind,
        time: Timestamp,
        state: State,
    ) -> Option<Name> {
        self.request()?;
        let name = Name {
            history,
            kind,
            time,
            is_encrypted: true,
        };
        self.world.upload(|world| {
            check_append(world, self.server, name, state);
            world.insert(name, state, *self.keys.end());
        })?;
        Some(name)
    }
}

fn describe(turn: &Turn<'_>) -> Cluster {
    let server = turn.server;
    Cluster {
        id: server.id,
        lineage: server.lineage,
        revision: turn.world.revision(server.state),
        raise: server.import.or(Some(Raise {
            from: None,
            to: server.compacted,
        })),
        owner: server.owner.clone(),
    }
}

fn kinship(turn: &Turn<'_>, head: State) -> Kinship {
    match turn.world.has(turn.server.state, head) {
        false => Kinship::Differs,
        true if turn.server.compacted > turn.world.revision(head) => Kinship::Skips,
        true => Kinship::Continues,
    }
}
