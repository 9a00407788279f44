//! Reports another cluster with this member's token. One can arise if a majority of the nodes starts
//! blank while it can't reach the members that have data.

use std::time::Duration;

use raftery_api::BootstrapInfo;
use raftery_replica::handle::Handle;
use raftery_replica::transport::PeerConnector;
use tracing::error;

use super::calls::Calls;

/// The shortest time between two searches, and so between two reports of the same cluster.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// Whenever a member of another cluster calls, asks the nodes at the URLs of this cluster's members for
/// their cluster and their token.
pub(crate) async fn report_rivals(handle: Handle, connector: PeerConnector, info: BootstrapInfo) {
    let Some(running) = handle.running_cell().get() else {
        return;
    };
    let (own_id, own_cluster) = (running.me.id, running.me.cluster_id);
    loop {
        info.other_cluster_called().await;
        let mut members = handle.members().await;
        let Some(own) = members.remove(&own_id) else {
            continue; // The log isn't applied yet. The other cluster will call again.
        };
        let calls = Calls::new(
            handle.config(),
            handle.incarnation(),
            own.peer_urls,
            &connector,
        );
        for member in members.values() {
            if let Some((connection, answer)) = calls.ask(&member.peer_urls, None).await
                && answer.token == info.token()
                && ![0, own_cluster].contains(&answer.cluster_id)
            {
                error!(
                    url = connection.url,
                    cluster = format!("{own_cluster:x}"),
                    other = format!("{:x}", answer.cluster_id),
                    "two clusters have the same --initial-cluster-token, and different data. A majority of empty \
                     nodes may have bootstrapped one of them again. Stop the nodes of the cluster whose data you \
                     don't need"
                );
            }
        }
        tokio::time::sleep(SEARCH_PAUSE).await;
    }
}
