//! Certificates for connecting to a cluster, from the Secrets that the operator writes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::TlsOptions;
use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use raftery_config::OPERATOR_COMMON_NAME;
use raftery_tls::{Authority, Issued, Source, Tls, Usage};
use tempfile::TempDir;
use tokio::sync::watch;

use crate::etcd;
use crate::pki::{Credentials, profile};

/// A name in the server certificate of every member. They do not name the addresses of pods.
pub const SERVER_NAME: &str = "localhost";
const FOLLOW_INTERVAL: Duration = Duration::from_secs(1);

/// The Secrets `<name>-<suffix>` of one cluster.
#[derive(Clone)]
pub struct Secrets {
    pub(super) api: Api<Secret>,
    pub(super) cluster: String,
    pub(super) directory: Arc<TempDir>,
}

impl Secrets {
    /// Returns values from one version of a Secret.
    pub async fn values<const N: usize>(
        &self,
        suffix: &str,
        keys: [&str; N],
    ) -> Result<[String; N]> {
        let mut data = self.data(suffix).await?;
        let mut values = [const { String::new() }; N];
        for (value, key) in values.iter_mut().zip(keys) {
            *value = data
                .remove(key)
                .with_context(|| format!("Secret {}-{suffix} has no key {key}", self.cluster))?;
        }
        Ok(values)
    }

    /// Saves the present certificate for clients. The files never change.
    pub async fn client(&self) -> Result<Credentials> {
        self.credentials("client").await
    }

    /// Like `client`, for any Secret with a certificate.
    pub async fn credentials(&self, suffix: &str) -> Result<Credentials> {
        Ok(credentials_in(&self.save(suffix).await?))
    }

    /// Returns options for the Rust client that change with the Secret for clients.
    pub async fn follow_client(self) -> Result<watch::Receiver<TlsOptions>> {
        let mut known = self.data("client").await?;
        let (sender, receiver) = watch::channel(self.client_options().await?);
        tokio::spawn(async move {
            while !sender.is_closed() {
                tokio::time::sleep(FOLLOW_INTERVAL).await;
                if let Ok(data) = self.data("client").await
                    && data != known
                    && let Ok(options) = self.client_options().await
                {
                    known = data;
                    sender.send_replace(options);
                }
            }
        });
        Ok(receiver)
    }

    /// Issues a certificate that opens the admin ports, as the operator does.
    pub async fn operator(&self) -> Result<Tls> {
        let [certificate, key] = self.values("ca", ["peer.crt", "peer.key"]).await?;
        let [trusted] = self.values("admin", ["peer-ca.crt"]).await?;
        let authority = Authority::load(Issued { certificate, key })?;
        let own = authority.issue(&profile(OPERATOR_COMMON_NAME, &[], Usage::Client))?;
        Ok(Tls::client(Source::Pem(trusted), Some((&own).into()))?)
    }

    /// Returns the connection string of the managed MongoDB, with the members' certificate.
    pub async fn mongodb_uri(&self) -> Result<String> {
        let [uri] = self.values("mongodb", ["uri"]).await?;
        let directory = self.save("mongodb-tls").await?;
        let [ca, own] = ["ca.crt", "client.pem"]
            .map(|file| directory.join(file).to_string_lossy().replace('/', "%2F"));
        Ok(format!("{uri}&tlsCAFile={ca}&tlsCertificateKeyFile={own}"))
    }

    pub(super) async fn client_options(&self) -> Result<TlsOptions> {
        Ok(etcd::tls_options(&self.client().await?)?.domain_name(SERVER_NAME))
    }

    /// Writes a Secret to a new directory, with one file for each key.
    async fn save(&self, suffix: &str) -> Result<PathBuf> {
        let data = self.data(suffix).await?;
        let directory = tempfile::tempdir_in(self.directory.path())?.keep();
        for (key, value) in data {
            std::fs::write(directory.join(key), value)?;
        }
        Ok(directory)
    }

    async fn data(&self, suffix: &str) -> Result<BTreeMap<String, String>> {
        let secret = self.api.get(&format!("{}-{suffix}", self.cluster)).await?;
        let data = secret.data.into_iter().flatten();
        data.map(|(key, value)| Ok((key, String::from_utf8(value.0)?)))
            .collect()
    }
}

/// Returns the files of a Secret of the type `kubernetes.io/tls` that was saved to this directory.
#[must_use]
pub fn credentials_in(directory: &Path) -> Credentials {
    let [ca, cert, key] = ["ca.crt", "tls.crt", "tls.key"].map(|file| directory.join(file));
    Credentials { ca, cert, key }
}
