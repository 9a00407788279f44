//! How a blank node obtains its identity. It never invents one alone.
//!
//! - `--managed`: the operator assigns an identity.
//! - `--initial-cluster-state=new`: the node asks every peer in `--initial-cluster` for its
//!   incarnation, the random number that identifies a blank disk. All nodes then derive the same
//!   cluster ID and member IDs from the same set of incarnations.
//! - `--initial-cluster-state=existing`: the node asks the members of the cluster for the ID that was
//!   added for its URLs.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use raftery_config::{ClusterStart, ClusterState, NodeConfig};
use raftery_fs::RealFs;
use raftery_proto::peer as proto;
use raftery_raft::{ConfChange, Entry, HardState, LogId, LogIndex, MemberId, Payload, Term};
use raftery_replica::error::StartError;
use raftery_replica::identity::{AssignError, Assignment};
use raftery_replica::log_limit::LogLimit;
use raftery_replica::start::wal_dir;
use raftery_replica::transport::{PeerConnector, failure_reason};
use raftery_state::MemberRecord;
use raftery_state::command::{self, ClientRequestId, Command};
use raftery_wal::{Wal, WalIdentity, WalOptions};
use sha2::{Digest, Sha256};
use tracing::{debug, info};

use crate::error::RunError;
use crate::incarnation::mark_incarnation_used;

/// Pause between two rounds of requests to all peers.
const ROUND_PAUSE: Duration = Duration::from_millis(50);
/// Time in which a peer must answer a request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest first segment of a new log. A segment is filled with zeros before it is used, and a new
/// member should not wait long for that. The next segment is prepared in the background.
const FIRST_SEGMENT_BYTES_MAX: u64 = 8 << 20;
/// Rounds between two log messages about missing peers.
const ROUNDS_PER_LOG: u64 = 100;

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
    // The operator opens the new cluster for clients when all members vote.
    mark_incarnation_used(&RealFs, &config.data_dir, incarnation)?;
    write_wal(config, identity, &initial_members, false)
        .map_err(|error| StartError::Wal(error).into())
}

/// Bootstraps a cluster with the peers in `--initial-cluster`, or joins their cluster. Retries until
/// the peers answer.
pub(crate) async fn find_identity(
    config: &NodeConfig,
    incarnation: u64,
    connector: &PeerConnector,
) -> Result<(), RunError> {
    let ClusterStart::Static {
        state,
        token,
        initial_cluster,
    } = &config.start
    else {
        // Managed nodes get their identity from the operator; see `write_assignment`.
        return std::future::pending().await;
    };
    match state {
        ClusterState::New => {
            bootstrap_new_cluster(config, incarnation, token, initial_cluster, connector).await
        }
        ClusterState::Existing => {
            join_cluster(config, incarnation, initial_cluster, connector).await
        }
    }
}

