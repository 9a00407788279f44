//! Identities that the operator assigns to managed nodes.

use raftery_config::{ClusterStart, NodeConfig};
use raftery_fs::RealFs;
use raftery_replica::identity::{AssignError, Assignment};
use raftery_state::{ClusterVersion, MemberRecord};
use raftery_wal::WalIdentity;

use super::beginning::Beginning;
use super::first_log::FirstLog;
use crate::error::RunError;

/// Checks that the operator's assignment is valid and meant for this disk.
pub(crate) fn check_assignment(
    config: &NodeConfig,
    incarnation: u64,
    assignment: &Assignment,
) -> Result<(), AssignError> {
    if config.start != ClusterStart::Managed {
        return Err(AssignError::NotManaged);
    }
    if assignment.incarnation != incarnation {
        let expected = assignment.incarnation;
        return Err(AssignError::IncarnationMismatch {
            expected,
            actual: incarnation,
        });
    }
    let Assignment {
        cluster_id,
        lineage,
        member_id,
        ..
    } = *assignment;
    if cluster_id == 0 || lineage == 0 || member_id.0 == 0 {
        return Err(AssignError::Zero);
    }
    Ok(())
}

/// Writes an assigned identity that passed [`check_assignment`]. The node can start from it afterwards.
///
/// After an error the process must end: only a restart finds out what has reached the disk.
pub(crate) fn write_assignment(
    config: &NodeConfig,
    incarnation: u64,
    assignment: Assignment,
) -> Result<(), RunError> {
    let Assignment {
        cluster_id,
        lineage,
        member_id,
        creates_cluster,
        cluster_version,
        ..
    } = assignment;
    let identity = WalIdentity {
        cluster_id,
        lineage,
        member_id,
    };
    let initial_members = if creates_cluster {
        let record = MemberRecord {
            name: config.name.clone(),
            peer_urls: config.initial_advertise_peer_urls.clone(),
            client_urls: config.advertise_client_urls.clone(),
            incarnation: Some(incarnation),
            promote_when_ready: false,
        };
        vec![(member_id, record)]
    } else {
        Vec::new()
    };
    let highest = (config.cluster_version_max).unwrap_or(ClusterVersion::HIGHEST.0);
    let version = cluster_version.map(|it| ClusterVersion(it.min(highest)));
    // The operator opens the new cluster for clients when all members vote.
    let log = FirstLog {
        identity,
        initial_members,
        beginning: version.map_or(Beginning::Closed, Beginning::ClosedAt),
    };
    log.write(&RealFs, config, incarnation)
}
