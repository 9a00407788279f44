//! Certificates that managed nodes get through the admin port.

use anyhow::Result;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::Pki;
use raftery_proto::admin::{self, InstallCertificateRequest, RequestCertificateRequest};
use raftery_tls::Certificate;

use super::port::{Port, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn issued_certificates_are_renewed_and_survive_a_restart() -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    for node in &mut cluster.nodes {
        for flag in ["cert-file", "key-file", "peer-cert-file", "peer-key-file"] {
            node.unset(flag);
        }
    }
    cluster.start_blank()?;
    for node in &cluster.nodes {
        node.wait_for_status(TIMEOUT).await?;
        assert_eq!(Port::Peer.status(node).await?.certificate, None);
        issue(node, cluster.pki()).await?;
    }
    cluster.form().await?;

    let renewed = issue(&cluster.nodes[0], cluster.pki()).await?;
    assert_eq!(served(&cluster.nodes[0], cluster.pki()).await?, renewed);
    for node in &mut cluster.nodes {
        node.kill()?;
        node.start()?;
    }
    cluster.wait_until_all_ready(TIMEOUT).await?;
    assert_eq!(served(&cluster.nodes[0], cluster.pki()).await?, renewed);
    assert!(Port::Peer.status(&cluster.nodes[0]).await?.is_issued);
    Ok(())
}

/// Signs and installs certificates for the peer port and the client port, and returns them.
async fn issue(node: &Node, pki: &Pki) -> Result<Vec<Certificate>> {
    let incarnation = node.admin()?.status().await?.incarnation;
    let mut client = node.admin()?.client();
    let mut issued = Vec::new();
    for (port, ca, profile) in [
        (admin::Port::Peer.into(), &pki.peer, node.peer_profile()),
        (
            admin::Port::Client.into(),
            &pki.client,
            node.server_profile(),
        ),
    ] {
        let answer = client
            .request_certificate(RequestCertificateRequest { port, incarnation })
            .await?;
        let certificate = ca
            .authority
            .sign(&answer.get_ref().signing_request, &profile)?;
        issued.push(Certificate::parse(&certificate)?);
        client
            .install_certificate(InstallCertificateRequest { port, certificate })
            .await?;
    }
    Ok(issued)
}

async fn served(node: &Node, pki: &Pki) -> Result<Vec<Certificate>> {
    let mut served = Vec::new();
    for port in [Port::Peer, Port::Client] {
        served.push(port.certificate(node, &port.caller(pki).tls()?).await?);
    }
    Ok(served)
}
