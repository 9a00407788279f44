//! A file system of a fixed size, which can fill up and lose power.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use rustix::fs::{FallocateFlags, Mode, OFlags, fallocate, open, statvfs};
use rustix::io::Errno;

use crate::slowfs::SlowFs;

/// Shell script that mounts the image `$1` on `$2` and keeps it mounted until its input ends.
const MOUNT_SCRIPT: &str = "mount -o loop,noatime \"$1\" \"$2\" && echo mounted && exec cat";
/// Name of the file that occupies space to fill the volume.
const BALLAST_FILE: &str = "ballast";
const BLOCK_BYTES: u64 = 4096;
const COPY_ATTEMPTS: usize = 20;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FileSystem {
    Ext4,
    /// It reserves space beyond the end of growing files.
    Xfs,
    /// It copies on write.
    Btrfs,
    /// The program `slowfs` at this path, in direct mode and on top of ext4.
    Fuse(PathBuf),
}

impl FileSystem {
    fn mkfs(&self) -> &'static [&'static str] {
        match self {
            // `-m 0`: reserve no space for root, because the tests run as root.
            Self::Ext4 | Self::Fuse(_) => &["mkfs.ext4", "-q", "-F", "-m", "0"],
            Self::Xfs => &["mkfs.xfs", "-q", "-f"],
            Self::Btrfs => &["mkfs.btrfs", "-q", "-f"],
        }
    }

    fn bytes_min(&self) -> u64 {
        match self {
            Self::Ext4 | Self::Fuse(_) => 0,
            Self::Xfs => 300 << 20,
            Self::Btrfs => 200 << 20,
        }
    }
}

/// A file system in an image file. It requires root, loop devices and the `mkfs` of the file system.
pub struct Volume {
    /// It is unmounted before the device below it.
    fuse: Option<SlowFs>,
    device: LoopMount,
    file_system: FileSystem,
    parent: PathBuf,
    name: String,
}

impl Volume {
    /// Creates and mounts an ext4 volume of `bytes` below `directory`.
    pub fn mount(directory: &Path, name: &str, bytes: u64) -> Result<Self> {
        Self::mount_as(FileSystem::Ext4, directory, name, bytes)
    }

    /// Like `mount`, with btrfs.
    pub fn mount_btrfs(directory: &Path, name: &str, bytes: u64) -> Result<Self> {
        Self::mount_as(FileSystem::Btrfs, directory, name, bytes)
    }

    /// Like `mount`, with any file system. The volume is larger than `bytes` if the file system needs that.
    pub fn mount_as(
        file_system: FileSystem,
        directory: &Path,
        name: &str,
        bytes: u64,
    ) -> Result<Self> {
        let image = image_path(directory, name);
        std::fs::create_dir_all(directory)?;
        std::fs::File::create(&image)?.set_len(bytes.max(file_system.bytes_min()))?;
        let mkfs = file_system.mkfs();
        let made = Command::new(mkfs[0])
            .args(&mkfs[1..])
            .arg(&image)
            .output()
            .with_context(|| format!("cannot start {}", mkfs[0]))?;
        ensure!(made.status.success(), "{} failed: {made:?}", mkfs[0]);
        Self::mount_image(file_system, directory.to_owned(), name.to_owned())
    }

    fn mount_image(file_system: FileSystem, parent: PathBuf, name: String) -> Result<Self> {
        let (device, fuse) = if let FileSystem::Fuse(slowfs) = &file_system {
            let device = LoopMount::new(&parent, &name, "storage")?;
            (device, Some(SlowFs::mount_direct(slowfs, &parent, &name)?))
        } else {
            (LoopMount::new(&parent, &name, "disk")?, None)
        };
        Ok(Self {
            fuse,
            device,
            file_system,
            parent,
            name,
        })
    }

    /// The directory of the volume.
    #[must_use]
    pub fn directory(&self) -> &Path {
        let fuse = self.fuse.as_ref();
        fuse.map_or(self.device.link.as_path(), SlowFs::directory)
    }

    pub fn free_bytes(&self) -> Result<u64> {
        let state = statvfs(&self.device.link)?;
        Ok(state.f_bavail * state.f_frsize)
    }

    /// Occupies or releases space until `bytes` are free. If other files need too much space, fewer
    /// bytes are free.
    pub fn leave_free(&self, bytes: u64) -> Result<()> {
        let path = self.device.link.join(BALLAST_FILE);
        let mut taken = std::fs::metadata(&path).map_or(0, |ballast| ballast.len());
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
        let mut step = wanted - taken;
        while taken < wanted {
            step = step.min(wanted - taken);
            match fallocate(&ballast, FallocateFlags::empty(), taken, step) {
                Ok(()) => taken += step,
                // XFS refuses a whole request unless some more blocks are free.
                Err(Errno::NOSPC) if self.file_system == FileSystem::Xfs && step > BLOCK_BYTES => {
                    step = (step / 2).next_multiple_of(BLOCK_BYTES);
                }
                // Another process may have used the free space in the meantime. Then the volume is
                // full, as requested.
                Err(Errno::NOSPC) => break,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Mounts the volume again in the same directory, with only the data that has reached the device. The
    /// processes that use the volume must have exited.
    pub fn cut_power(self) -> Result<Self> {
        let image = image_path(&self.parent, &self.name);
        let copy = image.with_extension("copy");
        copy_consistently(&image, &copy)?;
        drop(self.fuse);
        drop(self.device);
        std::fs::rename(copy, image)?;
        Self::mount_image(self.file_system, self.parent, self.name)
    }
}

fn image_path(directory: &Path, name: &str) -> PathBuf {
    directory.join(format!("{name}.image"))
}

/// Copies an image as it is at one moment, although its file system may write in the background.
fn copy_consistently(image: &Path, copy: &Path) -> Result<()> {
    let succeeds = |program: &str, option: &str| {
        let mut command = Command::new(program);
        let status = command.arg(option).args([image, copy]).status();
        let status = status.with_context(|| format!("cannot start {program}"));
        status.map(|status| status.success())
    };
    for _ in 0..COPY_ATTEMPTS {
        let is_copied = succeeds("cp", "--sparse=always")?;
        ensure!(is_copied, "cannot copy {}", image.display());
        if succeeds("cmp", "--silent")? {
            return Ok(());
        }
    }
    bail!("{} keeps changing", image.display())
}

/// An image that is mounted in the mount namespace of a helper process. The namespace ends with the helper, and
/// the helper ends with this process. So nothing stays mounted, however this process ends.
struct LoopMount {
    helper: Child,
    /// A symbolic link to the root of the file system.
    link: PathBuf,
}

impl LoopMount {
    /// Mounts `directory/NAME.image`, and links `directory/NAME.EXTENSION` to it.
    fn new(directory: &Path, name: &str, extension: &str) -> Result<Self> {
        let image = image_path(directory, name);
        let mountpoint = directory.join(format!("{name}.volume"));
        std::fs::create_dir_all(&mountpoint)?;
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
        let link = directory.join(format!("{name}.{extension}"));
        std::os::unix::fs::symlink(helper_root.join(below_root), &link)?;
        let mount = Self { helper, link };
        ensure!(line == "mounted\n", "cannot mount {}", image.display());
        Ok(mount)
    }
}

impl Drop for LoopMount {
    fn drop(&mut self) {
        if let Err(error) = self.helper.kill().and_then(|()| self.helper.wait()) {
            eprintln!(
                "cannot kill the helper of a volume (process {}): {error}",
                self.helper.id()
            );
        }
        // The test may have removed its directory already.
        let _ = std::fs::remove_file(&self.link);
    }
}
