//! The fault cases: which fault is injected, and what is measured.

use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::ValueEnum;
use raftery_rig::proxy::{Link, Shape};
use raftery_rig::slowfs::Fault;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use crate::cluster::Cluster;

/// Additional latency in each direction for a slow follower, about ten times the round trip between
/// two processes on one machine.
const SLOW_LINK_LATENCY: Duration = Duration::from_millis(1);
/// Minimum delay of each fsync on a slow follower.
const SLOW_SYNC_DELAY_MIN: Duration = Duration::from_millis(5);
/// 100 Mbit/s.
const LIMITED_BYTES_PER_SECOND: u64 = 100_000_000 / 8;
const NARROW_BYTES_PER_SECOND: u64 = 1 << 20;

/// A fault that is injected into a running cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FaultCase {
    /// The leader is killed with SIGKILL
    LeaderKilled,
    /// The leader is stopped with SIGSTOP: its connections stay open, but it doesn't answer
    LeaderFrozen,
    /// The leader can neither send to nor receive from the other members
    LeaderCutOff,
    /// The leader can't send to the other members but receives from them
    LeaderUnheard,
    /// The leader can't receive from the other members but sends to them
    LeaderDeaf,
    /// The leader and one follower are disconnected; both can reach the third member
    Bridge,
    /// All links have a varying latency of 20 to 200 ms
    Jitter,
    /// 5 % of the bytes on all links arrive 200 ms late and delay all bytes behind them
    Loss,
    /// Syncs of the leader's disk take 50 ms longer
    #[value(name = "leader-sync-50")]
    #[serde(rename = "leader-sync-50")]
    LeaderSync50,
    /// Syncs of the leader's disk take 200 ms longer
    #[value(name = "leader-sync-200")]
    #[serde(rename = "leader-sync-200")]
    LeaderSync200,
    /// Syncs of the leader's disk take 1000 ms longer
    #[value(name = "leader-sync-1000")]
    #[serde(rename = "leader-sync-1000")]
    LeaderSync1000,
    /// The leader's disk stops responding, while its process runs on
    LeaderDiskFrozen,
    /// Syncs of the leader's disk fail
    LeaderSyncFails,
    /// One follower has a disk and network links that are ten times slower; runs only if named
    FollowerSlow,
    /// Syncs of all disks take 50 ms longer
    DisksSlow,
    /// Each member has 100 Mbit/s, and one client keeps 16 puts of 1 MiB under way
    GreedyLarge,
    /// Each member has 100 Mbit/s, and one client keeps 1,000 puts of 4 KiB under way
    GreedySmall,
    /// Each member has 1 MiB/s, and one client keeps 16 puts of 256 KiB under way
    GreedyLargeNarrow,
    /// Each member has 1 MiB/s, and one client keeps 1,000 puts of 4 KiB under way
    GreedySmallNarrow,
    /// All members are a round trip of 100 ms apart
    WideNetwork,
    /// One follower is a round trip of 600 ms away from the other members
    FollowerDistant,
}

/// A client that keeps more puts under way than the links carry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Greed {
    /// Bandwidth of each member, in each direction.
    pub(crate) bytes_per_second: u64,
    pub(crate) puts: u32,
    pub(crate) value_bytes: u32,
}

/// The figure that a case measures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MeasurementKind {
    /// The time until puts are acknowledged again.
    Recovery,
    /// The rate of puts under the fault, compared with the rate before.
    Throughput,
    /// Whether the leader stays the same for minutes under the fault.
    Stability,
    /// The latency and failures of clients with few, small calls.
    QuietClients,
}

