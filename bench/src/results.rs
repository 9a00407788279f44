//! The files that store results, and the stamp of a run.

use std::path::Path;

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::cluster::System;
use crate::machine::{Machine, today};
use crate::programs::Programs;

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
