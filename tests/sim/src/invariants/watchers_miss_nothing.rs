//! Watchers get each committed write of their keys once, in the order of revisions, with the previous value. No
//! response claims more progress than they have made.
//!
//! Each member has the product's [`Watchers`] and two clients, which follow it through restarts, snapshots and
//! compactions. Their streams often have no room, so that they also read the history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fastrand::Rng;
use raftery_fs::MemFs;
use raftery_raft::MemberId;
use raftery_store::{Event, HistoryPosition, KeyRange, Store};
use raftery_watch::{HistoryPart, StreamId, WatchContent, WatchRequest, WatchResponse, Watchers};

use super::{Invariant, Observation};
use crate::key::Key;
use crate::model::Model;

/// The revision of the first write.
const FIRST_REVISION: i64 = 2;
/// The number of writes that are read at once, unless a single revision has more.
const VISITS_MAX: usize = 10;
/// The key that the client of each stream watches; `None` for all keys.
const WATCHED: [Option<Key>; 2] = [None, Some(Key(0))];
const WATCH_ID: i64 = 1;

type Responses = Vec<(StreamId, WatchResponse)>;

#[derive(Debug)]
pub(super) struct WatchersMissNothing {
    model: Model,
    members: BTreeMap<MemberId, Watching>,
}

impl Default for WatchersMissNothing {
    fn default() -> Self {
        Self {
            model: Model::new(),
            members: BTreeMap::new(),
        }
    }
}

impl Invariant for WatchersMissNothing {
    fn name(&self) -> &'static str {
        "watchers miss nothing"
    }

    fn observe(&mut self, observation: &Observation<'_>) -> Result<(), String> {
        let (member, state, must_finish) = match observation {
            Observation::Applied { entries, .. } => {
                entries.iter().for_each(|entry| self.model.apply(entry));
                return Ok(());
            }
            Observation::Started { member, .. } => {
                if let Some(watching) = self.members.get_mut(member) {
                    watching.watchers = Watchers::default();
                }
                return Ok(());
            }
            Observation::Advanced { member, state } => (*member, state, false),
            Observation::State { member, state } => (*member, state, true),
            _ => return Ok(()),
        };
        let watching = self.members.entry(member).or_insert_with(|| Watching {
            watchers: Watchers::default(),
            next: [FIRST_REVISION; WATCHED.len()],
            rng: Rng::with_seed(member.0),
        });
        let followed = watching.follow(&self.model, &state.store, must_finish);
        followed.map_err(|what| format!("{member}: {what}"))
    }
}

/// The watchers of one member, and their clients.
#[derive(Debug)]
struct Watching {
    watchers: Watchers,
    /// The next revision of each client. After a crash, the store may lack revisions that a client knows.
    next: [i64; WATCHED.len()],
    rng: Rng,
}

impl Watching {
    /// Lets the watchers work. If they `must_finish`, their clients must get everything that the store has.
    fn follow(
        &mut self,
        model: &Model,
        store: &Store<MemFs>,
        must_finish: bool,
    ) -> Result<(), String> {
        if self.watchers.counts().streams == 0 {
            for stream in streams() {
                self.watchers.open(stream, Duration::MAX);
                self.watch(stream, store);
            }
        }
        loop {
            let responses = self.work(store, must_finish)?;
            for (stream, response) in responses {
                self.receive(model, store, stream, &response)?;
            }
            let is_behind =
                (self.watchers.next_revision()).is_some_and(|next| next <= store.revision());
            if !must_finish {
                return Ok(());
            } else if !is_behind && self.watchers.counts().lagging == 0 {
                break;
            }
        }
        match self.next.iter().find(|next| **next <= store.revision()) {
            Some(next) => Err(format!(
                "a watcher that is up to date has not got revision {next}"
            )),
            None => Ok(()),
        }
    }

    fn watch(&mut self, stream: StreamId, store: &Store<MemFs>) {
        let place = stream.0 as usize;
        let all = || KeyRange::From(Bytes::from_static(&[0]));
        let range = WATCHED[place].map_or_else(all, |key| KeyRange::Key(key.name()));
        let request = WatchRequest {
            watch_id: WATCH_ID,
            ..WatchRequest::new(range, self.next[place])
        };
        // The time matters only for periodic notifications, which no client requests.
        (self.watchers).create(stream, &request, store.revision(), Instant::now());
    }

