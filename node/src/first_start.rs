//! Settings that stop a node without data, but not a member: its cluster may need it.

use raftery_config::{ConfigError, NodeConfig};
use tracing::error;

/// Checks the settings once it is known whether the node has data, and before it writes any.
pub(crate) fn check(config: &NodeConfig, has_data: bool) -> Result<(), ConfigError> {
    if !has_data {
        return config.check_first_start();
    }
    for harmful in &config.harmful_overrides {
        error!("{harmful}. The node starts only because it has data");
    }
    Ok(())
}
