//! The cases in which one member stays bad without failing, and their results.

use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::contender::Contender;

/// Puts and gets per second. Their interval divides the period of no fault that is shorter than a second.
pub(crate) const CALL_RATE: u32 = 22;
/// Time after the fault in which the cluster may react before calls count.
pub(crate) const REACTION_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum BadMemberCase {
    /// The leader's syncs take 200 ms longer
    LeaderSlowDisk,
    /// The leader's links have 80 ms of latency in each direction
    LeaderDelay,
    /// The leader has less bandwidth than the writes need
    LeaderBandwidth,
    /// The leader runs for 20 of every 100 ms
    LeaderThrottled,
    /// The leader runs for 200 of every 800 ms
    LeaderStutter,
    /// The leader is cut off for 2.5 of every 4 s
    LeaderFlapping,
    /// A follower's syncs take 200 ms longer
    FollowerSlowDisk,
    /// A follower's links have 80 ms of latency in each direction
    FollowerDelay,
    /// A follower has less bandwidth than the writes need
    FollowerBandwidth,
    /// A follower runs for 20 of every 100 ms
    FollowerThrottled,
    /// A follower runs for 200 of every 800 ms
    FollowerStutter,
    /// A follower is cut off for 2.5 of every 4 s
    FollowerFlapping,
}

/// What is wrong with the member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ailment {
    SlowDisk { sync_ms: u64 },
    Delay { one_way_ms: u64 },
    Bandwidth { kib_per_second: u64 },
    Stops { stopped_ms: u64, period_ms: u64 },
    Flaps { cut_ms: u64, period_ms: u64 },
}

impl BadMemberCase {
    /// Name of the case on the command line.
    pub(crate) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    pub(crate) fn is_of_leader(self) -> bool {
        self < Self::FollowerSlowDisk
    }

    pub(crate) fn ailment(self) -> Ailment {
        match self {
            Self::LeaderSlowDisk | Self::FollowerSlowDisk => Ailment::SlowDisk { sync_ms: 200 },
            Self::LeaderDelay | Self::FollowerDelay => Ailment::Delay { one_way_ms: 80 },
            Self::LeaderBandwidth | Self::FollowerBandwidth => Ailment::Bandwidth {
                kib_per_second: 128,
            },
            Self::LeaderThrottled | Self::FollowerThrottled => Ailment::Stops {
                stopped_ms: 80,
                period_ms: 100,
            },
            Self::LeaderStutter | Self::FollowerStutter => Ailment::Stops {
                stopped_ms: 600,
                period_ms: 800,
            },
            Self::LeaderFlapping | Self::FollowerFlapping => Ailment::Flaps {
                cut_ms: 2500,
                period_ms: 4000,
            },
        }
    }

    pub(crate) fn value_bytes(self) -> u32 {
        match matches!(self.ailment(), Ailment::Bandwidth { .. }) {
            true => 15 << 10,
            false => 256,
        }
    }
}

/// A cell of the table. Each is measured on a new cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Cell {
    pub(crate) case: BadMemberCase,
    pub(crate) members: u8,
    pub(crate) contender: Contender,
}

impl Cell {
    pub(crate) fn name(self) -> String {
        let system = self.contender.to_possible_value();
        let system = system.as_ref().map_or("", |value| value.get_name());
        format!("{}-{}-{system}", self.case.name(), self.members)
    }
}

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct CellResult {
    pub(crate) cell: Cell,
    /// Counts the runs of the cell from 0.
    #[serde(default)]
    pub(crate) round: u32,
    /// Date of the measurement, in UTC.
    pub(crate) date: String,
    pub(crate) commit: Option<String>,
    pub(crate) versions: Vec<String>,
    /// Describes the durations, and how many clusters ran at once.
    pub(crate) extent: String,
    /// The figures, or why there are none.
    pub(crate) outcome: Result<CellFigures, String>,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct CellFigures {
    pub(crate) baseline: CallFigures,
    /// The calls within [`REACTION_TIME`] after the fault.
    pub(crate) reacting: CallFigures,
    pub(crate) faulty: CallFigures,
    /// Since the fault, as one of the sound members has counted them.
    pub(crate) leader_changes: u32,
}

/// Figures of the calls that were sent in a period. A failed call counts as its deadline.
#[derive(Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct CallFigures {
    pub(crate) put_p99_seconds: f64,
    pub(crate) get_p99_seconds: f64,
    pub(crate) failed_calls: usize,
    /// Number of members that answered any of them.
    pub(crate) serving_members: usize,
}