impl FaultCase {
    /// Title in the documentation and in plots.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::LeaderKilled => "Leader killed",
            Self::LeaderFrozen => "Leader frozen",
            Self::LeaderCutOff => "Leader cut off",
            Self::LeaderUnheard => "Leader can't send",
            Self::LeaderDeaf => "Leader can't receive",
            Self::Bridge => "Leader and one follower disconnected",
            Self::Jitter => "20–200 ms latency on all links",
            Self::Loss => "5 % of bytes delayed on all links",
            Self::LeaderSync50 => "Leader's sync +50 ms",
            Self::LeaderSync200 => "Leader's sync +200 ms",
            Self::LeaderSync1000 => "Leader's sync +1000 ms",
            Self::LeaderDiskFrozen => "Leader's disk frozen",
            Self::LeaderSyncFails => "Leader's syncs fail",
            Self::FollowerSlow => "A follower ten times slower",
            Self::DisksSlow => "Every disk slow",
            Self::GreedyLarge => "Greedy writer of large values, 100 Mbit/s",
            Self::GreedySmall => "Greedy writer of small values, 100 Mbit/s",
            Self::GreedyLargeNarrow => "Greedy writer of large values, 1 MiB/s",
            Self::GreedySmallNarrow => "Greedy writer of small values, 1 MiB/s",
            Self::WideNetwork => "Round trips of 100 ms",
            Self::FollowerDistant => "A follower 600 ms away",
        }
    }

    /// Describes the fault when its case starts.
    pub(crate) fn explanation(self) -> &'static str {
        match self {
            Self::LeaderKilled => "The leader is killed with SIGKILL and restarted 5 s later.",
            Self::LeaderFrozen => {
                "The leader is stopped with SIGSTOP: its connections stay open, but it doesn't \
                 answer. It continues after 5 s."
            }
            Self::LeaderCutOff => {
                "All bytes between the leader and the other members are held in both directions, \
                 without closing connections, as in a network that drops all packets. Clients can \
                 still reach the leader."
            }
            Self::LeaderUnheard => {
                "All bytes from the leader to the other members are held. Bytes to the leader pass."
            }
            Self::LeaderDeaf => {
                "All bytes from the other members to the leader are held. Bytes from the leader \
                 pass."
            }
            Self::Bridge => {
                "All bytes between the leader and one follower are held. The third member can \
                 reach both."
            }
            Self::Jitter => {
                "Every link has a latency of 20 to 200 ms. A new latency is chosen at random every \
                 100 ms for each direction of a link. Bytes arrive in order."
            }
            Self::Loss => {
                "Of the chunks that members send to each other, 5 % arrive 200 ms late, and so does \
                 everything behind them on the same connection. This imitates lost packets: Linux \
                 retransmits a packet after 200 ms at the earliest."
            }
            Self::LeaderSync50 => {
                "Every fsync and fdatasync in the leader's data directory takes 50 ms longer."
            }
            Self::LeaderSync200 => {
                "Every fsync and fdatasync in the leader's data directory takes 200 ms longer."
            }
            Self::LeaderSync1000 => {
                "Every fsync and fdatasync in the leader's data directory takes 1000 ms longer."
            }
            Self::LeaderDiskFrozen => {
                "The file system of the leader's data directory stops responding to reads, writes \
                 and syncs. The leader's process keeps running."
            }
            Self::LeaderSyncFails => {
                "Every fsync and fdatasync in the leader's data directory fails with EIO. After 5 s \
                 the disk works again, and the member is restarted if it has exited."
            }
            Self::FollowerSlow => {
                "Every sync of one follower takes ten times as long as usual on this machine (at \
                 least 5 ms longer). Its links have 1 ms more latency in each direction, about ten \
                 times the usual round trip."
            }
            Self::DisksSlow => "Every fsync and fdatasync of every member takes 50 ms longer.",
            Self::GreedyLarge => {
                "Each member has 100 Mbit/s in each direction. One connection to the leader keeps \
                 16 puts of 1 MiB under way."
            }
            Self::GreedySmall => {
                "Each member has 100 Mbit/s in each direction. One connection to the leader keeps \
                 1,000 puts of 4 KiB under way."
            }
            Self::GreedyLargeNarrow => {
                "Each member has 1 MiB/s in each direction. One connection to the leader keeps \
                 16 puts of 256 KiB under way."
            }
            Self::GreedySmallNarrow => {
                "Each member has 1 MiB/s in each direction. One connection to the leader keeps \
                 1,000 puts of 4 KiB under way."
            }
            Self::WideNetwork => "Every link has a latency of 50 ms in each direction.",
            Self::FollowerDistant => {
                "The links of one follower have a latency of 300 ms in each direction."
            }
        }
    }

    pub(crate) fn measurement_kind(self) -> MeasurementKind {
        match self {
            Self::LeaderKilled
            | Self::LeaderFrozen
            | Self::LeaderCutOff
            | Self::LeaderUnheard
            | Self::LeaderDeaf
            | Self::Bridge
            | Self::LeaderDiskFrozen
            | Self::LeaderSyncFails => MeasurementKind::Recovery,
            Self::Jitter | Self::Loss => MeasurementKind::Stability,
            Self::LeaderSync50
            | Self::LeaderSync200
            | Self::LeaderSync1000
            | Self::FollowerSlow
            | Self::DisksSlow => MeasurementKind::Throughput,
            Self::GreedyLarge
            | Self::GreedySmall
            | Self::GreedyLargeNarrow
            | Self::GreedySmallNarrow
            | Self::WideNetwork
            | Self::FollowerDistant => MeasurementKind::QuietClients,
        }
    }

    /// Returns the greedy client, if the case has one.
    pub(crate) fn greed(self) -> Option<Greed> {
        let (bytes_per_second, puts, value_bytes) = match self {
            Self::GreedyLarge => (LIMITED_BYTES_PER_SECOND, 16, 1 << 20),
            Self::GreedySmall => (LIMITED_BYTES_PER_SECOND, 1000, 4 << 10),
            Self::GreedyLargeNarrow => (NARROW_BYTES_PER_SECOND, 16, 256 << 10),
            Self::GreedySmallNarrow => (NARROW_BYTES_PER_SECOND, 1000, 4 << 10),
            _ => return None,
        };
        Some(Greed {
            bytes_per_second,
            puts,
            value_bytes,
        })
    }

    /// File name of the plot.
    pub(crate) fn plot_file(self) -> String {
        format!("{}.svg", self.name())
    }

    /// Name of the case on the command line.
    pub(crate) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Injects the fault. `sync` is the usual duration of an fsync on this machine.
    pub(crate) fn inject(self, cluster: &mut Cluster, leader: usize, sync: Duration) -> Result<()> {
        let follower = (leader + 1) % cluster.members().len();
        match self {
            Self::LeaderKilled => cluster.members()[leader].process()?.signal(Signal::KILL),
            Self::LeaderFrozen => cluster.members()[leader].process()?.signal(Signal::STOP),
            Self::LeaderCutOff => {
                cluster.network()?.isolate(leader, Link::Holds);
                Ok(())
            }
            Self::LeaderUnheard => {
                cluster.network()?.set_outbound(leader, Link::Holds);
                Ok(())
            }
            Self::LeaderDeaf => {
                cluster.network()?.set_inbound(leader, Link::Holds);
                Ok(())
            }
            Self::Bridge => {
                let network = cluster.network()?;
                network.set(leader, follower, Link::Holds);
                network.set(follower, leader, Link::Holds);
                Ok(())
            }
            Self::Jitter => {
                cluster.network()?.set_all(Link::Shaped(Shape {
                    delay: Duration::from_millis(20),
                    jitter: Duration::from_millis(180),
                    ..Shape::default()
                }));
                Ok(())
            }
            Self::Loss => {
                cluster.network()?.set_all(Link::Shaped(Shape {
                    stalled_permille: 50,
                    ..Shape::default()
                }));
                Ok(())
            }
            Self::LeaderSync50 => delay_syncs(cluster, leader, Duration::from_millis(50)),
            Self::LeaderSync200 => delay_syncs(cluster, leader, Duration::from_millis(200)),
            Self::LeaderSync1000 => delay_syncs(cluster, leader, Duration::from_millis(1000)),
            Self::LeaderDiskFrozen => cluster.members()[leader].disk()?.inject(Fault::Frozen),
            Self::LeaderSyncFails => cluster.members()[leader]
                .disk()?
                .inject(Fault::FailingSyncs),
            Self::FollowerSlow => {
                let network = cluster.network()?;
                network.isolate(follower, Link::delayed(SLOW_LINK_LATENCY));
                delay_syncs(cluster, follower, (sync * 9).max(SLOW_SYNC_DELAY_MIN))
            }
            Self::DisksSlow => (0..cluster.members().len())
                .try_for_each(|member| delay_syncs(cluster, member, Duration::from_millis(50))),
            Self::GreedyLarge
            | Self::GreedySmall
            | Self::GreedyLargeNarrow
            | Self::GreedySmallNarrow => {
                let greed = self.greed().context("the case has no bandwidth")?;
                let bandwidth = NonZeroU64::new(greed.bytes_per_second);
                for member in 0..cluster.members().len() {
                    cluster.network()?.limit_bandwidth(member, bandwidth);
                }
                Ok(())
            }
            Self::WideNetwork => {
                let one_way = Link::delayed(Duration::from_millis(50));
                cluster.network()?.set_all(one_way);
                Ok(())
            }
            Self::FollowerDistant => {
                let one_way = Link::delayed(Duration::from_millis(300));
                cluster.network()?.isolate(follower, one_way);
                Ok(())
            }
        }
    }

    /// Ends the fault and restarts members that have exited.
    pub(crate) fn heal(self, cluster: &mut Cluster) -> Result<()> {
        cluster.network()?.heal();
        for member in cluster.members() {
            member.disk()?.heal()?;
            let process = member.process()?;
            process.signal(Signal::CONT)?;
            if process.exit_status()?.is_some() {
                member.start()?;
            }
        }
        Ok(())
    }
}

fn delay_syncs(cluster: &mut Cluster, member: usize, delay: Duration) -> Result<()> {
    let disk = cluster.members()[member].disk()?;
    disk.inject(Fault::SlowSyncs(delay))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_has_a_name_a_title_and_an_explanation() {
        for case in FaultCase::value_variants() {
            assert!(!case.name().is_empty());
            assert!(!case.title().is_empty() && !case.explanation().is_empty());
        }
        assert_eq!(FaultCase::LeaderSync1000.name(), "leader-sync-1000");
    }
}
