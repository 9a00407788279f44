//! Checks a history with leases for linearizability, including the revision in every header.
//!
//! No search is needed: the store's events give the order of all writes, and the header of an answer says
//! where its request stands among them. So each answer must fit the state at its revision, and the revisions
//! must agree with the times of the requests. Each lease is granted once and never expires, and only
//! revocations delete keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

/// A request. Every put has a unique value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Request {
    Grant(i64),
    Revoke(i64),
    /// Asks for the keys of a lease.
    Keys(i64),
    Put(u32, Pair),
    Get(u32),
}

/// The value of a key, and its lease or 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pair {
    pub value: u64,
    pub lease: i64,
}

/// The result of a request, with the revision in its header.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// No answer, or an error that doesn't tell whether the request took effect.
    Unknown,
    /// The lease doesn't exist.
    NoLease,
    Done(i64),
    Keys(i64, BTreeSet<u32>),
    Got(i64, Option<Pair>),
}

/// A request with its result. Times are as in [`super::Operation`].
#[derive(Clone, Debug)]
pub struct Call {
    pub request: Request,
    pub invoked: Duration,
    pub returned: Duration,
    pub reply: Reply,
}

/// An event that a watcher got. A delete has no pair.
#[derive(Clone, Copy, Debug)]
pub struct Event {
    pub revision: i64,
    pub key: u32,
    pub pair: Option<Pair>,
}

type Keys = BTreeMap<u32, Pair>;

/// What the events show.
#[derive(Default)]
struct Timeline {
    /// The keys after each revision that has changed them.
    states: BTreeMap<i64, Keys>,
    /// The put of each value.
    puts: BTreeMap<u64, Event>,
    /// For each lease: the first and the last revision that attached a key.
    attached: BTreeMap<i64, (i64, i64)>,
    /// For each lease that had keys when it was revoked: the revision that deleted them.
    deleted: BTreeMap<i64, i64>,
}

/// Checks all calls against all events, which must be in the order of their revisions.
pub fn check(calls: &[Call], events: &[Event]) -> Result<()> {
    let timeline = Timeline::of(events)?;
    let mut by_lease: BTreeMap<i64, Vec<&Call>> = BTreeMap::new();
    for call in calls {
        timeline
            .check_reply(call)
            .with_context(|| format!("{call:?}"))?;
        by_lease.entry(call.lease()).or_default().push(call);
    }
    timeline.check_causes(calls)?;
    by_lease.remove(&0);
    for (lease, calls) in by_lease {
        check_lifetime(&calls).with_context(|| format!("lease {lease}"))?;
    }
    check_times(calls, &timeline)
}

impl Call {
    /// Returns the lease that the request names, or 0.
    fn lease(&self) -> i64 {
        match self.request {
            Request::Grant(lease) | Request::Revoke(lease) | Request::Keys(lease) => lease,
            Request::Put(_, pair) => pair.lease,
            Request::Get(_) => 0,
        }
    }

    /// Returns the revision in the header, if the request has succeeded.
    #[must_use]
    pub fn revision(&self) -> Option<i64> {
        match self.reply {
            Reply::Unknown | Reply::NoLease => None,
            Reply::Done(revision) | Reply::Keys(revision, _) | Reply::Got(revision, _) => {
                Some(revision)
            }
        }
    }

    fn precedes(&self, other: &Self) -> bool {
        self.reply != Reply::Unknown && self.returned < other.invoked
    }
}

impl Timeline {
    fn of(events: &[Event]) -> Result<Self> {
        let (mut timeline, mut keys) = (Self::default(), Keys::new());
        timeline.states.insert(0, Keys::new());
        for together in events.chunk_by(|one, other| one.revision == other.revision) {
            let Event {
                revision,
                key,
                pair,
            } = together[0];
            if let (Some(pair), 1) = (pair, together.len()) {
                let is_new = timeline.puts.insert(pair.value, together[0]).is_none();
                ensure!(is_new, "value {} was written twice", pair.value);
                let is_revoked = timeline.deleted.contains_key(&pair.lease);
                ensure!(
                    !is_revoked,
                    "revision {revision} attaches a key to a revoked lease"
                );
                timeline
                    .attached
                    .entry(pair.lease)
                    .or_insert((revision, 0))
                    .1 = revision;
                keys.insert(key, pair);
            } else {
                let lease = keys.get(&key).map_or(0, |pair| pair.lease);
                let deletes = together.iter().filter(|event| event.pair.is_none());
                let deleted: BTreeSet<u32> = deletes.map(|event| event.key).collect();
                ensure!(
                    lease != 0
                        && deleted.len() == together.len()
                        && deleted == keys_of(&keys, lease),
                    "revision {revision} is neither a put nor a whole revocation: {together:?}"
                );
                timeline.deleted.insert(lease, revision);
                keys.retain(|key, _| !deleted.contains(key));
            }
            timeline.states.insert(revision, keys.clone());
        }
        Ok(timeline)
    }

