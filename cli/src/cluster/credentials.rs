//! Finds the certificates for a connection to the pods of a RaftCluster.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Secret;
use raftery_status::ClientAccess;
use raftery_tls::{Certificate, Identity, Settings, Source, Tls, Trust};

use super::api::ClusterApi;
use super::env::{client_secret, served_access, value};
use super::resource::RaftCluster;
use crate::args::NodeArgs;

pub(super) struct Credentials {
    /// `None` for `clientAccess: Plaintext`.
    pub(super) tls: Option<Tls>,
    /// A pod's certificate is valid for one of these. During a rollout, pods may differ.
    pub(super) hosts: Vec<String>,
}

impl Credentials {
    /// Options override the Secrets. etcdctl's variables count only where the operator has no client
    /// certificate, since they are often set for the cluster that the data comes from.
    pub(super) async fn load(
        api: &ClusterApi,
        cluster: &RaftCluster,
        args: &NodeArgs,
    ) -> Result<Self> {
        let mut hosts = vec![format!(
            "{}.{}.svc",
            cluster.client_name(),
            cluster.metadata.namespace
        )];
        let access = served_access(cluster)?;
        if access == ClientAccess::Plaintext {
            return Ok(Self { tls: None, hosts });
        }
        let own_server = cluster.spec.tls.server.as_ref();
        let mut server_secret = None;
        if let Some(named) = own_server {
            // Without the right to read it, the usual names remain.
            server_secret = api.secret(&named.name).await.ok().flatten();
            let certificate = server_secret
                .as_ref()
                .and_then(|secret| text(secret, "tls.crt"));
            hosts.splice(..0, certificate.as_deref().and_then(first_host));
            hosts.extend(["127.0.0.1", "localhost"].map(String::from));
        }
        let typed = args.without_variables();
        let has_own_ca = cluster.spec.tls.client_ca.is_some();
        let args = if has_own_ca { args } else { &typed };
        let mut identity = args.files().identity()?;
        let mut authorities = args.cacert.clone().map(Source::File);
        let lacks_identity = identity.is_none() && access == ClientAccess::MutualTls;
        if has_own_ca {
            anyhow::ensure!(
                !lacks_identity,
                "the operator has no client certificate, because spec.tls.clientCASecretRef names your \
                 own CA; pass a certificate of that CA with --cert and --key"
            );
            if authorities.is_none() {
                authorities = match own_server {
                    Some(_) => server_secret.and_then(|secret| pem(&secret, "ca.crt")),
                    None => Some(operator_ca(api, cluster).await?),
                };
            }
        } else if authorities.is_none() || lacks_identity {
            let secret = client_secret(api, cluster, access, &cluster.client_name()).await?;
            // Without ca.crt, the server's certificate is from a CA that the system trusts.
            authorities = authorities.or(pem(&secret, "ca.crt"));
            if lacks_identity {
                let both = pem(&secret, "tls.crt").zip(pem(&secret, "tls.key"));
                let (certificate, key) = both.with_context(|| {
                    format!("the Secret {} lacks tls.crt or tls.key; check the status of the RaftCluster", cluster.client_name())
                })?;
                identity = Some(Identity { certificate, key });
            }
        }
        let tls = Some(Tls::new(Settings {
            identity,
            trust: match args.insecure_skip_tls_verify {
                true => Trust::Anyone,
                false => authorities.map_or(Trust::System, Trust::Authorities),
            },
            ..Settings::default()
        })?);
        Ok(Self { tls, hosts })
    }
}

/// Returns the CA of the server certificates that the operator issues.
async fn operator_ca(api: &ClusterApi, cluster: &RaftCluster) -> Result<Source> {
    let name = format!("{}-admin", cluster.metadata.name);
    let failed =
        || format!("cannot read client-ca.crt of the Secret {name}; pass that CA with --cacert");
    let secret = api.secret(&name).await.with_context(failed)?;
    secret
        .and_then(|secret| pem(&secret, "client-ca.crt"))
        .with_context(failed)
}

/// Returns a host for which the certificate is valid, in the form that it has in a URL.
fn first_host(pem: &str) -> Option<String> {
    let certificate = Certificate::parse_all(pem).ok()?.into_iter().next()?;
    let host = certificate.hosts().into_iter().next()?;
    Some(match host.contains(':') {
        true => format!("[{host}]"),
        false => host.replacen('*', "any", 1),
    })
}

fn pem(secret: &Secret, key: &str) -> Option<Source> {
    text(secret, key).map(Source::Pem)
}

fn text(secret: &Secret, key: &str) -> Option<String> {
    let bytes = value(secret, key).ok().filter(|it| !it.is_empty())?;
    Some(String::from_utf8_lossy(bytes).into_owned())
}
