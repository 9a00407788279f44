//! Converts the data directory of an earlier release before the node opens it.

use raftery_config::{ClusterStart, NodeConfig};
use raftery_fs::RealFs;
use raftery_migrate::Conversion;
use raftery_raft::PROMISE_MAX;
use raftery_replica::start::wal_dir;

use crate::bootstrap::FIRST_SEGMENT_BYTES_MAX;
use crate::error::RunError;

pub(crate) fn convert_old_data(config: &NodeConfig) -> Result<(), RunError> {
    let mut peer_urls = config.initial_advertise_peer_urls.iter();
    let conversion = Conversion {
        data_dir: &config.data_dir,
        wal_dir: &wal_dir(config),
        segment_bytes: config.segment_bytes.min(FIRST_SEGMENT_BYTES_MAX),
        // Only an operator ensures that all members change at once.
        peers_use_tls: config.start == ClusterStart::Managed
            && peer_urls.all(|url| url.starts_with("https://")),
        promise_time: PROMISE_MAX,
    };
    conversion.run(&RealFs).map_err(RunError::Convert)?;
    Ok(())
}
