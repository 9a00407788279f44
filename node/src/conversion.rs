//! Converts the data directory of an earlier release before the node opens it.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use raftery_config::{ClusterStart, NodeConfig};
use raftery_fs::RealFs;
use raftery_migrate::Conversion;
use raftery_raft::PROMISE_MAX;
use raftery_replica::start::wal_dir;
use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

use crate::bootstrap::FIRST_SEGMENT_BYTES_MAX;
use crate::error::RunError;

pub(crate) fn convert_old_data(config: &NodeConfig) -> Result<(), RunError> {
    let mut peer_urls = config.initial_advertise_peer_urls.iter();
    let conversion = Conversion {
        data_dir: &config.data_dir,
        wal_dir: &wal_dir(config),
        can_replace_wal_dir: !is_link_or_mount(&wal_dir(config)),
        segment_bytes: config.segment_bytes.min(FIRST_SEGMENT_BYTES_MAX),
        // Only an operator ensures that all members change at once.
        peers_use_tls: config.start == ClusterStart::Managed
            && peer_urls.all(|url| url.starts_with("https://")),
        promise_time: PROMISE_MAX,
    };
    conversion.run(&RealFs)?;
    Ok(())
}

fn is_link_or_mount(dir: &Path) -> bool {
    let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
    // Kernels before 5.8 don't report the root of a mount, so the devices are compared, too.
    let is_root = statx(CWD, dir, AtFlags::empty(), StatxFlags::empty())
        .is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT));
    dir.is_symlink() || is_root || device(dir) != device(&dir.join(".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_mount_points_are_recognised() {
        let root = tempfile::tempdir().unwrap();
        let [plain, link, missing] =
            ["plain", "link", "missing"].map(|name| root.path().join(name));
        std::fs::create_dir(&plain).unwrap();
        std::os::unix::fs::symlink(&plain, &link).unwrap();
        let found = [&plain, &missing, &link, Path::new("/proc")].map(is_link_or_mount);
        assert_eq!(found, [false, false, true, true]);
    }
}
