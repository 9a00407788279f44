//! What a new cluster contains at first, and how its founders make sure that they agree on it.
//!
//! The beginning is part of the token. So nodes with different data never found a cluster together, and
//! neither do earlier releases with nodes that import.

use raftery_config::NodeConfig;
use raftery_state::command::Command;
use raftery_state::{ClusterVersion, ImportSource, ImportStep};

/// Separates the user's token from the beginning.
const SEPARATOR: &str = "#import:";
const OF_MEMBER: &str = "member";

/// What the first log of a founder contains after the members.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Beginning {
    /// The cluster is empty, and serves clients.
    #[default]
    Open,
    /// The operator decides later.
    Closed,
    /// The same, but the cluster keeps the version of one that it replaces. So an upgrade stays on trial.
    ClosedAt(ClusterVersion),
    /// The cluster waits for `raftery import`.
    AwaitsImport,
    /// The cluster imports this source.
    Imports {
        source: ImportSource,
        /// `None` if no users are imported.
        users_hash: Option<u32>,
        /// The source is the data of one member of etcd. Another member may have more.
        is_of_member: bool,
    },
}

impl Beginning {
    pub(crate) fn without_source(config: &NodeConfig) -> Self {
        match config.import.is_awaited {
            true => Self::AwaitsImport,
            false => Self::Open,
        }
    }

    pub(super) fn commands(self) -> Vec<Command> {
        let steps = match self {
            Self::Open => return vec![Command::OpenCluster],
            Self::Closed => return Vec::new(),
            Self::ClosedAt(version) => return vec![Command::SetClusterVersion { version }],
            Self::AwaitsImport => vec![ImportStep::Await],
            Self::Imports { source, .. } => vec![ImportStep::Await, ImportStep::Begin(source)],
        };
        // Founders that agree on users support them, so the import needn't wait for all members.
        let version = match self {
            Self::Imports {
                users_hash: Some(_),
                ..
            } => ClusterVersion::USERS,
            _ => ClusterVersion::IMPORTS,
        };
        let steps = steps.into_iter().map(Command::Import);
        [Command::SetClusterVersion { version }]
            .into_iter()
            .chain(steps)
            .collect()
    }

    /// Returns the token that peers are told.
    pub(super) fn token(self, given: &str) -> String {
        match self {
            Self::Open | Self::Closed | Self::ClosedAt(_) => given.to_owned(),
            Self::AwaitsImport => format!("{given}{SEPARATOR}awaited"),
            Self::Imports {
                source,
                users_hash,
                is_of_member,
            } => {
                let users = users_hash.map_or_else(String::new, |hash| format!(",users={hash}"));
                let kind = if is_of_member { OF_MEMBER } else { "file" };
                let ImportSource {
                    revision,
                    compact_revision,
                    writes,
                    bytes,
                    hash,
                    leases,
                    leases_hash,
                    bump,
                } = source;
                format!(
                    "{given}{SEPARATOR}{kind},revision={revision},compacted={compact_revision},\
                     hash={hash}/{writes}/{bytes},leases={leases}/{leases_hash},bump={bump}{users}"
                )
            }
        }
    }
}

/// Returns true if a node loses nothing by joining a running cluster with another beginning.
///
/// Each acknowledged write of etcd is on a majority of its members. So if a majority has equal data, that
/// data is complete.
pub(super) fn may_join(own_token: &str, cluster_token: &str) -> bool {
    let ((own_given, own), (given, other)) = (split(own_token), split(cluster_token));
    let revision = |beginning: &str| {
        let rest = beginning
            .strip_prefix(OF_MEMBER)?
            .strip_prefix(",revision=")?;
        rest.split(',').next()?.parse::<i64>().ok()
    };
    let is_contained = |own| revision(own).is_some() && revision(own) <= other.and_then(revision);
    own_given == given && own.is_none_or(is_contained)
}

/// Returns true if a node would begin empty, and must not do so beside this peer.
///
/// Another token sets a new cluster apart from a running one. But a cluster that took over etcd's data directories has
/// derived its token from them, so a difference shows no such intent.
pub(super) fn would_lack_data(own_token: &str, peer_token: &str, is_peer_blank: bool) -> bool {
    let counts = |beginning: &str| is_peer_blank || beginning.starts_with(OF_MEMBER);
    describe(own_token).is_none() && describe(peer_token).is_some_and(counts)
}

/// Says what a node with this token begins with. Returns `None` for an empty cluster.
pub(super) fn describe(token: &str) -> Option<&str> {
    split(token).1
}

fn split(token: &str) -> (&str, Option<&str>) {
    (token.rsplit_once(SEPARATOR)).map_or((token, None), |(given, rest)| (given, Some(rest)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn importing(given: &str, revision: i64, is_of_member: bool) -> String {
        let source = ImportSource {
            revision,
            compact_revision: -1,
            writes: 1,
            bytes: 2,
            hash: 3,
            leases: 0,
            leases_hash: 0,
            bump: 0,
        };
        Beginning::Imports {
            source,
            users_hash: None,
            is_of_member,
        }
        .token(given)
    }

    #[test]
    fn a_node_joins_only_a_cluster_that_has_its_data() {
        let (member, file) = (
            |at| importing("t", at, true),
            |at| importing("t", at, false),
        );
        let (empty, waiting) = (|| "t".to_owned(), || Beginning::AwaitsImport.token("t"));
        for (own, cluster, expected) in [
            (member(9), member(10), true),
            (member(10), member(9), false),
            (importing("u", 9, true), member(10), false),
            (file(9), file(10), false),
            (member(9), empty(), false),
            (file(9), empty(), false),
            (waiting(), empty(), false),
            (empty(), file(9), true),
            (empty(), waiting(), true),
            ("u".to_owned(), file(9), false),
        ] {
            assert_eq!(may_join(&own, &cluster), expected, "{own} {cluster}");
        }
    }

    #[test]
    fn only_an_empty_node_waits_for_a_peer_with_data() {
        let (etcds, waiting) = (
            importing("etcd-1", 9, true),
            Beginning::AwaitsImport.token("t"),
        );
        let (file, mistyped) = (importing("t", 9, false), importing("u", 9, false));
        for (own, peer, is_blank, expected) in [
            ("t", &*file, true, true),
            ("t", &waiting, true, true),
            ("t", &mistyped, true, true),
            ("t", &etcds, true, true),
            ("t", &etcds, false, true),
            ("t", &mistyped, false, false),
            ("t", "u", true, false),
            (&waiting, &file, true, false),
            (&file, "t", true, false),
        ] {
            assert_eq!(
                would_lack_data(own, peer, is_blank),
                expected,
                "{own} {peer}"
            );
        }
    }
}
