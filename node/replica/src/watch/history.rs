//! Reads the history for lagging watchers, in parts of limited size.

use std::sync::Arc;

use raftery_fs::RealFs;
use raftery_store::{
    Event, EventSearch, HistoryPosition, LocatedEvent, LocatedEvents, StoreError, StoreIoError,
};
use raftery_watch::{CatchUp, EventList, HistoryPart, encoded_bytes_max, event_bytes};

use super::disk_pace::DiskPace;
use super::queue::{BLOCK_BYTES, EVENT_COPIES, Room};
use crate::data::state_lock::{self, State, StateLock};
use crate::limits::answers::AnswerBudget;
use crate::limits::memory::MemoryUse;
use crate::limits::pool::{Held, Pool};
use crate::metrics::Metrics;
use crate::repair_wait::RepairWait;
use crate::request_threads;
use crate::shared_status::SharedStatus;

/// How many writes may be visited on the thread that also sends heartbeats. Each may need the disk.
const FIRST_STEP_VISITS: usize = 100;
/// How many writes each further step visits while the state is locked.
const STEP_VISITS: usize = 500;
/// A part of the history ends after so many bytes of events, with a whole revision unless it is a fragment.
const PART_BYTES: usize = 256 << 10;
/// A larger revision is read in fragments for the watchers that allow them. A smaller one is read once for all
/// watchers of a stream, and no compaction can interrupt it on its way to the client.
const WHOLE_BYTES_MAX: u64 = 16 << 20;
/// How many parts are read at the same time on threads of their own.
const THREADS_MAX: u64 = 8;

#[derive(Debug)]
pub(super) struct HistoryReader {
    state: Arc<StateLock>,
    shared: Arc<SharedStatus>,
    answers: Arc<AnswerBudget>,
    pace: Arc<DiskPace>,
    threads: Arc<Pool>,
    /// The memory for unread events.
    pub(super) memory: Arc<Pool>,
}

#[derive(Debug)]
pub(super) struct ReadPart {
    pub(super) part: HistoryPart,
    /// The memory of a large part. It must be held until the client has read the part.
    pub(super) memory: Option<Held>,
}

/// The result of one attempt to read a part.
enum Attempt {
    Read(ReadPart),
    /// The part needs at least so much memory, which isn't available at the moment.
    NoMemory(u64),
    ClientLeft,
}

impl Attempt {
    fn without_events(part: HistoryPart) -> Self {
        Self::Read(ReadPart { part, memory: None })
    }
}

/// The events that were read so far, in order.
struct Part {
    events: Vec<Arc<Event>>,
    bytes: usize,
    encoded_bytes: usize,
    next: HistoryPosition,
    /// The reserved memory and its size.
    memory: Option<(u64, Held)>,
}

/// The events that a step has found, and the newest revision.
type Step = (LocatedEvents<RealFs>, i64);

impl HistoryReader {
    pub(super) fn new(
        state: Arc<StateLock>,
        shared: Arc<SharedStatus>,
        answers: Arc<AnswerBudget>,
        pace: Arc<DiskPace>,
        metrics: &Metrics,
    ) -> Self {
        Self {
            memory: answers.clients.pool(MemoryUse::WatchEvents),
            state,
            shared,
            answers,
            pace,
            threads: Arc::new(Pool::in_turns("history_threads", THREADS_MAX, metrics)),
        }
    }

    /// Returns the size from which on a revision is read in fragments for the watchers that allow them.
    fn whole_bytes_max(&self) -> u64 {
        let mut bytes_max = self.answers.response_bytes_max();
        if self.answers.clients.is_limited() {
            bytes_max = bytes_max.min(self.memory.counted_max() / EVENT_COPIES as u64);
        }
        (bytes_max / 2).clamp(PART_BYTES as u64, WHOLE_BYTES_MAX)
    }

    /// Returns true if a part may be sent as one response. One that holds the whole pool is the only one that does, so
    /// it may also use half of the free memory.
    fn fits(&self, part: &Part) -> bool {
        let clients = &self.answers.clients;
        let memory_max = || self.memory.counted_max() + clients.free_bytes() / 2;
        part.encoded_bytes as u64 <= self.answers.response_bytes_max()
            && (!clients.is_limited() || part.memory_bytes() <= memory_max())
    }

    /// Reads the part that `catch_up` needs, and waits for memory as long as that takes. Returns `None` if the
    /// client has left or the node is stopping.
    pub(super) async fn read(
        self: &Arc<Self>,
        mut catch_up: CatchUp,
        room: &Arc<Room>,
    ) -> Option<(CatchUp, Result<ReadPart, StoreIoError>)> {
        let (mut wait, mut may_wait) = (RepairWait::default(), true);
        loop {
            let read;
            (catch_up, read) = self.read_once(catch_up, room, may_wait).await?;
            if !may_wait || !read.as_ref().is_err_and(StoreIoError::is_damage) {
                return Some((catch_up, read));
            }
            may_wait = wait.goes_on(&self.shared);
            if may_wait {
                self.shared.store.changed().await;
            }
        }
    }

