//! Keeps two clusters from writing to one history, even if they have the same ID, lineage and owner.
//!
//! Before a process stores a new state of the keys or of the users, it writes an [`Intent`] and then lists the
//! intents of the history. It goes ahead only if its own cluster has every state that other processes have announced.
//! Of two processes that do this at the same time, at least one sees the intent of the other. Therefore all stored
//! states belong to one sequence of writes, and the object storage needs no conditional writes.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use crate::name::{AuthStamp, Kind};

/// The part of a cluster's data that an intent describes. Users have no revisions, so they are announced separately.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, derive_more::Display)]
pub enum Subject {
    /// The position is a revision.
    #[display("keys")]
    Keys,
    /// The position is an [`AuthStamp::position`].
    #[display("users")]
    Users,
}

/// Announces a state that a process is about to store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, derive_more::Display)]
#[display(
    "{}/{subject}-{position:019}-{digest:016x}-{token:016x}",
    Self::DIRECTORY
)]
pub struct Intent {
    /// The part of the data.
    pub subject: Subject,
    /// Grows with each change of that part.
    pub position: i64,
    /// Differs between clusters that have different data at this position.
    pub digest: u64,
    /// Identifies the process, so that it can withdraw its intent without affecting another process.
    pub token: u64,
}

/// The positions up to which a history is known to have the data of one process's cluster.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    token: u64,
    /// `None` until a process that begins a history has confirmed its first intent.
    revision: Option<i64>,
    users: i64,
    /// Whether the process has confirmed an intent for `revision`.
    has_announced: bool,
}

impl Intent {
    /// The subdirectory of a history that contains its intents. It can be listed without the other objects.
    pub const DIRECTORY: &str = "intents";

    /// Returns the intents that later ones make unnecessary, because a stored object confirms the later one.
    pub(crate) fn superseded(all: &[Self], stored: impl Iterator<Item = Kind>) -> Vec<Self> {
        let stored = BTreeSet::from_iter(stored.filter_map(|kind| match kind {
            Kind::Changes { last, .. } => Some((Subject::Keys, last)),
            Kind::Users(stamp) => Some((Subject::Users, stamp.position())),
            _ => None,
        }));
        let announced = all.iter().map(|it| (it.subject, it.position));
        let confirmed = BTreeSet::from_iter(announced.filter(|it| stored.contains(it)));
        let is_superseded = |it: &&Self| {
            let mut later = confirmed.range((it.subject, it.position)..=(it.subject, i64::MAX));
            later.next_back().is_some_and(|(_, at)| *at > it.position)
        };
        all.iter().filter(is_superseded).copied().collect()
    }
}

impl Standing {
    /// Returns the standing of a process that begins a history. `token` is a random number.
    #[must_use]
    pub fn beginning(token: u64) -> Self {
        Self {
            token,
            revision: None,
            users: 0,
            has_announced: false,
        }
    }

    /// Returns the standing of a process that has compared its cluster with a history's newest revision and users.
    #[must_use]
    pub fn continuing(token: u64, revision: i64, users: Option<AuthStamp>) -> Self {
        Self {
            revision: Some(revision),
            users: users.map_or(0, AuthStamp::position),
            ..Self::beginning(token)
        }
    }

    /// Returns true if the state at this position must be announced before it is stored.
    #[must_use]
    pub fn must_announce(&self, subject: Subject, position: i64) -> bool {
        self.is_beyond(subject, position) || (subject == Subject::Keys && !self.has_announced)
    }

    /// Returns the intent for a state, unless that needs no announcement.
    #[must_use]
    pub fn intent(&self, subject: Subject, position: i64, digest: u64) -> Option<Intent> {
        self.must_announce(subject, position).then_some(Intent {
            subject,
            position,
            digest,
            token: self.token,
        })
    }

    /// Returns a name within [`Intent::DIRECTORY`] that sorts before all intents that [`Standing::review`] needs.
    #[must_use]
    pub fn listing_start(&self) -> String {
        format!("keys-{:019}", self.revision.unwrap_or(0))
    }

    /// Returns the listed intents whose states the cluster must have before the process may store anything.
    ///
    /// Returns `None` if somebody has deleted the history. Another cluster may have begun it again, so the process
    /// loses its standing and must announce its state anew.
    pub fn review(&mut self, listed: &[Intent]) -> Option<Vec<Intent>> {
        let shows_history = |it: &Intent| {
            it.subject == Subject::Keys
                && match Some(it.position).cmp(&self.revision) {
                    Ordering::Less => false,
                    Ordering::Equal => it.token == self.token,
                    Ordering::Greater => it.token != self.token,
                }
        };
        if self.has_announced && !listed.iter().any(shows_history) {
            *self = Self::beginning(self.token);
            return None;
        }
        let is_open =
            |it: &&Intent| it.token != self.token && self.is_beyond(it.subject, it.position);
        Some(listed.iter().filter(is_open).copied().collect())
    }

    /// Notes that the cluster has all states that were listed after this intent was written.
    pub fn confirm(&mut self, intent: Intent) {
        match intent.subject {
            Subject::Keys => (self.revision, self.has_announced) = (Some(intent.position), true),
            Subject::Users => self.users = intent.position,
        }
    }

    /// Returns true if a link may cover another history up to `revision`, because this history has the same writes.
    /// `stored` is the revision that the process's next changes follow.
    #[must_use]
    pub fn may_link(&self, revision: i64, stored: i64) -> bool {
        self.has_announced && revision <= stored
    }

    fn is_beyond(&self, subject: Subject, position: i64) -> bool {
        match subject {
            Subject::Keys => Some(position) > self.revision,
            Subject::Users => position > self.users,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(position: i64, token: u64) -> Intent {
        Intent {
            subject: Subject::Keys,
            position,
            digest: 0,
            token,
        }
    }

    #[test]
    fn a_deleted_history_takes_the_standing_with_it() {
        let mut standing = Standing::continuing(1, 5, None);
        standing.confirm(keys(7, 1));
        let listed = [keys(6, 2), keys(7, 1), keys(7, 2), keys(8, 2)];
        assert_eq!(standing.review(&listed), Some(vec![keys(8, 2)]));
        assert_eq!(standing.review(&listed[3..]), Some(vec![keys(8, 2)]));
        assert!(!standing.must_announce(Subject::Keys, 7));

        let begun_again = [keys(7, 2), keys(8, 1)];
        assert_eq!(standing.review(&begun_again), None);
        assert!(standing.must_announce(Subject::Keys, 7));
        assert_eq!(standing.review(&begun_again), Some(vec![keys(7, 2)]));
    }

    #[test]
    fn the_intent_of_the_newest_changes_stays() {
        let all = [keys(3, 1), keys(5, 1), keys(5, 2), keys(9, 2)];
        let stored = [(2, 3), (4, 5), (6, 7)].map(|(first, last)| Kind::Changes { first, last });
        assert_eq!(Intent::superseded(&all, stored.into_iter()), [keys(3, 1)]);
    }
}
