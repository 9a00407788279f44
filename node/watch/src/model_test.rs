//! Random histories, compactions and slow readers, compared with a naive model: a list of all events, in
//! which each watcher's events are searched. The seeds are fixed. A failure prints its seed.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fastrand::Rng;
use raftery_store::{Event, KeyRange, KeyValue};

use crate::*;

/// Revisions with more events than this are left to the history.
const LARGE_REVISION_EVENTS: usize = 4;
const STREAMS: u64 = 4;
const INTERVAL: Duration = Duration::from_secs(10);

/// A watcher as its client sees it.
#[derive(Debug)]
struct Client {
    request: WatchRequest,
    /// The first revision of which it may lack events.
    next: i64,
}

/// What happened in all runs. A run in which something never happens proves little.
#[derive(Debug, Default)]
struct Stats {
    events: usize,
    compacted: usize,
    without_room: usize,
    caught_up: usize,
    large: usize,
    progress: usize,
    refused: usize,
}

struct World {
    random: Rng,
    /// All events, in order.
    history: Vec<Arc<Event>>,
    revision: i64,
    compact_revision: i64,
    watchers: Watchers,
    /// Unread responses.
    queues: BTreeMap<StreamId, VecDeque<WatchResponse>>,
    /// Requests that the server hasn't answered yet.
    requests: BTreeMap<StreamId, VecDeque<WatchRequest>>,
    clients: BTreeMap<(StreamId, i64), Client>,
    reading: Vec<(CatchUp, HistoryPart)>,
    next_stream: u64,
    now: Instant,
    stats: Stats,
}

fn is_wanted(request: &WatchRequest, event: &Event) -> bool {
    let options = request.options;
    let is_omitted = if event.is_delete {
        options.no_delete
    } else {
        options.no_put
    };
    request.range.contains(&event.kv.key) && !is_omitted
}

impl World {
    fn new(seed: u64, stats: Stats) -> Self {
        Self {
            random: Rng::with_seed(seed),
            history: Vec::new(),
            revision: 1,
            compact_revision: -1,
            watchers: Watchers::default(),
            queues: BTreeMap::new(),
            requests: BTreeMap::new(),
            clients: BTreeMap::new(),
            reading: Vec::new(),
            next_stream: 0,
            now: Instant::now(),
            stats,
        }
    }

    fn key(&mut self) -> Bytes {
        Bytes::copy_from_slice(&[b'a' + self.random.u8(0..6)])
    }

    fn write(&mut self) {
        self.revision += 1;
        let is_large = self.random.u8(0..8) == 0;
        for _ in 0..self.random.usize(1..if is_large { 9 } else { 3 }) {
            let kv = KeyValue {
                key: self.key(),
                mod_revision: self.revision,
                ..KeyValue::default()
            };
            self.history.push(Arc::new(Event {
                is_delete: self.random.bool(),
                kv,
                prev_kv: None,
            }));
        }
    }

    fn between(&self, first: i64, next: i64) -> impl Iterator<Item = &Arc<Event>> {
        let place = |revision: i64| {
            let is_before = |event: &Arc<Event>| event.kv.mod_revision < revision;
            self.history.partition_point(is_before)
        };
        let (start, end) = (place(first), place(next));
        self.history[start.min(end)..end].iter()
    }

    fn stream(&mut self) -> StreamId {
        if (self.queues.len() as u64) < STREAMS {
            self.next_stream += 1;
            let id = StreamId(self.next_stream);
            self.watchers.open(id, INTERVAL);
            self.queues.insert(id, VecDeque::new());
            self.requests.insert(id, VecDeque::new());
        }
        let ids: Vec<_> = self.queues.keys().copied().collect();
        self.random.choice(ids).unwrap()
    }

    fn create(&mut self) {
        let stream = self.stream();
        let end = [&b""[..], b"\0", b"c", b"e"][self.random.usize(0..4)];
        let request = WatchRequest {
            watch_id: self.random.i64(0..6),
            range: KeyRange::from_etcd(self.key(), Bytes::from_static(end)),
            start_revision: match self.random.u8(0..3) {
                0 => 0,
                _ => self.random.i64(-1..self.revision + 4),
            },
            options: WatchOptions {
                no_put: self.random.u8(0..6) == 0,
                no_delete: self.random.u8(0..6) == 0,
                progress_notify: self.random.bool(),
                ..WatchOptions::default()
            },
        };
        let response = self
            .watchers
            .create(stream, &request, self.revision, self.now);
        self.queues
            .get_mut(&stream)
            .unwrap()
            .push_back(response.unwrap());
        self.requests.get_mut(&stream).unwrap().push_back(request);
    }