async fn bootstrap_new_cluster(
    config: &NodeConfig,
    incarnation: u64,
    token: &str,
    initial_cluster: &BTreeMap<String, Vec<String>>,
    connector: &PeerConnector,
) -> Result<(), RunError> {
    let log_limit = LogLimit::default();
    let mut incarnations = BTreeMap::new();
    let mut cluster_ids = BTreeMap::new();
    for round in 0_u64.. {
        // Each round starts from scratch, since a peer's disk may have been replaced in the meantime.
        incarnations = BTreeMap::from([(config.name.clone(), incarnation)]);
        cluster_ids.clear();
        for (name, urls) in initial_cluster
            .iter()
            .filter(|(name, _)| **name != config.name)
        {
            let asked = ask_peer(config, incarnation, token, urls, connector, &log_limit);
            if let Some(answer) = asked.await? {
                incarnations.insert(name.clone(), answer.incarnation);
                cluster_ids.insert(name.clone(), answer.cluster_id);
            }
        }
        if incarnations.len() == initial_cluster.len() {
            break;
        }
        if round % ROUNDS_PER_LOG == 0 {
            let missing: Vec<_> = initial_cluster
                .keys()
                .filter(|name| !incarnations.contains_key(*name))
                .collect();
            info!(?missing, "waiting for peers listed in --initial-cluster");
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
    let (cluster_id, lineage) = derive_cluster(token, initial_cluster, &incarnations);
    if let Some((name, other)) = cluster_ids
        .iter()
        .find(|(_, id)| **id != 0 && **id != cluster_id)
    {
        let url = initial_cluster[name].join(",");
        return Err(RunError::DiskReplaced {
            url,
            cluster_id: *other,
        });
    }
    let mut initial_members = Vec::new();
    for (name, urls) in initial_cluster {
        let incarnation = incarnations[name];
        let record = MemberRecord {
            name: name.clone(),
            peer_urls: urls.clone(),
            incarnation: Some(incarnation),
            ..MemberRecord::default()
        };
        initial_members.push((derive_member(cluster_id, incarnation), record));
    }
    info!(
        cluster = format!("{cluster_id:x}"),
        members = initial_members.len(),
        "bootstrapping a new cluster"
    );
    let identity = WalIdentity {
        cluster_id,
        lineage,
        member_id: derive_member(cluster_id, incarnation),
    };
    mark_incarnation_used(&RealFs, &config.data_dir, incarnation)?;
    write_wal(config, identity, &initial_members, true)
        .map_err(|error| StartError::Wal(error).into())
}

/// Asks a peer for its incarnation and its cluster. Returns `None` if it doesn't answer yet.
async fn ask_peer(
    config: &NodeConfig,
    incarnation: u64,
    token: &str,
    urls: &[String],
    connector: &PeerConnector,
    log_limit: &LogLimit,
) -> Result<Option<proto::GetBootstrapInfoResponse>, RunError> {
    for url in urls {
        let request = proto::GetBootstrapInfoRequest {
            token: token.to_owned(),
            incarnation,
            peer_urls: config.initial_advertise_peer_urls.clone(),
        };
        let call = async { connector.client(url)?.get_bootstrap_info(request).await };
        let answer = match tokio::time::timeout(ANSWER_TIMEOUT, call).await {
            Ok(Ok(answer)) => answer.into_inner(),
            Ok(Err(status)) => {
                log_failure(log_limit, url, &status);
                continue;
            }
            Err(_) => continue,
        };
        if answer.cluster_id != 0 && answer.caller_incarnation != incarnation {
            return Err(RunError::DiskReplaced {
                url: url.clone(),
                cluster_id: answer.cluster_id,
            });
        }
        if answer.token != token {
            return Err(RunError::TokenMismatch { url: url.clone() });
        }
        return Ok(Some(answer));
    }
    Ok(None)
}

async fn join_cluster(
    config: &NodeConfig,
    incarnation: u64,
    initial_cluster: &BTreeMap<String, Vec<String>>,
    connector: &PeerConnector,
) -> Result<(), RunError> {
    let log_limit = LogLimit::default();
    let others: Vec<&String> = initial_cluster
        .iter()
        .filter(|(name, _)| **name != config.name)
        .flat_map(|(_, urls)| urls)
        .collect();
    for round in 0_u64.. {
        for url in &others {
            let request = proto::JoinRequest {
                incarnation,
                name: config.name.clone(),
                peer_urls: config.initial_advertise_peer_urls.clone(),
                client_urls: config.advertise_client_urls.clone(),
            };
            // The members replicate the request through their log, so it may take as long as a write.
            let timeout = ANSWER_TIMEOUT + config.election_timeout * 2;
            let call = async { connector.client(url)?.join(request).await };
            match tokio::time::timeout(timeout, call).await {
                Ok(Ok(answer)) => {
                    let answer = answer.into_inner();
                    let identity = WalIdentity {
                        cluster_id: answer.cluster_id,
                        lineage: answer.lineage,
                        member_id: MemberId(answer.member_id),
                    };
                    mark_incarnation_used(&RealFs, &config.data_dir, incarnation)?;
                    return write_wal(config, identity, &[], false)
                        .map_err(|error| StartError::Wal(error).into());
                }
                Ok(Err(status)) if status.code() == tonic::Code::FailedPrecondition => {
                    let reason = status.message().to_owned();
                    return Err(RunError::JoinRefused {
                        url: (*url).clone(),
                        reason,
                    });
                }
                Ok(Err(status)) => log_failure(&log_limit, url, &status),
                Err(_) => debug!(url, "member did not answer the join request in time"),
            }
        }
        if round % ROUNDS_PER_LOG == 0 {
            info!(peers = ?others, "waiting for a member that accepts this node");
        }
        tokio::time::sleep(ROUND_PAUSE).await;
    }
    unreachable!("the loop above never ends")
}

fn log_failure(limit: &LogLimit, url: &str, status: &tonic::Status) {
    let reason = failure_reason(status);
    if limit.allows(&reason) {
        info!(url, reason, "peer is not available yet; will retry");
    }
}

/// Derives the cluster ID and the lineage. All initial members get the same result, since they hash the
/// same set of URLs and incarnations.
fn derive_cluster(
    token: &str,
    initial_cluster: &BTreeMap<String, Vec<String>>,
    incarnations: &BTreeMap<String, u64>,
) -> (u64, u64) {
    let mut pairs: Vec<(String, u64)> = initial_cluster
        .iter()
        .map(|(name, urls)| (urls.join(","), incarnations[name]))
        .collect();
    pairs.sort();
    let derive = |purpose: &str| {
        let mut hash = Sha256::new();
        for part in [purpose, token] {
            hash.update((part.len() as u64).to_le_bytes());
            hash.update(part);
        }
        for (urls, incarnation) in &pairs {
            hash.update((urls.len() as u64).to_le_bytes());
            hash.update(urls);
            hash.update(incarnation.to_le_bytes());
        }
        first_u64(&hash.finalize())
    };
    (derive("cluster"), derive("lineage"))
}

fn derive_member(cluster_id: u64, incarnation: u64) -> MemberId {
    let mut hash = Sha256::new();
    hash.update("member");
    hash.update(cluster_id.to_le_bytes());
    hash.update(incarnation.to_le_bytes());
    MemberId(first_u64(&hash.finalize()))
}

/// Returns the first eight bytes of a hash as a number that isn't 0.
fn first_u64(hash: &[u8]) -> u64 {
    let bytes = hash.iter().take(8);
    bytes
        .fold(0_u64, |n, byte| n << 8 | u64::from(*byte))
        .max(1)
}

/// Creates the write-ahead log with this node's identity and its first entries, atomically. A node that
/// joins a cluster passes no `initial_members`: its log starts empty and the leader fills it.
pub(crate) fn write_wal(
    config: &NodeConfig,
    identity: WalIdentity,
    initial_members: &[(MemberId, MemberRecord)],
    is_open: bool,
) -> Result<(), raftery_wal::WalError> {
    let first = first_entries(initial_members, is_open);
    // All initial members write the same entries in the same term, so these count as committed.
    let hard_state = match first.last() {
        Some(last) => HardState {
            term: last.id.term,
            vote: None,
            commit: last.id.index,
            ..HardState::default()
        },
        None => HardState::default(),
    };
    let options = WalOptions {
        segment_bytes: config.segment_bytes.min(FIRST_SEGMENT_BYTES_MAX),
    };
    Wal::create(
        RealFs,
        &wal_dir(config),
        identity,
        options,
        LogId::default(),
        &first,
        hard_state,
    )
    .map(drop)
}

fn first_entries(initial_members: &[(MemberId, MemberRecord)], is_open: bool) -> Vec<Entry> {
    let mut payloads = Vec::new();
    if !initial_members.is_empty() {
        let encode = |record: &MemberRecord| -> Bytes {
            record
                .encode()
                .expect("a member record can always be encoded")
        };
        let members = initial_members
            .iter()
            .map(|(id, record)| (*id, encode(record)))
            .collect();
        payloads.push(Payload::ConfChange(ConfChange::Bootstrap { members }));
    }
    if is_open {
        let nobody = ClientRequestId {
            origin: MemberId(0),
            request: 0,
        };
        let open = command::encode(nobody, &Command::OpenCluster)
            .expect("this command can always be encoded");
        payloads.push(Payload::Data(open));
    }
    (1..)
        .zip(payloads)
        .map(|(index, payload)| Entry {
            id: LogId {
                term: Term(1),
                index: LogIndex(index),
            },
            payload,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(names: &[&str]) -> BTreeMap<String, Vec<String>> {
        names
            .iter()
            .map(|n| ((*n).to_owned(), vec![format!("http://{n}:2380")]))
            .collect()
    }

    fn disks(pairs: &[(&str, u64)]) -> BTreeMap<String, u64> {
        pairs.iter().map(|(n, i)| ((*n).to_owned(), *i)).collect()
    }

    #[test]
    fn initial_members_derive_the_same_cluster_from_the_same_set() {
        let peers = cluster(&["a", "b"]);
        let one = derive_cluster("t", &peers, &disks(&[("a", 1), ("b", 2)]));
        let two = derive_cluster("t", &peers, &disks(&[("b", 2), ("a", 1)]));
        assert_eq!(one, two);
        assert_ne!(one.0, one.1);
    }

    #[test]
    fn another_disk_or_token_makes_another_cluster() {
        let peers = cluster(&["a", "b"]);
        let first = derive_cluster("t", &peers, &disks(&[("a", 1), ("b", 2)]));
        assert_ne!(
            first,
            derive_cluster("t", &peers, &disks(&[("a", 1), ("b", 3)]))
        );
        assert_ne!(
            first,
            derive_cluster("u", &peers, &disks(&[("a", 1), ("b", 2)]))
        );
    }

    #[test]
    fn a_static_cluster_starts_open_and_an_assigned_one_does_not() {
        let initial_members = [(MemberId(1), MemberRecord::default())];
        assert_eq!(first_entries(&initial_members, true).len(), 2);
        assert_eq!(first_entries(&initial_members, false).len(), 1);
        assert!(first_entries(&[], false).is_empty());
    }
}
