//! Sets etcd's directory aside after an import.

use std::io;
use std::path::Path;

use raftery_config::NodeConfig;
use raftery_fs::{Fs, RealFs};
use tracing::{info, warn};

use super::arrival::Arrival;
use super::marker::{self, NOTE, RETIRED_DIR};

/// Renames `member` if it was imported, and puts a file in its place. Without that file, etcd would found an empty
/// cluster. Completes what a crash has interrupted.
pub fn set_etcd_aside(config: &NodeConfig) {
    let dir = &config.data_dir;
    let is_source = Arrival::find(dir) == Some(Arrival::Source);
    let changed = rename_and_block(dir, is_source);
    if is_source {
        // If the directory comes back, that is a request to restore it.
        Arrival::note(dir, false);
    }
    if matches!(changed, Ok(true)) {
        marker::renew(&RealFs, dir, false);
    }
    match changed {
        Ok(true) => info!(
            dir = %dir.join(RETIRED_DIR).display(),
            "etcd's data is no longer needed; delete it when you are sure"
        ),
        Ok(false) => {}
        Err(error) => warn!(
            %error,
            dir = %dir.join("member").display(),
            "cannot set etcd's data aside. Move it away: etcd would serve old data from it"
        ),
    }
}

/// Returns true if it has changed anything.
fn rename_and_block(dir: &Path, is_source: bool) -> io::Result<bool> {
    let (member, retired) = (dir.join("member"), dir.join(RETIRED_DIR));
    if is_source {
        RealFs.rename(&member, &retired)?;
    }
    if member.exists() || !retired.exists() {
        return Ok(false);
    }
    std::fs::write(&member, NOTE)?;
    RealFs.sync_dir(dir).map(|()| true)
}
