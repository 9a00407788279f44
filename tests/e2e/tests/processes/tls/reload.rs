//! Files that change while a node runs: bad ones, and revocation lists.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::{LIFETIME, profile, replace_file};
use raftery_e2e::{etcd, wait};
use raftery_tls::{Usage, valid_for};

use super::openssl::write_revocation_list;
use super::port::{Port, TIMEOUT, logs};

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const DAYS_LEFT: &str = "raftery_tls_certificate_days_left";

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_file_is_reported_and_the_old_one_kept() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    // The test's own clients need the original bundle.
    let bundle = cluster.directory().join("bundle.crt");
    let mut files = cluster.pki().client.credentials("m1");
    std::fs::copy(&files.ca, &bundle)?;
    files.ca = bundle;
    cluster.nodes[0].set_credentials("", &files);
    cluster.start().await?;
    let (node, pki, port) = (&cluster.nodes[0], cluster.pki(), Port::Client);
    let (user, first) = (pki.user().tls()?, files.certificate()?);

    let mut server = node.server_profile();
    server.validity = SystemTime::UNIX_EPOCH..SystemTime::now() - DAY;
    let expired = pki.client.authority.issue(&server)?;
    // Each step adds to the earlier ones.
    for (file, content, why) in [
        (&files.ca, Some(""), "no certificate in PEM format"),
        (&files.key, Some(&expired.key[..]), "the key does not match"),
        (&files.cert, Some(&expired.certificate[..200]), "incomplete"),
        (&files.cert, Some(&expired.certificate[..]), "expired at"),
        (&files.key, None, "No such file"),
    ] {
        match content {
            Some(content) => replace_file(file, content)?,
            None => std::fs::remove_file(file)?,
        }
        let which = file.display().to_string();
        logs(node, &["cannot reload TLS files", &which, why]).await?;
        let error = port.status(node).await?.error;
        assert!(error.contains(&which) && error.contains(why), "{error}");
        assert_eq!(port.certificate(node, &user).await?, first);
        node.client().await?.put("key", why, None).await?;
        wait_for_metrics(node, true, LIFETIME).await?;
    }

    replace_file(&files.ca, std::fs::read(&pki.client.bundle)?)?;
    server.validity = valid_for(3 * DAY);
    let renewed = pki.client.issue(&server)?.certificate()?;
    logs(node, &["TLS files reloaded", &renewed.serial]).await?;
    assert_eq!(port.certificate(node, &user).await?, renewed);
    wait_for_metrics(node, false, 3 * DAY).await?;
    assert_eq!(port.status(node).await?.error, "");
    Ok(())
}

async fn wait_for_metrics(node: &Node, is_failing: bool, time_left: Duration) -> Result<()> {
    wait::until("the metrics describe the files", TIMEOUT, async || {
        let failing = Port::Client
            .metric(node, "raftery_tls_reload_failing")
            .await?;
        ensure!(failing == f64::from(is_failing), "failing: {failing}");
        let days = Port::Client.metric(node, DAYS_LEFT).await?;
        ensure!(
            (days - time_left.div_duration_f64(DAY)).abs() <= 1.0,
            "{days} days left"
        );
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn revocation_refuses_new_connections_and_closes_open_ones() -> Outcome {
    let lists = [(Port::Client, "PEM"), (Port::Peer, "DER")];
    let mut cluster = Cluster::with_tls(1)?;
    for (port, format) in lists {
        let ca = port.ca(cluster.pki());
        ca.issue(&profile("stolen", &[], Usage::Client))?;
        let list = write_revocation_list(ca, &[], format).await?;
        cluster.nodes[0].set(&format!("{}-crl-file", port.name()), &list);
    }
    cluster.start().await?;
    let (node, pki) = (&cluster.nodes[0], cluster.pki());
    let options = etcd::tls_options(&pki.client.credentials("stolen"))?;
    let mut thief = etcd::client_with(&[node.client_url()], Some(options)).await?;
    let mut thiefs_watch = thief.watch("key", None).await?;
    let mut user = node.client().await?;
    let mut users_watch = user.watch("key", None).await?;

    for (port, format) in lists {
        let stolen = port.ca(pki).credentials("stolen").tls()?;
        port.accepts(node, &stolen).await?;
        let list = write_revocation_list(port.ca(pki), &["stolen"], format).await?;
        logs(node, &["TLS files reloaded", &list, "1 revoked"]).await?;
        port.refuses(node, &stolen, "is revoked").await?;
        port.accepts(node, &port.caller(pki).tls()?).await?;
    }

    let ended = async { while let Ok(Some(_)) = thiefs_watch.message().await {} };
    tokio::time::timeout(TIMEOUT, ended).await?;
    assert!(thief.get("key", None).await.is_err());
    user.put("key", "secret", None).await?;
    wait::until("the other watch gets the change", TIMEOUT, async || {
        let message = users_watch.message().await?;
        ensure!(
            message.is_some_and(|message| !message.events().is_empty()),
            "no event"
        );
        Ok(())
    })
    .await?;
    Ok(())
}
