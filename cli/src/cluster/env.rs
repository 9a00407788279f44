//! `raftery env`: saves the files that clients of a cluster need, and prints the variables for etcdctl.

use std::fs::DirBuilder;
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use k8s_openapi::api::core::v1::Secret;
use raftery_config::shell_quote;
use raftery_status::ClientAccess;
use tempfile::NamedTempFile;

use super::api::ClusterApi;
use super::resource::{Metadata, RaftCluster, User};
use super::screen::kubectl_options;
use crate::args::{EnvArgs, KubeArgs};
use crate::output::printable;

const CA_KEY: &str = "ca.crt";
/// Each variable that names a file, with the key in the Secret, which is also the name of the file.
const FILES: [(&str, &str); 3] = [
    ("ETCDCTL_CACERT", CA_KEY),
    ("ETCDCTL_CERT", "tls.crt"),
    ("ETCDCTL_KEY", "tls.key"),
];

/// `raftery ledger` prefers this variable to `ETCDCTL_ENDPOINTS`.
const OWN_ENDPOINT: &str = "RAFTERY_ENDPOINT";
const USER_VARIABLE: &str = "ETCDCTL_USER";
const PASSWORD_VARIABLE: &str = "ETCDCTL_PASSWORD";

pub(crate) async fn run(EnvArgs { dir, user, target }: EnvArgs) -> Result<()> {
    let api = ClusterApi::connect(&target.kube, false)?;
    let (namespace, _) = api.list().await?;
    let cluster = namespace.cluster(target.cluster.as_deref())?;
    let access = served_access(cluster)?;
    let user = user.map(|name| User::find(cluster, &name)).transpose()?;
    let dir = || -> Result<PathBuf> {
        let dir = match &dir {
            Some(dir) => dir.clone(),
            None => std::env::home_dir()
                .context("cannot find your home directory; choose a directory with --dir")?
                .join(default_dir(&api.url, &cluster.metadata, user)),
        };
        Ok(std::path::absolute(dir)?)
    };
    let mut script = if access == ClientAccess::Plaintext {
        plaintext(cluster)
    } else {
        let name = user.map_or_else(|| cluster.client_name(), |user| user.secret_name(cluster));
        let secret = client_secret(&api, cluster, access, &name).await?;
        save(&secret, access, &dir()?)?
    };
    let mut unused = vec![OWN_ENDPOINT];
    match user.filter(|_| access != ClientAccess::MutualTls) {
        Some(user) => script += &save_password(&user.name, &user.password(&api).await?, &dir()?)?,
        None => unused.extend([USER_VARIABLE, PASSWORD_VARIABLE]),
    }
    unused.retain(|variable| std::env::var_os(variable).is_some());
    script.extend(unused.into_iter().map(unset));
    if user.is_none() && access != ClientAccess::MutualTls && cluster.status.auth.enabled {
        script += "# This cluster needs a password. Choose a user of spec.auth with --user.\n";
    }
    if is_changing(cluster) {
        script += "# The members may not serve spec.clientAccess yet. Run this again after the rollout.\n";
    }
    let hint = forwarding_hint(cluster, access, &target.kube);
    Ok(writeln!(io::stdout(), "{script}{hint}")?)
}

/// Returns what the members serve. While they differ, returns what they will serve.
pub(super) fn served_access(cluster: &RaftCluster) -> Result<ClientAccess> {
    let access = (cluster.status.client_access.clone()).unwrap_or_else(|| cluster.client_access());
    access.known().with_context(|| {
        format!("unknown clientAccess \"{access}\"; use the same version as the operator")
    })
}

/// Operators before 0.3 report no way of access, and their specs name none.
fn is_changing(cluster: &RaftCluster) -> bool {
    match &cluster.status.client_access {
        Some(served) => *served != cluster.client_access(),
        None => cluster.spec.client_access.is_some() && !cluster.is_stopped(),
    }
}

/// Needs no Secret, and so no permission to read one.
fn plaintext(cluster: &RaftCluster) -> String {
    let (service, namespace) = (cluster.client_name(), &cluster.metadata.namespace);
    let endpoint = printable(&format!("http://{service}.{namespace}.svc:2379"));
    export("ETCDCTL_ENDPOINTS", &endpoint) + &FILES.map(|(variable, _)| unset(variable)).concat()
}

