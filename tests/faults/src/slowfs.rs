//! Controls `slowfs`, a file system with faults.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::io::Errno;
use rustix::mount::UnmountFlags;

/// A mounted `slowfs`. It stores its files in another directory, on a real disk.
///
/// It needs `/dev/fuse` and either root or `fusermount3`. It is unmounted when this is dropped. If the
/// parent process ends without running destructors, `slowfs` notices the end of its input and
/// unmounts.
///
/// A process that waits for a frozen disk can't be killed until the fault is healed.
pub struct SlowFs {
    mountpoint: PathBuf,
    program: Child,
    commands: ChildStdin,
    answers: BufReader<ChildStdout>,
}

/// A disk fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Each sync takes this much longer (in whole milliseconds).
    SlowSyncs(Duration),
    /// Each read that misses the page cache takes this much longer (in whole milliseconds).
    SlowReads(Duration),
    /// Syncs fail with EIO.
    FailingSyncs,
    /// Operations that need more space fail with ENOSPC.
    Full,
    /// This many bytes are free. Removing files frees more.
    Room(u64),
    /// No operation returns.
    Frozen,
}

impl SlowFs {
    /// Mounts `directory/NAME.disk`, which stores its files in `directory/NAME.storage`. `slowfs`
    /// is the path of the program.
    pub fn mount(slowfs: &Path, directory: &Path, name: &str) -> Result<Self> {
        Self::mount_with(slowfs, directory, name, &[])
    }

    /// Like `mount`, in FUSE's direct mode.
    pub(crate) fn mount_direct(slowfs: &Path, directory: &Path, name: &str) -> Result<Self> {
        Self::mount_with(slowfs, directory, name, &["--direct"])
    }

    fn mount_with(slowfs: &Path, directory: &Path, name: &str, options: &[&str]) -> Result<Self> {
        let mountpoint = directory.join(format!("{name}.disk"));
        let storage = directory.join(format!("{name}.storage"));
        for made in [&mountpoint, &storage] {
            std::fs::create_dir_all(made)?;
        }
        let mut program = Command::new(slowfs)
            .args([&storage, &mountpoint])
            .args(options)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .with_context(|| format!("cannot start {}", slowfs.display()))?;
        let commands = program.stdin.take().expect("the command pipes it");
        let answers = BufReader::new(program.stdout.take().expect("the command pipes it"));
        let mut disk = Self {
            mountpoint,
            program,
            commands,
            answers,
        };
        disk.answer("ready")
            .context("slowfs failed; see its output above")?;
        Ok(disk)
    }

    /// The directory whose files are subject to the faults.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.mountpoint
    }

    /// Adds a fault. Earlier faults stay.
    pub fn inject(&mut self, fault: Fault) -> Result<()> {
        match fault {
            Fault::SlowSyncs(delay) => self.command(&format!("delay {}", delay.as_millis())),
            Fault::SlowReads(delay) => self.command(&format!("delay-reads {}", delay.as_millis())),
            Fault::FailingSyncs => self.command("fail-syncs"),
            Fault::Full => self.command("full"),
            Fault::Room(bytes) => self.command(&format!("room {bytes}")),
            Fault::Frozen => self.command("freeze"),
        }?;
        Ok(())
    }

    /// Ends all faults. Returns the number of syncs completed since the disk was mounted.
    pub fn heal(&mut self) -> Result<u64> {
        self.command("heal")
    }

    fn command(&mut self, command: &str) -> Result<u64> {
        writeln!(self.commands, "{command}").context("slowfs has exited")?;
        self.answer("ok")
            .with_context(|| format!("slowfs command {command:?} failed"))
    }

    fn answer(&mut self, expected: &str) -> Result<u64> {
        let mut line = String::new();
        self.answers.read_line(&mut line)?;
        let (word, syncs) = line.trim().split_once(' ').unwrap_or_default();
        ensure!(word == expected, "expected {expected:?}, got {line:?}");
        Ok(syncs.parse()?)
    }
}

/// Unmounts lazily: open files stay usable until they are closed or `slowfs` exits.
pub fn unmount(mountpoint: &Path) -> Result<()> {
    match rustix::mount::unmount(mountpoint, UnmountFlags::DETACH) {
        Err(Errno::PERM) => {}
        done => return Ok(done?),
    }
    let status = Command::new("fusermount3")
        .args(["-u", "-z", "--"])
        .arg(mountpoint)
        .status()
        .context("cannot start fusermount3")?;
    ensure!(status.success(), "fusermount3 failed: {status}");
    Ok(())
}

impl Drop for SlowFs {
    fn drop(&mut self) {
        // Kill `slowfs` even if its disk is frozen: requests that wait for the file system then
        // fail.
        let ended = self.program.kill().and_then(|()| self.program.wait());
        if let Err(error) = ended {
            eprintln!(
                "cannot kill slowfs (process {}): {error}",
                self.program.id()
            );
        }
        if let Err(error) = unmount(&self.mountpoint) {
            eprintln!("cannot unmount {}: {error}", self.mountpoint.display());
        }
    }
}
