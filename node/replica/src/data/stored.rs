//! Reads the members of a node's data without changing a file. The data may be damaged or incomplete.

use raftery_config::NodeConfig;
use raftery_fs::RealFs;
use raftery_raft::Payload;
use raftery_state::{Change, ClusterState, State};
use raftery_wal::{LogContents, WalIdentity};

use crate::data::volume::wal_dir;

/// What is readable of a stopped member.
#[derive(Debug)]
pub struct Stored {
    /// `None` if the log is missing.
    pub identity: Option<WalIdentity>,
    /// The state in the store, with the membership changes of all later entries.
    pub cluster: ClusterState,
    /// The revision of the store.
    pub revision: i64,
}

impl Stored {
    /// Returns `None` if the files are unreadable or in use. This reads the whole store, and blocks.
    pub fn read(config: &NodeConfig) -> Option<Self> {
        let log = LogContents::read(&RealFs, &wal_dir(config)).ok()?;
        let store = State::<RealFs>::salvage(&RealFs, &config.data_dir).ok()?;
        let (mut cluster, applied, revision) = match store {
            Some((store, cluster)) => (cluster, store.opened.applied.index, store.revision),
            None => (ClusterState::default(), 0, 1),
        };
        let identity = log.as_ref().map(|log| log.state.identity);
        if let Some(log) = log {
            if log.state.base.index.0 > applied {
                return None;
            }
            for entry in log.state.entries {
                if let Payload::ConfChange(change) = entry.payload
                    && entry.id.index.0 > applied
                {
                    cluster.apply(entry.id, Change::Membership(change)).ok()?;
                }
            }
        }
        Some(Self {
            identity,
            cluster,
            revision,
        })
    }

    /// Returns true if the cluster has no other member, not even a learner.
    pub fn is_sole_member(&self) -> bool {
        self.cluster.members.len() == 1
    }
}
