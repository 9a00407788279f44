//! Whom the ports refuse, and what strangers learn.

use std::time::SystemTime;

use raftery_config::OPERATOR_COMMON_NAME;
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::{Ca, Credentials, LIFETIME, profile};
use raftery_e2e::ports::free_port;
use raftery_e2e::{http, wait};
use raftery_tls::{Source, Tls, Usage};

use super::port::{Port, TIMEOUT};

const UNTRUSTED: &str = "is not signed by a trusted CA";
const WRONG_COMMON_NAME: &str = "does not have an allowed common name";

#[tokio::test(flavor = "multi_thread")]
async fn every_port_refuses_missing_expired_and_foreign_certificates() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    cluster.start().await?;
    let (node, pki) = (&cluster.nodes[0], cluster.pki());
    let foreign_ca = Ca::new(cluster.directory(), "foreign-ca")?;
    for port in Port::ALL {
        let ca = port.ca(pki);
        port.accepts(node, &port.caller(pki).tls()?).await?;

        let plain = http::get(&format!("http://{}/livez", port.address(node))).await;
        assert!(plain.is_err(), "{port:?}: {plain:?}");
        let anonymous = Tls::client(Source::File(ca.bundle.clone()), None)?;
        port.refuses(node, &anonymous, "sent no certificate")
            .await?;

        let mut expired = profile("late", &[], Usage::Client);
        expired.validity = SystemTime::UNIX_EPOCH..SystemTime::now() - LIFETIME;
        port.refuses(node, &ca.issue(&expired)?.tls()?, "expired at")
            .await?;

        let mut foreign = foreign_ca.issue(&profile(OPERATOR_COMMON_NAME, &[], Usage::Client))?;
        foreign.ca.clone_from(&ca.bundle);
        port.refuses(node, &foreign.tls()?, UNTRUSTED).await?;

        let refused = port
            .metric(node, "raftery_tls_handshakes_refused_total")
            .await?;
        assert_eq!(refused, 4.0, "{port:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_cannot_hide_refusals_of_trusted_certificates() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    cluster.start().await?;
    let (node, ca) = (&cluster.nodes[0], &cluster.pki().peer);
    let foreign_ca = Ca::new(cluster.directory(), "foreign-ca")?;
    let mut expired = profile("late", &[], Usage::Client);
    expired.validity = SystemTime::UNIX_EPOCH..SystemTime::now() - LIFETIME;
    for _ in 0..30 {
        let mut foreign = foreign_ca.issue(&expired)?;
        foreign.ca.clone_from(&ca.bundle);
        assert!(Port::Peer.accepts(node, &foreign.tls()?).await.is_err());
    }
    let stolen = profile("stolen", &["192.0.2.1"], Usage::Both);
    for (profile, why) in [(expired, "expired at"), (stolen, "is used from")] {
        let tls = ca.issue(&profile)?.tls()?;
        Port::Peer.refuses(node, &tls, why).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_opens_only_the_port_of_its_role() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    cluster.start_managed().await?;
    let (node, pki) = (&cluster.nodes[0], cluster.pki());
    let named_operator = pki
        .client
        .issue(&profile(OPERATOR_COMMON_NAME, &[], Usage::Client))?;
    let admin_server = pki.peer.credentials(&node.admin_profile().common_name);
    let elsewhere = pki
        .peer
        .issue(&profile("elsewhere", &["192.0.2.1"], Usage::Both))?;
    for (port, files, why) in [
        (Port::Peer, pki.user(), UNTRUSTED),
        (Port::Peer, admin_server, "extended key usage"),
        (Port::Peer, elsewhere, "is used from 127.0.0.1"),
        (Port::Admin, pki.peer.credentials("m1"), WRONG_COMMON_NAME),
        (Port::Admin, named_operator, UNTRUSTED),
        (Port::Client, pki.peer.credentials("m1"), UNTRUSTED),
    ] {
        let ca = port.ca(pki).bundle.clone();
        port.refuses(node, &Credentials { ca, ..files }.tls()?, why)
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_allowed_names_are_accepted() -> Outcome {
    for (port, flag, why) in [
        (Port::Peer, "peer-cert-allowed-cn", WRONG_COMMON_NAME),
        (Port::Peer, "peer-cert-allowed-hostname", "is not valid for"),
        (
            Port::Client,
            "client-cert-allowed-hostname",
            "is not valid for",
        ),
    ] {
        let mut cluster = Cluster::with_tls(1)?;
        cluster.nodes[0].set(flag, "a.example,b.example");
        cluster.nodes[0].start()?;
        cluster.leader(TIMEOUT).await?;
        let (node, ca) = (&cluster.nodes[0], port.ca(cluster.pki()));
        let named = |name| {
            ca.issue(&profile(name, &[name, LOOPBACK], Usage::Both))?
                .tls()
        };
        port.accepts(node, &named("b.example")?).await?;
        port.refuses(node, &named("c.example")?, why).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_probe_port_says_only_ok_or_not_ok() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    let url = format!("http://{LOOPBACK}:{}", free_port());
    cluster.nodes[0].set("listen-probe-urls", &url);
    let answers = async |path: &str, expected: (u16, &str)| {
        let check = async || {
            for query in ["", "?verbose", "?exclude=unknown"] {
                let (status, body) = http::get(&format!("{url}{path}{query}")).await?;
                anyhow::ensure!((status, body.trim_end()) == expected, "{status} {body}");
            }
            Ok(())
        };
        wait::until(&format!("{path} answers {expected:?}"), TIMEOUT, check).await
    };
    cluster.start_blank()?;
    answers("/livez", (200, "ok")).await?;
    answers("/readyz", (503, "not ok")).await?;
    cluster.form().await?;
    answers("/readyz", (200, "ok")).await?;
    for path in [
        "/",
        "/metrics",
        "/ledger",
        "/health",
        "/version",
        "/readyz/linearizable_read",
    ] {
        answers(path, (404, "")).await?;
    }
    Ok(())
}
