//! The cases of `measure` and `publish`, with their descriptions, systems and durations.

use std::time::Duration;

use clap::{Args, ValueEnum};
use serde::{Deserialize, Serialize};

use crate::cluster::System;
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
    /// Each RPC, the JSON API and the command line, on small and large data
    Breadth,
    /// Names the figures of the command `nodes` in the pages. It has no trials
    #[value(hide = true)]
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
    /// Size of the values [default: 1000 in snapshot, 6000 in backup-restore]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=300_000))]
    pub(crate) megabytes: Option<u64>,
    /// Measured time of each workload; some cases measure a multiple of it
    #[arg(long, value_name = "N", default_value_t = Self::PUBLISHED.seconds, value_parser = clap::value_parser!(u64).range(1..=600))]
    pub(crate) seconds: u64,
    /// Use a hundredth of the keys and a tenth of each pause, as a smoke test
    #[arg(long = "quick")]
    pub(crate) is_quick: bool,
}

impl Sizes {
    pub(crate) const PUBLISHED: Self = Self {
        megabytes: None,
        seconds: 4,
        is_quick: false,
    };
    pub(crate) const REHEARSAL: Self = Self {
        megabytes: Some(20),
        seconds: 1,
        is_quick: true,
    };

    /// Shortens a pause in a smoke test.
    pub(crate) fn pause(&self, full: Duration) -> Duration {
        full / if self.is_quick { 10 } else { 1 }
    }
}

impl Case {
    pub(crate) const PUBLISHED: [Self; 15] = [
        Self::Saturated,
        Self::Tls,
        Self::Paced,
        Self::Zones,
        Self::Snapshot,
        Self::Restart,
        Self::Idle,
        Self::BackupRestore,
        Self::MillionKeys,
        Self::LeaderKilled,
        Self::LeaderFrozen,
        Self::SlowDisk,
        Self::Loss,
        Self::GreedySmall,
        Self::GreedyLargeNarrow,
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
            Self::BackupRestore => 6_000,
            _ => 1_000,
        })
    }

    pub(crate) fn description(self, sizes: &Sizes) -> String {
        let megabytes = format_with_thousands(self.megabytes(sizes));
        match self {
            Self::Saturated => "256 callers on 16 connections each send one request at a time, for 100,000 keys with values of 256 bytes.\n\
                For watch events, 16 callers write while 256 watchers follow all keys.\n\
                The limit is the same client with three gRPC servers that do nothing.".into(),
            Self::Tls => "The same puts follow with mutual TLS on the client and peer ports.".into(),
            Self::Paced => "The client sends 400 requests a second to all members, at random intervals. Values have 1,500 bytes.\n\
                A single request follows a pause of 20 ms. The limit is a program that makes only the unavoidable system calls:\n\
                its leader receives a request, sends it to the followers and responds, and each member syncs each write once.".into(),
            Self::Breadth => "Each row is the time divided by the number of calls, with one caller or several, at the leader or at a follower.\n\
                Small data are 1,000 keys of 256 bytes, and large data 10,000 keys of 4 KiB. All processes share all cores.".into(),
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

    pub(crate) fn system(self) -> System {
        match self {
            Self::Raftery | Self::Baseline | Self::Limit => System::Raftery,
            Self::Etcd | Self::TunedEtcd => System::Etcd,
        }
    }

    /// Returns the flags that change the server's default settings.
    pub(crate) fn arguments(self) -> &'static [&'static str] {
        match self {
            Self::Raftery | Self::Baseline | Self::Etcd | Self::Limit => &[],
            Self::TunedEtcd => &["--heartbeat-interval=10", "--election-timeout=100"],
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
