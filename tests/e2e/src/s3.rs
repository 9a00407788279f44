//! A real S3 server for tests: MinIO, with one bucket.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::Signal;

use crate::process::Process;
use crate::{environment, http, process, wait};

/// The bucket that each server has from its start.
pub const BUCKET: &str = "backups";
const ACCESS_KEY: &str = "raftery-test";
const START_TIMEOUT: Duration = Duration::from_secs(60);

/// An S3 server that can be killed and restarted without losing its objects.
pub struct S3Server {
    program: PathBuf,
    address: SocketAddr,
    directory: PathBuf,
    secret_key: String,
    process: Option<Process>,
}

impl S3Server {
    /// Starts the server with its data in `directory`, and waits until it serves. MinIO also listens at the same
    /// port of the loopback addresses.
    pub async fn start(address: SocketAddr, directory: &Path) -> Result<Self> {
        let mut install =
            tokio::process::Command::new(environment::checkout("hack/tools/conda.sh"));
        let programs = process::run(install.arg("minio")).await?;
        // MinIO takes each directory of its drive for a bucket.
        std::fs::create_dir_all(directory.join("drive").join(BUCKET))?;
        let mut server = Self {
            program: Path::new(programs.trim()).join("minio"),
            address,
            directory: directory.to_owned(),
            secret_key: std::iter::repeat_with(fastrand::alphanumeric)
                .take(24)
                .collect(),
            process: None,
        };
        server.restart().await?;
        Ok(server)
    }

    /// Kills the server if it runs, and starts it with its data.
    pub async fn restart(&mut self) -> Result<()> {
        self.kill();
        let mut command = Command::new(&self.program);
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("MINIO_") {
                command.env_remove(name);
            }
        }
        command
            .args(["server", "--quiet", "--address", &self.address.to_string()])
            .arg(self.directory.join("drive"))
            .env("HOME", &self.directory)
            .envs([
                ("MINIO_ROOT_USER", ACCESS_KEY),
                ("MINIO_ROOT_PASSWORD", &self.secret_key),
                // The server must contact nobody, and open no other port.
                ("MINIO_UPDATE", "off"),
                ("MINIO_CALLHOME_ENABLE", "off"),
                ("MINIO_BROWSER", "off"),
                // The drive may be on the root file system, and buffers are small.
                ("MINIO_CI_CD", "on"),
            ]);
        let process = Process::start("MinIO", &command, &self.directory.join("minio.log"))?;
        let url = format!("{}/minio/health/cluster", self.endpoint());
        wait::until("MinIO serves", START_TIMEOUT, async || {
            let (status, _) = http::get(&url).await?;
            ensure!(status == 200, "{url} has the status {status}");
            Ok(())
        })
        .await
        .with_context(|| format!("its log:\n{}", process.last_log_lines()))?;
        self.process = Some(process);
        Ok(())
    }

    /// Sends SIGKILL, and waits until the server has exited.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends a signal. After `STOP` the server accepts connections, but answers nothing until `CONT`.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        let process = self.process.as_mut().context("MinIO doesn't run")?;
        process.signal(signal)
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The value of `AWS_ENDPOINT_URL`.
    #[must_use]
    pub fn endpoint(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the URL of a backup in the bucket.
    #[must_use]
    pub fn url(&self, prefix: &str) -> String {
        format!("s3://{BUCKET}/{prefix}")
    }

    /// The variables that a client needs. With all of them, no library asks a cloud's metadata address.
    #[must_use]
    pub fn variables(&self) -> [(&'static str, String); 4] {
        [
            ("AWS_ENDPOINT_URL", self.endpoint()),
            ("AWS_REGION", "us-east-1".to_owned()),
            ("AWS_ACCESS_KEY_ID", ACCESS_KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", self.secret_key.clone()),
        ]
    }
}
