//! A FUSE file system with faults. It stores its files in another directory.
//!
//! `slowfs STORAGE MOUNTPOINT` mounts the file system and prints `ready`. Then it reads one command
//! per line from standard input. It answers each with `ok` and the number of syncs completed so
//! far:
//!
//! - `delay MS`: every sync of a file or directory takes this much longer.
//! - `delay-reads MS`: every read that misses the page cache takes this much longer.
//! - `fail-syncs`: syncs fail with EIO.
//! - `full`: creating files, allocating space and writing beyond the end of a file fail with
//!   ENOSPC. Existing parts of a file can still be written.
//! - `room BYTES`: this many bytes are free, and removing files frees more. Operations that need
//!   more space fail with ENOSPC.
//! - `freeze`: no operation returns.
//! - `heal`: ends all faults. Delayed and frozen operations continue at once.
//!
//! With the third argument `--direct`, files are opened in FUSE's direct mode. The kernel then has no page
//! cache for them, and sends no sync after a write with `RWF_DSYNC`.
//!
//! At the end of its input it unmounts and exits, so it never outlives its parent. It is a separate
//! process, because a process that waits for a file system that it serves itself would deadlock.

mod faults;
mod passthrough;

use std::io::{BufRead, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use fuser::{Config, FopenFlags, MountOption, Session};
use raftery_rig::slowfs::unmount;

use crate::faults::Faults;
use crate::passthrough::Passthrough;

const USAGE: &str = "usage: slowfs STORAGE MOUNTPOINT [--direct]";

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<()> {
    let mut arguments = std::env::args_os().skip(1).map(PathBuf::from);
    let (Some(storage), Some(mountpoint)) = (arguments.next(), arguments.next()) else {
        bail!(USAGE);
    };
    let open_flags = match arguments.next() {
        None => FopenFlags::empty(),
        Some(option) if option == Path::new("--direct") => FopenFlags::FOPEN_DIRECT_IO,
        Some(_) => bail!(USAGE),
    };
    let faults = Arc::new(Faults::default());
    let files = Passthrough::new(storage.clone(), Arc::clone(&faults), open_flags);
    let mut config = Config::default();
    config.mount_options = vec![
        MountOption::FSName("slowfs".to_owned()),
        MountOption::NoAtime,
    ];
    let session = Session::new(files, &mountpoint, &config).with_context(|| {
        format!(
            "cannot mount {}; this requires /dev/fuse and the permission to mount",
            mountpoint.display()
        )
    })?;
    let serving = session.spawn()?;
    answer(&faults, "ready")?;
    let mut result = Ok(());
    for line in std::io::stdin().lock().lines() {
        result = line
            .map_err(Into::into)
            .and_then(|line| execute(&line, &faults, &storage));
        if result.is_err() {
            break;
        }
    }
    faults.heal();
    unmount(&mountpoint).context("cannot unmount")?;
    drop(serving);
    result
}

fn execute(line: &str, faults: &Faults, storage: &Path) -> Result<()> {
    let mut words = line.split_whitespace();
    match (words.next(), words.next()) {
        (Some("delay"), Some(ms)) => faults.delay_syncs(Duration::from_millis(ms.parse()?)),
        (Some("delay-reads"), Some(ms)) => faults.delay_reads(Duration::from_millis(ms.parse()?)),
        (Some("fail-syncs"), None) => faults.fail_syncs(),
        (Some("full"), None) => faults.fill(),
        (Some("room"), Some(bytes)) => {
            faults.limit(passthrough::used_bytes(storage)? + bytes.parse::<u64>()?);
        }
        (Some("freeze"), None) => faults.freeze(),
        (Some("heal"), None) => faults.heal(),
        _ => bail!("unknown command: {line:?}"),
    }
    answer(faults, "ok")
}

fn answer(faults: &Faults, status: &str) -> Result<()> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "{status} {}", faults.syncs())?;
    Ok(out.flush()?)
}
