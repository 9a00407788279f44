//! All certificates and CAs are replaced while clients write and read.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::{LIFETIME, profile, replace_file};
use raftery_e2e::wait;
use raftery_tls::{Authority, Certificate, Usage, valid_for};

use super::load::Load;
use super::port::{Port, TIMEOUT};

/// Longer than connections with distrusted certificates may stay open.
const OLD_CONNECTIONS_END: Duration = Duration::from_secs(8);

#[tokio::test(flavor = "multi_thread")]
async fn certificates_and_cas_are_rotated_without_a_failed_request() -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    cluster.start().await?;
    let (_, before) = cluster.leader(TIMEOUT).await?;
    let load = Load::start(&cluster).await?;

    renew_certificates(&mut cluster, &load).await?;

    let pki = cluster.pki_mut();
    for ca in [&mut pki.peer, &mut pki.client] {
        ca.issue(&profile("old", &[], Usage::Client))?;
        let new = Authority::generate("new", valid_for(LIFETIME))?;
        let both = [&ca.authority, &new].map(|ca| ca.pem().certificate.as_str());
        replace_file(&ca.bundle, both.concat())?;
        ca.authority = new;
    }
    wait_for_bundles(&cluster, &load).await?;
    renew_certificates(&mut cluster, &load).await?;

    let pki = cluster.pki();
    let old = |port: Port| port.ca(pki).credentials("old").tls();
    Port::Client
        .accepts(&cluster.nodes[0], &old(Port::Client)?)
        .await?;
    for ca in [&pki.peer, &pki.client] {
        replace_file(&ca.bundle, &ca.authority.pem().certificate)?;
    }
    wait_for_bundles(&cluster, &load).await?;
    tokio::time::sleep(OLD_CONNECTIONS_END).await;
    let requests = load.finish().await?;

    for node in &cluster.nodes {
        for port in Port::ALL {
            port.accepts(node, &port.caller(pki).tls()?).await?;
            port.refuses(node, &old(port)?, "is not signed by a trusted CA")
                .await?;
        }
    }
    for node in &mut cluster.nodes {
        assert_eq!(node.process()?.exit_status()?, None);
    }
    let elections = cluster.leader(TIMEOUT).await?.1.term - before.term;
    println!(
        "figure: certificates and CAs rotated: {requests} requests, none failed, {elections} elections"
    );
    Ok(())
}

/// Replaces all certificates, and waits until members and clients use the new ones.
async fn renew_certificates(cluster: &mut Cluster, load: &Load) -> Result<()> {
    cluster.renew_certificates()?;
    for node in &cluster.nodes {
        for port in Port::ALL {
            port.wait_for_reload(node, cluster.pki()).await?;
        }
    }
    reload_clients(load).await
}

/// Waits until members and clients trust exactly the CAs that are in the files now.
async fn wait_for_bundles(cluster: &Cluster, load: &Load) -> Result<()> {
    for port in Port::ALL {
        let bundle = std::fs::read_to_string(&port.ca(cluster.pki()).bundle)?;
        let bundle = Certificate::parse_all(&bundle)?;
        let expected: Vec<_> = bundle.into_iter().map(|ca| ca.common_name).collect();
        wait::until("all members trust the new bundle", TIMEOUT, async || {
            for node in &cluster.nodes {
                let trusted = port.status(node).await?.authorities;
                ensure!(trusted == expected, "{} trusts {trusted:?}", node.name);
            }
            Ok(())
        })
        .await?;
    }
    reload_clients(load).await
}

async fn reload_clients(load: &Load) -> Result<()> {
    for change in load.tls.reload() {
        change?;
    }
    load.wait_for_progress().await
}
