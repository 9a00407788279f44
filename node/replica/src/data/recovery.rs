//! `Admin.Recover`: a managed member continues alone, under a new lineage and at its present addresses.
//!
//! The call only writes a file. The next start does the work, before any task or port exists:
//!
//! ```text
//! 1. if the file names the log's lineage: replace the log   the lineage changes, so this happens once
//! 2. apply the committed entries, and sync the store        the old members are forgotten before any call
//! 3. delete the old log, then the file
//! ```
//!
//! After a crash at any point, the next start begins at step 1 again.

use std::io;
use std::path::{Path, PathBuf};

use raftery_config::{ClusterStart, NodeConfig};
use raftery_fs::{Fs, RealFs, path_error, small};
use raftery_raft::MemberId;
use raftery_state::command::Command;
use raftery_state::{ApplyOptions, StateError};
use raftery_wal::{RecoveredState, Wal, continue_alone};
use tracing::{error, warn};

use crate::data::identity::random_recovered_lineage;
use crate::data::last_recovery;
use crate::data::new_lineage::{address_commands, append_committed};
use crate::data::reserve::release_reserve;
use crate::data::state_lock::State;
use crate::data::volume::wal_dir;
use crate::error::StartError;

const REQUEST_FILE: &str = "recovery";
/// The beginning of the names under which [`raftery_wal::Wal::replace`] keeps old logs.
const REPLACED_LOG_PREFIX: &str = "wal.replaced-";

/// The reason why a node refused to continue alone.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The node wasn't started in managed mode.
    #[error("this node was started without --managed; use --force-new-cluster")]
    NotManaged,
    /// The node has no data.
    #[error("this node has no identity")]
    Blank,
    /// The request is for another node, or it has had its effect.
    #[error("this node is member {member} in lineage {lineage:x}")]
    OtherIdentity {
        /// The ID of the member that this node is.
        member: MemberId,
        /// Its lineage.
        lineage: u64,
    },
    /// The cluster may still have a quorum.
    #[error("this member has a leader, or has not been without one for three election timeouts")]
    HasLeader,
    /// The member's own data doesn't list it.
    #[error("this member was removed, or has not received its cluster's data; recover another one")]
    NotMember,
    /// The request couldn't be written to the disk.
    #[error("cannot record the request: {0}")]
    Write(#[from] io::Error),
}

/// Records durably that the member is to leave `lineage` at its next start. This blocks.
pub(crate) fn record_request(config: &NodeConfig, lineage: u64, bump: u64) -> io::Result<()> {
    let path = request_path(config);
    let mut contents = request(config, lineage);
    if bump > 0 {
        contents.extend(bump.to_le_bytes());
    }
    small::replace(&RealFs, &path, &contents).inspect_err(|_| {
        // The caller is told that nothing happens, so no later start may find the request.
        let _ = RealFs.remove_file(&path);
    })
}

/// Returns true if this start will find a request.
pub(crate) fn is_requested(config: &NodeConfig) -> bool {
    config.start == ClusterStart::Managed && request_path(config).exists()
}

/// Does what a recorded request asks for, or completes it. The log must contain the last applied entry.
///
/// # Errors
/// If the files can't be written. The request stays for the next start, unless the store has lost values.
pub(crate) fn recover_if_requested(
    config: &NodeConfig,
    (mut wal, mut log): (Wal<RealFs>, RecoveredState),
    state: &mut State,
) -> Result<(Wal<RealFs>, RecoveredState), StartError> {
    let path = request_path(config);
    if config.start != ClusterStart::Managed {
        return Ok((wal, log));
    }
    let Some(recorded) = small::read(&RealFs, &path)? else {
        return Ok((wal, log));
    };
    // The second log and the applied entries need room. The member takes the reserve back when it runs.
    release_reserve(&RealFs, &config.data_dir)?;
    if let Some(bump) = recorded.strip_prefix(&*request(config, log.identity.lineage)) {
        // The other members' copies are given up for this one.
        if let Err(error) = state.scrub() {
            if error.is_damage() {
                // Otherwise no start would succeed again, even after the other members have returned.
                RealFs
                    .remove_file(&path)
                    .map_err(path_error("remove", &path))?;
            }
            return Err(error.into());
        }
        let mut commands = address_commands(config, log.identity.member_id);
        // The original of a copy goes on, so only a request with a bump ends the lineage.
        if let Ok(bump) = bump.try_into().map(u64::from_le_bytes) {
            let lineage = log.identity.lineage;
            commands.push(Command::EndLineage { lineage, bump });
        }
        let lineage = random_recovered_lineage()?;
        match continue_alone(log.clone(), lineage, state.cluster.membership.clone()) {
            Some(alone) => {
                log = append_committed(alone, commands).map_err(StateError::from)?;
                wal = wal.replace(&log).map_err(StartError::Wal)?;
                last_recovery::note(config, bump.try_into().map_or(0, u64::from_le_bytes));
                warn!(
                    member = %log.identity.member_id,
                    lineage = format!("{lineage:x}"),
                    "recovered: this member continues alone, under a new lineage"
                );
            }
            None => error!("cannot recover: this member was removed from its cluster"),
        }
    }
    apply_committed(&log, state)?;
    if let Some(parent) = wal_dir(config).parent()
        && let Err(error) = remove_replaced_logs(parent)
    {
        warn!(%error, "cannot delete the log from before the recovery");
    }
    let removed = RealFs.remove_file(&path);
    let synced = removed.and_then(|()| RealFs.sync_dir(&config.data_dir));
    synced.map_err(path_error("remove", &path))?;
    Ok((wal, log))
}

fn request_path(config: &NodeConfig) -> PathBuf {
    config.data_dir.join(REQUEST_FILE)
}

/// Returns the contents of the file, which a bump may follow. With the URLs, a copy of it has no effect at other addresses.
fn request(config: &NodeConfig, lineage: u64) -> Vec<u8> {
    let urls = config.initial_advertise_peer_urls.join(",");
    format!("{lineage:x} {urls}\n").into_bytes()
}

pub(crate) fn apply_committed(log: &RecoveredState, state: &mut State) -> Result<(), StateError> {
    let options = ApplyOptions {
        is_awaited: false,
        may_take_long: true,
    };
    let indexes = state.applied().index.next()..=log.hard_state.commit;
    for entry in &log.entries {
        if indexes.contains(&entry.id.index) {
            state.apply(entry, options)?;
        }
    }
    state.store.flush()?;
    let synced = state.store.sync_point().run()?;
    state.store.on_synced(synced);
    Ok(())
}

/// The new log has the entries of the old one, and nobody can delete files in a member's pod.
fn remove_replaced_logs(dir: &Path) -> io::Result<()> {
    for name in RealFs.list(dir)? {
        if name.to_string_lossy().starts_with(REPLACED_LOG_PREFIX) {
            std::fs::remove_dir_all(dir.join(name))?;
        }
    }
    Ok(())
}
