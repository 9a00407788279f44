//! Decides which objects are no longer needed. An object is old only if the process's clock and the store's agree.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::replace;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use crate::care::Care;
use crate::catalog::Catalog;
use crate::history::{History, Object};
use crate::name::{HistoryId, Kind, Name};

/// Points that nothing needs stay so long for readers that have just listed them.
const POINTS_STAY: Duration = Duration::from_secs(600);
/// A longer time between two objects with writes keeps its last point. A busy cluster has none.
const QUIET_MIN: SignedDuration = SignedDuration::from_mins(1);
/// A base has all users that were stored so long before it. Current users that go are stored again, with the
/// present key.
const USERS_OVERLAP: SignedDuration = SignedDuration::from_mins(10);
/// A directory has the process's own clock, so a jump looks like a time without objects. A silence that is longer
/// than this, and than two base intervals, makes nothing older until a whole retention has passed after it.
const SILENCE_COUNTED_MAX: Duration = Duration::from_hours(48);
/// The same for the silences before that one. It is longer, so that a backup that runs once a week expires, too.
const EARLIER_SILENCE_COUNTED_MAX: Duration = Duration::from_hours(90 * 24);

/// The inputs of the retention besides the listing.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// Each moment of this age or less stays restorable.
    pub period: Duration,
    /// The longest time between two bases.
    pub base_interval: Duration,
    /// For how long [`Catalog::last_stored_at`] has not changed, by a monotonic clock. A full store ages by this.
    pub unchanged_for: Duration,
}

impl Catalog {
    /// Returns the objects that no restore within the retention needs, in the order for their deletion. They belong
    /// to the history that the process writes, and to those from which only gaps separate it. Data goes only if a
    /// verified base replaces it.
    #[must_use]
    pub fn expired(&self, tended: HistoryId, care: &Care, retention: Retention) -> Vec<Name> {
        let Some(tended) = self.directory(tended) else {
            return Vec::new();
        };
        let earlier = self.before_gaps(tended);
        let is_abandoned = |it: &History| {
            let is_same = (it.id.cluster_id, it.lineage(), it.owner())
                == (tended.id.cluster_id, tended.lineage(), tended.owner());
            is_same && it.id < tended.id && !it.has_begun()
        };
        let own = self
            .histories
            .iter()
            .filter(|it| it.id == tended.id || earlier.contains(&it.id) || is_abandoned(it));
        let mut own = Vec::from_iter(own.cloned());
        correct_times(&mut own, self.now);
        let cutoff = self.cutoff(&own, retention);
        let points_cutoff = before(self.now, POINTS_STAY.min(retention.period));
        let has_successor = sound_bases(tended, care).next().is_some();
        let expired = |history: &History| {
            let is_replaced = has_successor && history.id != tended.id;
            match is_replaced
                && history
                    .objects
                    .iter()
                    .all(|it| written_at(history, it) < cutoff)
            {
                true => history.names_to_delete(),
                false => expired_within(history, care, cutoff, points_cutoff),
            }
        };
        own.iter().flat_map(expired).collect()
    }

    /// Returns the vacant directories of expired histories whose labels can go, too.
    #[must_use]
    pub fn expired_directories(&self, tended: HistoryId) -> Vec<&History> {
        let earlier = self
            .directory(tended)
            .map(|it| self.before_gaps(it))
            .unwrap_or_default();
        self.vacant
            .iter()
            .filter(|it| earlier.contains(&it.id) && !self.needs_labels_of(it))
            .collect()
    }

    /// Returns true if a vacant directory links a history to another one.
    #[must_use]
    pub fn needs_labels_of(&self, vacant: &History) -> bool {
        let linked = |from| self.reach(from, |_, _, _| true);
        linked(self.histories.iter().collect()).contains(&vacant.id)
            && linked(vec![vacant])
                .iter()
                .any(|id| self.history(*id).is_some())
    }

    fn cutoff(&self, own: &[History], retention: Retention) -> Timestamp {
        let last = self.last_stored_at().unwrap_or(Timestamp::MIN);
        let mut at = last
            .checked_add(retention.unchanged_for)
            .unwrap_or(last)
            .min(self.now);
        let times = own.iter().flat_map(|it| &it.objects).map(|it| it.stored_at);
        let mut times = Vec::from_iter(times.filter(|time| *time < at));
        times.sort_unstable();
        let counted_max = SILENCE_COUNTED_MAX.max(retention.base_interval.saturating_mul(2));
        let plain = before(at, retention.period);
        let mut cutoff = plain;
        for time in times.into_iter().rev() {
            if at <= cutoff {
                break;
            }
            let limit = if at > plain {
                counted_max
            } else {
                counted_max.max(EARLIER_SILENCE_COUNTED_MAX)
            };
            if time < before(at, limit) && time != last {
                cutoff = before(time, retention.period);
            }
            at = time;
        }
        cutoff
    }
}

