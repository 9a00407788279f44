//! The fault cases: their descriptions, and how each is injected.

use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::Result;
use raftery_rig::proxy::{Link, Shape};
use raftery_rig::slowfs::Fault;
use rustix::process::Signal;

use crate::cluster::Cluster;

/// 100 Mbit/s.
const LIMITED_BYTES_PER_SECOND: u64 = 100_000_000 / 8;
const NARROW_BYTES_PER_SECOND: u64 = 1 << 20;

/// A fault that is injected into a running cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FaultCase {
    LeaderKilled,
    LeaderFrozen,
    Loss,
    LeaderSync200,
    GreedySmall,
    GreedyLargeNarrow,
}

/// A client that keeps more puts under way than the links carry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Greed {
    /// Bandwidth of each member, in each direction.
    pub(crate) bytes_per_second: u64,
    pub(crate) puts: u32,
    pub(crate) value_bytes: u32,
}

impl FaultCase {
    /// The title in plots.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::LeaderKilled => "Leader killed",
            Self::LeaderFrozen => "Leader frozen",
            Self::Loss => "5 % of bytes delayed on all links",
            Self::LeaderSync200 => "Leader's sync +200 ms",
            Self::GreedySmall => "Greedy writer of small values, 100 Mbit/s",
            Self::GreedyLargeNarrow => "Greedy writer of large values, 1 MiB/s",
        }
    }

    /// Describes the fault in the pages.
    pub(crate) fn explanation(self) -> &'static str {
        match self {
            Self::LeaderKilled => "The leader is killed with SIGKILL and restarted 5 s later.",
            Self::LeaderFrozen => {
                "The leader is stopped with SIGSTOP: its connections stay open, but it doesn't \
                 answer. It continues after 5 s."
            }
            Self::Loss => {
                "Of the chunks that members send to each other, 5 % arrive 200 ms late, and so does \
                 everything behind them on the same connection. This imitates lost packets: Linux \
                 retransmits a packet after 200 ms at the earliest."
            }
            Self::LeaderSync200 => {
                "Every fsync and fdatasync in the leader's data directory takes 200 ms longer."
            }
            Self::GreedySmall => {
                "Each member has 100 Mbit/s in each direction. One connection to the leader keeps \
                 1,000 puts of 4 KiB under way."
            }
            Self::GreedyLargeNarrow => {
                "Each member has 1 MiB/s in each direction. One connection to the leader keeps \
                 16 puts of 256 KiB under way."
            }
        }
    }

    /// Returns the greedy client, if the case has one.
    pub(crate) fn greed(self) -> Option<Greed> {
        let (bytes_per_second, puts, value_bytes) = match self {
            Self::GreedySmall => (LIMITED_BYTES_PER_SECOND, 1000, 4 << 10),
            Self::GreedyLargeNarrow => (NARROW_BYTES_PER_SECOND, 16, 256 << 10),
            _ => return None,
        };
        Some(Greed {
            bytes_per_second,
            puts,
            value_bytes,
        })
    }

    /// Returns the file name of the timeline, if the case has one.
    pub(crate) fn plot_file(self) -> Option<&'static str> {
        match self {
            Self::LeaderKilled => Some("leader-killed.svg"),
            Self::LeaderFrozen => Some("leader-frozen.svg"),
            Self::Loss => Some("loss.svg"),
            Self::LeaderSync200 => Some("leader-sync-200.svg"),
            Self::GreedySmall | Self::GreedyLargeNarrow => None,
        }
    }

    pub(crate) fn inject(self, cluster: &mut Cluster, leader: usize) -> Result<()> {
        match self {
            Self::LeaderKilled => cluster.members()[leader].process()?.signal(Signal::KILL)?,
            Self::LeaderFrozen => cluster.members()[leader].process()?.signal(Signal::STOP)?,
            Self::Loss => cluster.network()?.set_all(Link::Shaped(Shape {
                stalled_permille: 50,
                ..Shape::default()
            })),
            Self::LeaderSync200 => {
                let disk = cluster.members()[leader].disk()?;
                disk.inject(Fault::SlowSyncs(Duration::from_millis(200)))?;
            }
            Self::GreedySmall | Self::GreedyLargeNarrow => {
                let bandwidth = self
                    .greed()
                    .and_then(|it| NonZeroU64::new(it.bytes_per_second));
                for member in 0..cluster.members().len() {
                    cluster.network()?.limit_bandwidth(member, bandwidth);
                }
            }
        }
        Ok(())
    }
}
