//! The results of `headline` and `compare`, and the files that store results.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::System;
use crate::figures::Table;
use crate::growth;
use crate::machine::{Machine, today};
use crate::programs::Programs;
use crate::workload::Workload;

/// When and where a run took place, and which programs it measured.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// Date of the run, in UTC.
    pub(crate) date: String,
    pub(crate) machine: Machine,
    /// Commit of the measured build.
    pub(crate) commit: Option<String>,
    pub(crate) raftery_version: String,
    pub(crate) etcd_version: String,
    pub(crate) rounds: u32,
}

impl Stamp {
    pub(crate) fn new(programs: &Programs, commit: Option<String>, rounds: u32) -> Result<Self> {
        Ok(Self {
            date: today(),
            machine: Machine::this(programs.directory())?,
            commit,
            raftery_version: programs.version(System::Raftery)?,
            etcd_version: programs.version(System::Etcd)?,
            rounds,
        })
    }
}

/// The subject of the table `steps` that is no step.
pub(crate) const WHOLE_MEMBER: &str = "the whole member";

/// Results and settings of `headline`.
#[derive(Serialize, Deserialize)]
pub(crate) struct HeadlineResults {
    #[serde(flatten)]
    pub(crate) stamp: Stamp,
    pub(crate) seconds: f64,
    /// The numbers of cores for the servers and for the load.
    pub(crate) cores: (u32, u32),
    pub(crate) keys: u32,
    pub(crate) value_bytes: u32,
    pub(crate) connections: u32,
    pub(crate) workloads: Table,
    pub(crate) floor: Table,
    pub(crate) idle: Table,
    pub(crate) steps: Table,
}

impl HeadlineResults {
    pub(crate) fn tables(&self) -> [&Table; 4] {
        [&self.workloads, &self.floor, &self.idle, &self.steps]
    }
}

/// Reads a JSON file.
pub(crate) fn read<T: DeserializeOwned>(file: &Path) -> Result<T> {
    let read = || anyhow::Ok(serde_json::from_slice(&std::fs::read(file)?)?);
    read().with_context(|| format!("cannot read {}", file.display()))
}

/// Replaces a JSON file in one step, so that an interruption leaves the old one.
pub(crate) fn write(results: &impl Serialize, file: &Path) -> Result<()> {
    let write = || {
        let new = file.with_extension("new");
        file.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        std::fs::write(&new, serde_json::to_string_pretty(results)? + "\n")?;
        std::fs::rename(new, file)
    };
    write().with_context(|| format!("cannot write {}", file.display()))
}

/// Results and settings of a comparison.
#[derive(Serialize, Deserialize)]
pub(crate) struct ComparisonResults {
    #[serde(flatten)]
    pub(crate) stamp: Stamp,
    /// The workloads whose figures come from a later run, by their names.
    #[serde(default)]
    pub(crate) updates: BTreeMap<String, Stamp>,
    /// Duration of each measurement, in seconds.
    pub(crate) seconds: f64,
    /// Number of members of each cluster, except in measurements with a growing number of members.
    pub(crate) members: u32,
    /// Number of initial keys, except in measurements with a growing number of keys.
    pub(crate) keys: u32,
    /// Size of each value in bytes, except in measurements with a growing number of keys.
    pub(crate) value_bytes: u32,
    pub(crate) connections: u32,
    pub(crate) workloads: Table,
    /// Lists, leases and watches, with values of 1 KiB.
    pub(crate) lists_leases_watches: Table,
    /// Results for growing numbers of keys, members, callers and threads.
    pub(crate) growth: Option<growth::GrowthTables>,
}

impl ComparisonResults {
    /// Fails unless both comparisons put the same load on clusters of the same size.
    pub(crate) fn check_same_load(&self, newer: &Self) -> Result<()> {
        let flags = |results: &Self| {
            format!(
                "--seconds {} --members {} --keys {} --value-bytes {} --connections {}",
                results.seconds,
                results.members,
                results.keys,
                results.value_bytes,
                results.connections
            )
        };
        let stored = flags(self);
        ensure!(
            stored == flags(newer),
            "the stored results were measured with another load; add {stored}"
        );
        Ok(())
    }

    /// Takes the figures of these workloads from a later run.
    pub(crate) fn update(&mut self, workloads: &[Workload], newer: &Self) {
        for name in workloads.iter().map(Workload::to_string) {
            self.workloads.replace(&name, &newer.workloads);
            self.lists_leases_watches
                .replace(&name, &newer.lists_leases_watches);
            self.updates.insert(name, newer.stamp.clone());
        }
    }
}
