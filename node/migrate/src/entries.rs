//! Translates log entries. Each member translates its own copy, so the result depends on the entry alone.

use bytes::Bytes;
use raftery_behaviour::Scoring;
use raftery_ledger::LedgerBatch;
use raftery_raft::{ConfChange, MemberChange, Payload};
use raftery_state::command::{self, Command, NO_CLIENT};
use raftery_state::{ClusterVersion, MemberRecord};
use raftery_store::{AnswerOptions, WriteOp};
use serde::Deserialize;

use crate::error::Unknown;

const COMMAND_LAYOUT: u8 = 1;
/// The layout, and the client that waits for the command.
const COMMAND_HEADER_BYTES: usize = 17;
/// The highest cluster version of e2a9e84. Its numbers have nothing to do with the later ones.
pub(crate) const OLD_CLUSTER_VERSION_MAX: u32 = 3;

#[derive(Deserialize)]
enum OldCommand {
    Write(WriteOp),
    Open,
    SetScoring(Scoring),
    Bind(u64, Vec<String>),
    Publish(u64, String, Vec<String>),
    UpdateMember(u64, Vec<String>),
    Ledger(LedgerBatch),
    LedgerExported(u64),
    SetClusterVersion(u32),
}

/// Translates commands and membership changes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Translator {
    pub(crate) peers_use_tls: bool,
}

impl Translator {
    pub(crate) fn payload(self, payload: &mut Payload) -> Result<(), Unknown> {
        match payload {
            Payload::Blank => {}
            // The clients have lost their connections, so nobody waits.
            Payload::Data(data) => *data = command::encode(NO_CLIENT, &self.command(data)?)?,
            Payload::ConfChange(change) => self.conf_change(change)?,
        }
        Ok(())
    }

    pub(crate) fn command(self, data: &[u8]) -> Result<Command, Unknown> {
        let Some(([COMMAND_LAYOUT, ..], body)) = data.split_first_chunk::<COMMAND_HEADER_BYTES>()
        else {
            return Err(Unknown(format!("unknown layout {:?}", data.first())));
        };
        Ok(match decode_whole(body)? {
            OldCommand::Write(op) => Command::Write {
                op,
                answer_bytes_max: AnswerOptions::BEFORE_LIMITS,
            },
            OldCommand::Open => Command::OpenCluster,
            OldCommand::SetScoring(scoring) => Command::SetScoring(scoring),
            OldCommand::Bind(incarnation, urls) => Command::BindDisk {
                incarnation,
                peer_urls: self.peer_urls(urls),
            },
            OldCommand::Publish(id, name, client_urls) => Command::Publish {
                id,
                name,
                client_urls,
            },
            OldCommand::UpdateMember(id, urls) => Command::UpdateMember {
                id,
                peer_urls: self.peer_urls(urls),
            },
            OldCommand::Ledger(batch) if batch.rules.is_supported() => Command::Ledger(batch),
            OldCommand::Ledger(batch) => {
                return Err(Unknown(format!("unknown scoring rules {}", batch.rules)));
            }
            OldCommand::LedgerExported(index) => Command::LedgerExported { index },
            // The first version includes all that the old ones enabled.
            OldCommand::SetClusterVersion(..=OLD_CLUSTER_VERSION_MAX) => {
                let version = ClusterVersion::FIRST;
                Command::SetClusterVersion { version }
            }
            OldCommand::SetClusterVersion(version) => {
                return Err(Unknown(format!("unknown cluster version {version}")));
            }
        })
    }

    pub(crate) fn conf_change(self, change: &mut ConfChange) -> Result<(), Unknown> {
        let contexts: Vec<&mut Bytes> = match change {
            ConfChange::Bootstrap { members } => {
                members.iter_mut().map(|(_, context)| context).collect()
            }
            ConfChange::AddLearner { context, .. } => vec![context],
            ConfChange::Change { changes } => changes.iter_mut().filter_map(context_of).collect(),
            ConfChange::Promote { .. } | ConfChange::Remove { .. } | ConfChange::LeaveJoint => {
                Vec::new()
            }
        };
        for context in contexts {
            *context = self.member(decode_whole(context)?).encode()?;
        }
        Ok(())
    }

    pub(crate) fn member(self, record: MemberRecord) -> MemberRecord {
        MemberRecord {
            peer_urls: self.peer_urls(record.peer_urls),
            ..record
        }
    }

    fn peer_urls(self, urls: Vec<String>) -> Vec<String> {
        let translate = |url: String| match url.strip_prefix("http://") {
            Some(address) if self.peers_use_tls => format!("https://{address}"),
            Some(_) | None => url,
        };
        urls.into_iter().map(translate).collect()
    }
}

fn context_of(change: &mut MemberChange) -> Option<&mut Bytes> {
    match change {
        MemberChange::AddLearner { context, .. } => Some(context),
        MemberChange::Promote { .. }
        | MemberChange::Demote { .. }
        | MemberChange::Remove { .. } => None,
    }
}

/// Decodes postcard, and refuses bytes that are left over.
pub(crate) fn decode_whole<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Unknown> {
    match postcard::take_from_bytes(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(Unknown(format!("{} unknown bytes follow", rest.len()))),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use raftery_fs::MemFs;
    use raftery_raft::{Entry, LogId, LogIndex, MemberId, Term};
    use raftery_state::{ApplyOptions, State};
    use raftery_store::{PutOp, StoreOptions, TxnOp, TxnRequestOp};

    use super::*;

    fn translated(op: &WriteOp) -> Payload {
        let mut old = vec![0; COMMAND_HEADER_BYTES + 1];
        old[0] = COMMAND_LAYOUT;
        postcard::to_extend(op, &mut old).unwrap();
        let mut payload = Payload::Data(old.into());
        let translator = Translator {
            peers_use_tls: false,
        };
        translator.payload(&mut payload).unwrap();
        payload
    }

    #[test]
    fn an_old_write_is_applied_beyond_the_later_limits() {
        let put = |key: u8, value: Vec<u8>| PutOp {
            key: vec![b'a' + key].into(),
            ignore_value: value.is_empty(),
            value: value.into(),
            ..PutOp::default()
        };
        let mut ops: Vec<_> = (0..17)
            .map(|key| WriteOp::Put(put(key, vec![1; 1 << 20])))
            .collect();
        ops.push(WriteOp::Txn(TxnOp {
            success: (0..17)
                .map(|key| TxnRequestOp::Put(put(key, Vec::new())))
                .collect(),
            ..TxnOp::default()
        }));
        let (options, version) = (StoreOptions::default(), ClusterVersion::HIGHEST);
        let mut state =
            State::open(MemFs::new(1), Path::new("/data"), options, version, 0).unwrap();
        for (index, op) in (1..).zip(&ops) {
            let id = LogId {
                term: Term(1),
                index: LogIndex(index),
            };
            let options = ApplyOptions {
                is_awaited: false,
                may_take_long: true,
            };
            state
                .apply(
                    &Entry {
                        id,
                        payload: translated(op),
                    },
                    options,
                )
                .unwrap();
        }
        assert_eq!(state.store.revision(), 19);
    }

    #[test]
    fn no_peer_may_forward_a_write_without_the_limits() {
        let put = PutOp {
            key: "a".into(),
            ..PutOp::default()
        };
        let Payload::Data(data) = translated(&WriteOp::Put(put)) else {
            panic!("a write has data");
        };
        let refused = command::check_forwarded(MemberId(0), &data);
        assert!(
            matches!(refused, Err(command::ForwardError::LeaderOnly)),
            "{refused:?}"
        );
    }
}
