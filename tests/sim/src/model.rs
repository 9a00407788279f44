//! A simple model of the state: the registers at each revision, the leases, and the users.

mod rights;

use std::collections::BTreeMap;

use bytes::Bytes;
use raftery_fs::MemFs;
use raftery_raft::{Entry, LogId, LogIndex, Payload};
use raftery_state::command::{self, Command};
use raftery_state::{ImportStep, State};
use raftery_store::{Event, KeyRange, KeyValue, RangeOp, WriteOp};

use self::rights::Rights;
use crate::clients::{Operation, Value, Write, WriteId};
use crate::imported::imported_puts;
use crate::key::Key;

/// A register that has a value.
#[derive(Clone, Copy, Debug)]
struct Register {
    id: WriteId,
    created: i64,
    modified: i64,
    version: i64,
    /// 0 for none.
    lease: i64,
}

/// A lease, in milliseconds of the lease clock.
#[derive(Clone, Copy, Debug)]
struct Lease {
    ttl: u64,
    deadline: u64,
}

type Registers = [Option<Register>; Key::COUNT];

/// Applies the committed entries and keeps all earlier states.
#[derive(Debug)]
pub(crate) struct Model {
    /// The state at each revision, starting with revision 1.
    states: Vec<Registers>,
    /// For each log index, starting with 0: the entry's ID, the revision and compact revision after
    /// it, and whether its write took effect.
    places: Vec<Place>,
    /// Users and roles at first, and after each of their changes.
    rights: Vec<Rights>,
    lease_clock: u64,
    leases: BTreeMap<i64, Lease>,
    /// The leases that the last entry has revoked because they had expired.
    expired: Vec<i64>,
}

#[derive(Clone, Copy, Debug)]
struct Place {
    id: LogId,
    revision: i64,
    compacted: i64,
    /// A position in `Model::rights`.
    rights: usize,
    effect: Option<(Write, bool)>,
}

impl Model {
    pub(crate) fn new() -> Self {
        let beginning = Place {
            id: LogId::default(),
            revision: 1,
            compacted: -1,
            rights: 0,
            effect: None,
        };
        Self {
            states: vec![Registers::default()],
            places: vec![beginning],
            rights: vec![Rights::default()],
            lease_clock: 0,
            leases: BTreeMap::new(),
            expired: Vec::new(),
        }
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.places[self.places.len() - 1].id.index
    }

    /// Applies the next entry. Ignores entries that were applied before.
    pub(crate) fn apply(&mut self, entry: &Entry) {
        if entry.id.index != self.applied().next() {
            return;
        }
        let before = self.places[self.places.len() - 1];
        self.expired.clear();
        let write = Write::of(&entry.payload);
        let mut place = Place {
            id: entry.id,
            effect: write.map(|write| (write, true)),
            ..before
        };
        if let Some(write) = write {
            let rights = &self.rights[before.rights];
            match write.operation {
                _ if !rights.allow(write, |lease| self.keys_of(lease)) => {
                    place.effect = Some((write, false));
                }
                Operation::ChangeUsers(change) => {
                    let changed = rights.after(change.get());
                    place.effect = Some((write, changed.is_some()));
                    self.rights.extend(changed);
                    place.rights = self.rights.len() - 1;
                }
                Operation::Put(key) => place.revision = self.put(key, write.id, 0),
                Operation::Swap(key, expected) if expected == self.newest(key) => {
                    place.revision = self.put(key, write.id, 0);
                }
                Operation::Attach(key, lease) if self.leases.contains_key(&lease) => {
                    place.revision = self.put(key, write.id, lease);
                }
                Operation::Grant { ttl_s } => {
                    let ttl = ttl_s * 1000;
                    let deadline = self.lease_clock + 100 + ttl;
                    self.leases
                        .insert(write.id.lease(), Lease { ttl, deadline });
                }
                Operation::Renew(lease) if self.leases.contains_key(&lease) => self.renew(entry),
                Operation::Revoke(lease) if self.leases.contains_key(&lease) => {
                    place.revision = self.revoke(lease);
                }
                Operation::Delete(key) if self.newest(key).is_some() => {
                    place.revision = self.set(key, None);
                }
                Operation::Delete(_) => {}
                Operation::Compact(revision)
                    if before.compacted < revision && revision <= before.revision =>
                {
                    place.compacted = revision;
                }
                Operation::Swap(..)
                | Operation::Compact(_)
                | Operation::Attach(..)
                | Operation::Renew(_)
                | Operation::Revoke(_) => {
                    place.effect = Some((write, false));
                }
            }
        } else if let Some(Command::Write {
            op: WriteOp::Compact { revision },
            ..
        }) = decode(entry)
        {
            if revision <= before.revision {
                place.compacted = before.compacted.max(revision);
            }
        } else if let Some(Command::Import(ImportStep::Finish { source, .. })) = decode(entry) {
            place.compacted = before.compacted.max(source.compact_revision);
        } else {
            place.revision = self.apply_leader_command(entry);
        }
        self.places.push(place);
    }

