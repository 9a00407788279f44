//! Waits until the certificates or the CAs of a cluster have been replaced.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use raftery_e2e::kube::RaftCluster;
use raftery_e2e::wait;

use crate::READY_LIMIT;

/// What the Secret for clients contains, and what all members use.
#[derive(Debug)]
pub(crate) struct Certificates {
    /// When each certificate expires. Those of the admin ports last as long as their CA.
    expiries: Vec<SystemTime>,
    /// The CAs that have issued one of them, or that a port trusts.
    authorities: Vec<String>,
}

impl Certificates {
    pub(crate) async fn of(cluster: &RaftCluster) -> Result<Self> {
        let read = async || Self::read(cluster).await;
        Ok(
            wait::until("all members report their certificates", READY_LIMIT, read)
                .await?
                .0,
        )
    }

    pub(crate) fn last_expiry(&self) -> Option<SystemTime> {
        self.expiries.iter().copied().max()
    }

    /// Waits until none of these certificates is in use.
    pub(crate) async fn wait_for_renewal(&self, cluster: &RaftCluster) -> Result<()> {
        wait::until("all certificates are new", READY_LIMIT, async || {
            let now = Self::read(cluster).await?.expiries;
            ensure!(
                now.iter().zip(&self.expiries).all(|(new, old)| new != old),
                "{now:?}"
            );
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// Waits until none of these CAs is in use or trusted.
    pub(crate) async fn wait_for_new_authorities(&self, cluster: &RaftCluster) -> Result<()> {
        wait::until("all CAs are new", READY_LIMIT, async || {
            let now = Self::read(cluster).await?.authorities;
            ensure!(
                !now.iter().any(|name| self.authorities.contains(name)),
                "{now:?}"
            );
            Ok(())
        })
        .await?;
        Ok(())
    }

    async fn read(cluster: &RaftCluster) -> Result<Self> {
        let client = cluster.secrets().client().await?.certificate()?;
        let (mut expiries, mut authorities) = (vec![client.not_after], vec![client.issuer]);
        let operator = cluster.secrets().operator().await?;
        for pod in cluster.pods().await? {
            let tls = cluster
                .admin_of(&pod, &operator)?
                .status()
                .await?
                .tls
                .unwrap_or_default();
            for port in [tls.peer, tls.client, tls.admin] {
                let port = port.context("a port has no TLS")?;
                let certificate = port.certificate.context("a port has no certificate")?;
                if port.is_issued {
                    let seconds = certificate.not_after_unix_seconds.try_into()?;
                    expiries.push(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
                }
                authorities.push(certificate.issuer);
                authorities.extend(port.authorities);
            }
        }
        Ok(Self {
            expiries,
            authorities,
        })
    }
}
