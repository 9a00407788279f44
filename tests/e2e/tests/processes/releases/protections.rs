//! The checks of tokens, wildcard certificates and overrides that 0.12.0 lacks, during a rolling upgrade from it.

use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::checkout;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::pki::profile;
use raftery_e2e::{http, process, wait};
use raftery_proto::insight::MemberRequest;
use raftery_proto::insight::insight_client::InsightClient;
use raftery_state::ClusterVersion;
use raftery_tls::Usage;
use rustix::process::Signal;
use tokio::process::Command;

use super::{TIMEOUT, wait_for_version};
use crate::logins::namesakes::{enable_auth, log_in, read, with_token};

const DOMAIN: &str = "etcd-headless.shop.svc.cluster.local";
/// The names of the one certificate that cert-manager issues for all members of Bitnami's chart.
const NAMES: [&str; 4] = [
    "etcd.shop.svc.cluster.local",
    "*.etcd.shop.svc.cluster.local",
    DOMAIN,
    "*.etcd-headless.shop.svc.cluster.local",
];
const VARIABLE: &str = "ETCD_LISTEN_CLIENT_URLS";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds an earlier release: CASE=upgrade-protections make soak"]
async fn new_protections_stop_no_peer_or_client_of_63ef9bf() -> Outcome {
    let mut build = Command::new(checkout("hack/released-node.sh"));
    let released = PathBuf::from(process::run(build.arg("63ef9bf")).await?.trim());
    let (old, new) = (Some(released.as_path()), None);
    let mut cluster = weakened_cluster(&released)?;
    cluster.start().await?;
    wait_for_version(&cluster, ClusterVersion::STAGES).await?;
    // 0.12.0 accepts the variable only once the member has data.
    for node in &mut cluster.nodes {
        let variable = (VARIABLE.to_owned(), node.client_url());
        node.environment.push(variable);
        node.unset("listen-client-urls");
        restart(node, old).await?;
        node.serves(TIMEOUT).await?;
    }
    enable_auth(&cluster).await?;
    assert!(accepts_wildcard(&cluster, "*.other.invalid").await?);

    let mut tokens = vec![log_in(&cluster.nodes[0], "root", "root").await?];
    for (index, executable) in [(0, new), (1, new), (1, old), (2, new), (1, new)] {
        restart(&mut cluster.nodes[index], executable).await?;
        check_tokens(&cluster, index, &mut tokens).await?;
        let is_reported = reports_variable(&cluster.nodes[index], &tokens[0]).await?;
        assert_eq!(is_reported, executable == new);
    }
    assert!(!accepts_wildcard(&cluster, "*.other.invalid").await?);
    assert!(accepts_wildcard(&cluster, &format!("*.{DOMAIN}")).await?);

    // After one start without the variable, only the earlier release can bring it back.
    let user = cluster.pki().user().tls()?;
    let node = &mut cluster.nodes[2];
    let (variables, url) = (node.environment.clone(), node.client_url());
    for environment in [Vec::new(), variables] {
        node.environment = environment;
        restart(node, new).await?;
        let url = format!("{}/readyz", url.replace("http:", "https:"));
        wait::until("the member serves with TLS", TIMEOUT, async || {
            let (status, text) = http::get_with(&url, Some((&user, "127.0.0.1"))).await?;
            ensure!(status == 200, "{text}");
            Ok(())
        })
        .await?;
    }
    for executable in [old, new] {
        restart(&mut cluster.nodes[2], executable).await?;
        check_tokens(&cluster, 2, &mut tokens).await?;
    }

    cluster.set("upgrade-delay", "0s");
    for index in 0..3 {
        restart(&mut cluster.nodes[index], new).await?;
        check_tokens(&cluster, index, &mut tokens).await?;
    }
    wait_for_version(&cluster, ClusterVersion::HIGHEST).await?;
    check_tokens(&cluster, 0, &mut tokens).await?;
    println!(
        "figure: {} tokens stayed valid on all members",
        tokens.len()
    );
    Ok(())
}

/// Returns members that share a wildcard certificate, and serve clients in plaintext although their files say otherwise.
fn weakened_cluster(released: &Path) -> Result<Cluster> {
    let mut cluster = Cluster::with_tls(3)?;
    let shared = cluster
        .pki()
        .peer
        .issue(&profile("peer", &NAMES, Usage::Both))?;
    let directory = cluster.directory().to_owned();
    let hosts_file = directory.join("hosts");
    let (mut hosts, mut members) = (String::from("127.0.0.1 localhost\n"), Vec::new());
    for (number, node) in cluster.nodes.iter_mut().enumerate() {
        let host = format!("etcd-{number}.{DOMAIN}");
        // Connections come from 127.0.0.1, whose name the certificate does not cover.
        hosts.push_str(&format!("{} {host}\n", node.peer_host()));
        node.set_peer_host(&host);
        node.set_credentials("peer-", &shared);
        members.push(format!("{}={}", node.name, node.peer_url()));
        let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
        let file = hosts_file.display().to_string();
        let launcher = [
            "unshare",
            "--map-root-user",
            "--mount",
            "sh",
            "-c",
            script,
            &file,
        ];
        node.launcher = launcher.map(str::to_owned).into();
        node.executable = Some(released.to_owned());

        let file = directory.join(format!("{}.yaml", node.name));
        std::fs::write(&file, format!("listen-client-urls: {}", node.client_url()))?;
        node.set("config-file", &file.display().to_string());
        node.serve_clients_in_plaintext();
    }
    std::fs::write(hosts_file, hosts)?;
    cluster.set("initial-cluster", &members.join(","));
    Ok(cluster)
}

async fn restart(node: &mut Node, executable: Option<&Path>) -> Result<()> {
    node.process()?.signal(Signal::TERM)?;
    node.process()?.ended(TIMEOUT).await?;
    node.executable = executable.map(Path::to_owned);
    node.start()
}

/// Adds a token of the restarted member, and checks that each member accepts all tokens at the first attempt.
async fn check_tokens(cluster: &Cluster, restarted: usize, tokens: &mut Vec<String>) -> Result<()> {
    tokens.push(log_in(&cluster.nodes[restarted], "root", "root").await?);
    for node in &cluster.nodes {
        for token in &*tokens {
            read(node, token).await?;
        }
    }
    Ok(())
}

async fn reports_variable(node: &Node, token: &str) -> Result<bool> {
    let mut insight = InsightClient::connect(node.client_url()).await?;
    let member = insight.member(with_token(MemberRequest {}, token)?).await?;
    let notices = member.into_inner().notices;
    Ok(notices.iter().any(|it| it.text.contains(VARIABLE)))
}

async fn accepts_wildcard(cluster: &Cluster, name: &str) -> Result<bool> {
    let caller = cluster
        .pki()
        .peer
        .issue(&profile("caller", &[name], Usage::Both))?;
    let (url, host) = (cluster.nodes[0].peer_url(), cluster.nodes[0].peer_host());
    let url = format!("{}/version", url.replace(host, "127.0.0.1"));
    Ok(http::get_with(&url, Some((&caller.tls()?, host)))
        .await
        .is_ok())
}