    fn at(&self, revision: i64) -> &Keys {
        let (_, keys) = self
            .states
            .range(..=revision)
            .next_back()
            .expect("0 has a state");
        keys
    }

    /// Checks that an answer fits the state at its revision.
    fn check_reply(&self, call: &Call) -> Result<()> {
        let attached = self.attached.get(&call.lease());
        let deleted = self.deleted.get(&call.lease());
        match (call.request, &call.reply) {
            (_, Reply::Unknown) | (Request::Revoke(_) | Request::Keys(_), Reply::NoLease) => {}
            (Request::Put(_, pair), Reply::NoLease) => {
                ensure!(
                    !self.puts.contains_key(&pair.value),
                    "it was refused, but written"
                );
            }
            (Request::Put(key, pair), Reply::Done(revision)) => {
                let put = self.puts.get(&pair.value).context("the put is lost")?;
                let is_same = (put.revision, put.key, put.pair) == (*revision, key, Some(pair));
                ensure!(is_same, "watchers saw {put:?}");
            }
            (Request::Grant(_), Reply::Done(revision)) => {
                let is_first = attached.is_none_or(|(first, _)| first > revision);
                ensure!(is_first, "keys were attached at revisions {attached:?}");
            }
            (Request::Revoke(lease), Reply::Done(revision)) => {
                let is_own = deleted.is_none_or(|deleted| deleted == revision);
                ensure!(is_own, "the keys were deleted at revision {deleted:?}");
                let is_last = attached.is_none_or(|(_, last)| last < revision);
                ensure!(is_last, "keys were attached at revisions {attached:?}");
                let left = keys_of(self.at(*revision), lease);
                ensure!(left.is_empty(), "the keys {left:?} are left");
            }
            (Request::Keys(lease), Reply::Keys(revision, keys)) => {
                let expected = keys_of(self.at(*revision), lease);
                ensure!(
                    *keys == expected,
                    "the lease had the keys {expected:?} then"
                );
                let exists = deleted.is_none_or(|deleted| deleted > revision);
                ensure!(exists, "the lease was revoked at revision {deleted:?}");
            }
            (Request::Get(key), Reply::Got(revision, pair)) => {
                let expected = self.at(*revision).get(&key);
                ensure!(pair.as_ref() == expected, "the key had {expected:?} then");
            }
            _ => bail!("the answer is of another kind than the request"),
        }
        Ok(())
    }

    /// Checks that a request explains each event.
    fn check_causes(&self, calls: &[Call]) -> Result<()> {
        let (mut puts, mut deleted) = (self.puts.clone(), self.deleted.clone());
        for call in calls.iter().filter(|call| call.reply != Reply::NoLease) {
            match call.request {
                Request::Put(_, pair) => drop(puts.remove(&pair.value)),
                Request::Revoke(lease) => drop(deleted.remove(&lease)),
                Request::Grant(_) | Request::Keys(_) | Request::Get(_) => {}
            }
        }
        ensure!(puts.is_empty(), "nobody has asked for {puts:?}");
        ensure!(
            deleted.is_empty(),
            "nobody has revoked the leases of {deleted:?}"
        );
        Ok(())
    }

    /// Returns the revision that a call has created, if the events show it.
    fn created_by(&self, call: &Call) -> Option<i64> {
        match (call.request, &call.reply) {
            (Request::Put(_, pair), _) => self.puts.get(&pair.value).map(|put| put.revision),
            (Request::Revoke(lease), Reply::Done(_)) => self.deleted.get(&lease).copied(),
            _ => None,
        }
    }
}

fn keys_of(keys: &Keys, lease: i64) -> BTreeSet<u32> {
    let attached = keys.iter().filter(|(_, pair)| pair.lease == lease);
    attached.map(|(key, _)| *key).collect()
}

