//! Measures a member's volume, and fits to it the size of its files and of the log that it keeps.

use std::path::{Path, PathBuf};

use raftery_config::NodeConfig;
use raftery_state::LogRetentionOptions;
use tracing::info;

use crate::limits::memory::container_shares;

/// A volume has room for at least so many segments. The log, the reserve and the store's dead
/// records take about ten.
const SEGMENTS_PER_VOLUME: u64 = 32;
const MIB: u64 = 1 << 20;

/// The size of a volume, and its free space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VolumeSpace {
    /// What this process may still use. The [reserve](crate::data::reserve) isn't free while it is held.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
}

/// Makes the segments smaller if the volume or the memory is small, unless the user has chosen their size.
pub fn fit_segments(config: &mut NodeConfig) {
    if let Some(bytes_max) = container_shares().segment_bytes_max()
        && !config.is_segment_size_given
        && bytes_max < config.segment_bytes
    {
        config.segment_bytes = bytes_max;
        info!(
            segment_bytes = config.segment_bytes,
            "the memory limit is small: using smaller segments"
        );
    }
    let volume_bytes = smallest_volume_bytes(config).filter(|_| !config.is_segment_size_given);
    let Some(volume_bytes) = volume_bytes else {
        return;
    };
    let segment_bytes = (volume_bytes / SEGMENTS_PER_VOLUME / MIB).max(1) * MIB;
    if segment_bytes < config.segment_bytes {
        config.segment_bytes = segment_bytes;
        info!(
            volume_bytes,
            segment_bytes, "the volume is small: using smaller segments"
        );
    }
}

/// Returns how many old entries the log keeps. The defaults suit a volume of 2 GiB and more.
pub(crate) fn log_retention(config: &NodeConfig) -> LogRetentionOptions {
    let defaults = LogRetentionOptions::default();
    let share = smallest_volume_bytes(config).unwrap_or(u64::MAX) / SEGMENTS_PER_VOLUME;
    let in_memory = (container_shares().buffer_bytes()).map_or(u64::MAX, |it| 2 * it as u64);
    LogRetentionOptions {
        lagging_bytes_max: defaults.lagging_bytes_max.min(2 * share).min(in_memory),
        spare_on_disk_bytes: defaults.spare_on_disk_bytes.min(share),
        free_bytes_min: defaults.free_bytes_min.min(4 * share),
        ..defaults
    }
}

fn smallest_volume_bytes(config: &NodeConfig) -> Option<u64> {
    let dirs = [Some(&config.data_dir), config.wal_dir.as_ref()];
    dirs.into_iter()
        .flatten()
        .filter_map(|dir| Some(measure(dir)?.total_bytes))
        .min()
}

/// Measures the volume on which `dir` is or will be, if it reports a size. This may block.
pub(crate) fn measure(dir: &Path) -> Option<VolumeSpace> {
    let dir = std::path::absolute(dir).ok()?;
    let volume = rustix::fs::statvfs(dir.ancestors().find(|dir| dir.exists())?).ok()?;
    let space = VolumeSpace {
        free_bytes: volume.f_bavail.saturating_mul(volume.f_frsize),
        total_bytes: volume.f_blocks.saturating_mul(volume.f_frsize),
    };
    (space.total_bytes > 0).then_some(space)
}

/// Returns the directory of the write-ahead log. It is never the configured directory itself: that may be
/// the root of a volume, and a repair renames the log's directory.
#[must_use]
pub fn wal_dir(config: &NodeConfig) -> PathBuf {
    config
        .wal_dir
        .as_ref()
        .unwrap_or(&config.data_dir)
        .join("wal")
}
