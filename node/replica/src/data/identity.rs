//! The identity of this member, and its assignment to a blank node.

use std::io;

use raftery_raft::MemberId;
use raftery_state::ClusterVersion;

use crate::data::boot_id_key::BootIdKey;
use crate::data::boots::Boot;
use crate::data::trial::OwnTrial;

/// The bits that mark a lineage as recovered, and their value.
const RECOVERED_MASK: u64 = 0x00ff_ffff;
const RECOVERED_MARK: u64 = 0x0072_6563;

/// The identity of this member.
#[derive(Debug)]
pub struct LocalMember {
    /// The ID of the cluster.
    pub cluster_id: u64,
    /// A random number that identifies the cluster's unbroken history.
    pub lineage: u64,
    /// The ID of the member.
    pub id: MemberId,
    /// The highest cluster version that this node supports.
    pub(crate) cluster_version_max: ClusterVersion,
    /// When it consents to that version.
    pub(crate) trial: OwnTrial,
    /// The present start of the node.
    pub(crate) boot: Boot,
    /// Verifies the IDs of earlier starts.
    pub(crate) boot_id_key: BootIdKey,
}

/// An identity that the operator assigns to a blank node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// The incarnation (random number) of the blank disk that this identity is for.
    pub incarnation: u64,
    /// The ID of the cluster.
    pub cluster_id: u64,
    /// A random number that identifies the cluster's unbroken history.
    pub lineage: u64,
    /// The ID of the member.
    pub member_id: MemberId,
    /// Whether the node creates a new cluster with itself as the only voter. Otherwise it waits for a
    /// leader.
    pub creates_cluster: bool,
    /// The version of the cluster that the new one replaces.
    pub cluster_version: Option<u32>,
}

/// The reason why a node refused an assignment.
#[derive(Debug, thiserror::Error)]
pub enum AssignError {
    /// The assignment is for another disk.
    #[error(
        "the assignment is for incarnation {expected:x}, but this disk has incarnation {actual:x}"
    )]
    IncarnationMismatch {
        /// The incarnation in the assignment.
        expected: u64,
        /// The incarnation of this disk.
        actual: u64,
    },
    /// The node already has another identity.
    #[error("this node is already member {member:x} of cluster {cluster:x}")]
    NotBlank {
        /// The ID of the member that this node is.
        member: u64,
        /// The ID of the cluster that this node belongs to.
        cluster: u64,
    },
    /// One of the identifiers is 0.
    #[error("cluster ID, lineage and member ID must not be 0")]
    Zero,
    /// The node wasn't started in managed mode.
    #[error("this node accepts no assigned identity, since it was started without --managed")]
    NotManaged,
    /// The identity couldn't be written to the disk.
    #[error("cannot write the identity to the disk: {0}")]
    Write(String),
    /// The node is stopping.
    #[error("server stopped")]
    Stopped,
}

/// Returns a random identifier other than 0.
///
/// # Errors
/// If the operating system's random number generator fails.
pub fn random_id() -> io::Result<u64> {
    loop {
        let id = getrandom::u64().map_err(io::Error::other)?;
        if id != 0 {
            return Ok(id);
        }
    }
}

/// Returns the lineage with which a member continues alone. Its lowest bits tell every later member that tokens of the
/// previous lineage don't count, which needs no entry that earlier releases would apply differently.
pub(crate) fn random_recovered_lineage() -> io::Result<u64> {
    Ok((random_id()? & !RECOVERED_MASK) | RECOVERED_MARK)
}

/// Returns true if a member has begun this lineage by continuing alone, with release 0.12.0 or later.
#[must_use]
pub fn is_recovered_lineage(lineage: u64) -> bool {
    (lineage & RECOVERED_MASK) == RECOVERED_MARK
}

/// Returns a new key for tokens.
///
/// # Errors
/// If the operating system's random number generator fails.
pub fn random_token_key() -> io::Result<raftery_state::auth::TokenKey> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(io::Error::other)?;
    Ok(raftery_state::auth::TokenKey(key))
}

/// Returns the lineage as it is written in documents and JSON.
pub(crate) fn lineage_name(lineage: u64) -> String {
    format!("{lineage:016x}")
}
