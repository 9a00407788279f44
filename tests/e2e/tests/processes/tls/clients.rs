//! Real clients with certificates, and the keys, versions and cipher suites that they may use.

use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process};
use tokio::process::Command;

use super::openssl;
use super::port::Port;

#[tokio::test(flavor = "multi_thread")]
async fn etcdctl_and_the_go_and_rust_clients_use_certificates() -> Outcome {
    let mut cluster = Cluster::with_tls(3)?;
    cluster.start().await?;

    // The value needs many TLS records.
    let large = "x".repeat(1 << 20);
    for node in &cluster.nodes {
        node.client().await?.put(&*node.name, &*large, None).await?;
        let read = cluster
            .etcdctl()
            .run(&["get", &node.name, "--print-value-only"])
            .await?;
        assert!(read.trim_end() == large, "{} bytes", read.len());
    }
    cluster.etcdctl().run(&["endpoint", "health"]).await?;

    let mut go = Command::new(environment::tool("etcd-concurrency")?);
    go.envs(cluster.pki().user().environment());
    process::run(go.arg(cluster.nodes[0].client_url())).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_clients_may_have_rsa_keys() -> Outcome {
    let mut cluster = Cluster::with_tls(2)?;
    let pki = cluster.pki();
    for ca in [&pki.peer, &pki.client] {
        openssl::write_rsa_ca(ca).await?;
        for node in &cluster.nodes {
            openssl::reissue_with_rsa(ca, &ca.credentials(&node.name)).await?;
        }
    }
    openssl::reissue_with_rsa(&pki.client, &pki.user()).await?;
    cluster.start().await?;
    cluster.etcdctl().run(&["put", "key", "value"]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_limit_versions_and_cipher_suites() -> Outcome {
    for (flag, value, accepted, refused) in [
        ("tls-min-version", "TLS1.3", "-tls1_3", "-tls1_2"),
        ("tls-max-version", "TLS1.2", "-tls1_2", "-tls1_3"),
        (
            "cipher-suites",
            "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
            "-tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384",
            "-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256",
        ),
    ] {
        let mut cluster = Cluster::with_tls(1)?;
        cluster.nodes[0].set(flag, value);
        cluster.start().await?;
        for (port, name) in [(Port::Client, "user"), (Port::Peer, "m1")] {
            let (ca, address) = (port.ca(cluster.pki()), port.address(&cluster.nodes[0]));
            let connect = format!(
                "s_client -connect {address} -CAfile ca.crt -verify_return_error \
                 -cert {name}.crt -key {name}.key"
            );
            openssl::run(ca, &format!("{connect} {accepted}")).await?;
            let answer = openssl::run(ca, &format!("{connect} {refused}")).await;
            let error = answer.expect_err(refused).to_string();
            assert!(error.contains("alert"), "{error}");
        }
    }
    Ok(())
}
