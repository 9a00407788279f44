//! A throttled block device with its own file system. Needs root, loop devices and cgroup v1.
//!
//! A limit on a process misses the data that the kernel writes back for it, which is most of a restore.
//! A limit on a device of its own covers all writes.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use raftery_rig::process::run;
use rustix::fs::{major, minor};
use tempfile::TempDir;
use tokio::process::Command;

const BYTES_PER_SECOND: u64 = 125_000_000;
const OPERATIONS_PER_SECOND: u64 = 3_000;

/// When dropped, the volume is unmounted and removed.
pub(crate) struct Volume {
    pub(super) path: PathBuf,
    home: TempDir,
}

impl Volume {
    pub(crate) async fn create(parent: &Path, megabytes: u64) -> Result<Self> {
        let created = Self::mount(parent, megabytes).await;
        created.context("cannot create a throttled volume; this needs root, loop devices, mkfs.ext4 and cgroup v1")
    }

    async fn mount(parent: &Path, megabytes: u64) -> Result<Self> {
        let home = TempDir::with_prefix_in("bench-volume-", parent)?;
        let (image, path) = (home.path().join("image"), home.path().join("mounted"));
        File::create(&image)?.set_len(megabytes << 20)?;
        fs::create_dir(&path)?;
        run(Command::new("mkfs.ext4")
            .args(["-q", "-b4096", "-Elazy_journal_init=1"])
            .arg(&image))
        .await?;
        // The kernel frees this loop device when it is unmounted.
        run(Command::new("mount")
            .arg("-oloop,noinit_itable")
            .args([&image, &path]))
        .await?;
        let volume = Self { path, home };
        let (_, device) = raftery_rig::procfs::file_system(&volume.path)?;
        run(Command::new("losetup").args(["--direct-io=on", &device])).await?;
        volume.throttle(OPERATIONS_PER_SECOND, BYTES_PER_SECOND)?;
        Ok(volume)
    }

    /// A budget of 0 removes the rule. The kernel's writeback belongs to the root group.
    fn throttle(&self, operations: u64, bytes: u64) -> Result<()> {
        let device = self.path.metadata()?.dev();
        ensure!(
            device != self.home.path().metadata()?.dev(),
            "{} is not mounted",
            self.path.display()
        );
        for group in BTreeSet::from(["/sys/fs/cgroup/blkio".into(), own_group()?]) {
            for way in ["read", "write"] {
                for (unit, budget) in [("iops", operations), ("bps", bytes)] {
                    let file = group.join(format!("blkio.throttle.{way}_{unit}_device"));
                    fs::write(
                        &file,
                        format!("{}:{} {budget}", major(device), minor(device)),
                    )
                    .with_context(|| format!("cannot write to {}", file.display()))?;
                }
            }
        }
        Ok(())
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if let Err(error) = self.throttle(0, 0) {
            eprintln!("cannot remove the limits of the volume: {error:#}");
        }
        let status = std::process::Command::new("umount")
            .arg("--lazy")
            .arg(&self.path)
            .status();
        if !status.is_ok_and(|it| it.success()) {
            eprintln!("cannot unmount {}; run umount", self.path.display());
        }
    }
}

/// Returns the directory of this process's blkio cgroup.
fn own_group() -> Result<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let (_, own) = (groups.lines())
        .find_map(|line| line.split_once(":blkio:"))
        .context("this case needs the controller blkio of cgroup v1")?;
    Ok(format!("/sys/fs/cgroup/blkio{own}").into())
}
