//! The cases of `measure` and `publish`, with their descriptions, systems and durations.

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use crate::contender::Contender;
use crate::fault_case::FaultCase;
use crate::figures::format_with_thousands;

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Case {
    /// Puts, gets and watch events at the highest rate
    Saturated,
    /// Puts at the highest rate, with mutual TLS
    Tls,
    /// 400 puts, gets or keep-alives a second, and single requests
    Paced,
    /// A short run of the command `nodes`, with 300 writes a second
    #[value(aliases = ["kubernetes", "kubernetes-search", "kubernetes-peak"])]
    #[serde(
        alias = "kubernetes",
        alias = "kubernetes-search",
        alias = "kubernetes-peak"
    )]
    Nodes,
    /// The latency at each member, with round trips of 6 ms
    Zones,
    /// Three members restore a snapshot
    Snapshot,
    /// A follower restarts with 10,000 keys
    Restart,
    /// An idle cluster with one lease
    Idle,
    /// One member restores a backup to a volume of 125 MB/s; needs root
    BackupRestore,
    /// A follower restarts with a million keys
    MillionKeys,
    /// The failover after SIGKILL
    LeaderKilled,
    /// The failover after SIGSTOP
    LeaderFrozen,
    /// The leader's syncs take 200 ms longer
    SlowDisk,
    /// Packet loss on all links
    Loss,
    /// One client saturates links of 100 Mbit/s with small values
    GreedySmall,
    /// One client saturates links of 1 MiB/s with large values
    GreedyLargeNarrow,
    /// Round trips of 1.5 ms, syncs of 1 ms, 500 calls a second
    NearZones,
    /// The same with round trips of 4 ms
    FarZones,
    /// 1,000 puts a second on volumes with 500 operations a second; needs root
    SmallVolume,
    /// A start after a reboot, and puts beside gets of values that aren't in memory; needs root
    ColdData,
    /// 20 MB a second of random 100 kB values, with compactions; needs root
    LargeValues,
    /// Kubernetes' load on objects of 20 kB and as much history, far beyond memory; needs root
    LargeData,
    /// A hash, a snapshot, a backup, a restore, a new member and a compaction of such data; only Raftery; needs root
    LargeCopies,
    /// A real kube-apiserver with 5,000 Nodes
    ApiServer,
}

/// The subject of a trial, which has a column in the tables.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Column {
    Raftery,
    /// Another build of Raftery.
    Baseline,
    Etcd,
    TunedEtcd,
    /// A program that does only the unavoidable work.
    Limit,
}

/// The amounts of data and time.
#[derive(Args, Clone, Copy, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Sizes {
    /// Size of the values [default: 1000 in snapshot, 6000 in backup-restore, 3000 in cold-data, large-data and large-copies]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=300_000))]
    pub(crate) megabytes: Option<u64>,
    /// The member's memory in cold-data, large-data and large-copies, with its page cache
    #[arg(long, value_name = "N", default_value_t = Self::PUBLISHED.memory_mib, value_parser = clap::value_parser!(u64).range(64..=1_000_000))]
    pub(crate) memory_mib: u64,
    /// Duration of the load in large-data
    #[arg(long, value_name = "N", default_value_t = Self::PUBLISHED.minutes, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub(crate) minutes: u64,
    /// Number of pods in api-server
    #[arg(long, value_name = "N", default_value_t = Self::PUBLISHED.pods, value_parser = clap::value_parser!(u64).range(100..=300_000))]
    pub(crate) pods: u64,
    /// Measured time of each workload in the published cases; some measure a multiple of it
    #[arg(long, value_name = "N", default_value_t = Self::PUBLISHED.seconds, value_parser = clap::value_parser!(u64).range(1..=600))]
    pub(crate) seconds: u64,
    /// Writes a second in nodes, which decide about the number of nodes [default: 300]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(10..=1_000_000))]
    pub(crate) rate: Option<u32>,
    /// Use a hundredth of the keys and a tenth of each pause in the published cases, as a smoke test
    #[arg(long = "quick")]
    pub(crate) is_quick: bool,
}

impl Sizes {
    pub(crate) const PUBLISHED: Self = Self {
        megabytes: None,
        memory_mib: 2048,
        minutes: 60,
        pods: 10_000,
        seconds: 4,
        rate: None,
        is_quick: false,
    };
    pub(crate) const REHEARSAL: Self = Self {
        megabytes: Some(20),
        pods: 100,
        seconds: 1,
        is_quick: true,
        ..Self::PUBLISHED
    };
}

