//! Sets etcd's directory aside after an import.

use std::io;
use std::path::Path;

use raftery_config::NodeConfig;
use raftery_fs::{Fs, RealFs};
use tracing::{info, warn};

use super::source::own_data_dir;

/// The name of etcd's directory `member` afterwards.
pub(crate) const RETIRED_DIR: &str = "member.imported";
const NOTE: &str = "Raftery has imported etcd's data, which is now in member.imported. This file keeps etcd \
                    from starting here.\n";

/// Renames `member`, and puts a file in its place. Without that file, etcd would found an empty cluster.
/// Completes what a crash has interrupted.
pub(super) fn set_etcd_aside(config: &NodeConfig) {
    let dir = &config.data_dir;
    match rename_and_block(dir, own_data_dir(config).is_some()) {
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
fn rename_and_block(dir: &Path, has_etcd: bool) -> io::Result<bool> {
    let (member, retired) = (dir.join("member"), dir.join(RETIRED_DIR));
    if has_etcd {
        RealFs.rename(&member, &retired)?;
    }
    if member.exists() || !retired.exists() {
        return Ok(false);
    }
    std::fs::write(&member, NOTE)?;
    RealFs.sync_dir(dir).map(|()| true)
}