    fn cancel(&mut self) {
        let stream = self.stream();
        let id = self.random.i64(0..8);
        let response = self.watchers.cancel(stream, id, self.revision);
        self.queues.get_mut(&stream).unwrap().extend(response);
    }

    fn close(&mut self) {
        let stream = self.stream();
        self.watchers.close(stream);
        self.queues.remove(&stream);
        self.requests.remove(&stream);
        self.clients.retain(|(id, _), _| *id != stream);
    }

    /// Calls `run` with the watchers and a function that sends responses as long as there is room.
    fn with_queues(
        &mut self,
        room: usize,
        run: impl FnOnce(&mut Watchers, &mut dyn FnMut(StreamId, WatchResponse) -> bool),
    ) {
        let (queues, refused) = (&mut self.queues, &mut self.stats.without_room);
        run(&mut self.watchers, &mut |stream, response| {
            let queue = queues.get_mut(&stream).unwrap();
            let has_room = queue.len() < room;
            if has_room {
                queue.push_back(response);
            } else {
                *refused += 1;
            }
            has_room
        });
    }

    /// Passes some of the newest revisions to the watchers that are up to date.
    fn follow(&mut self) {
        let Some(first) = self.watchers.next_revision() else {
            return;
        };
        if first < self.compact_revision {
            let compacted = self.compact_revision;
            self.with_queues(usize::MAX, |watchers, send| {
                watchers.on_compacted(compacted, |id, response| {
                    send(id, response);
                });
            });
            return;
        }
        let mut next = (first + self.random.i64(1..4)).min(self.revision + 1);
        if self.between(first, first + 1).count() > LARGE_REVISION_EVENTS {
            let events: Vec<_> = self.between(first, first + 1).cloned().collect();
            for event in events {
                self.watchers.leave_to_history(&event.kv.key, first);
            }
            self.stats.large += 1;
            next = first + 1;
        }
        let wanted = self.between(first, next);
        let wanted = wanted.filter(|event| self.watchers.is_watched(&event.kv.key));
        let events: Vec<_> = wanted.cloned().collect();
        if self.watchers.next_revision().is_some() {
            self.with_queues(6, |watchers, send| {
                watchers.on_new_events(&events, next, send);
            });
        }
    }

    /// Reads a part of the history for lagging watchers.
    fn read_history(&mut self) {
        let Some(catch_up) = self.watchers.next_catch_up() else {
            return;
        };
        let from = catch_up.from();
        let next = (from + self.random.i64(1..10)).min(self.revision + 1);
        let wanted = self.between(from, next);
        let ranges = catch_up.ranges();
        let wanted = wanted.filter(|event| ranges.iter().any(|it| it.contains(&event.kv.key)));
        let wanted = wanted.filter(|event| catch_up.is_watched(&event.kv.key));
        let events: Vec<_> = wanted.cloned().collect();
        let part = if from < self.compact_revision {
            HistoryPart::Compacted {
                compact_revision: self.compact_revision,
            }
        } else {
            HistoryPart::Events {
                events: catch_up.sort(&events),
                next,
            }
        };
        self.reading.push((catch_up, part));
    }

    fn finish_reading(&mut self) {
        if self.reading.is_empty() {
            return;
        }
        let at = self.random.usize(0..self.reading.len());
        let (catch_up, part) = self.reading.swap_remove(at);
        let Some(queue) = self.queues.get_mut(&catch_up.stream()) else {
            return;
        };
        let lagging = self.watchers.counts().lagging;
        self.watchers
            .on_history(&catch_up, part, self.revision, |response| {
                queue.push_back(response);
            });
        self.stats.caught_up += lagging - self.watchers.counts().lagging;
    }

    fn request_progress(&mut self) {
        let (stream, revision) = (self.stream(), self.revision);
        self.with_queues(6, |watchers, send| {
            watchers.request_progress(stream, revision, send);
        });
    }

    fn notify(&mut self) {
        self.now += INTERVAL / 3;
        let now = self.now;
        self.with_queues(6, |watchers, send| watchers.notify_progress(now, send));
    }