impl Case {
    /// The published cases, with the seconds that their data takes to prepare, and those of one round of all systems.
    /// The latter are the sum of the pauses and measured times, plus estimates for starts and fills on two cores.
    pub(crate) const PUBLISHED: [(Self, u32, u32); 15] = [
        (Self::Saturated, 0, 2 * (3 + 3 * 5) + 5 + 14),
        (Self::Tls, 0, 2 * (3 + 5) + 14),
        (Self::Paced, 0, 2 * (3 + 5 * 5) + 3 * 2 + 5),
        (Self::Zones, 0, 2 * (3 + 4 * 5) + 2 * 2 + 5),
        (Self::Snapshot, 25, 45),
        (Self::Restart, 0, 2 * (3 + 3) + 9),
        (Self::Idle, 0, 2 * (8 + 20) + 3),
        (Self::BackupRestore, 180, 3 * 48 + 70),
        (Self::MillionKeys, 0, 2 * (3 + 3) + 110),
        (Self::LeaderKilled, 0, 15 + 2 * 3 + 3 * 8 + 9),
        (Self::LeaderFrozen, 0, 15 + 2 * 3 + 3 * 8 + 9),
        (Self::SlowDisk, 0, 2 * (5 + 10 + 25 + 3) + 4),
        (Self::Loss, 0, 15 + 2 * 3 + 3 * 16 + 6),
        (Self::GreedySmall, 0, 2 * (5 + 3 + 12) + 6),
        (Self::GreedyLargeNarrow, 0, 2 * (5 + 3 + 12) + 16),
    ];
    /// The default of `cloud`.
    pub(crate) const CLOUD: [Self; 5] = [
        Self::NearZones,
        Self::FarZones,
        Self::SmallVolume,
        Self::ColdData,
        Self::LargeValues,
    ];