    /// Applies a command that no client has sent. Returns the revision.
    fn apply_leader_command(&mut self, entry: &Entry) -> i64 {
        match decode(entry) {
            Some(Command::AdvanceLeaseClock { to_ms }) => {
                self.lease_clock = self.lease_clock.max(to_ms);
            }
            Some(Command::RestartLeases { to_ms }) => {
                self.lease_clock = self.lease_clock.max(to_ms);
                for lease in self.leases.values_mut() {
                    lease.deadline = self.lease_clock + 100 + lease.ttl;
                }
            }
            Some(Command::Import(ImportStep::Adopt(_))) if self.revision() == 1 => {
                for (key, id) in imported_puts() {
                    self.put(key, id, 0);
                }
            }
            Some(Command::RenewLeases { .. }) => self.renew(entry),
            Some(Command::ExpireLeases { leases }) => {
                for lease in leases {
                    let known = self.leases.get(&lease);
                    if known.is_some_and(|known| known.deadline <= self.lease_clock) {
                        self.revoke(lease);
                        self.expired.push(lease);
                    }
                }
            }
            _ => {}
        }
        self.revision()
    }

    fn renew(&mut self, entry: &Entry) {
        let Some(Command::RenewLeases { renewals }) = decode(entry) else {
            return;
        };
        for renewal in renewals {
            if let Some(lease) = self.leases.get_mut(&renewal.lease) {
                let waited = u64::from(renewal.waited_ms).min(lease.ttl / 3);
                let deadline = self.lease_clock + 100 + lease.ttl - waited;
                lease.deadline = lease.deadline.max(deadline);
            }
        }
    }

    /// Deletes the registers that are attached to a lease. Returns the revision.
    fn revoke(&mut self, lease: i64) -> i64 {
        self.leases.remove(&lease);
        let mut next = self.states[self.states.len() - 1];
        let mut is_changed = false;
        for register in &mut next {
            if register.is_some_and(|register| register.lease == lease) {
                *register = None;
                is_changed = true;
            }
        }
        if is_changed {
            self.states.push(next);
        }
        self.revision()
    }

    fn keys_of(&self, lease: i64) -> Vec<Key> {
        let registers = (0..).zip(self.states[self.states.len() - 1]);
        let attached = registers.filter(|(_, it)| it.is_some_and(|it| it.lease == lease));
        attached.map(|(place, _)| Key(place)).collect()
    }

    fn revision(&self) -> i64 {
        i64::try_from(self.states.len()).expect("a small number")
    }

    /// Returns the leases that the last entry has revoked because they had expired.
    pub(crate) fn expired(&self) -> &[i64] {
        &self.expired
    }

    fn newest(&self, key: Key) -> Value {
        self.states[self.states.len() - 1][key.place()].map(|register| register.id)
    }

    fn put(&mut self, key: Key, id: WriteId, lease: i64) -> i64 {
        let register = self.states[self.states.len() - 1][key.place()];
        let revision = self.revision() + 1;
        let put = Register {
            id,
            created: register.map_or(revision, |register| register.created),
            modified: revision,
            version: register.map_or(1, |register| register.version + 1),
            lease,
        };
        self.set(key, Some(put))
    }

    /// Creates the next revision, and returns its number.
    fn set(&mut self, key: Key, register: Option<Register>) -> i64 {
        let mut next = self.states[self.states.len() - 1];
        next[key.place()] = register;
        self.states.push(next);
        self.revision()
    }

