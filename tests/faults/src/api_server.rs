//! The command line of a kube-apiserver on the loopback address, which permits everything to its one user.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::ports::free_port;
use crate::process::run;

/// The server's address, and the credentials for its clients.
pub struct Access {
    pub url: String,
    pub token: String,
    /// The server writes it when it starts.
    pub ca_file: PathBuf,
}

/// Prepares a server that keeps its objects at these etcd URLs, and its files in `directory`.
pub async fn prepare(
    program: &Path,
    directory: &Path,
    store_urls: &[String],
) -> Result<(Command, Access)> {
    std::fs::create_dir_all(directory)?;
    let (port, token) = (free_port(), format!("{:x}", fastrand::u128(..)));
    let user = format!("{token},admin,admin,system:masters\n");
    std::fs::write(directory.join("tokens.csv"), user)?;
    let mut openssl = tokio::process::Command::new("openssl");
    run(openssl
        .current_dir(directory)
        .args(["genrsa", "-out", "accounts.key"]))
    .await?;
    let mut command = Command::new(program);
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
    let (url, ca_file) = (
        format!("https://127.0.0.1:{port}"),
        directory.join("certificates/apiserver.crt"),
    );
    Ok((
        command,
        Access {
            url,
            token,
            ca_file,
        },
    ))
}
