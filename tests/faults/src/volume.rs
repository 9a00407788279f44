//! A file system of a fixed size, which can fill up.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open, statvfs};

/// Shell script that mounts the image `$1` on `$2` and keeps it mounted until its input ends.
const MOUNT_SCRIPT: &str = "mount -o loop,noatime \"$1\" \"$2\" && echo mounted && exec cat";
/// Name of the file that occupies space to fill the volume.
const BALLAST_FILE: &str = "ballast";

/// A file system in an image file. It is mounted in the mount namespace of a helper process.
/// The namespace ends with the helper, and the helper ends with this process. So nothing stays
/// mounted, however this process ends.
///
/// It requires root, loop devices and the `mkfs` of the file system.
pub struct Volume {
    helper: Child,
    directory: PathBuf,
}

impl Volume {
    /// Creates and mounts an ext4 volume of `bytes` below `directory`.
    pub fn mount(directory: &Path, name: &str, bytes: u64) -> Result<Self> {
        // `-m 0`: reserve no space for root, because the tests run as root.
        Self::mount_with(
            &["mkfs.ext4", "-q", "-F", "-m", "0"],
            directory,
            name,
            bytes,
        )
    }

    /// Like `mount`, with btrfs, which copies on write.
    pub fn mount_btrfs(directory: &Path, name: &str, bytes: u64) -> Result<Self> {
        Self::mount_with(&["mkfs.btrfs", "-q", "-f"], directory, name, bytes)
    }

    fn mount_with(mkfs: &[&str], directory: &Path, name: &str, bytes: u64) -> Result<Self> {
        let image = directory.join(format!("{name}.image"));
        let mountpoint = directory.join(format!("{name}.volume"));
        std::fs::create_dir_all(&mountpoint)?;
        std::fs::File::create(&image)?.set_len(bytes)?;
        let made = Command::new(mkfs[0])
            .args(&mkfs[1..])
            .arg(&image)
            .output()
            .with_context(|| format!("cannot start {}", mkfs[0]))?;
        ensure!(made.status.success(), "{} failed: {made:?}", mkfs[0]);
        let mut helper = Command::new("unshare")
            .args(["--mount", "sh", "-c", MOUNT_SCRIPT, "sh"])
            .args([&image, &mountpoint])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot start unshare")?;
        let mut line = String::new();
        let output = helper.stdout.take().expect("the command pipes it");
        BufReader::new(output).read_line(&mut line)?;
        // Other processes reach the volume through the helper's root in `/proc`. They use a
        // symbolic link to it, because they may sync the parents of their directory, which isn't
        // possible in `/proc`.
        let helper_root = PathBuf::from(format!("/proc/{}/root", helper.id()));
        let below_root = mountpoint
            .strip_prefix("/")
            .context("the directory must be an absolute path")?;
        let directory = directory.join(format!("{name}.disk"));
        std::os::unix::fs::symlink(helper_root.join(below_root), &directory)?;
        let volume = Self { helper, directory };
        ensure!(line == "mounted\n", "cannot mount {}", image.display());
        Ok(volume)
    }

    /// The directory of the volume.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn free_bytes(&self) -> Result<u64> {
        let state = statvfs(&self.directory)?;
        Ok(state.f_bavail * state.f_frsize)
    }

    /// Occupies or releases space until `bytes` are free. If other files need too much space, fewer
    /// bytes are free.
    pub fn leave_free(&self, bytes: u64) -> Result<()> {
        let path = self.directory.join(BALLAST_FILE);
        let taken = std::fs::metadata(&path).map_or(0, |ballast| ballast.len());
        let wanted = (taken + self.free_bytes()?).saturating_sub(bytes);
        if wanted <= taken {
            if taken > 0 {
                std::fs::OpenOptions::new()
                    .write(true)
                    .open(&path)?
                    .set_len(wanted)?;
            }
            return Ok(());
        }
        let flags = OFlags::CREATE | OFlags::WRONLY | OFlags::CLOEXEC;
        let ballast = open(&path, flags, Mode::RUSR | Mode::WUSR)?;
        // Another process may have used the free space in the meantime. Then the volume is full, as
        // requested.
        match fallocate(&ballast, FallocateFlags::empty(), 0, wanted) {
            Err(rustix::io::Errno::NOSPC) => Ok(()),
            done => Ok(done?),
        }
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        if let Err(error) = self.helper.kill().and_then(|()| self.helper.wait()) {
            eprintln!(
                "cannot kill the helper of a volume (process {}): {error}",
                self.helper.id()
            );
        }
    }
}
