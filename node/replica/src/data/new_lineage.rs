//! A member continues alone: after `--force-new-cluster`, or when the operator [asks](crate::data::recovery).
//!
//! It begins a new lineage. Members of the old one can't connect to it, so they can't form a quorum with
//! it, whatever their disks contain. Their IDs count as removed, and they end when they call it.

use std::io;

use raftery_config::{FORCED_LINEAGE_FILE, NodeConfig};
use raftery_fs::{Fs, RealFs, small};
use raftery_raft::{Entry, HardState, LogId, MemberId, Membership, Payload};
use raftery_state::command::{self, Command, NO_CLIENT};
use raftery_state::{CommandError, StateError};
use raftery_wal::{RecoveredState, Wal, continue_alone};
use tracing::warn;

use crate::data::identity::random_recovered_lineage;
use crate::data::last_recovery;
use crate::error::StartError;

/// Records durably that `--force-new-cluster` has had its effect on `lineage`. Call this before the log has that lineage.
///
/// # Errors
/// If the file can't be written.
pub fn note_forced_lineage(config: &NodeConfig, lineage: u64) -> io::Result<()> {
    let contents = [lineage, config.import.bump_revision].map(u64::to_le_bytes);
    let path = config.data_dir.join(FORCED_LINEAGE_FILE);
    small::replace(&RealFs, &path, &contents.concat())
}

/// Begins a new lineage with this member alone if the node was started with `--force-new-cluster` and
/// hasn't done so yet. `membership` is that of the last applied entry. `scrub` verifies the store first.
///
/// # Errors
/// If the files can't be written, if the store has lost values, or if this member was removed from its cluster.
pub(crate) fn begin_lineage_if_forced(
    config: &NodeConfig,
    wal: Wal<RealFs>,
    recovered: RecoveredState,
    membership: Membership,
    scrub: impl FnOnce() -> Result<(), StateError>,
) -> Result<(Wal<RealFs>, RecoveredState), StartError> {
    let path = config.data_dir.join(FORCED_LINEAGE_FILE);
    if !config.force_new_cluster {
        return match RealFs.remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                Err(raftery_fs::path_error("remove", &path)(error).into())
            }
            Ok(()) | Err(_) => Ok((wal, recovered)),
        };
    }
    let present = recovered.identity.lineage;
    let bump = config.import.bump_revision;
    let recorded = small::read(&RealFs, &path)?.unwrap_or_default();
    if let Some(earlier_bump) = recorded.strip_prefix(&present.to_le_bytes()) {
        if bump == 0 || earlier_bump == bump.to_le_bytes() {
            warn!(
                "--force-new-cluster was already applied at an earlier start; remove it from the settings"
            );
            return Ok((wal, recovered));
        }
        // Somebody has corrected the bump. It takes another lineage, which would remove later members.
        if membership.members().count() > 1 {
            return Err(StartError::BumpTooLate);
        }
    }
    // The other members' copies are given up for this one.
    scrub()?;
    let lineage = random_recovered_lineage()?;
    let me = recovered.identity.member_id;
    let alone = continue_alone(recovered, lineage, membership).ok_or(StartError::NotMember(me))?;
    let ending = vec![Command::EndLineage {
        lineage: present,
        bump,
    }];
    let contents = append_committed(alone, ending).map_err(StateError::from)?;
    note_forced_lineage(config, lineage)?;
    let wal = wal.replace(&contents).map_err(StartError::Wal)?;
    last_recovery::note(config, bump);
    warn!(
        member = %contents.identity.member_id,
        lineage = format!("{lineage:x}"),
        "--force-new-cluster: this member continues alone. Delete the data of the other members before they \
         are started again"
    );
    Ok((wal, contents))
}

/// Returns true if `--force-new-cluster` is set, and has not begun `lineage` at an earlier start.
pub(crate) fn is_pending(config: &NodeConfig, lineage: u64) -> bool {
    let recorded = small::read(&RealFs, &config.data_dir.join(FORCED_LINEAGE_FILE));
    let is_applied = matches!(recorded, Ok(Some(it)) if it.starts_with(&lineage.to_le_bytes()));
    config.force_new_cluster && !is_applied
}

/// Returns false if the log or the applied `membership` leave no place for this member.
pub(crate) fn can_continue_alone(log: &RecoveredState, membership: &Membership) -> bool {
    continue_alone(log.clone(), 0, membership.clone()).is_some()
}

/// Returns the commands that give a member that continues alone the name and the URLs in `config`. They
/// follow the removal of the others, so no URL is taken.
pub(crate) fn address_commands(config: &NodeConfig, MemberId(id): MemberId) -> Vec<Command> {
    vec![
        Command::UpdateMember {
            id,
            peer_urls: config.initial_advertise_peer_urls.clone(),
        },
        Command::Publish {
            id,
            name: config.name.clone(),
            client_urls: config.advertise_client_urls.clone(),
        },
    ]
}

/// Appends committed entries to the log of a member that continues alone.
pub(crate) fn append_committed(
    mut alone: RecoveredState,
    commands: Vec<Command>,
) -> Result<RecoveredState, CommandError> {
    for command in commands {
        let HardState { term, commit, .. } = &mut alone.hard_state;
        *commit = commit.next();
        alone.entries.push(Entry {
            id: LogId {
                term: *term,
                index: *commit,
            },
            payload: Payload::Data(command::encode(NO_CLIENT, &command)?),
        });
    }
    Ok(alone)
}

#[cfg(test)]
#[path = "new_lineage_test.rs"]
mod new_lineage_test;
