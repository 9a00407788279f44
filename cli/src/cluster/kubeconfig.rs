//! Turns the kubeconfig into the settings of a client.
//!
//! kube's own loader is of no use behind a proxy: it compares `NO_PROXY` with the address of the
//! proxy instead of the server's, and fails if that list has an empty entry.

use std::io::ErrorKind;
use std::os::unix::fs::FileTypeExt;
use std::path::PathBuf;

use anyhow::{Context, Result, anyhow};
use kube::Config;
use kube::config::{ExecAuthCluster, Kubeconfig};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::proxy;
use crate::args::KubeArgs;

pub(super) fn load(args: &KubeArgs) -> Result<Config> {
    // kube would read a file of any size. A pipe can be read only once.
    let is_pipe = |path: &&PathBuf| path.metadata().is_ok_and(|it| it.file_type().is_fifo());
    if let Some(path) = args.kubeconfig.as_ref().filter(|path| !is_pipe(path))
        && let Err(error) = raftery_fs::read_at_most(path, raftery_fs::CREDENTIALS_MIB_MAX)
        && error.kind() == ErrorKind::FileTooLarge
    {
        return Err(anyhow!("--kubeconfig={}: {error}", path.display()));
    }
    let file = match &args.kubeconfig {
        Some(path) => Kubeconfig::read_from(path),
        None => Kubeconfig::read(),
    };
    // kube's errors contain their causes.
    let file = file.map_err(|error| anyhow!("{error}"));
    let (mut config, proxy_url) = match file.and_then(|file| select(file, args)) {
        Ok(selected) => selected,
        // In a pod, the service account stands in for the default kubeconfig.
        Err(error) if args.kubeconfig.is_none() && args.context.is_none() => {
            (Config::incluster().map_err(|_| error)?, None)
        }
        Err(error) => return Err(error),
    };
    let variable = |name: &str| std::env::var(name).ok();
    config.proxy_url = proxy::choose(&config.cluster_url, proxy_url.as_deref(), variable)?;
    Ok(config)
}

/// Returns the settings of the chosen context, and its `proxy-url`.
fn select(file: Kubeconfig, args: &KubeArgs) -> Result<(Config, Option<String>)> {
    let name = args.context.clone().or(file.current_context);
    let name = name.context("it has no current context")?;
    let context = file.contexts.into_iter().find(|named| named.name == name);
    let context = context.and_then(|named| named.context);
    let context = context.with_context(|| format!("it has no context {name:?}"))?;
    let mut clusters = file.clusters.into_iter();
    let cluster = clusters.find(|named| named.name == context.cluster);
    let cluster = cluster.and_then(|named| named.cluster);
    let cluster = cluster.with_context(|| format!("it has no cluster {:?}", context.cluster))?;
    let mut users = file.auth_infos.into_iter();
    let user = users.find(|named| Some(&named.name) == context.user.as_ref());
    // This reads the CAs, from the kubeconfig or from the file that it names.
    let loaded = ExecAuthCluster::try_from(&cluster).map_err(|error| anyhow!("{error}"))?;

    let server = cluster.server.context("its cluster has no server")?;
    let mut config = Config::new(server.parse().context("invalid URL of the server")?);
    if let Some(namespace) = context.namespace.filter(|name| !name.is_empty()) {
        config.default_namespace = namespace;
    }
    let authorities = loaded.certificate_authority_data.as_deref();
    let decode = |pem| {
        CertificateDer::pem_slice_iter(pem)
            .map(|it| it.map(|der| der.to_vec()))
            .collect::<Result<_, _>>()
    };
    config.root_cert = authorities
        .map(decode)
        .transpose()
        .context("invalid certificate of the server's CA")?;
    config.accept_invalid_certs = cluster.insecure_skip_tls_verify.unwrap_or(false);
    config.tls_server_name = cluster.tls_server_name;
    config.auth_info = user.and_then(|named| named.auth_info).unwrap_or_default();
    let exec = config.auth_info.exec.as_mut();
    if let Some(exec) = exec.filter(|exec| exec.provide_cluster_info) {
        exec.cluster = Some(loaded);
    }
    Ok((config, cluster.proxy_url))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_context_brings_its_cluster_user_and_namespace() {
        let block = |base64| {
            format!("-----BEGIN CERTIFICATE-----\r\n{base64}\r\n-----END CERTIFICATE-----\r\n")
        };
        let ca = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&ca, block("b2\r\n5l") + "# next\n" + &block("dHdv")).unwrap();
        let file = json!({
            "current-context": "b",
            "contexts": [
                {"name": "a", "context": {"cluster": "a"}},
                {"name": "b", "context": {"cluster": "b", "user": "b", "namespace": "shop"}},
            ],
            "clusters": [
                {"name": "a", "cluster": {"server": "https://a", "insecure-skip-tls-verify": true}},
                {"name": "b", "cluster": {"server": "https://b", "certificate-authority": ca.path()}},
            ],
            "users": [{"name": "b", "user": {"exec": {"command": "login", "provideClusterInfo": true}}}],
        });
        let config = |context: Option<&str>| {
            let args = KubeArgs {
                context: context.map(Into::into),
                ..KubeArgs::default()
            };
            select(Kubeconfig::from_yaml(&file.to_string()).unwrap(), &args).map(|both| both.0)
        };
        let b = config(None).unwrap();
        assert_eq!(
            (&*b.default_namespace, b.accept_invalid_certs),
            ("shop", false)
        );
        assert_eq!(b.root_cert.unwrap(), [b"one", b"two"]);
        let told = b.auth_info.exec.unwrap().cluster.unwrap();
        assert_eq!(told.server.unwrap(), "https://b");
        let a = config(Some("a")).unwrap();
        assert_eq!(
            (&*a.default_namespace, a.accept_invalid_certs),
            ("default", true)
        );
        assert!(a.auth_info.exec.is_none() && a.root_cert.is_none());
        assert!(config(Some("c")).is_err());
    }
}