    pub(crate) fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }

    pub(crate) fn fault(self) -> Option<FaultCase> {
        match self {
            Self::LeaderKilled => Some(FaultCase::LeaderKilled),
            Self::LeaderFrozen => Some(FaultCase::LeaderFrozen),
            Self::SlowDisk => Some(FaultCase::LeaderSync200),
            Self::Loss => Some(FaultCase::Loss),
            Self::GreedySmall => Some(FaultCase::GreedySmall),
            Self::GreedyLargeNarrow => Some(FaultCase::GreedyLargeNarrow),
            _ => None,
        }
    }

    pub(crate) fn columns(self) -> &'static [Column] {
        use Column::{Etcd, Limit, Raftery, TunedEtcd};
        match self {
            Self::Saturated
            | Self::Paced
            | Self::Zones
            | Self::Snapshot
            | Self::Restart
            | Self::BackupRestore => &[Raftery, Etcd, Limit],
            Self::LeaderKilled | Self::LeaderFrozen | Self::Loss => &[Raftery, Etcd, TunedEtcd],
            Self::LargeCopies => &[Raftery],
            _ => &[Raftery, Etcd],
        }
    }

    pub(crate) fn rounds(self) -> u32 {
        match self {
            Self::BackupRestore | Self::MillionKeys => 1,
            _ => 3,
        }
    }

    pub(crate) fn megabytes(self, sizes: &Sizes) -> u64 {
        sizes.megabytes.unwrap_or(match self {
            Self::Snapshot => 1_000,
            Self::BackupRestore => 6_000,
            _ => 3_000,
        })
    }

    pub(crate) fn description(self, sizes: &Sizes) -> String {
        let [megabytes, mib, pods] =
            [self.megabytes(sizes), sizes.memory_mib, sizes.pods].map(format_with_thousands);
        let member = format!(
            "One member with a volume of 125 MB/s and {mib} MiB of memory has {megabytes} MB"
        );
        let zones = |ms| {
            format!(
                "These are medians of 500 requests a second, with round trips of {ms} ms and syncs of 1 ms."
            )
        };
        match self {
            Self::Saturated => "256 callers on 16 connections each send one request at a time, for 100,000 keys with values of 256 bytes.\n\
                For watch events, 16 callers write while 256 watchers follow all keys.\n\
                The limit is the same client with three gRPC servers that do nothing.".into(),
            Self::Tls => "The same puts follow with mutual TLS on the client and peer ports.".into(),
            Self::Paced => "The client sends 400 requests a second to all members, at random intervals. Values have 1,500 bytes.\n\
                A single request follows a pause of 20 ms. The limit is a program that makes only the unavoidable system calls:\n\
                its leader receives a request, sends it to the followers and responds, and each member syncs each write once.".into(),
            Self::Nodes => "Five API servers send the recorded requests of kube-apiserver, with mutual TLS and a running backup.".into(),
            Self::Zones => "Proxies add a round trip of 6 ms between the members. The client sends 300 requests a second to one member at a time.\n\
                The limit is one round trip, plus one sync for a put.".into(),
            Self::Snapshot => format!("Three members restore a snapshot with {megabytes} MB of random 4 kB values, which `raftery snapshot save` wrote. The time ends\n\
                when all members serve reads. In all rows, etcd runs `etcdutl snapshot restore` for the three members at once, and then starts.\n\
                The limit is one sequential write of the values for each member. All members share one disk."),
            Self::Restart => "A follower restarts with 10,000 keys of 1 KiB. The time ends when it serves a linearizable read. It restarts again after\n\
                3 s of saturated puts, which leave more history in the faster system. The limit starts a process, reads the values and syncs once.".into(),
            Self::MillionKeys => "A follower restarts with 1,000,000 keys of 256 bytes, and again after 3 s of saturated puts.".into(),
            Self::Idle => "A client renews one lease every 20 s. Syncs and bytes are a third of the disk's own counters, so they include the journal\n\
                of the file system.".into(),
            Self::BackupRestore => format!("One member restores {megabytes} MB of random 20 kB values to a block device that allows 125 MB and 3,000 operations a second.\n\
                Raftery reads a backup in which a tenth of the keys changed after the base backup. etcd reads a snapshot of the final state.\n\
                With `--keep-revision`, Raftery also restores the overwritten values, and reads the backup twice.\n\
                The source and the scratch space are on an unthrottled disk. The limit is one sequential write of the values."),
            Self::LeaderKilled | Self::LeaderFrozen | Self::SlowDisk | Self::Loss | Self::GreedySmall | Self::GreedyLargeNarrow => self.fault().map_or("", FaultCase::explanation).into(),
            Self::NearZones => zones(1.5),
            Self::FarZones => zones(4.0),
            Self::SmallVolume => "The client sends 1,000 puts of 2 kB a second. Each of three volumes allows 500 operations a second.".into(),
            Self::ColdData => format!("{member} of 4 kB values."),
            Self::LargeValues => "One member with a volume of 125 MB/s takes 20 MB/s of random 100 kB values, with compactions.".into(),
            Self::LargeData => format!("{member}, half of it objects of 20 kB and half history. It takes Kubernetes' load at 300/s for {} minutes.", sizes.minutes),
            Self::LargeCopies => format!("{member}, half of it history. Further members have the same limits, and the tools have none."),
            Self::ApiServer => format!("Three members serve a real kube-apiserver with 5,000 Nodes, their Leases and {pods} made-up pods. 20 pods change a second."),
        }
    }
}

impl Column {
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Raftery => "Raftery",
            Self::Baseline => "Baseline",
            Self::Etcd => "etcd",
            Self::TunedEtcd => "Tuned etcd",
            Self::Limit => "Limit",
        }
    }

    pub(crate) fn contender(self) -> Contender {
        match self {
            Self::Raftery | Self::Baseline | Self::Limit => Contender::Raftery,
            Self::Etcd => Contender::Etcd,
            Self::TunedEtcd => Contender::EtcdTuned,
        }
    }
}

/// Identifies one round of one case on one system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct TrialId {
    pub(crate) case: Case,
    pub(crate) round: u32,
    pub(crate) column: Column,
}

impl TrialId {
    /// Returns the trials of a case. Each round begins with another system.
    pub(crate) fn all(case: Case, columns: &[Column], rounds: u32) -> Vec<Self> {
        let of_round = |round| {
            let order = columns.iter().cycle().skip(round as usize - 1);
            order.take(columns.len()).map(move |&column| Self {
                case,
                round,
                column,
            })
        };
        (1..=rounds).flat_map(of_round).collect()
    }

    pub(crate) fn label(self) -> String {
        format!(
            "{}, round {}, {}",
            self.case.name(),
            self.round,
            self.column.title()
        )
    }
}