pub(super) async fn client_secret(
    api: &ClusterApi,
    cluster: &RaftCluster,
    access: ClientAccess,
    name: &str,
) -> Result<Secret> {
    if cluster.spec.tls.client_ca.is_some() {
        let remedy = match access {
            ClientAccess::MutualTls => {
                "get a certificate from that CA, and set ETCDCTL_CERT, ETCDCTL_KEY and ETCDCTL_CACERT"
            }
            ClientAccess::Tls | ClientAccess::Plaintext => {
                "set ETCDCTL_CACERT to the CA of the server's certificate"
            }
        };
        bail!(
            "the operator does not create the Secret {name}, because spec.tls.clientCASecretRef \
             names your own CA; {remedy} yourself"
        );
    }
    api.secret(name).await?.with_context(|| {
        format!(
            "the operator has not created the Secret {name} yet; try again, or find out why with {}",
            cluster.kubectl("describe raftcluster", &[])
        )
    })
}

/// Returns a path below the home directory. It names the API server rather than the context, because
/// different kubeconfigs often use the same name for their contexts.
fn default_dir(server_url: &str, cluster: &Metadata, user: Option<&User>) -> PathBuf {
    let server = server_url
        .trim_start_matches("https://")
        .trim_end_matches('/');
    let below = user.into_iter().flat_map(|user| ["users", &user.name]);
    let parts = [server, &cluster.namespace, &cluster.name]
        .into_iter()
        .chain(below)
        .map(|part| part.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_"));
    Path::new(".kube/raftery").join(PathBuf::from_iter(parts))
}

/// Writes the files, and returns the shell commands that set the variables.
fn save(secret: &Secret, access: ClientAccess, dir: &Path) -> Result<String> {
    let endpoints = printable(&String::from_utf8_lossy(value(secret, "endpoints")?));
    // The Secret follows the spec, which is ahead of the members before a rollout.
    let endpoints = endpoints.trim().replace("http://", "https://");
    let mut exports = export("ETCDCTL_ENDPOINTS", &endpoints);
    for (variable, key) in FILES {
        let content = value(secret, key);
        let is_needed = match key {
            // Without it, the server's certificate is from a CA that the system trusts.
            CA_KEY => content.is_ok(),
            _ => access == ClientAccess::MutualTls,
        };
        if !is_needed {
            exports += &unset(variable);
            continue;
        }
        let path = dir.join(key).display().to_string();
        write_private(dir, key, content?)
            .with_context(|| format!("cannot write {path}; choose another directory with --dir"))?;
        exports += &export(variable, &path);
    }
    Ok(exports)
}

/// The shell reads the password from a file, so that it appears in no terminal and no log.
fn save_password(user: &str, password: &str, dir: &Path) -> Result<String> {
    let path = dir.join("password").display().to_string();
    write_private(dir, "password", password.as_bytes())
        .with_context(|| format!("cannot write {path}; choose another directory with --dir"))?;
    let read = format!(
        "export {PASSWORD_VARIABLE}=\"$(cat {})\"\n",
        shell_quote(&path)
    );
    Ok(export(USER_VARIABLE, user) + &read)
}

pub(super) fn value<'a>(secret: &'a Secret, key: &str) -> Result<&'a [u8]> {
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

/// A value that is left over from another cluster would be used for this one.
fn unset(variable: &str) -> String {
    format!("unset {variable}\n")
}

fn forwarding_hint(cluster: &RaftCluster, access: ClientAccess, kube: &KubeArgs) -> String {
    let scheme = access.scheme();
    printable(&format!(
        "# From outside Kubernetes: kubectl port-forward service/{} 2379 -n {}{} & \
         export ETCDCTL_ENDPOINTS={scheme}://127.0.0.1:2379",
        shell_quote(&cluster.client_name()),
        shell_quote(&cluster.metadata.namespace),
        kubectl_options(kube),
    ))
}

#[cfg(test)]
#[path = "env_test.rs"]
mod tests;