    /// Does one round of the work of the server's watch task.
    fn work(&mut self, store: &Store<MemFs>, has_room: bool) -> Result<Responses, String> {
        let (watchers, applied) = (&mut self.watchers, store.revision());
        let compact_revision = store.compact_revision();
        let mut responses = Responses::new();
        if let Some(first) = watchers.next_revision().filter(|first| *first <= applied) {
            match read(store, first, |key| watchers.is_watched(key))? {
                Some((events, next)) => {
                    watchers.on_new_events(&events, next, |stream, response| {
                        let fits = has_room || self.rng.u8(0..8) > 0;
                        responses.extend(fits.then_some((stream, response)));
                        fits
                    });
                }
                None => watchers.on_compacted(compact_revision, |stream, response| {
                    responses.push((stream, response));
                }),
            }
        }
        if (has_room || self.rng.u8(0..4) == 0)
            && let Some(catch_up) = watchers.next_catch_up()
        {
            let part = if catch_up.from() < compact_revision {
                HistoryPart::Compacted { compact_revision }
            } else {
                let found = read(store, catch_up.from(), |key| catch_up.is_watched(key))?;
                let (events, next) = found.ok_or("a revision is missing, but not compacted")?;
                let events = catch_up.sort(&events);
                HistoryPart::Events { events, next }
            };
            watchers.on_history(&catch_up, part, applied, |response| {
                responses.push((catch_up.stream(), response));
            });
        }
        for stream in streams() {
            watchers.request_progress(stream, applied, |stream, response| {
                responses.push((stream, response));
                true
            });
        }
        Ok(responses)
    }

    /// Checks a response as the stream's client.
    fn receive(
        &mut self,
        model: &Model,
        store: &Store<MemFs>,
        stream: StreamId,
        response: &WatchResponse,
    ) -> Result<(), String> {
        let (place, compacted) = (stream.0 as usize, store.compact_revision());
        let next = self.next[place];
        let found: &[Arc<Event>] = match &response.content {
            WatchContent::Events(list, _) => list.events(),
            WatchContent::Progress => &[],
            WatchContent::Compacted { compact_revision }
                if next < compacted && *compact_revision == compacted =>
            {
                self.next[place] = compacted;
                self.watchers.cancel(stream, WATCH_ID, store.revision());
                self.watch(stream, store);
                return Ok(());
            }
            other => return Err(format!("the watcher at revision {next} gets {other:?}")),
        };
        let is_watched =
            |event: &Event| WATCHED[place].is_none_or(|key| event.kv.key == key.name());
        let events = (next..=response.revision).flat_map(|revision| model.events(revision));
        let mut expected = events.filter(is_watched);
        for found in found {
            let mut right = expected
                .next()
                .ok_or_else(|| format!("{} is not due", short(found)))?;
            if right.kv.mod_revision <= compacted && found.prev_kv.is_none() {
                right.prev_kv = None;
            }
            if **found != right {
                return Err(format!("got {}, expected {}", short(found), short(&right)));
            }
        }
        if let Some(missed) = expected.next() {
            return Err(format!("{} is missing", short(&missed)));
        }
        self.next[place] = next.max(response.revision + 1);
        Ok(())
    }
}

fn streams() -> impl Iterator<Item = StreamId> {
    (0..WATCHED.len() as u64).map(StreamId)
}

type Events = Vec<Arc<Event>>;

/// Returns the events of some whole revisions from `first` on, and the next revision; `None` if they are compacted.
fn read(
    store: &Store<MemFs>,
    first: i64,
    is_watched: impl Fn(&[u8]) -> bool,
) -> Result<Option<(Events, i64)>, String> {
    let (mut events, mut next) = (Vec::new(), HistoryPosition::start_of(first));
    loop {
        let Ok(located) = store.locate_events(next, VISITS_MAX, &is_watched) else {
            return Ok(None);
        };
        for event in &located.events {
            events.push(Arc::new(
                event.read(true).map_err(|error| error.to_string())?,
            ));
        }
        next = located.next;
        if !next.is_inside_revision() {
            return Ok(Some((events, next.revision())));
        }
    }
}

/// Describes an event without its values.
fn short(event: &Event) -> String {
    let Event {
        is_delete,
        kv,
        prev_kv,
    } = event;
    let key = String::from_utf8_lossy(&kv.key);
    let kind = if *is_delete { "delete" } else { "put" };
    let previous = prev_kv.as_ref().map(|kv| kv.mod_revision);
    format!(
        "{kind} {key} at {}, previously {previous:?}",
        kv.mod_revision
    )
}
