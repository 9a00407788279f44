//! Translates the state that the store keeps beside the keys: members, settings and the ledger.

use raftery_behaviour::Scoring;
use raftery_ledger::Ledger;
use raftery_raft::{LogId, MemberId};
use raftery_state::{Change, ClusterState, ClusterVersion, MemberRecord, Settings};
use serde::Deserialize;

use crate::entries::{OLD_CLUSTER_VERSION_MAX, Translator, decode_whole};
use crate::error::Unknown;
use crate::membership::{decode_change, decode_membership};

/// The first byte of a checkpoint. With the second of them, the cluster version follows the fields.
const LAYOUT_FIRST: u8 = 7;
const LAYOUT_WITH_VERSION: u8 = 8;
/// The first byte of a checkpoint of c1f489c, and so of a converted one.
pub(crate) const LAYOUT_CONVERTED: u8 = 1;

/// The first byte of a change that a frame of the store records.
const KIND_COMMAND: u8 = 0;
const KIND_MEMBERSHIP: u8 = 1;

#[derive(Deserialize)]
struct OldCheckpoint {
    members: Vec<(u64, MemberRecord)>,
    ledger: Ledger,
    is_open: bool,
    scoring: Scoring,
    membership: Vec<u8>,
}

pub(crate) fn decode(bytes: &[u8], translator: Translator) -> Result<ClusterState, Unknown> {
    let (old, version): (OldCheckpoint, u32) = match bytes.split_first() {
        Some((&LAYOUT_FIRST, fields)) => (decode_whole(fields)?, 1),
        Some((&LAYOUT_WITH_VERSION, fields)) => decode_whole(fields)?,
        _ => return Err(Unknown(format!("unknown layout {:?}", bytes.first()))),
    };
    if version > OLD_CLUSTER_VERSION_MAX {
        return Err(Unknown(format!("unknown cluster version {version}")));
    }
    let members = old.members.into_iter();
    let members = members.map(|(id, record)| (MemberId(id), translator.member(record)));
    Ok(ClusterState {
        members: members.collect(),
        ledger: old.ledger,
        settings: Settings {
            is_open: old.is_open,
            scoring: old.scoring,
            cluster_version: ClusterVersion::FIRST,
        },
        membership: decode_membership(&old.membership)?,
        ..ClusterState::default()
    })
}

/// Applies a change that the store has recorded after its checkpoint.
pub(crate) fn apply_recorded(
    cluster: &mut ClusterState,
    at: LogId,
    recorded: &[u8],
    translator: Translator,
) -> Result<(), Unknown> {
    let change = match recorded.split_first() {
        Some((&KIND_COMMAND, data)) => Change::Command(translator.command(data)?),
        Some((&KIND_MEMBERSHIP, data)) => {
            let mut change = decode_change(data)?;
            translator.conf_change(&mut change)?;
            Change::Membership(change)
        }
        _ => return Err(Unknown(format!("unknown change {:?}", recorded.first()))),
    };
    cluster.apply(at, change)?;
    Ok(())
}
