//! Decides from MongoDB's figures whether its volume has room for more documents.
//!
//! mongod aborts when a write fails for lack of space, and again at each start. Its files don't
//! shrink when documents are deleted. It reuses their space, but only after its next checkpoints,
//! a minute or two later.

use mongodb::bson::{Bson, Document};

const MIB: u64 = 1 << 20;
/// The journal grows by files of 100 MiB, a start needs another one, and what was written since the
/// last checkpoint is not in the data files yet.
const RESERVE_BYTES_MIN: u64 = 384 * MIB;
const RESERVE_BYTES_MAX: u64 = 2_048 * MIB;
const WARNING_BYTES_MAX: u64 = 4_096 * MIB;

/// The file system that holds MongoDB's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Space {
    pub(crate) total_bytes: u64,
    free_bytes: u64,
    /// Free within the files of the database; `None` if the server does not tell.
    reusable_bytes: Option<u64>,
}

/// What the export does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Course {
    Export,
    /// Export, and warn that the export will stop.
    Warn,
    /// Delete this many old documents for each new one. The rate of new documents thus limits how
    /// many are deleted needlessly before MongoDB reports their space as free.
    Drop(u64),
    Stop,
}

impl Space {
    /// Reads the answer to `dbStats`. Returns `None` if the server does not tell.
    pub(crate) fn from_stats(stats: &Document) -> Option<Self> {
        // mongos adds up the shards' figures, but each shard fills its own volume.
        if let Ok(shards) = stats.get_document("raw") {
            let shards = (shards.values()).filter_map(|it| Self::from_stats(it.as_document()?));
            return shards
                .min_by_key(|it| i128::from(it.free_bytes) - i128::from(it.reserve_bytes()));
        }
        let bytes = |name: &str| match stats.get(name)? {
            Bson::Double(number) => (*number >= 0.0).then_some(*number as u64),
            Bson::Int64(number) => u64::try_from(*number).ok(),
            Bson::Int32(number) => u64::try_from(*number).ok(),
            _ => None,
        };
        let total_bytes = bytes("fsTotalSize").filter(|total| *total > 0)?;
        Some(Self {
            total_bytes,
            free_bytes: total_bytes.saturating_sub(bytes("fsUsedSize")?),
            reusable_bytes: bytes("totalFreeStorageSize"),
        })
    }

    /// Returns how much of the volume the export leaves free.
    pub(crate) fn reserve_bytes(self) -> u64 {
        (self.total_bytes / 10).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX)
    }

    /// Returns the room below which the export warns.
    pub(crate) fn warning_bytes(self) -> u64 {
        (self.total_bytes / 5).min(WARNING_BYTES_MAX)
    }

    pub(crate) fn course(self, drops_oldest: bool) -> Course {
        let reserve = self.reserve_bytes();
        let usable = self.free_bytes + self.reusable_bytes.unwrap_or(0);
        // The journal can't use the space within other files, so deleting doesn't help here.
        if self.free_bytes < reserve / 2 {
            Course::Stop
        } else if !drops_oldest {
            match usable.checked_sub(reserve) {
                None => Course::Stop,
                Some(room) if room < self.warning_bytes() => Course::Warn,
                Some(_) => Course::Export,
            }
        } else if usable < reserve && self.reusable_bytes.is_some() {
            Course::Drop(2)
        } else if self.free_bytes < reserve {
            // The files never shrink, so this may last. A higher rate would delete everything.
            Course::Drop(1)
        } else {
            Course::Export
        }
    }
}

#[cfg(test)]
mod tests {
    use mongodb::bson::doc;

    use super::*;

    #[test]
    fn the_course_follows_free_and_reusable_space() {
        use Course::{Drop, Export, Stop, Warn};
        for (total, free, reusable, keeping, dropping) in [
            (1_000, 750, Some(0), Export, Export),
            (1_000, 500, Some(0), Warn, Export),
            (1_000, 380, Some(0), Stop, Drop(2)),
            (1_000, 380, None, Stop, Drop(1)),
            (1_000, 380, Some(300), Export, Drop(1)),
            (1_000, 190, Some(500), Stop, Stop),
            (8_000, 790, Some(0), Stop, Drop(2)),
            (1_000_000, 7_000, Some(0), Export, Export),
        ] {
            let space = Space {
                total_bytes: total * MIB,
                free_bytes: free * MIB,
                reusable_bytes: reusable.map(|reusable| reusable * MIB),
            };
            let courses = (space.course(false), space.course(true));
            assert_eq!(courses, (keeping, dropping), "{space:?}");
        }
    }

    #[test]
    fn the_fullest_shard_counts() {
        let shard = |used: f64| doc! { "fsTotalSize": 1e10, "fsUsedSize": used };
        let raw = doc! { "a": shard(1e9), "b": shard(9.9e9), "unused": { "fsTotalSize": 0 } };
        let stats = doc! { "raw": raw, "fsTotalSize": 2e10, "fsUsedSize": 1.09e10 };
        assert_eq!(Space::from_stats(&stats), Space::from_stats(&shard(9.9e9)));
    }

    #[test]
    fn a_server_without_figures_is_not_full() {
        for stats in [
            doc! {},
            doc! { "fsTotalSize": 0, "fsUsedSize": 0 },
            doc! { "fsTotalSize": -1.0, "fsUsedSize": -1.0 },
        ] {
            assert_eq!(Space::from_stats(&stats), None, "{stats}");
        }
    }
}
