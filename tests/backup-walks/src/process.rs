//! `raftery backup run`, as a sequence of requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use jiff::Timestamp;
use raftery_catalog::name::{HistoryId, Kind, Name};
use raftery_catalog::{
    Care, Catalog, Cluster, History, Kinship, Label, Raise, Retention, Start, Work,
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
}

struct Recording {
    id: HistoryId,
    lineage: Option<u64>,
    labels: VecDeque<Label>,
    stored: State,
    care: Care,
    rivals: BTreeSet<HistoryId>,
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
            it.lineage != server.lineage || kinship(turn, it.stored) != Kinship::Continues
        });
        let catalog = turn.world.catalog();
        // Rounds are hours apart. After such a lapse, a process looks whether another one has gone ahead.
        self.recording.take_if(|it| {
            catalog
                .history(it.id)
                .is_some_and(|of| of.highest_revision() > turn.world.revision(it.stored))
        });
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
        let catalog = recording.advance(turn)?;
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
        let plan = loop {
            match catalog.start(&cluster, &known) {
                Start::Compare(id) => {
                    known.insert(id, kinship(turn, head(turn.world, id).ok_or(Status::Busy)?));
                }
                Start::Write(plan) => break plan,
                Start::Refuse(other) | Start::WrongOwner(other) => {
                    turn.world.note("refused", other);
                    return Err(Status::Refused);
                }
            }
        };
        turn.world.note("started", (&plan, &cluster, &known));
        let (world, server) = (&mut *turn.world, turn.server);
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
        let differs =
            |it: &&History| !matches!(known.get(&it.id), Some(Kinship::Continues | Kinship::Skips));
        self.recording = Some(Recording {
            id: plan.id,
            lineage: server.lineage,
            labels: plan.labels.into(),
            stored: head(world, plan.id).unwrap_or(server.state),
            care: Care::default(),
            rivals: catalog
                .candidates(server.owner.as_ref())
                .into_iter()
                .filter(differs)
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
        let (state, now) = (turn.server.state, turn.world.now());
        let revision = turn.world.revision(state);
        if self.stored != state {
            turn.put(
                self.id,
                Kind::Changes {
                    first: turn.world.revision(self.stored) + 1,
                    last: revision,
                },
                now,
            )?;
            self.stored = state;
        }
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
}

impl Turn<'_> {
    fn request(&mut self) -> Option<()> {
        self.requests = self.requests.checked_sub(1)?;
        Some(())
    }

    pub(crate) fn put(&mut self, history: HistoryId, kind: Kind, time: Timestamp) -> Option<Name> {
        self.request()?;
        let name = Name {
            history,
            kind,
            time,
            is_encrypted: true,
        };
        self.world.upload(|world| {
            check_append(world, self.server, name, self.server.state);
            world.insert(name, self.server.state, *self.keys.end());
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
