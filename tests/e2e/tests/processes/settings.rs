//! Nodes that are started and asked as people start and ask etcd.

use std::time::Duration;

use anyhow::Result;
use raftery_e2e::bare::{Cluster, FlagStyle, LOOPBACK, Node, Program};
use raftery_e2e::http;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::profile;
use raftery_e2e::ports::free_port;
use raftery_tls::Usage;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a node without data, which must refuse its settings before it writes anything.
async fn is_refused(node: &mut Node, why: &str) -> Result<()> {
    node.start()?;
    let status = node.process()?.ended(TIMEOUT).await?;
    let log = node.process()?.last_log_lines();
    assert_eq!(status.code(), Some(2), "{log}");
    assert!(log.contains(why), "{log}");
    assert!(!node.data.exists());
    Ok(())
}

fn logs(node: &Node, level: &str, text: &str) -> bool {
    let level = format!(r#""level":"{level}""#);
    let is_wanted = |line: &str| line.contains(&level) && line.contains(text);
    node.log().lines().any(is_wanted)
}

#[tokio::test(flavor = "multi_thread")]
async fn harmful_variables_stop_a_first_start_but_no_member() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let file = cluster.directory().join("node.yaml");
    let old_data = cluster.directory().join("old");
    std::fs::create_dir_all(old_data.join("wal"))?;
    let node = &mut cluster.nodes[0];
    node.flag_style = FlagStyle::Environment;
    node.set("config-file", &file.display().to_string());
    let harmful = format!("data-dir: {}", old_data.display());
    let harm = "ETCD_DATA_DIR overrides data-dir of --config-file=";
    std::fs::write(&file, &harmful)?;
    is_refused(node, harm).await?;

    std::fs::write(&file, "initial-cluster-token: secret")?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    assert!(logs(node, "warn", "ETCD_INITIAL_CLUSTER_TOKEN overrides"));
    assert!(!node.log().contains("secret"));

    node.kill()?;
    std::fs::write(&file, &harmful)?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    assert!(logs(node, "warn", &format!("overridden unsafely. {harm}")));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_variable_never_removes_the_tls_of_the_file() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    let file = cluster.directory().join("node.yaml");
    let node = &mut cluster.nodes[0];
    std::fs::write(&file, format!("listen-client-urls: {}", node.client_url()))?;
    node.set("config-file", &file.display().to_string());
    node.unset("listen-client-urls");
    let plaintext = node.client_url().replace("https:", "http:");
    node.environment
        .push(("ETCD_LISTEN_CLIENT_URLS".to_owned(), plaintext));
    // The second start has data.
    for _ in 0..2 {
        node.start()?;
        node.serves(TIMEOUT).await?;
        node.kill()?;
    }
    assert!(logs(node, "warn", "ETCD_LISTEN_CLIENT_URLS is ignored"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_founding_flags_stop_a_first_start_but_no_member() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let node = &mut cluster.nodes[0];
    let by_name = node.peer_url().replace(LOOPBACK, "localhost");
    node.set("initial-cluster", &format!("m1={by_name}"));
    let settings = node.settings.clone();
    let moved = format!("http://{LOOPBACK}:{}", free_port());
    let stale = [
        ("name", "renamed", "is not in --initial-cluster"),
        ("initial-cluster", "", "is not in --initial-cluster"),
        (
            "initial-advertise-peer-urls",
            &moved,
            "differs from m1's entry",
        ),
    ];
    for (flag, value, why) in stale {
        node.set(flag, value);
        is_refused(node, why).await?;
        node.settings.clone_from(&settings);
    }

    node.start()?;
    node.serves(TIMEOUT).await?;
    node.client().await?.put("kept", "yes", None).await?;
    node.kill()?;
    for (flag, value, _) in stale {
        node.set(flag, value);
    }
    node.start()?;
    node.serves(TIMEOUT).await?;
    assert_eq!(node.client().await?.get("kept", None).await?.count(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_that_etcd_takes_leave_a_working_node() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("max-concurrent-streams", "0");
    cluster.nodes[0].set("max-request-bytes", "33554432");
    cluster.start().await?;
    let node = &cluster.nodes[0];
    assert!(logs(node, "warn", "--max-request-bytes=33554432"));
    let mut kv = node.client().await?.kv_client();
    kv.put("large", vec![0; 3 << 20], None).await?;
    let refused = kv.put("larger", vec![0; (10 << 20) + 1], None).await;
    let message = refused.expect_err("above the cap").to_string();
    assert!(message.contains("request is too large"), "{message}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn wildcards_serve_ipv4_and_ipv6_on_all_ports() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    let (user, operator) = (cluster.pki().user(), cluster.pki().operator());
    let mut own = cluster.nodes[0].peer_profile();
    own.hosts.push("::1".to_owned());
    let peer = cluster.pki().peer.issue(&own)?;
    let node = &mut cluster.nodes[0];
    let ports = [
        ("client", node.client_url(), &["0.0.0.0"][..], &user),
        ("peer", node.peer_url(), &["[::]"], &peer),
        ("metrics", node.metrics_url(), &["0.0.0.0", "[::]"], &user),
        ("admin", node.admin_url(), &["0.0.0.0"], &operator),
    ];
    let with_host = |url: &str, host: &str| {
        let (_, port) = url.rsplit_once(':').expect("a port");
        format!("https://{host}:{port}")
    };
    for (name, url, hosts, _) in &ports {
        let urls: Vec<String> = hosts.iter().map(|host| with_host(url, host)).collect();
        node.set(&format!("listen-{name}-urls"), &urls.join(","));
    }
    node.start()?;
    node.serves(TIMEOUT).await?;
    for host in ["[::1]", LOOPBACK] {
        for (_, url, _, caller) in &ports {
            // The peer port compares the caller's address with its certificate.
            let url = format!("{}/livez", with_host(url, host));
            http::get_with(&url, Some((&caller.tls()?, LOOPBACK))).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_about_users_are_answered_as_by_etcd_without_any() -> Outcome {
    let (mut ours, mut etcd) = (Cluster::new(1)?, Cluster::running(Program::Etcd, 1)?);
    tokio::try_join!(ours.start(), etcd.start())?;
    let output = async |cluster: &Cluster, line: &str| {
        let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
        cluster.etcdctl().output(&arguments, "word\n").await
    };
    for line in [
        "--user=app:word put key value",
        "auth status",
        "auth disable",
        "user list",
        "user get app",
        "user delete app",
        "user passwd app --interactive=false",
        "user grant-role app reader",
        "user revoke-role app reader",
        "role list",
        "role get reader",
        "role delete reader",
        "role grant-permission reader read key",
        "role revoke-permission reader key",
        "auth enable",
    ] {
        assert_eq!(
            output(&ours, line).await?,
            output(&etcd, line).await?,
            "{line}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_peer_port_serves_its_version_and_members() -> Outcome {
    let mut cluster = Cluster::with_tls(1)?;
    cluster.start().await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    let (node, ca) = (&cluster.nodes[0], &cluster.pki().peer);
    let member = ca.credentials("m1").tls()?;
    let stranger = ca.issue(&profile("stranger", &[], Usage::Both))?.tls()?;
    let get = async |tls, path: &str| {
        http::get_with(&format!("{}{path}", node.peer_url()), Some((tls, LOOPBACK))).await
    };
    let expected = json!([{
        "id": node.client().await?.member_list().await?.members()[0].id(),
        "name": "m1",
        "peerURLs": [node.peer_url()],
        "clientURLs": [node.client_url()],
    }]);
    let (_, members) = get(&member, "/members").await?;
    assert_eq!(serde_json::from_str::<Value>(&members)?, expected);
    assert_eq!(get(&stranger, "/members").await?.0, 403);
    assert!(get(&stranger, "/version").await?.1.contains("etcdserver"));
    for path in ["/", "/health", "/no-such-page"] {
        assert_eq!(get(&member, path).await?.0, 404, "{path}");
    }
    Ok(())
}
