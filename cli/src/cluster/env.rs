//! `raftery env`: saves the client certificate of a cluster, and prints the variables for etcdctl.

use std::fs::DirBuilder;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use k8s_openapi::api::core::v1::Secret;
use tempfile::NamedTempFile;

use super::api::ClusterApi;
use super::resource::{Metadata, RaftCluster};
use super::screen::{kubectl_options, printable, shell_quote};
use crate::args::{EnvArgs, KubeArgs};

const CA_KEY: &str = "ca.crt";
/// Each variable that names a file, with the key in the Secret, which is also the name of the file.
const FILES: [(&str, &str); 3] = [
    ("ETCDCTL_CACERT", CA_KEY),
    ("ETCDCTL_CERT", "tls.crt"),
    ("ETCDCTL_KEY", "tls.key"),
];

pub(crate) async fn run(EnvArgs { dir, target }: EnvArgs) -> Result<()> {
    let api = ClusterApi::connect(&target.kube).await?;
    let namespace = api.list().await?;
    let cluster = namespace.cluster(target.cluster.as_deref())?;
    let secret = client_secret(&api, cluster).await?;
    let dir = match dir {
        Some(dir) => dir,
        None => std::env::home_dir()
            .context("cannot find your home directory; choose a directory with --dir")?
            .join(default_dir(api.url(), &cluster.metadata)),
    };
    let exports = save(&secret, &std::path::absolute(dir)?)?;
    let hint = forwarding_hint(cluster, &target.kube);
    Ok(writeln!(io::stdout(), "{exports}{hint}")?)
}

async fn client_secret(api: &ClusterApi, cluster: &RaftCluster) -> Result<Secret> {
    if cluster.spec.tls.client_ca.is_some() {
        bail!(
            "the operator issues no client certificate for {}, because spec.tls.clientCASecretRef \
             names your own CA; get a certificate from that CA, and set ETCDCTL_CERT, ETCDCTL_KEY \
             and ETCDCTL_CACERT yourself",
            cluster.metadata.name
        );
    }
    let name = cluster.client_name();
    api.secret(&name).await?.with_context(|| {
        format!(
            "the operator has not created the Secret {name} yet; try again, or find out why with {}",
            cluster.kubectl("describe raftcluster", &[])
        )
    })
}

/// Returns a path below the home directory. It names the API server rather than the context, because
/// different kubeconfigs often use the same name for their contexts.
fn default_dir(server_url: &str, cluster: &Metadata) -> PathBuf {
    let server = server_url
        .trim_start_matches("https://")
        .trim_end_matches('/');
    let parts = [server, &cluster.namespace, &cluster.name]
        .map(|part| part.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_"));
    Path::new(".kube/raftery").join(PathBuf::from_iter(parts))
}

/// Writes the files, and returns the shell commands that set the variables.
fn save(secret: &Secret, dir: &Path) -> Result<String> {
    let endpoints = printable(&String::from_utf8_lossy(value(secret, "endpoints")?));
    let mut exports = export("ETCDCTL_ENDPOINTS", endpoints.trim());
    for (variable, key) in FILES {
        let content = value(secret, key);
        if key == CA_KEY && content.is_err() {
            // The server's certificate is from a CA that the system trusts.
            exports += &format!("unset {variable}\n");
            continue;
        }
        let path = dir.join(key).display().to_string();
        write_private(dir, key, content?)
            .with_context(|| format!("cannot write {path}; choose another directory with --dir"))?;
        exports += &export(variable, &path);
    }
    Ok(exports)
}

fn value<'a>(secret: &'a Secret, key: &str) -> Result<&'a [u8]> {
    let value = secret.data.as_ref().and_then(|data| data.get(key));
    value.map(|bytes| bytes.0.as_slice()).with_context(|| {
        let name = secret.metadata.name.as_deref().unwrap_or_default();
        format!("the Secret {name} has no key {key}; check the status of the RaftCluster")
    })
}

/// Renames a new file with mode 0600 into place. An existing file might be a link, or readable by others.
fn write_private(dir: &Path, name: &str, content: &[u8]) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    let mut file = NamedTempFile::new_in(dir)?;
    file.write_all(content)?;
    file.persist(dir.join(name))?;
    Ok(())
}

/// The user's shell evaluates this line. Whoever may edit the Secret must not get to run commands there.
fn export(variable: &str, value: &str) -> String {
    format!("export {variable}={}\n", shell_quote(value))
}

fn forwarding_hint(cluster: &RaftCluster, kube: &KubeArgs) -> String {
    printable(&format!(
        "# From outside Kubernetes: kubectl port-forward service/{} 2379 -n {}{} & \
         export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379",
        shell_quote(&cluster.client_name()),
        shell_quote(&cluster.metadata.namespace),
        kubectl_options(kube),
    ))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};
    use std::process::Command;

    use k8s_openapi::ByteString;

    use super::*;

    fn secret(content: &str) -> Secret {
        let keys = ["endpoints", "ca.crt", "tls.crt", "tls.key"];
        Secret {
            data: Some(
                keys.map(|key| (key.to_owned(), ByteString(content.into())))
                    .into(),
            ),
            ..Secret::default()
        }
    }

    #[test]
    fn a_hostile_secret_or_name_runs_no_command() {
        let dir = tempfile::tempdir().unwrap();
        let hostile = r#"a'; echo b; \' $(echo c) `echo d` "$HOME"#;
        let mut cluster = RaftCluster::default();
        cluster.metadata.name = "demo\necho e #".to_owned();
        let script = save(&secret(hostile), &dir.path().join("my files")).unwrap()
            + &forwarding_hint(&cluster, &KubeArgs::default())
            + "\nprintenv ETCDCTL_ENDPOINTS; cat \"$ETCDCTL_KEY\"";
        let ran = Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(
            String::from_utf8(ran.stdout).unwrap(),
            format!("{hostile}\n{hostile}")
        );
    }

    #[test]
    fn without_a_ca_the_system_cas_are_used() {
        let (dir, mut secret) = (tempfile::tempdir().unwrap(), secret("x"));
        secret.data.as_mut().unwrap().remove(CA_KEY);
        let script = save(&secret, dir.path()).unwrap();
        assert!(script.contains("\nunset ETCDCTL_CACERT\n"), "{script}");
        secret.data.as_mut().unwrap().remove("tls.key");
        assert!(save(&secret, dir.path()).is_err());
    }

    #[test]
    fn files_are_private_and_links_are_not_followed() {
        let root = tempfile::tempdir().unwrap();
        let (dir, elsewhere) = (root.path().join("new"), root.path().join("elsewhere"));
        let key = dir.join("tls.key");
        save(&secret("old"), &dir).unwrap();
        fs::rename(&key, &elsewhere).unwrap();
        symlink(&elsewhere, &key).unwrap();
        save(&secret("new"), &dir).unwrap();
        assert_eq!(fs::read(&elsewhere).unwrap(), b"old");
        assert_eq!(fs::read(&key).unwrap(), b"new");
        let modes = [dir, key].map(|path| path.metadata().unwrap().permissions().mode() & 0o777);
        assert_eq!(modes, [0o700, 0o600]);
    }

    #[test]
    fn names_cannot_lead_out_of_the_default_directory() {
        let mut cluster = RaftCluster::default();
        cluster.metadata.namespace = "/my-shop".to_owned();
        cluster.metadata.name = "../demo".to_owned();
        assert_eq!(
            default_dir("https://k8s.example:6443/", &cluster.metadata),
            Path::new(".kube/raftery/k8s_example_6443/_my-shop/___demo")
        );
    }
}
