//! Lets `raftery playground` slow down a member's disk, for which it would otherwise need root.

use std::time::Duration;

use raftery_config::NodeConfig;

/// Returns a function that reads the present delay of each sync. It is zero without `--test-playground-file`.
pub(crate) fn sync_delay(config: &NodeConfig) -> impl Fn() -> Duration + Send + 'static {
    let file = config.playground_file.clone();
    move || {
        let text = file
            .as_ref()
            .and_then(|file| std::fs::read_to_string(file).ok());
        let millis = text.and_then(|text| text.trim().parse().ok());
        Duration::from_millis(millis.unwrap_or(0))
    }
}
