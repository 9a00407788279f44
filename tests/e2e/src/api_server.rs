//! kube-apiserver as a process on this machine, without the rest of Kubernetes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use kube::config::{KubeConfigOptions, Kubeconfig};
use raftery_rig::api_server::{Access, prepare};
use serde_json::json;

use crate::environment::tool;
use crate::pki::Credentials;
use crate::process::{Process, run};
use crate::wait;

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// An API server that listens on the loopback address, and permits everything to its one user.
pub struct ApiServer {
    directory: PathBuf,
    access: Access,
    command: Command,
    process: Process,
}

impl ApiServer {
    /// Starts a server that keeps its objects at these etcd URLs, and its files in `directory`.
    pub async fn start(directory: &Path, store_urls: &[String]) -> Result<Self> {
        Self::start_with(directory, store_urls, None).await
    }

    /// Like `start`. `https` URLs need credentials.
    pub async fn start_with(
        directory: &Path,
        store_urls: &[String],
        credentials: Option<&Credentials>,
    ) -> Result<Self> {
        let files = credentials
            .map(|Credentials { ca, cert, key }| [("ca", ca), ("cert", cert), ("key", key)]);
        let flags = files
            .iter()
            .flatten()
            .map(|(flag, at)| format!("--etcd-{flag}file={}", at.display()));
        Self::start_with_flags(directory, store_urls, &Vec::from_iter(flags)).await
    }

    /// Like `start`, with further flags.
    pub async fn start_with_flags(
        directory: &Path,
        store_urls: &[String],
        flags: &[String],
    ) -> Result<Self> {
        let (mut command, access) =
            prepare(&tool("kube-apiserver")?, directory, store_urls).await?;
        command.args(flags);
        let process = Process::start("kube-apiserver", &command, &directory.join("log"))?;
        let directory = directory.to_owned();
        let server = Self {
            directory,
            access,
            command,
            process,
        };
        server.wait_until_ready().await?;
        Ok(server)
    }

    /// Kills the server, and starts it again at the same address.
    pub async fn restart(&mut self) -> Result<()> {
        self.process.kill()?;
        let log = self.directory.join("log");
        self.process = Process::start("kube-apiserver", &self.command, &log)?;
        self.wait_until_ready().await
    }

    async fn wait_until_ready(&self) -> Result<()> {
        wait::until("the API server is ready", START_TIMEOUT, async || {
            run(&mut self.kubectl(&["get", "namespace", "default"])?.into()).await
        })
        .await?;
        Ok(())
    }

    /// Returns the configuration for clients of this server.
    #[must_use]
    pub fn kubeconfig(&self) -> serde_json::Value {
        let cluster = json!({
            "server": self.access.url,
            "certificate-authority": self.access.ca_file,
        });
        json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": "own", "cluster": cluster }],
            "users": [{ "name": "own", "user": { "token": self.access.token } }],
            "contexts": [{ "name": "own", "context": { "cluster": "own", "user": "own" } }],
            "current-context": "own",
        })
    }

    /// Returns a client for this server.
    pub async fn client(&self) -> Result<kube::Client> {
        let file: Kubeconfig = serde_json::from_value(self.kubeconfig())?;
        let options = KubeConfigOptions::default();
        let mut config = kube::Config::from_custom_kubeconfig(file, &options).await?;
        config.proxy_url = None;
        Ok(config.try_into()?)
    }

    /// Returns a kubectl command for this server.
    pub fn kubectl(&self, arguments: &[&str]) -> Result<Command> {
        let mut command = Command::new(tool("kubectl")?);
        let path = |name| self.directory.join(name).display().to_string();
        command.args([
            "--kubeconfig=/dev/null".to_owned(),
            format!("--server={}", self.access.url),
            format!("--token={}", self.access.token),
            format!("--certificate-authority={}", self.access.ca_file.display()),
            format!("--cache-dir={}", path("cache")),
        ]);
        command.args(arguments);
        Ok(command)
    }
}
