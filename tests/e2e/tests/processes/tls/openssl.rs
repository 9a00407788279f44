//! Files and handshakes by the real `openssl`.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use raftery_e2e::pki::{Ca, Credentials};
use raftery_e2e::process;
use tokio::process::Command;

/// Without `crlnumber` and extensions, `openssl ca` writes revocation lists of version 1.
const CA_CONFIG: &str = "\
[ca]
default_ca = own
[own]
database = index.txt
certificate = ca.crt
private_key = ca.key
default_md = sha256
default_crl_days = 1
";

/// Replaces the CA's revocation list with one for these common names, and returns its path. `format` is
/// `PEM` or `DER`.
pub(super) async fn write_revocation_list(
    ca: &Ca,
    revoked: &[&str],
    format: &str,
) -> Result<String> {
    let directory = directory(ca)?;
    std::fs::write(directory.join("ca.cnf"), CA_CONFIG)?;
    std::fs::write(directory.join("ca.key"), &ca.authority.pem().key)?;
    std::fs::write(directory.join("index.txt"), "")?;
    for name in revoked {
        run(ca, &format!("ca -config ca.cnf -revoke {name}.crt")).await?;
    }
    run(ca, "ca -config ca.cnf -gencrl -out list.pem").await?;
    let text = run(ca, "crl -in list.pem -noout -text").await?;
    ensure!(text.contains("Version 1 "), "{text}");
    run(
        ca,
        &format!("crl -in list.pem -outform {format} -out list.new"),
    )
    .await?;
    let list = directory.join("list.crl");
    std::fs::rename(directory.join("list.new"), &list)?;
    Ok(list.display().to_string())
}

/// Replaces the files of the CA with those of a new one that has an RSA key.
pub(super) async fn write_rsa_ca(ca: &Ca) -> Result<()> {
    let line = "req -x509 -newkey rsa:2048 -noenc -subj /CN=rsa-ca -keyout ca.key -out ca.crt";
    run(ca, line).await.map(drop)
}

/// Replaces a certificate with one for the same names by the CA of `write_rsa_ca`. Its RSA key has the
/// format PKCS #1, which kubeadm and cfssl write.
pub(super) async fn reissue_with_rsa(ca: &Ca, files: &Credentials) -> Result<()> {
    let old = files.certificate()?;
    let name = old.common_name;
    run(ca, &format!("genrsa -traditional -out {name}.key 2048")).await?;
    let addresses: String = old
        .ip_addresses
        .iter()
        .map(|address| format!(",IP:{address}"))
        .collect();
    let line = format!(
        "req -config /dev/null -x509 -CA ca.crt -CAkey ca.key -key {name}.key -out {name}.crt \
         -subj /CN={name} -addext subjectAltName=DNS:{name}.example{addresses}"
    );
    run(ca, &line).await.map(drop)
}

/// Runs `openssl` in the directory of a CA, and returns its output.
pub(super) async fn run(ca: &Ca, arguments: &str) -> Result<String> {
    let mut command = Command::new("openssl");
    command.args(arguments.split(' ')).stdin(Stdio::null());
    process::run(command.current_dir(directory(ca)?)).await
}

fn directory(ca: &Ca) -> Result<&Path> {
    ca.bundle.parent().context("the CA has no directory")
}