    fn place(&self, at: LogIndex) -> Option<&Place> {
        self.places.get(usize::try_from(at.0).ok()?)
    }

    /// Returns a client's write at index `at` and whether it took effect; `None` for other entries.
    pub(crate) fn effect(&self, at: LogIndex) -> Option<(Write, bool)> {
        self.place(at)?.effect
    }

    /// Returns a register's value after index `at`.
    pub(crate) fn value(&self, key: Key, at: LogIndex) -> Value {
        let place = self.place(at)?;
        let state = &self.states[usize::try_from(place.revision - 1).expect("from 1")];
        state[key.place()].map(|register| register.id)
    }

    /// Returns the events of a revision, as watchers must get them. Only the end of a lease can change several
    /// registers at once.
    pub(crate) fn events(&self, revision: i64) -> Vec<Event> {
        let state = |revision: i64| &self.states[usize::try_from(revision - 1).expect("from 1")];
        let (before, after) = (state(revision - 1), state(revision));
        let is_changed = |place: &usize| {
            let modified = after[*place].map(|register| register.modified);
            modified != before[*place].map(|register| register.modified)
        };
        let event = |place: usize| {
            let key = Key(u8::try_from(place).expect("a few registers"));
            let deleted = KeyValue {
                key: key.name(),
                mod_revision: revision,
                ..KeyValue::default()
            };
            Event {
                is_delete: after[place].is_none(),
                kv: after[place].map_or(deleted, |register| pair(key, &register)),
                prev_kv: before[place].map(|register| pair(key, &register)),
            }
        };
        (0..Key::COUNT).filter(is_changed).map(event).collect()
    }

    /// Checks a member's users, and its store at the newest, the oldest and a middle revision.
    pub(crate) fn check(&self, state: &State<MemFs>) -> Result<(), String> {
        let (applied, store) = (state.applied(), &state.store);
        let place = self
            .place(applied.index)
            .filter(|place| place.id == applied);
        let Some(place) = place else {
            return Err(format!("it has applied {applied}, which isn't committed"));
        };
        let found = (store.revision(), store.compact_revision());
        if found != (place.revision, place.compacted) {
            return Err(format!(
                "after {applied}, the revisions are {found:?}, expected {place:?}"
            ));
        }
        if !store.leases().eq(state.cluster.leases.ids()) {
            return Err(format!(
                "after {applied}, store and state know other leases"
            ));
        }
        let users = self.rights[place.rights].check(&state.cluster.auth);
        users.map_err(|what| format!("after {applied}, {what}"))?;
        let oldest = place.compacted.max(1);
        let middle = i64::midpoint(oldest, place.revision);
        for revision in [place.revision, middle, oldest] {
            let op = RangeOp {
                revision,
                ..RangeOp::new(KeyRange::From(Bytes::from_static(&[0])))
            };
            let found = store.range(&op);
            let found = found.map_err(|error| format!("revision {revision}: {error}"))?;
            let state = &self.states[usize::try_from(revision - 1).expect("from 1")];
            let right = pairs(state);
            if found.kvs != right {
                let line =
                    |pairs: &[KeyValue]| -> Vec<String> { pairs.iter().map(short).collect() };
                return Err(format!(
                    "after {applied}, revision {revision} is {:?}, expected {:?}",
                    line(&found.kvs),
                    line(&right)
                ));
            }
        }
        Ok(())
    }
}

fn decode(entry: &Entry) -> Option<Command> {
    match &entry.payload {
        Payload::Data(data) => command::decode(data).ok(),
        Payload::Blank | Payload::ConfChange(_) => None,
    }
}

fn short(pair: &KeyValue) -> String {
    let id = WriteId::of(&pair.value).0;
    let key = String::from_utf8_lossy(&pair.key);
    format!("{key} = {id} of {}", pair.mod_revision)
}

fn pairs(state: &Registers) -> Vec<KeyValue> {
    let mut pairs = Vec::new();
    for (place, register) in (0..).zip(state) {
        if let Some(register) = register {
            pairs.push(pair(Key(place), register));
        }
    }
    pairs
}

fn pair(key: Key, register: &Register) -> KeyValue {
    KeyValue {
        key: key.name(),
        create_revision: register.created,
        mod_revision: register.modified,
        version: register.version,
        value: register.id.value(),
        lease: register.lease,
    }
}
