//! Writes the log that turns a blank disk into a member.

use bytes::Bytes;
use raftery_config::NodeConfig;
use raftery_fs::Fs;
use raftery_raft::{ConfChange, Entry, HardState, LogId, LogIndex, MemberId, Payload, Term};
use raftery_replica::data::incarnation::mark_incarnation_used;
use raftery_replica::error::StartError;
use raftery_replica::start::wal_dir;
use raftery_state::MemberRecord;
use raftery_state::command::{self, NO_CLIENT};
use raftery_wal::{Wal, WalIdentity, WalOptions};

use super::beginning::Beginning;
use crate::error::RunError;

/// The largest first segment of a new log. A segment is filled with zeros before it is used, and a new
/// member should not wait long for that. The next segment is prepared in the background.
pub(crate) const FIRST_SEGMENT_BYTES_MAX: u64 = 8 << 20;

/// A node's identity and the first entries of its log.
#[derive(Debug)]
pub(crate) struct FirstLog {
    pub(crate) identity: WalIdentity,
    /// Empty for a node that joins a cluster: the leader fills its log.
    pub(crate) initial_members: Vec<(MemberId, MemberRecord)>,
    /// What follows these members.
    pub(crate) beginning: Beginning,
}

impl FirstLog {
    /// Returns the log of a node that joins a cluster.
    pub(super) fn empty(identity: WalIdentity) -> Self {
        Self {
            identity,
            initial_members: Vec::new(),
            beginning: Beginning::Closed,
        }
    }

    /// Changes the beginning. It has no effect on the log of a node that joins.
    pub(super) fn with(self, beginning: Beginning) -> Self {
        Self { beginning, ..self }
    }

    /// Creates the write-ahead log atomically. The node can start from it afterwards.
    ///
    /// After an error the process must end: only a restart finds out what has reached the disk.
    pub(crate) fn write<F: Fs + Clone>(
        &self,
        fs: &F,
        config: &NodeConfig,
        incarnation: u64,
    ) -> Result<(), RunError> {
        let first = first_entries(&self.initial_members, self.beginning);
        // All initial members write the same entries in the same term, so these count as committed.
        let hard_state = match first.last() {
            Some(last) => HardState {
                term: last.id.term,
                vote: None,
                commit: last.id.index,
                ..HardState::default()
            },
            None => HardState::default(),
        };
        let options = WalOptions {
            segment_bytes: config.segment_bytes.min(FIRST_SEGMENT_BYTES_MAX),
        };

        let (dir, base) = (wal_dir(config), LogId::default());
        Wal::create(
            fs.clone(),
            &dir,
            self.identity,
            options,
            base,
            &first,
            hard_state,
        )
        .map_err(StartError::Wal)?;
        // The mark comes last. The member ID is bound to this incarnation already, so a crash before the
        // log is complete must leave the incarnation valid.
        mark_incarnation_used(fs, &config.data_dir, incarnation).map_err(RunError::DataDir)
    }
}

fn first_entries(initial_members: &[(MemberId, MemberRecord)], beginning: Beginning) -> Vec<Entry> {
    let mut payloads = Vec::new();
    if !initial_members.is_empty() {
        let encode = |record: &MemberRecord| -> Bytes {
            record
                .encode()
                .expect("a member record can always be encoded")
        };
        let members = initial_members
            .iter()
            .map(|(id, record)| (*id, encode(record)))
            .collect();
        payloads.push(Payload::ConfChange(ConfChange::Bootstrap { members }));
        for command in beginning.commands() {
            let data = command::encode(NO_CLIENT, &command).expect("commands always encode");
            payloads.push(Payload::Data(data));
        }
    }
    (1..)
        .zip(payloads)
        .map(|(index, payload)| Entry {
            id: LogId {
                term: Term(1),
                index: LogIndex(index),
            },
            payload,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_static_cluster_starts_open_and_an_assigned_one_does_not() {
        let initial_members = [(MemberId(1), MemberRecord::default())];
        assert_eq!(first_entries(&initial_members, Beginning::Open).len(), 2);
        assert_eq!(first_entries(&initial_members, Beginning::Closed).len(), 1);
        assert!(first_entries(&[], Beginning::Open).is_empty());
    }
}
