//! How a blank node obtains its identity. It never invents one alone.
//!
//! - `--managed`: the operator assigns an identity.
//! - `--initial-cluster-state=new`: a majority of the nodes in `--initial-cluster` agrees on a set of
//!   founders. Each founder is named by its incarnation, the random number that identifies a blank disk.
//!   All of them derive the same cluster ID and member IDs from that set. The other nodes join later.
//! - `--initial-cluster-state=existing`: the node asks the members of the cluster for the ID that was
//!   added for its URLs.

mod agreement;
mod assignment;
mod beginning;
mod calls;
mod codec;
#[cfg(test)]
mod crash_test;
mod first_log;
mod founding;
mod joining;
mod plan;
mod record;
mod rivals;

use std::collections::BTreeMap;

use raftery_api::BootstrapInfo;
use raftery_config::{ClusterStart, ClusterState, NodeConfig};
use raftery_fs::RealFs;
use raftery_replica::note_forced_lineage;
use raftery_replica::transport::PeerConnector;
use tracing::warn;

pub(crate) use self::assignment::{check_assignment, write_assignment};
pub(crate) use self::beginning::Beginning;
use self::beginning::may_join;
use self::calls::Calls;
pub(crate) use self::first_log::FIRST_SEGMENT_BYTES_MAX;
#[cfg(test)]
pub(crate) use self::first_log::FirstLog;
use self::plan::Plan;
use self::record::Record;
pub(crate) use self::rivals::report_rivals;
use crate::error::RunError;
use crate::roster;

/// Lets a member tell blank peers how its cluster was founded. The token in its flags may have been
/// changed or dropped since then.
pub(crate) fn publish_origin(
    config: &NodeConfig,
    incarnation: u64,
    cluster_id: u64,
    info: &BootstrapInfo,
) {
    match Record::load(&RealFs, &config.data_dir, incarnation) {
        Ok(record) => {
            if let Some(attempt) = record.attempt_for(cluster_id) {
                let founding = codec::encode(attempt.plan, attempt.place, &attempt.stance);
                info.publish(&attempt.token, founding);
            }
        }
        Err(error) => {
            warn!(%error, "cannot read the record of the cluster's bootstrap; reporting the value of \
                 --initial-cluster-token to peers");
        }
    }
}

/// Founds a cluster with the peers in `--initial-cluster`, or joins their cluster, and writes the log.
/// Retries until the peers answer.
pub(crate) async fn find_identity(
    (config, beginning): (&NodeConfig, Beginning),
    incarnation: u64,
    connector: &PeerConnector,
    info: &BootstrapInfo,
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
    let mut plan = Plan::new(&beginning.token(token), initial_cluster);
    let imports = *state == ClusterState::New && beginning != Beginning::Open;
    if config.force_new_cluster && imports {
        plan = force_import(config, plan, beginning, connector).await;
    } else if config.force_new_cluster {
        // As in etcd, so that the flag can always be set for a cluster of one.
        warn!("--force-new-cluster has no effect, since the node has no data");
    }
    let place = plan.place_of(&config.name);
    let place = place.expect("the settings of a first start list the node in --initial-cluster");
    let own_urls = plan.members[place].urls.clone();
    let calls = Calls::new(config, incarnation, own_urls, connector);
    let log = match state {
        ClusterState::New => {
            let log = founding::found(config, incarnation, (&plan, place), calls, info).await?;
            log.with(beginning)
        }
        ClusterState::Existing => joining::join(&plan, place, &calls).await?,
    };
    if config.force_new_cluster {
        // Otherwise the next start with the flag would leave this cluster.
        note_forced_lineage(config, log.identity.lineage).map_err(RunError::DataDir)?;
    }
    // Peers learn the founders from this node meanwhile.
    let config = config.clone();
    tokio::task::spawn_blocking(move || log.write(&RealFs, &config, incarnation)).await?
}

/// Returns the plan without the other members, unless they have already bootstrapped a cluster with this import. The
/// flag may have been forgotten in this node's settings.
async fn force_import(
    config: &NodeConfig,
    plan: Plan,
    beginning: Beginning,
    connector: &PeerConnector,
) -> Plan {
    let (mut alone, mut urls) = (BTreeMap::new(), Vec::new());
    for member in &plan.members {
        if member.name == config.name {
            alone.insert(member.name.clone(), member.urls.clone());
        } else {
            urls.extend_from_slice(&member.urls);
        }
    }
    for (url, peer) in roster::ask(connector, urls).await {
        if peer.cluster_id != 0 && (peer.token == plan.token || may_join(&plan.token, &peer.token))
        {
            warn!(
                url,
                "--force-new-cluster is ignored, because this peer has already bootstrapped a cluster with this \
                 import. Joining it instead"
            );
            return plan;
        }
    }
    if let Beginning::Imports { source, .. } = beginning {
        warn!(
            "--force-new-cluster: this member imports alone, and keeps the writes up to revision {}. Add the other \
             members with empty data directories",
            source.revision
        );
    } else {
        warn!("--force-new-cluster: this member waits for the import alone");
    }
    Plan::new(&plan.token, &alone)
}
