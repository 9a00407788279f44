//! A MongoDB server on the loopback address, with a temporary data directory.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;
use tempfile::{NamedTempFile, TempDir};

use crate::ports::free_port;
use crate::process::Process;

/// Timeout until the server accepts connections.
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// A server that can be killed and restarted without losing its data. Dropping it kills the process.
pub struct MongodbServer {
    process: Process,
    address: SocketAddr,
    data: TempDir,
    /// The log is outside the data directory, which may be on a full volume.
    log: NamedTempFile,
}

impl MongodbServer {
    /// Starts a server without data on a free port, and blocks until it accepts connections.
    pub fn start() -> Result<Self> {
        Self::start_in(tempfile::tempdir()?, &[])
    }

    /// Like `start`, with this data directory and additional flags.
    pub fn start_in(data: TempDir, flags: &[&str]) -> Result<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let log = NamedTempFile::new()?;
        Ok(Self {
            process: spawn(address, data.path(), log.path(), flags)?,
            address,
            data,
            log,
        })
    }

    /// Sends SIGKILL and waits until the server has exited.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill()
    }

    /// Kills the server if it runs, and starts it again with the same data and port.
    pub fn restart_with(&mut self, flags: &[&str]) -> Result<()> {
        self.kill()?;
        self.process = spawn(self.address, self.data.path(), self.log.path(), flags)?;
        Ok(())
    }

    /// Pauses the process. Its connections stay open.
    pub fn freeze(&mut self) -> Result<()> {
        self.process.signal(Signal::STOP)
    }

    /// Resumes the process.
    pub fn thaw(&mut self) -> Result<()> {
        self.process.signal(Signal::CONT)
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the connection string.
    #[must_use]
    pub fn uri(&self) -> String {
        uri(self.address)
    }
}

/// Returns the connection string of a single server, or of a proxy in front of it.
#[must_use]
pub fn uri(address: SocketAddr) -> String {
    format!("mongodb://{address}/?directConnection=true")
}

fn spawn(address: SocketAddr, data: &Path, log: &Path, flags: &[&str]) -> Result<Process> {
    let mut command = Command::new(mongod()?);
    command
        .args(["--port", &address.port().to_string()])
        .args(["--wiredTigerCacheSizeGB", "0.25"])
        // A killed server would leave its socket in /tmp, where it stops the server of another user.
        .arg("--nounixsocket")
        .arg("--dbpath")
        .arg(data)
        .args(flags);
    let (mut process, began) = (Process::start("MongoDB", &command, log)?, Instant::now());
    while TcpStream::connect(address).is_err() {
        ensure!(
            process.exit_status()?.is_none() && began.elapsed() < START_TIMEOUT,
            "MongoDB has exited, or didn't start within {START_TIMEOUT:?}:\n{}",
            process.last_log_lines()
        );
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(process)
}

/// Returns the path in `RAFTERY_MONGOD`, or else the newest server in the project's cache.
pub fn mongod() -> Result<PathBuf> {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    let newest = || {
        let home = || Some(variable("HOME")?.join(".cache/raftery"));
        let entries = variable("RAFTERY_CACHE").or_else(home)?.read_dir().ok()?;
        entries
            .filter_map(Result::ok)
            .filter(|entry| {
                entry
                    .file_name()
                    .as_encoded_bytes()
                    .starts_with(b"mongodb-")
            })
            .map(|entry| entry.path().join("bin/mongod"))
            .filter(|path| path.is_file())
            .max()
    };
    let path = variable("RAFTERY_MONGOD").or_else(newest);
    path.filter(|path| path.is_file())
        .context("no MongoDB for the tests; run hack/tools/mongodb.sh, or set RAFTERY_MONGOD to the path of mongod")
}