    async fn read_once(
        self: &Arc<Self>,
        mut catch_up: CatchUp,
        room: &Arc<Room>,
        may_wait: bool,
    ) -> Option<(CatchUp, Result<ReadPart, StoreIoError>)> {
        if catch_up.fragment_start().is_none()
            && let Some(read) = self
                .read_quickly(&catch_up, room, may_wait)
                .await
                .transpose()
        {
            return Some((catch_up, read));
        }
        let mut memory = None;
        loop {
            let thread = self.threads.take(room.caller, 1).await;
            let (reader, for_room) = (Arc::clone(self), Arc::clone(room));
            let read = request_threads::spawn(move || {
                let _thread = thread;
                let attempt = reader.read_in_steps(&catch_up, &for_room, memory, may_wait);
                (catch_up, attempt)
            });
            let attempt;
            (catch_up, attempt) = read.await.ok()?;
            let bytes = match attempt {
                Ok(Attempt::Read(part)) => return Some((catch_up, Ok(part.unread_by(room)))),
                Ok(Attempt::NoMemory(bytes)) => 2 * bytes,
                Ok(Attempt::ClientLeft) => return None,
                Err(error) => return Some((catch_up, Err(error))),
            };
            memory = tokio::select! {
                held = self.memory.take(room.caller, bytes) => Some((bytes, held)),
                () = room.closed() => return None,
            };
        }
    }

    /// Reads a short part on this thread. Returns `None` if it needs more time or must wait for memory.
    async fn read_quickly(
        &self,
        catch_up: &CatchUp,
        room: &Room,
        may_wait: bool,
    ) -> Result<Option<ReadPart>, StoreIoError> {
        let first = HistoryPosition::start_of(catch_up.from());
        let mut search = EventSearch::new(catch_up.ranges());
        let step = {
            let state = state_lock::lock_for_reading(&self.state).await;
            locate(&state, catch_up, &mut search, first, FIRST_STEP_VISITS)
        };
        let located = match step {
            Ok((located, newest)) if located.next.revision() > newest => located,
            Ok(_) | Err(_) => return Ok(None),
        };
        let read = |event: &LocatedEvent<_>| read_event(event, catch_up.needs_prev_kv(), may_wait);
        let is_in_memory = |event: &LocatedEvent<_>| event.is_in_memory(catch_up.needs_prev_kv());
        let events = self
            .pace
            .read_quickly(&located.events, is_in_memory, read)?;
        let is_complete = events.len() == located.events.len();
        let mut part = Part::new(located.next, None);
        events.into_iter().for_each(|event| part.push(event));
        let is_ready = is_complete && part.try_reserve(&self.memory, room);
        Ok(is_ready.then(|| part.finish(catch_up).unread_by(room)))
    }

    fn read_in_steps(
        &self,
        catch_up: &CatchUp,
        room: &Room,
        memory: Option<(u64, Held)>,
        may_wait: bool,
    ) -> Result<Attempt, StoreIoError> {
        let is_fragment = catch_up.fragment_start().is_some();
        let first = HistoryPosition::start_of(catch_up.from());
        let mut part = Part::new(catch_up.fragment_start().unwrap_or(first), memory);
        let whole_bytes_max = self.whole_bytes_max();
        let mut turn = self.answers.wait_for_turn();
        let mut search = EventSearch::new(catch_up.ranges());
        while !room.is_closed() {
            if turn.is_over() {
                drop(turn);
                turn = self.answers.wait_for_turn();
            }
            let step = {
                let state = self.state.read();
                locate(&state, catch_up, &mut search, part.next, STEP_VISITS)
            };
            let (located, newest) = match step {
                Ok(step) => step,
                // The watchers get what was read before. The next part is compacted then.
                Err(_) if part.omit_incomplete_revision() => {
                    return Ok(Attempt::Read(part.finish(catch_up)));
                }
                Err(compact_revision) => {
                    let compacted = HistoryPart::Compacted { compact_revision };
                    return Ok(Attempt::without_events(compacted));
                }
            };
            let last = if is_fragment { catch_up.from() } else { newest };
            let with_previous = catch_up.needs_prev_kv();
            if (located.events.last()).is_some_and(|event| !event.is_in_memory(with_previous)) {
                LocatedEvent::read_ahead(&located.events, with_previous);
            }
            for event in located.events.iter().take_while(|it| it.revision() <= last) {
                part.push(read_event(event, with_previous, may_wait)?);
            }
            part.next = located.next;
            if !part.try_reserve(&self.memory, room) {
                return Ok(Attempt::NoMemory(part.memory_bytes()));
            }
            let may_end = is_fragment || !part.next.is_inside_revision();
            if part.next.revision() > last
                || (part.bytes >= PART_BYTES && (may_end || part.omit_incomplete_revision()))
            {
                return Ok(Attempt::Read(part.finish(catch_up)));
            }
            let revision = part.next.revision();
            if catch_up.allows_fragments(revision) {
                if part.bytes as u64 > whole_bytes_max {
                    return Ok(Attempt::without_events(HistoryPart::NeedsFragments {
                        revision,
                    }));
                }
            } else if !self.fits(&part) {
                self.memory.refuse();
                return Ok(Attempt::without_events(HistoryPart::TooLarge { revision }));
            }
        }
        Ok(Attempt::ClientLeft)
    }
}