/// Checks that the calls with one lease found it from its grant until its revocation, and only then.
fn check_lifetime(calls: &[&Call]) -> Result<()> {
    let all = || calls.iter().copied();
    let found = || all().filter(|call| call.revision().is_some());
    let is_revoke = |call: &&Call| matches!(call.request, Request::Revoke(_));
    let grant = all().find(|call| matches!(call.request, Request::Grant(_)));
    let revokes = found().filter(is_revoke).count();
    ensure!(revokes <= 1, "it was revoked {revokes} times");
    for call in found() {
        ensure!(
            grant.is_some_and(|grant| !call.precedes(grant)),
            "{call:?} precedes the grant"
        );
        let granted = grant.and_then(Call::revision);
        ensure!(
            granted <= call.revision(),
            "{call:?} has an earlier revision than {grant:?}"
        );
        if let Some(revoke) = found().find(is_revoke) {
            let is_before = !revoke.precedes(call) && call.revision() <= revoke.revision();
            ensure!(is_before, "{call:?} follows {revoke:?}");
        }
    }
    for missed in all().filter(|call| call.reply == Reply::NoLease) {
        let Some(earlier) = found().find(|call| call.precedes(missed)) else {
            continue;
        };
        let may_revoke = |call: &Call| call.reply != Reply::NoLease && !missed.precedes(call);
        ensure!(
            all().filter(is_revoke).any(may_revoke) && !found().any(|call| missed.precedes(call)),
            "{missed:?} follows {earlier:?}, but no revocation"
        );
    }
    Ok(())
}

/// Checks that each call stands after all that were answered before it was sent.
fn check_times(calls: &[Call], timeline: &Timeline) -> Result<()> {
    let mut invoked: Vec<_> = calls.iter().collect();
    let mut returned: Vec<_> = calls
        .iter()
        .filter(|call| call.revision().is_some())
        .collect();
    invoked.sort_by_key(|call| call.invoked);
    returned.sort_by_key(|call| call.returned);
    let mut returned = returned.into_iter().peekable();
    let mut newest: Option<&Call> = None;
    for later in invoked {
        while let Some(earlier) = returned.next_if(|call| call.precedes(later)) {
            newest = newest
                .into_iter()
                .chain([earlier])
                .max_by_key(|call| call.revision());
        }
        let found = timeline
            .created_by(later)
            .map(|own| own - 1)
            .or(later.revision());
        ensure!(
            found.is_none() || found >= newest.and_then(Call::revision),
            "{later:?} stands before {newest:?}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAIR: Pair = Pair { value: 1, lease: 7 };

    /// One call after the other: a lease gets a key at revision 2 and is revoked at 3. A put follows.
    fn history() -> (Vec<Call>, Vec<Event>) {
        let other = Pair { value: 2, lease: 0 };
        let calls = [
            (Request::Grant(7), Reply::Done(1)),
            (Request::Put(0, PAIR), Reply::Done(2)),
            (Request::Keys(7), Reply::Keys(2, [0].into())),
            (Request::Get(0), Reply::Got(2, Some(PAIR))),
            (Request::Revoke(7), Reply::Done(3)),
            (Request::Keys(7), Reply::NoLease),
            (Request::Put(1, other), Reply::Unknown),
            (Request::Get(0), Reply::Got(4, None)),
        ];
        let calls = (0..).zip(calls).map(|(at, (request, reply))| Call {
            request,
            invoked: Duration::from_secs(2 * at),
            returned: Duration::from_secs(2 * at + 1),
            reply,
        });
        let events = [(2, 0, Some(PAIR)), (3, 0, None), (4, 1, Some(other))];
        let events = events.map(|(revision, key, pair)| Event {
            revision,
            key,
            pair,
        });
        (calls.collect(), events.into())
    }

    #[test]
    fn a_correct_history_passes() {
        let (calls, events) = history();
        check(&calls, &events).unwrap();
    }

    #[test]
    fn each_wrong_answer_is_found() {
        for (at, reply, expected) in [
            (0, Reply::Done(2), "keys were attached"),
            (1, Reply::NoLease, "refused, but written"),
            (2, Reply::Keys(3, [0].into()), "had the keys"),
            (2, Reply::NoLease, "no revocation"),
            (3, Reply::Got(1, None), "stands before"),
            (4, Reply::Done(4), "deleted at revision Some(3)"),
            (4, Reply::NoLease, "nobody has revoked"),
            (5, Reply::Keys(2, [0].into()), "follows"),
            (7, Reply::Got(4, Some(PAIR)), "the key had None"),
        ] {
            let (mut calls, events) = history();
            calls[at].reply = reply;
            let error = format!("{:#}", check(&calls, &events).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }
}
