//! The ports of a node that use TLS, and checks of whom they accept.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{LOOPBACK, Node};
use raftery_e2e::pki::{Ca, Credentials, Pki};
use raftery_e2e::{http, wait};
use raftery_proto::admin::PortTls;
use raftery_tls::{Certificate, Http, Tls};
use tokio::net::TcpStream;

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(super) enum Port {
    Client,
    Metrics,
    Peer,
    Admin,
}

impl Port {
    pub(super) const ALL: [Self; 4] = [Self::Client, Self::Metrics, Self::Peer, Self::Admin];

    /// The name in metrics.
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(super) fn address(self, node: &Node) -> String {
        let url = match self {
            Self::Client => node.client_url(),
            Self::Metrics => node.metrics_url(),
            Self::Peer => node.peer_url(),
            Self::Admin => node.admin_url(),
        };
        url.replace("https://", "")
    }

    pub(super) fn ca(self, pki: &Pki) -> &Ca {
        match self {
            Self::Client | Self::Metrics => &pki.client,
            Self::Peer | Self::Admin => &pki.peer,
        }
    }

    /// Returns the files of somebody whom the port accepts.
    pub(super) fn caller(self, pki: &Pki) -> Credentials {
        match self {
            Self::Client | Self::Metrics => pki.user(),
            Self::Peer => pki.peer.credentials("m1"),
            Self::Admin => pki.operator(),
        }
    }

    pub(super) async fn status(self, node: &Node) -> Result<PortTls> {
        let all = node.admin()?.status().await?.tls.unwrap_or_default();
        let own = match self {
            Self::Client | Self::Metrics => all.client,
            Self::Peer => all.peer,
            Self::Admin => all.admin,
        };
        own.with_context(|| format!("the status shows no TLS for {self:?}"))
    }

    pub(super) async fn metric(self, node: &Node, name: &str) -> Result<f64> {
        let name = format!("{name}{{port=\"{}\"}}", self.name());
        Ok(node.metric_text(&name).await?.parse()?)
    }

    /// Returns the certificate that the port presents on a new connection.
    pub(super) async fn certificate(self, node: &Node, tls: &Tls) -> Result<Certificate> {
        let stream = TcpStream::connect(self.address(node)).await?;
        let (_, server) = tls.connect(stream, LOOPBACK, Http::V2).await?;
        Ok(server.certificate().clone())
    }

    /// Waits until the port presents the certificate that is in its file now.
    pub(super) async fn wait_for_reload(self, node: &Node, pki: &Pki) -> Result<()> {
        let name = match self {
            Self::Client | Self::Metrics | Self::Peer => node.name.clone(),
            Self::Admin => node.admin_profile().common_name,
        };
        let expected = self.ca(pki).credentials(&name).certificate()?;
        let check = async || {
            let served = self.certificate(node, &self.caller(pki).tls()?).await?;
            ensure!(served == expected, "{self:?} presents {served}");
            Ok(())
        };
        wait::until("the new certificate is in use", TIMEOUT, check).await?;
        Ok(())
    }

    /// Checks that a request on a new connection gets an answer of any kind. The handshake alone proves
    /// nothing: with TLS 1.3, a client completes it before the server has seen its certificate.
    pub(super) async fn accepts(self, node: &Node, tls: &Tls) -> Result<()> {
        let url = format!("https://{}/livez", self.address(node));
        http::get_with(&url, Some((tls, LOOPBACK))).await.map(drop)
    }

    /// Checks that the port refuses a client, and that the node logs which certificate and why.
    pub(super) async fn refuses(self, node: &Node, tls: &Tls, why: &str) -> Result<()> {
        let which = tls
            .status()
            .certificate
            .map(|own| own.to_string())
            .unwrap_or_default();
        ensure!(
            self.accepts(node, tls).await.is_err(),
            "{self:?} accepts {which} ({why})"
        );
        logs(node, &["TLS handshake refused", &which, why]).await
    }
}

/// Waits until one line of the node's log contains all these texts.
pub(super) async fn logs(node: &Node, texts: &[&str]) -> Result<()> {
    let check = async || {
        let has_all = |line: &str| texts.iter().all(|text| line.contains(text));
        ensure!(node.log().lines().any(has_all), "no line has {texts:?}");
        Ok(())
    };
    wait::until(&format!("{} logs the event", node.name), TIMEOUT, check).await?;
    Ok(())
}
