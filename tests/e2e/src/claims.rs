//! Volumes of the development cluster that a test prepares before a pod uses them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;

use crate::kube::Kube;
use crate::undo::run_blocking;
use crate::{machines, wait};

/// A claim with this annotation gets its volume on that machine, without waiting for a pod.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
const BOUND_LIMIT: Duration = Duration::from_secs(60);

/// A volume claim that has its volume.
pub struct BoundClaim {
    machine: String,
    volume: String,
}

impl BoundClaim {
    /// Waits until the claim is bound.
    pub async fn wait_for(kube: &Kube, name: &str) -> Result<Self> {
        let what = format!("claim {name} is bound");
        let (bound, _) = wait::until(&what, BOUND_LIMIT, async || {
            let claim = kube.objects::<PersistentVolumeClaim>().get(name).await?;
            let machine = claim.annotations().get(SELECTED_NODE).cloned();
            let phase = claim.status.and_then(|status| status.phase);
            ensure!(phase.as_deref() == Some("Bound"), "its phase is {phase:?}");
            let volume = claim.spec.and_then(|spec| spec.volume_name);
            Ok(Self {
                machine: machine.context("no machine is selected")?,
                volume: volume.context("it names no volume")?,
            })
        })
        .await?;
        Ok(bound)
    }

    /// Returns where the volume's files are.
    pub fn directory(&self) -> Result<PathBuf> {
        let directory = machines::node(&["volume", &self.machine, &self.volume])?;
        Ok(directory.trim_end().into())
    }

    /// Replaces the content of the volume with that of a directory.
    pub fn restore(&self, from: &Path) -> Result<()> {
        let directory = self.directory()?;
        empty_directory(&directory)?;
        copy_directory(from, &directory)
    }

    /// Gives the volume a file system of this size, such as `512m`. The first call must come before
    /// a pod uses the volume. In later calls, `full` takes all free space away.
    pub fn limit(&self, size: &str) -> Result<()> {
        machines::node(&["limit", &self.machine, &self.volume, size]).map(drop)
    }
}

/// Copies the content of a directory with its owners and modes. Zeros take no space in the copy.
pub(crate) fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    let mut copy = Command::new("cp");
    copy.args(["--archive", "--sparse=always", "--no-target-directory"]);
    copy.args([from, to]);
    run_blocking(copy).map(drop)
}

pub(crate) fn empty_directory(directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            fs::remove_dir_all(&path)?;
        } else {
            fs::remove_file(&path)?;
        }
    }
    Ok(())
}
