//! The identities of the latest leaderships. They tell two histories apart that have the same terms and indexes.
//!
//! A term has one leader only as long as no voter forgets its vote. A volume that is restored from a snapshot does, so
//! each leader also writes a random number into its first entry. See module `divergence` of the driver.

use raftery_raft::{Entry, LogId, LogIndex, Payload, Term};
use serde::{Deserialize, Serialize};

use crate::command::{self, Command, NO_CLIENT};

/// The state keeps this many leaderships. A member that has missed more can't be compared with a snapshot.
pub const LEADERSHIPS_MAX: usize = 256;
/// The size of an encoded [`Command::MarkLeadership`] with the largest number.
const MARK_BYTES_MAX: usize = 29;

/// The entry with which a leader has marked its term.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Leadership {
    term: u64,
    index: u64,
    id: u64,
}

impl Leadership {
    /// Describes the mark in the entry `at`.
    #[must_use]
    pub fn new(at: LogId, id: u64) -> Self {
        let (term, index) = (at.term.0, at.index.0);
        Self { term, index, id }
    }

    /// Returns the mark in `entry`, if it has one. Commands of clients are not decoded.
    #[must_use]
    pub fn of(entry: &Entry) -> Option<Self> {
        let Payload::Data(data) = &entry.payload else {
            return None;
        };
        if data.len() > MARK_BYTES_MAX || command::decode_client_request_id(data).ok()? != NO_CLIENT
        {
            return None;
        }
        match command::decode(data) {
            Ok(Command::MarkLeadership { id }) => Some(Self::new(entry.id, id)),
            _ => None,
        }
    }

    /// Returns true if the consecutive `entries` have another entry in the place of this mark.
    ///
    /// The store can become durable before the log. After a crash, the log may then still contain the entries of
    /// another leader of the same term, although the state has applied those that replaced them.
    #[must_use]
    pub fn is_contradicted_by(self, entries: &[Entry]) -> bool {
        let place = entries.binary_search_by_key(&self.index, |entry| entry.id.index.0);
        place.is_ok_and(|place| Self::of(&entries[place]) != Some(self))
    }

    /// Returns the term and the index of the entry.
    #[must_use]
    pub fn at(self) -> LogId {
        LogId {
            term: Term(self.term),
            index: LogIndex(self.index),
        }
    }

    /// Returns the leader's random number.
    #[must_use]
    pub fn id(self) -> u64 {
        self.id
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, ClusterState};

    fn at(index: u64) -> LogId {
        LogId {
            term: Term(index),
            index: LogIndex(index),
        }
    }

    #[test]
    fn only_marks_are_recognised() {
        let of = |command| {
            let payload = Payload::Data(command::encode(NO_CLIENT, &command).unwrap());
            Leadership::of(&Entry { id: at(7), payload })
        };
        for id in [0, u64::MAX] {
            let expected = Leadership::new(at(7), id);
            assert_eq!(of(Command::MarkLeadership { id }), Some(expected));
        }
        assert_eq!(of(Command::OpenCluster), None);
    }

    #[test]
    fn only_another_entry_at_its_index_contradicts_a_mark() {
        let data = command::encode(NO_CLIENT, &Command::MarkLeadership { id: 1 }).unwrap();
        let log = [(7, Payload::Data(data)), (8, Payload::Blank)];
        let log = log.map(|(index, payload)| Entry {
            id: at(index),
            payload,
        });
        for (index, id, expected) in [
            (6, 2, false),
            (7, 1, false),
            (7, 2, true),
            (8, 1, true),
            (9, 2, false),
        ] {
            let mark = Leadership::new(at(index), id);
            assert_eq!(mark.is_contradicted_by(&log), expected, "{mark:?}");
        }
    }

    #[test]
    fn a_checkpoint_keeps_the_latest_marks_and_has_the_old_layout_without_any() {
        let mut cluster = ClusterState::default();
        assert_eq!(cluster.encode().unwrap()[0], 1);
        for id in 1..=300 {
            let mark = Change::Command(Command::MarkLeadership { id });
            cluster.apply(at(id), mark).unwrap();
        }
        let encoded = cluster.encode().unwrap();
        assert_eq!(encoded[0], 12);
        let expected = Vec::from_iter((45..=300).map(|id| Leadership::new(at(id), id)));
        let decoded = ClusterState::decode(&encoded).unwrap();
        assert_eq!(decoded.leaderships, expected);
        assert_eq!(decoded.origin.import, None);
    }
}
