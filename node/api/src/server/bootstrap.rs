//! Holds the clients that arrive before a new member serves. etcd accepts no connection until then.
//!
//! Most gRPC clients wait for the server's part of the HTTP/2 handshake, and use their other endpoints meanwhile. So
//! the handshake waits. The calls of all other clients wait too, because a refused write is not repeated.

use std::time::Duration;

use raftery_config::ClusterStart;
use raftery_replica::handle::Handle;
use tokio::time::sleep;

const CHECK_PERIOD: Duration = Duration::from_millis(20);

/// Returns true if the node creates or joins its cluster without anybody's help. An operator or an import may take
/// hours, so their clients get an error that says so.
pub(crate) fn is_under_way(handle: &Handle) -> bool {
    if handle.is_open() {
        return false;
    }
    let config = handle.config();
    let expects_import =
        config.import.is_awaited || config.import.file.is_some() || handle.imports().is_importing();
    matches!(config.start, ClusterStart::Static { .. })
        && !expects_import
        && handle.membership().moved().is_none()
}

/// Completes when clients need not wait any longer. Only their own deadlines limit that.
pub(crate) async fn ended(handle: &Handle) {
    while is_under_way(handle) {
        sleep(CHECK_PERIOD).await;
    }
}