    /// A client reads a response.
    fn read_response(&mut self, stream: StreamId) -> bool {
        let Some(response) = self.queues.get_mut(&stream).unwrap().pop_front() else {
            return false;
        };
        let WatchResponse {
            watch_id, revision, ..
        } = response;
        let id = (stream, watch_id);
        match response.content {
            WatchContent::Created => {
                let requests = self.requests.get_mut(&stream).unwrap();
                let request = requests.pop_front().unwrap();
                assert!(request.watch_id == 0 || request.watch_id == watch_id);
                let next = match request.start_revision {
                    0 => revision + 1,
                    start => start,
                };
                let replaced = self.clients.insert(id, Client { request, next });
                assert!(replaced.is_none(), "{id:?} is in use");
            }
            WatchContent::Refused(_) => {
                assert_eq!(watch_id, NO_WATCH_ID);
                self.requests.get_mut(&stream).unwrap().pop_front();
                self.stats.refused += 1;
            }
            WatchContent::Events(list, _) => {
                let client = &self.clients[&id];
                let expected = self.between(client.next, revision + 1);
                let expected = expected.filter(|event| is_wanted(&client.request, event));
                assert!(expected.eq(list.events()), "{client:?} got {list:?}");
                self.stats.events += list.events().len();
                self.clients.get_mut(&id).unwrap().next = revision + 1;
            }
            WatchContent::Progress => {
                self.stats.progress += 1;
                let ids: Vec<_> = self.clients.keys().copied().collect();
                for other in ids {
                    if other == id || (watch_id == NO_WATCH_ID && other.0 == stream) {
                        self.check_complete(other, revision);
                    }
                }
            }
            // Compacted watchers also end this way if they are cancelled later.
            WatchContent::Cancelled => drop(self.clients.remove(&id)),
            WatchContent::Compacted { compact_revision } => {
                assert!(self.clients[&id].next < compact_revision);
                // It gets nothing from now on.
                self.clients.get_mut(&id).unwrap().next = i64::MAX;
                self.stats.compacted += 1;
            }
            WatchContent::Fragment(..) | WatchContent::TooLarge { .. } => {
                unreachable!("no revision is too large")
            }
        }
        true
    }

    /// Checks that a client has got everything up to `revision`.
    fn check_complete(&mut self, id: (StreamId, i64), revision: i64) {
        let client = &self.clients[&id];
        let is_missing = |event: &&Arc<Event>| is_wanted(&client.request, event);
        let missing = self.between(client.next, revision + 1).find(is_missing);
        assert!(missing.is_none(), "{client:?} lacks {missing:?}");
        let client = self.clients.get_mut(&id).unwrap();
        client.next = client.next.max(revision + 1);
    }

    fn step(&mut self) {
        match self.random.u8(0..40) {
            0..8 => self.write(),
            8..16 => self.follow(),
            16..19 => self.create(),
            19 => self.cancel(),
            20 if self.random.u8(0..8) == 0 => self.close(),
            21..25 => self.read_history(),
            25..29 => self.finish_reading(),
            29 => self.request_progress(),
            30 => self.notify(),
            31 if self.random.u8(0..4) == 0 => {
                let oldest = self.compact_revision.max(self.revision - 12);
                self.compact_revision = self.random.i64(oldest..=self.revision);
            }
            _ => {
                let stream = self.stream();
                self.read_response(stream);
            }
        }
    }

    /// Lets all watchers read everything, and checks that nothing is missing.
    fn finish(&mut self) {
        for _ in 0..500 {
            self.follow();
            self.read_history();
            self.finish_reading();
            let ids: Vec<_> = self.queues.keys().copied().collect();
            for id in ids {
                while self.read_response(id) {}
            }
        }
        assert_eq!(self.watchers.counts().lagging, 0);
        let ids: Vec<_> = self.clients.keys().copied().collect();
        assert_eq!(self.watchers.counts().watchers, ids.len());
        for id in ids {
            self.check_complete(id, self.revision);
        }
    }
}

#[test]
fn every_watcher_gets_each_event_once_or_learns_what_was_compacted() {
    let mut stats = Stats::default();
    for seed in 0..300 {
        println!("seed {seed}");
        let mut world = World::new(seed, stats);
        for _ in 0..1_500 {
            world.step();
        }
        world.finish();
        stats = world.stats;
    }
    let counts = [
        stats.events,
        stats.compacted,
        stats.without_room,
        stats.caught_up,
        stats.large,
        stats.progress,
        stats.refused,
    ];
    assert!(counts.iter().all(|count| *count > 300), "{stats:?}");
}
