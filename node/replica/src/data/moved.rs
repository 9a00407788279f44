//! Recognises data that was copied to a managed node with other addresses.
//!
//! The members in such data are the original's, and may be running. A copy that called them would look
//! like a member whose disk was rolled back. So no member is started: the node only describes its data to
//! the operator, which lets the best copy [continue alone](crate::data::recovery).

use raftery_config::{ClusterStart, NodeConfig};
use raftery_driver::Divergence;
use raftery_fs::RealFs;
use raftery_raft::{Entry, HardState, LogId, MemberId, Payload};
use raftery_state::command::{self, Command};
use raftery_state::{Change, ClusterState, ImportStep};
use raftery_wal::{RecoveredState, WalIdentity};

use crate::data::new_lineage::can_continue_alone;
use crate::data::quarantine::QuarantineFile;
use crate::data::state_lock::State;
use crate::data::volume::{self, VolumeSpace};

/// What the data of a moved node contains.
#[derive(Clone, Debug)]
pub struct MovedMember {
    /// The peer URLs of this member in its data, separated by commas.
    pub from: String,
    /// The IDs of cluster, lineage and member.
    pub identity: WalIdentity,
    /// The term, the vote and the commit index.
    pub hard_state: HardState,
    /// The entry before the first one in the log.
    pub base: LogId,
    /// The last entry in the store.
    pub applied: LogId,
    /// The last entry in the log.
    pub last: LogId,
    /// Whether the log has lost entries.
    pub is_repairing: bool,
    /// Set if the original was quarantined. A proof that can't be read counts, too.
    pub divergence: Option<Divergence>,
    /// The members, their configuration and the settings after the last entry in the log.
    pub cluster: ClusterState,
    /// The revision of the store.
    pub revision: i64,
    /// The bytes of keys and values in the store.
    pub db_bytes: u64,
    /// The volume at the start of the node.
    pub volume: Option<VolumeSpace>,
    /// False if the member was removed from its cluster.
    pub(crate) can_continue_alone: bool,
}

impl MovedMember {
    /// Returns `None` unless the node is managed, and its data has only other peer URLs for it.
    pub(crate) fn detect(config: &NodeConfig, log: &RecoveredState, state: &State) -> Option<Self> {
        if config.start != ClusterStart::Managed {
            return None;
        }
        let applied = state.applied();
        let later = (log.entries.iter()).filter(|entry| entry.id.index > applied.index);
        let (cluster, own_urls) = look_ahead(&state.cluster, later, log.identity.member_id);
        is_moved(&own_urls, &config.initial_advertise_peer_urls).then(|| Self {
            from: own_urls.join(","),
            identity: log.identity,
            hard_state: log.hard_state,
            base: log.base,
            applied,
            last: log.entries.last().map_or(log.base, |entry| entry.id),
            is_repairing: log.repair_until.is_some(),
            divergence: QuarantineFile::new(&config.data_dir, log.identity.lineage)
                .read(&RealFs)
                .unwrap_or(Some(Divergence::default())),
            cluster,
            revision: state.store.revision(),
            db_bytes: state.store.logical_bytes(),
            volume: volume::measure(&config.data_dir),
            can_continue_alone: can_continue_alone(log, &state.cluster.membership),
        })
    }
}

/// A new member has no recorded URLs until it has received the entry that added it.
fn is_moved(recorded: &[String], advertised: &[String]) -> bool {
    !recorded.is_empty() && !recorded.iter().any(|url| advertised.contains(url))
}

/// Returns the members and settings as they will be after the `later` entries, and the last peer URLs that
/// `me` had. A member keeps these if an entry removes it, since that entry may not be committed.
fn look_ahead<'a>(
    applied: &ClusterState,
    later: impl Iterator<Item = &'a Entry>,
    me: MemberId,
) -> (ClusterState, Vec<String>) {
    let mut cluster = ClusterState {
        members: applied.members.clone(),
        membership: applied.membership.clone(),
        settings: applied.settings,
        alarms: applied.alarms.clone(),
        origin: applied.origin.clone(),
        ..ClusterState::default()
    };
    let urls_in = |cluster: &ClusterState| Some(cluster.members.get(&me)?.peer_urls.clone());
    let mut own_urls = urls_in(&cluster);
    for entry in later {
        let change = match &entry.payload {
            Payload::ConfChange(change) => Change::Membership(change.clone()),
            Payload::Data(data) => match command::decode(data) {
                Ok(
                    command @ (Command::UpdateMember { .. }
                    | Command::OpenCluster
                    | Command::Import(ImportStep::Await)),
                ) => Change::Command(command),
                Ok(_) | Err(_) => continue,
            },
            Payload::Blank => continue,
        };
        // An entry that can't be decoded ends the process when it is applied.
        if cluster.apply(entry.id, change).is_ok() {
            own_urls = urls_in(&cluster).or(own_urls);
        }
    }
    (cluster, own_urls.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use raftery_raft::{ConfChange, LogIndex, Term};
    use raftery_state::MemberRecord;

    use super::*;

    const HERE: &str = "https://here:2380";
    const THERE: &str = "https://there:2380";

    fn add(id: u64, url: &str) -> Payload {
        let record = MemberRecord {
            peer_urls: vec![url.to_owned()],
            ..MemberRecord::default()
        };
        Payload::ConfChange(ConfChange::AddLearner {
            id: MemberId(id),
            context: record.encode().unwrap(),
        })
    }

    #[test]
    fn the_last_own_url_in_the_log_decides() {
        let update = Command::UpdateMember {
            id: 1,
            peer_urls: vec![HERE.to_owned()],
        };
        let update = Payload::Data(command::encode(command::NO_CLIENT, &update).unwrap());
        let remove = Payload::ConfChange(ConfChange::Remove { id: MemberId(1) });
        for (payloads, expected, case) in [
            (vec![], false, "a learner without entries"),
            (vec![add(2, THERE)], false, "only another member"),
            (vec![add(1, HERE), add(2, THERE)], false, "a restart"),
            (vec![add(1, THERE)], true, "a copy"),
            (vec![add(1, THERE), remove], true, "a copy that leaves"),
            (vec![add(1, THERE), update], false, "a recovered copy"),
        ] {
            let entry = |(index, payload)| Entry {
                id: LogId {
                    term: Term(1),
                    index: LogIndex(index),
                },
                payload,
            };
            let entries: Vec<Entry> = (1..).zip(payloads).map(entry).collect();
            let (_, urls) = look_ahead(&ClusterState::default(), entries.iter(), MemberId(1));
            assert_eq!(is_moved(&urls, &[HERE.to_owned()]), expected, "{case}");
        }
    }
}
