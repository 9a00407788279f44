//! The MongoDB to which the members export: a local server, or the user's own.

use std::fs::{self, File};
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use raftery_console::Mongodb;

use super::member::{find_installed, free_ports, last_lines};

const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(100);

/// A local mongod. Dropping it kills the process.
pub(super) struct Server {
    port: u16,
    log_file: PathBuf,
    process: Child,
    /// A shell that kills its process group, which includes mongod, at the end of its input. So mongod also exits if
    /// the playground is killed.
    guard: Child,
}

impl Server {
    pub(super) fn start(directory: &Path) -> Result<Self> {
        let named = std::env::var_os("RAFTERY_MONGOD").filter(|it| !it.is_empty());
        let named = named.map(PathBuf::from);
        let program = named.or_else(|| find_installed("mongod")).context(
            "--mongodb needs the server mongod, which is not on the PATH. Install MongoDB, set $RAFTERY_MONGOD to the \
             path of mongod, or use a running server with --mongodb=URI",
        )?;
        let (data, log_file) = (directory.join("mongodb"), directory.join("mongodb.log"));
        fs::create_dir(&data)?;
        let (port, log) = (free_ports(1)?[0], File::create(&log_file)?);
        let guard = Command::new("/bin/sh")
            .args(["-c", "read -r line; kill -s KILL 0"])
            .process_group(0)
            .stdin(Stdio::piped())
            .spawn();
        let guard = guard.context("cannot start /bin/sh")?;
        let process = Command::new(&program)
            .args(["--bind_ip=127.0.0.1", &format!("--port={port}")])
            .args(["--nounixsocket", "--wiredTigerCacheSizeGB=0.25", "--dbpath"])
            .arg(data)
            .process_group(guard.id().cast_signed())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn();
        Ok(Self {
            process: process.with_context(|| {
                format!("cannot start the MongoDB server {}", program.display())
            })?,
            port,
            log_file,
            guard,
        })
    }

    pub(super) async fn wait_until_listening(&mut self) -> Result<()> {
        let began = Instant::now();
        while TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)).is_err() {
            if let Some(status) = self.process.try_wait()? {
                bail!(
                    "mongod has exited with {status}. To use another server, pass --mongodb=URI. Its log ends with:\n{}",
                    last_lines(&self.log_file)
                );
            }
            ensure!(
                began.elapsed() < START_TIMEOUT,
                "mongod has not started within {} s. Its log ends with:\n{}",
                START_TIMEOUT.as_secs(),
                last_lines(&self.log_file)
            );
            tokio::time::sleep(POLL_PERIOD).await;
        }
        Ok(())
    }

    pub(super) fn uri(&self) -> String {
        format!("mongodb://127.0.0.1:{}/raftery", self.port)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // These fail only if the processes have ended already. `wait` closes the input of the guard.
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = self.guard.wait();
    }
}

/// Writes the file from which the members and the console read the URI, and checks that it leads to a server.
pub(super) async fn connect(uri: &str, directory: &Path) -> Result<Mongodb> {
    let mongodb = Mongodb {
        uri_file: directory.join("mongodb-uri"),
        tls: Default::default(),
    };
    // The URI may contain a password.
    let mut options = File::options();
    let options = options.write(true).create_new(true).mode(0o600);
    options.open(&mongodb.uri_file)?.write_all(uri.as_bytes())?;
    mongodb.check().await.context("cannot use --mongodb")?;
    Ok(mongodb)
}
