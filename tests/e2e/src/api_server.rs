//! kube-apiserver as a process on this machine, without the rest of Kubernetes.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde_json::json;

use crate::environment::tool;
use crate::pki::Credentials;
use crate::ports::free_port;
use crate::process::{Process, run};
use crate::wait;

const START_TIMEOUT: Duration = Duration::from_secs(120);

/// An API server that listens on the loopback address, and permits everything to its one user.
pub struct ApiServer {
    directory: PathBuf,
    port: u16,
    token: String,
    _process: Process,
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
        std::fs::create_dir_all(directory)?;
        let (port, token) = (free_port(), format!("{:x}", fastrand::u128(..)));
        let user = format!("{token},admin,admin,system:masters\n");
        std::fs::write(directory.join("tokens.csv"), user)?;
        let mut openssl = tokio::process::Command::new("openssl");
        run(openssl
            .current_dir(directory)
            .args(["genrsa", "-out", "accounts.key"]))
        .await?;
        let mut command = Command::new(tool("kube-apiserver")?);
        let file = |flag: &str, name: &str| format!("--{flag}={}", directory.join(name).display());
        command.args([
            format!("--etcd-servers={}", store_urls.join(",")),
            format!("--secure-port={port}"),
            file("cert-dir", "certificates"),
            file("token-auth-file", "tokens.csv"),
            file("service-account-key-file", "accounts.key"),
            file("service-account-signing-key-file", "accounts.key"),
        ]);
        command.args([
            "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1",
            "--endpoint-reconciler-type=none",
            "--service-cluster-ip-range=10.0.0.0/16",
            "--service-account-issuer=https://kubernetes.default.svc",
        ]);
        if let Some(Credentials { ca, cert, key }) = credentials {
            let files = [("ca", ca), ("cert", cert), ("key", key)];
            command.args(files.map(|(flag, at)| format!("--etcd-{flag}file={}", at.display())));
        }
        let process = Process::start("kube-apiserver", &command, &directory.join("log"))?;
        let directory = directory.to_owned();
        let server = Self {
            directory,
            port,
            token,
            _process: process,
        };
        wait::until("the API server is ready", START_TIMEOUT, async || {
            run(&mut server.kubectl(&["get", "namespace", "default"])?.into()).await
        })
        .await?;
        Ok(server)
    }

    /// Returns the configuration for clients of this server.
    #[must_use]
    pub fn kubeconfig(&self) -> serde_json::Value {
        let cluster = json!({
            "server": format!("https://127.0.0.1:{}", self.port),
            "certificate-authority": self.directory.join("certificates/apiserver.crt"),
        });
        json!({
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{ "name": "own", "cluster": cluster }],
            "users": [{ "name": "own", "user": { "token": self.token } }],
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
            format!("--server=https://127.0.0.1:{}", self.port),
            format!("--token={}", self.token),
            format!(
                "--certificate-authority={}",
                path("certificates/apiserver.crt")
            ),
            format!("--cache-dir={}", path("cache")),
        ]);
        command.args(arguments);
        Ok(command)
    }
}