impl ReadPart {
    /// Lets the pool end the stream if the client doesn't read this part.
    fn unread_by(self, room: &Room) -> Self {
        if let Some(memory) = &self.memory {
            memory.depends_on(&room.transfer);
        }
        self
    }
}

/// Finds the next events. Returns the compact revision if they are compacted.
fn locate(
    state: &State,
    catch_up: &CatchUp,
    search: &mut EventSearch,
    from: HistoryPosition,
    visits_max: usize,
) -> Result<Step, i64> {
    let compact_revision = state.store.compact_revision();
    // The store may still have compacted events, but clients can't count on that.
    if from.revision() < compact_revision {
        return Err(compact_revision);
    }
    let is_watched = |key: &[u8]| catch_up.is_watched(key);
    let located = state
        .store
        .search_events(search, from, visits_max, is_watched);
    let compacted = |_: StoreError| compact_revision;
    let mut located = located.map_err(compacted)?;
    // The same holds for the values that the compact revision has replaced.
    for event in &mut located.events {
        if event.revision() == compact_revision {
            event.omit_previous();
        }
    }
    Ok((located, state.store.revision()))
}

impl Part {
    fn new(next: HistoryPosition, memory: Option<(u64, Held)>) -> Self {
        Self {
            events: Vec::new(),
            bytes: 0,
            encoded_bytes: 0,
            next,
            memory,
        }
    }

    fn push(&mut self, event: Event) {
        self.bytes += event_bytes(&event);
        self.encoded_bytes += encoded_bytes_max(&event);
        self.events.push(Arc::new(event));
    }

    fn memory_bytes(&self) -> u64 {
        (self.bytes + self.encoded_bytes) as u64
    }

    /// Reserves memory for the events so far. Never waits: other parts could wait for the memory of this one.
    fn try_reserve(&mut self, pool: &Arc<Pool>, room: &Room) -> bool {
        let bytes = self.memory_bytes();
        match &mut self.memory {
            Some((size, held)) => bytes <= *size || held.try_resize(bytes),
            None if self.bytes < BLOCK_BYTES => true,
            None => {
                self.memory = pool.try_take(room.caller, bytes).map(|held| (bytes, held));
                self.memory.is_some()
            }
        }
    }

    /// Removes the events of the last revision, which wasn't read completely. Returns false if there are no
    /// others.
    fn omit_incomplete_revision(&mut self) -> bool {
        let revision = self.next.revision();
        let is_before = |event: &Arc<Event>| event.kv.mod_revision < revision;
        let whole = self.events.partition_point(is_before);
        if whole > 0 {
            self.events.truncate(whole);
            self.next = HistoryPosition::start_of(revision);
        }
        whole > 0
    }

    fn finish(self, catch_up: &CatchUp) -> ReadPart {
        let bytes = self.memory_bytes();
        let part = match catch_up.fragment_start() {
            Some(_) => HistoryPart::Fragment {
                events: Arc::new(EventList::new(self.events)),
                next: self.next,
            },
            None => HistoryPart::Events {
                events: catch_up.sort(&self.events),
                next: self.next.revision(),
            },
        };
        let memory = self.memory.map(|(_, held)| held.shrink_to(bytes));
        ReadPart { part, memory }
    }
}

/// Reads an event. If its previous value is damaged and the caller cannot wait for a repair, the event has none, as if
/// that were compacted. An error would end the streams of all watchers that need this event, each time that they resume.
pub(super) fn read_event(
    event: &LocatedEvent<RealFs>,
    with_previous: bool,
    may_wait: bool,
) -> Result<Event, StoreIoError> {
    match event.read(with_previous) {
        Err(error) if with_previous && !may_wait && error.is_damage() => event.read(false),
        read => read,
    }
}
