//! Managed nodes with TLS: the certificates that they get through the admin port, and how they are reached.

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, LOOPBACK, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::Pki;
use raftery_e2e::ports::free_port;
use raftery_e2e::{http, wait};
use raftery_proto::admin::{self, InstallCertificateRequest, RequestCertificateRequest};
use raftery_tls::{Certificate, Source, Tls};

use super::port::{Port, TIMEOUT};

#[tokio::test(flavor = "multi_thread")]
async fn issued_certificates_are_renewed_and_survive_a_restart() -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    form_with_issued_certificates(&mut cluster).await?;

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

#[tokio::test(flavor = "multi_thread")]
async fn members_serve_clients_in_three_ways_and_publish_a_change() -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    cluster.nodes[1].unset("trusted-ca-file");
    cluster.nodes[2].serve_clients_in_plaintext();
    let probes = format!("http://{LOOPBACK}:{}", free_port());
    cluster.nodes[2].set("listen-probe-urls", &probes);
    let guarded = format!("http://{LOOPBACK}:{}", free_port());
    cluster.nodes[0].set("listen-probe-urls", &guarded);
    cluster.nodes[0].set("probe-metrics", "true");
    cluster.nodes[2].set("probe-metrics", "true");
    form_with_issued_certificates(&mut cluster).await?;

    let user = cluster.pki().user();
    let only_ca = Tls::client(Source::File(user.ca.clone()), None)?;
    let ready = async |url: String, tls: Option<&Tls>| {
        let answer = http::get_with(&format!("{url}/readyz"), tls.map(|tls| (tls, LOOPBACK))).await;
        answer.is_ok_and(|(status, _)| status == 200)
    };
    let [mutual, tls, plain] = &cluster.nodes[..] else {
        unreachable!("the cluster has three nodes");
    };
    assert!(ready(mutual.client_url(), Some(&user.tls()?)).await);
    assert!(!ready(mutual.client_url(), Some(&only_ca)).await);
    assert!(ready(tls.client_url(), Some(&only_ca)).await);
    assert!(ready(plain.client_url(), None).await);
    assert!(ready(plain.metrics_url(), Some(&user.tls()?)).await);
    assert!(!ready(plain.metrics_url(), Some(&only_ca)).await);
    assert!(ready(probes.clone(), None).await);
    let (_, page) = http::get(&format!("{probes}/metrics")).await?;
    assert!(page.contains("etcd_server_has_leader 1"), "{page}");
    // Its client port serves these to anyone, too.
    for page in ["ledger", "health"] {
        assert_eq!(http::get(&format!("{probes}/{page}")).await?.0, 200);
        assert_eq!(http::get(&format!("{guarded}/{page}")).await?.0, 404);
    }

    let changed = &mut cluster.nodes[1];
    changed.kill()?;
    changed.serve_clients_in_plaintext();
    changed.start()?;
    wait::until("the new URL is in the member list", TIMEOUT, async || {
        let list = changed.client().await?.member_list().await?;
        let mut urls = list.members().iter().map(|member| member.client_urls());
        ensure!(urls.any(|urls| urls == [changed.client_url()]), "{list:?}");
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn peers_verify_each_other_over_ipv6_and_ipv4_at_once() -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    for (index, host) in ["[::1]", "[::1]", "localhost"].into_iter().enumerate() {
        let mut profile = cluster.nodes[index].peer_profile();
        let hosts = ["::1", "localhost"];
        profile.hosts = hosts.map(str::to_owned).into();
        let credentials = cluster.pki().peer.issue(&profile)?;
        cluster.nodes[index].set_credentials("peer-", &credentials);
        cluster.nodes[index].set_peer_host(host);
    }
    cluster.start_managed().await?;
    Ok(cluster.wait_until_caught_up(TIMEOUT).await?)
}

/// Starts blank managed nodes without certificates for peers and clients, and does the operator's work.
async fn form_with_issued_certificates(cluster: &mut Cluster) -> Result<()> {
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
    cluster.form().await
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