/// Data can't be much older than that of earlier revisions. If it seems so, a clock was behind, and it gets the time
/// of the next revision that is in order. The same clock may have dated other histories, which nothing contradicts.
fn correct_times(own: &mut [History], now: Timestamp) {
    let objects = own.iter_mut().flat_map(|it| &mut it.objects);
    let is_data =
        |it: &&mut Object| matches!(it.name.kind, Kind::Base { .. } | Kind::Changes { .. });
    let mut data = Vec::from_iter(objects.filter(|it| is_data(it) && it.stored_at <= now));
    data.sort_by_key(|it| (it.name.kind.revision(), it.stored_at));
    let (mut reached, mut behind) = (Timestamp::MIN, Vec::<&mut Object>::new());
    let mut in_order = Vec::<&mut Object>::new();
    let mut wrong_times = BTreeMap::new();
    for object in data {
        if object.stored_at < before(reached, SILENCE_COUNTED_MAX) {
            behind.push(object);
        } else {
            reached = reached.max(object.stored_at);
            let earlier = behind.extract_if(.., |it| {
                it.name.kind.revision() < object.name.kind.revision()
            });
            wrong_times.extend(earlier.map(|it| (replace(&mut it.stored_at, reached), reached)));
            in_order.push(object);
        }
    }
    wrong_times.extend(
        behind
            .into_iter()
            .map(|it| (replace(&mut it.stored_at, now), now)),
    );
    for object in in_order {
        let until = object.stored_at.checked_add(SILENCE_COUNTED_MAX);
        if let Some((wrong, right)) = wrong_times.range(..=until.unwrap_or(now)).next_back()
            && *wrong >= before(object.stored_at, SILENCE_COUNTED_MAX)
        {
            object.stored_at = object.stored_at.max(*right);
        }
    }
}

fn expired_within(
    history: &History,
    care: &Care,
    cutoff: Timestamp,
    points_cutoff: Timestamp,
) -> Vec<Name> {
    let is_recent =
        |it: &Object| written_at(history, it) > cutoff && !history.is_ahead(it.stored_at);
    let first_recent = history
        .data()
        .filter(|(_, it)| is_recent(it))
        .map(|(revision, _)| revision)
        .min();
    let is_old = |(revision, base): &(i64, Object)| {
        base.name.time.max(base.stored_at) <= cutoff
            && first_recent.is_none_or(|it| *revision <= it)
    };
    let oldest_kept = sound_bases(history, care).filter(is_old).last();
    let newest_point = history.points().last();
    let users_then = oldest_kept
        .and_then(|(_, base)| history.users().filter(|it| it.time < base.name.time).last());
    let is_expired = |object: &Object| {
        let name = object.name;
        match (name.kind, oldest_kept) {
            (Kind::Point { revision }, _) => {
                (name.time < points_cutoff || history.is_ahead(name.time))
                    && newest_point.is_some_and(|(at, newest)| at >= revision && newest != name)
            }
            (_, None) => false,
            (Kind::Base { .. }, Some((_, kept))) => name < kept.name && !is_recent(object),
            (Kind::Changes { last, .. }, Some((revision, _))) => {
                last <= revision && !is_recent(object)
            }
            (Kind::Users(_), Some((_, kept))) => {
                !is_recent(object)
                    && (Some(name) < users_then
                        || kept.name.time.duration_since(name.time) > USERS_OVERLAP)
            }
            (Kind::Verified { base, .. } | Kind::Mismatch { base, .. }, Some((revision, kept))) => {
                base < revision || (base == revision && name.time < kept.name.time)
            }
        }
    };
    let needed = points_of_quiet_times(history, |it| !is_expired(it));
    let mut objects = history.objects.clone();
    objects.retain(|it| is_expired(it) && !needed.contains(&it.name));
    History {
        objects,
        ..History::new(history.id, history.now)
    }
    .names_to_delete()
}

/// Returns the last point of each long time without writes. If the backup was down or behind afterwards, the next
/// write has no exact time, and only this point lets a restore to a time before it succeed.
fn points_of_quiet_times(history: &History, stays: impl Fn(&Object) -> bool) -> BTreeSet<Name> {
    let last_points = BTreeMap::from_iter(history.points());
    let mut reached_at = BTreeMap::new();
    for (revision, it) in history.data().filter(|(_, it)| stays(it)) {
        let time = reached_at.entry(revision).or_insert(it.name.time);
        *time = it.name.time.min(*time);
    }
    let point_before = |(first, _, next): (i64, i64, Object)| {
        let (since, point) = (
            *reached_at.get(&(first - 1))?,
            *last_points.get(&(first - 1))?,
        );
        (point.time > since && next.name.time.duration_since(since) > QUIET_MIN).then_some(point)
    };
    history.changes().filter_map(point_before).collect()
}

fn sound_bases(history: &History, care: &Care) -> impl Iterator<Item = (i64, Object)> {
    history
        .bases()
        .filter(|(_, base)| history.is_verified(base.name) && !care.is_condemned(base.name))
}

/// Returns the later of an object's two times, unless that is its name's and lies in the future.
fn written_at(history: &History, object: &Object) -> Timestamp {
    match history.is_ahead(object.name.time) {
        true => object.stored_at,
        false => object.name.time.max(object.stored_at),
    }
}

fn before(time: Timestamp, age: Duration) -> Timestamp {
    time.checked_sub(age).unwrap_or(Timestamp::MIN)
}
