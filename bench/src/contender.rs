//! The systems that `faults` compares.

use std::time::Duration;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::cluster::System;

/// A system with its settings, as compared in the tables.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Contender {
    /// Raftery with its default settings
    Raftery,
    /// etcd with its default settings
    Etcd,
    /// etcd with a heartbeat of 10 ms and an election timeout of 100 ms
    EtcdTuned,
}

impl Contender {
    /// Heading of the contender's column in the tables.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Raftery => "raftery",
            Self::Etcd => "etcd",
            Self::EtcdTuned => "etcd, 10/100 ms",
        }
    }

    pub(crate) fn system(self) -> System {
        match self {
            Self::Raftery => System::Raftery,
            Self::Etcd | Self::EtcdTuned => System::Etcd,
        }
    }

    /// Command-line arguments that change the server's default settings.
    pub(crate) fn arguments(self) -> &'static [&'static str] {
        match self {
            Self::Raftery | Self::Etcd => &[],
            Self::EtcdTuned => &["--heartbeat-interval=10", "--election-timeout=100"],
        }
    }

    /// Time for which a healthy cluster runs undisturbed before the next fault. Raftery needs more,
    /// because its timeouts adapt to measured latencies.
    pub(crate) fn settle_time(self) -> Duration {
        match self {
            Self::Raftery => Duration::from_secs(15),
            Self::Etcd | Self::EtcdTuned => Duration::from_secs(5),
        }
    }
}
