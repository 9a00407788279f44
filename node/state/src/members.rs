//! The replicated record of each member: its name, URLs and disk.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raftery_raft::MemberId;
use serde::{Deserialize, Serialize};

use crate::error::CommandError;

/// The replicated record of one member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct MemberRecord {
    /// The node's name; empty until the node has started and published it.
    pub name: String,
    /// URLs for other members; see [`is_peer_url`].
    pub peer_urls: Vec<String>,
    /// URLs for clients.
    pub client_urls: Vec<String>,
    /// The incarnation (blank disk) that the member ID is bound to; `None` until a disk is bound.
    pub incarnation: Option<u64>,
    /// Whether the leader promotes this learner automatically once it has caught up. etcd's `member add`
    /// adds a voter at once; this way, an empty member never counts for the quorum.
    pub promote_when_ready: bool,
}

/// The records of all current members.
pub type Members = BTreeMap<MemberId, MemberRecord>;

/// Returns true for URLs of the form `http[s]://host:port` or `unix[s]://path`.
#[must_use]
pub fn is_peer_url(url: &str) -> bool {
    if let Some(("unix" | "unixs", path)) = url.split_once(':') {
        return !path.trim_matches('/').is_empty();
    }
    url.strip_prefix("http://")
        .or_else(|| url.strip_prefix("https://"))
        .and_then(|rest| rest.rsplit_once(':'))
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

/// Returns the first of `urls` that is a peer URL of a member other than `id`.
#[must_use]
pub fn peer_url_in_use(members: &Members, id: Option<MemberId>, urls: &[String]) -> Option<String> {
    let urls: BTreeSet<&String> = urls.iter().collect();
    members
        .iter()
        .filter(|(other, _)| Some(**other) != id)
        .flat_map(|(_, record)| &record.peer_urls)
        .find(|url| urls.contains(url))
        .cloned()
}

impl MemberRecord {
    /// Encodes the record as the context of a membership change.
    ///
    /// # Errors
    /// If a value can't be encoded, which can't happen for a `MemberRecord`.
    pub fn encode(&self) -> Result<Bytes, CommandError> {
        Ok(postcard::to_vec(self)?.into())
    }

    /// Decodes the output of [`MemberRecord::encode`].
    ///
    /// # Errors
    /// If a newer build wrote the record in a form that this build doesn't know.
    pub fn decode(context: &[u8]) -> Result<Self, CommandError> {
        postcard::from_bytes(context).map_err(CommandError::Command)
    }
}
