//! The connections of some users lock out neither root, nor the backup, nor another user.

use anyhow::{Context, Result, ensure};
use etcd_client::{Permission, UserAddOptions};
use raftery_e2e::bare::{Cluster, LOOPBACK};
use raftery_e2e::environment::is_soak;
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::{Credentials, profile};
use raftery_e2e::{http, wait};
use raftery_state::auth::BACKUP_NAME;
use raftery_tls::Usage;

use super::crowd::{Crowd, Profile};
use super::limited::{LimitedCluster, scaled_mib};
use super::many_clients::check_refusal_is_reported;
use super::{TIMEOUT, pool_metric};

/// A kube-apiserver without CRDs has so many connections to each member, and as many watches in total.
const API_SERVER_CONNECTIONS: u64 = 60;
const RETRYING_CLIENTS: u64 = 200;
const ROOT_PASSWORD: &str = "secret";

/// All watches are at one member, as they can be after a rolling update.
#[tokio::test(flavor = "multi_thread")]
async fn the_connections_of_many_api_servers_are_served() -> Outcome {
    let servers = if is_soak() { 100 } else { 6 };
    let tenants = Vec::from_iter((0..servers).map(|number| format!("tenant-{number}")));
    let mut limited = start_with_users(scaled_mib(2_048), &tenants).await?;
    let cluster = &limited.cluster;
    let mut crowd = Crowd::at(&cluster.nodes[0]).await?;
    for tenant in &tenants {
        let watcher = Profile::watcher(&prefix(tenant)).with_certificate(issue(cluster, tenant)?);
        crowd.add(API_SERVER_CONNECTIONS, &watcher).await?;
    }
    check_root_and_backup(cluster).await?;
    assert_eq!(crowd.check().await?.interrupted, 0);
    Ok(limited.finish_step(&format!(
        "the connections and watches of {servers} kube-apiservers"
    ))?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_that_takes_all_connections_locks_nobody_out() -> Outcome {
    let mut limited = start_with_users(scaled_mib(256), &["loud", "calm"]).await?;
    let (cluster, node) = (&limited.cluster, &limited.cluster.nodes[0]);
    let mut loud = Crowd::at(node).await?;
    let idle = Profile::idle(&prefix("loud")).with_certificate(issue(cluster, "loud")?);
    let (taken, error) = loud.add_until_failure(&idle).await?;

    check_root_and_backup(cluster).await?;
    let mut calm = Crowd::at(node).await?;
    let service = Profile::service(&prefix("calm")).with_certificate(issue(cluster, "calm")?);
    let (left, _) = calm.add_until_failure(&service).await?;
    println!("figure: a second user then gets {left} clients with a lease and a watch");
    assert!(left >= API_SERVER_CONNECTIONS, "{left}");
    assert_eq!(calm.check().await?.interrupted, 0);
    check_refusal_is_reported(node).await?;

    loud.add_retrying(RETRYING_CLIENTS, &idle).await?;
    check_probe_passes_retrying_clients(cluster).await?;
    check_root_and_backup(cluster).await?;
    Ok(limited.finish_step(&format!(
        "one user takes {taken} connections (then: {error})"
    ))?)
}

/// Starts a cluster with mutual TLS, in which each user may read and write its own prefix.
async fn start_with_users(limit_mib: u64, users: &[impl AsRef<str>]) -> Result<LimitedCluster> {
    let mut cluster = Cluster::with_tls(3)?;
    cluster.set("client-cert-auth", "true");
    cluster.set("bcrypt-cost", "4");
    let limited = LimitedCluster::start(cluster, limit_mib).await?;
    let mut client = limited.cluster.nodes[0].client().await?;
    for user in users.iter().map(AsRef::as_ref) {
        let no_password = UserAddOptions::new().with_no_pwd();
        client.user_add(user, "", Some(no_password)).await?;
        client.role_add(user).await?;
        let own_keys = Permission::read_write(prefix(user)).with_prefix();
        client.role_grant_permission(user, own_keys).await?;
        client.user_grant_role(user, user).await?;
    }
    client.user_add("root", ROOT_PASSWORD, None).await?;
    client.role_add("root").await?;
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;
    Ok(limited)
}

/// Fails unless root can write and watch at the first member, and the backup can watch and take a snapshot there.
async fn check_root_and_backup(cluster: &Cluster) -> Result<()> {
    let (node, backup) = (&cluster.nodes[0], issue(cluster, BACKUP_NAME)?);
    let mut crowd = Crowd::at(node).await?;
    for client in [
        Profile::service("/a/").with_certificate(issue(cluster, "root")?),
        Profile::watcher("/a/").with_certificate(backup.clone()),
        // This certificate names no user.
        Profile::service("/b/")
            .with_certificate(cluster.pki().user())
            .with_password("root", ROOT_PASSWORD),
    ] {
        crowd.add(1, &client).await?;
    }
    crowd.check().await?;
    let etcdctl = Etcdctl::new(&[node.client_url()]).with_credentials(Some(backup));
    let file = cluster.directory().join("snapshot").display().to_string();
    let save = [
        "--dial-timeout=30s",
        "--command-timeout=1m",
        "snapshot",
        "save",
        &file,
    ];
    etcdctl
        .run(&save)
        .await
        .map(drop)
        .context("the backup gets no snapshot")
}

/// As behind a proxy, the probe has the address and the certificate of the clients that retry.
async fn check_probe_passes_retrying_clients(cluster: &Cluster) -> Result<()> {
    let (node, proxy) = (&cluster.nodes[0], issue(cluster, "loud")?);
    wait::until("the queue of guests is full", TIMEOUT, async || {
        let refused = pool_metric(node, "refused_total", "guests").await?;
        ensure!(refused > 0, "no guest was refused");
        Ok(())
    })
    .await?;
    let probe = format!("{}/livez", node.client_url());
    let (status, page) = http::get_with(&probe, Some((&proxy.tls()?, LOOPBACK))).await?;
    ensure!(status == 200, "{page}");
    Ok(())
}

fn issue(cluster: &Cluster, user: &str) -> Result<Credentials> {
    cluster
        .pki()
        .client
        .issue(&profile(user, &[], Usage::Client))
}

fn prefix(user: &str) -> String {
    format!("/{user}/")
}
